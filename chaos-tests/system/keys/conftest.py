import ottla
import pytest

from system.harness.dev import DevCluster
from system.harness.wait import TIMEOUT

from .topics import create_indexed


@pytest.fixture(scope="package")
def dev(tmp_path_factory):
    with DevCluster(tmp_path_factory.mktemp("keys")) as cluster:
        yield cluster


@pytest.fixture
def client(dev):
    with ottla.Client(dev.bootstrap, timeout=TIMEOUT) as client:
        yield client


@pytest.fixture
def topic(client):
    return create_indexed(client)
