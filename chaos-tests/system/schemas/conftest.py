from collections.abc import Iterator

import pytest

from system.harness.dev import DevCluster


@pytest.fixture(scope="package")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DevCluster]:
    """Three nodes, on which each test uses its own topics and subjects."""
    with DevCluster(tmp_path_factory.mktemp("registry")) as cluster:
        yield cluster
