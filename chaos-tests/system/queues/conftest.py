from random import Random

import pytest

from system.harness.dev import DevCluster

from .subject import Ottla


@pytest.fixture(scope="module")
def ottla(tmp_path_factory):
    with DevCluster(tmp_path_factory.mktemp("filters"), "--nodes=1") as node:
        yield Ottla(node.bootstrap)


@pytest.fixture
def random(seed):
    return Random(seed)
