import pytest

from system.harness.dev import DevCluster

from .fixture import EXAMPLES, Fixture


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    # Automatic creation would hide a missing declaration.
    env = {"OTTLA_PUSH_ALLOW": "http://127.0.0.1:*", "OTTLA_AUTO_CREATE_TOPICS": "false"}
    flags = [f"--apply={EXAMPLES / it}" for it in ("patterns/cluster.toml", "event_store.toml")]
    with DevCluster(tmp_path_factory.mktemp("examples"), *flags, env=env) as cluster:
        yield cluster


@pytest.fixture
def test(dev, stack):
    return Fixture(dev, stack)
