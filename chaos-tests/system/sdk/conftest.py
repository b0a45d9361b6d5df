import uuid

import ottla
import pytest
from ottla_testing import Cluster

from system.harness.tools import binary
from system.harness.wait import TIMEOUT


@pytest.fixture(scope="package")
def node():
    with Cluster(binary=binary(), options={"auto_create_topics": False}) as cluster:
        yield cluster


@pytest.fixture
def client(node):
    with ottla.Client(
        node.bootstrap,
        credentials=ottla.Credentials(tls=False),
        timeout=TIMEOUT,
        silence_timeout=TIMEOUT,
    ) as client:
        yield client


@pytest.fixture
def topic(client):
    name = uuid.uuid4().hex
    client.create_topic(name, partitions=1)
    return name
