"""A failback reports conflicts and groups that it will delete, before it changes anything."""

import pytest

from system.harness.cluster import Cluster
from system.harness.wait import wait_until


@pytest.mark.quick
@pytest.mark.autopilot
def test_conflicts_are_reported_first(tmp_path):
    with Cluster(tmp_path / "east", 1) as east, Cluster(tmp_path / "west", 1) as west:
        east.cli("topic", "create", "orders")
        east.cli("produce", "orders", stdin="one\n")
        west.cli("mirror", "create", "east", "--source", east.kafka)
        wait_until("the copy", lambda: west.cli("consume", "orders", "--until=end", status=None))
        west.cli("mirror", "promote", "east", "--force")
        east.cli("group", "seek", "late", "orders", "--to=1")
        east.cli("topic", "alter", "orders", "--partitions=2")

        reverse = ["mirror", "reverse", "east", "--other-bootstrap", east.bootstrap]
        reverse += ["--kafka-address", west.kafka]
        error = west.cli.run(*reverse, status=1).stderr.decode()
        assert "group `late`" in error and "topic alter orders --partitions 2" in error
        assert "late" in east.cli("group", "list")
        east.cli("produce", "orders", stdin="still writable\n")

        west.cli("topic", "alter", "orders", "--partitions=2")
        assert "group `late`" in west.cli(*reverse)
        wait_until("the log entry", lambda: "deleting offsets" in east.nodes[1].log.read_text())
