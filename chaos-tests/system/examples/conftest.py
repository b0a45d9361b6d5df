import pytest

from system.harness.dev import DevCluster

from .fixture import Fixture


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    push = {"OTTLA_PUSH_ALLOW": "http://127.0.0.1:*"}
    with DevCluster(tmp_path_factory.mktemp("examples"), env=push) as cluster:
        yield cluster


@pytest.fixture
def test(dev, stack):
    return Fixture(dev, stack)
