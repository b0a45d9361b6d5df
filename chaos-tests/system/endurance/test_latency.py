from random import Random

import pytest

from .latency import Window, mean, p99_at_speed_of

pytestmark = pytest.mark.quick


@pytest.mark.parametrize("machine", [0.7, 1, 1.5])
@pytest.mark.parametrize("cluster", [1, 1.3])
def test_only_the_slowdown_of_the_cluster_counts(machine, cluster):
    random = Random(0)

    def period(machine, cluster):
        controls = [machine * random.uniform(1, 2) for _ in range(120)]
        return [Window(it, cluster * it**2 * random.uniform(9, 11)) for it in controls]

    second, last = period(1, 1), period(machine, cluster)
    assert p99_at_speed_of(second, last) / mean(second).p99_ms == pytest.approx(cluster, rel=0.05)
