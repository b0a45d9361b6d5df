from contextlib import closing

import pytest

from .clients import Clients


@pytest.fixture
def clients(cluster, tmp_path):
    with closing(Clients(cluster.kafka, tmp_path)) as clients:
        yield clients
