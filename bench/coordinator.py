"""Measures a group coordinator's failover after many commits of 1,000 live offsets.

Uses three nodes of the binary that OTTLA names, or of a new release build.
"""

import argparse
import signal
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness.cluster import Cluster
from harness.tools import binary
from harness.wait import wait_until

OFFSETS = 1_000


def commit(cluster: Cluster, rounds: int) -> None:
    consumer = Consumer({"bootstrap.servers": cluster.kafka, "group.id": "g"})
    for offset in range(1, rounds + 1):
        offsets = [TopicPartition("t", index, offset) for index in range(OFFSETS)]
        consumer.commit(offsets=offsets, asynchronous=False)
    consumer.close()


def fail_over(cluster: Cluster) -> float:
    """The seconds from the coordinator's death until its successor has accepted a commit."""
    admin = AdminClient({"bootstrap.servers": cluster.kafka, "log_level": 0})
    node = cluster.nodes[admin.describe_consumer_groups(["g"])["g"].result().coordinator.id]
    node.kill()
    started = time.monotonic()
    cluster.cli("group", "seek", "g", "other", "--to=start")
    seconds = time.monotonic() - started
    node.start()
    cluster.cli.wait_healthy()
    return seconds


def log_bytes(cluster: Cluster) -> int:
    nodes = cluster.cli.json("cluster", "disk", status=None)["nodes"]
    return max(int(node["data_directories"][0]["log_bytes"]) for node in nodes)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commits", type=int, default=10_000_000, help="of single offsets")
    parser.add_argument("--older", type=Path, help="write with this binary, and then upgrade")
    args, current = parser.parse_args(), binary(release=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with (
        tempfile.TemporaryDirectory(prefix="ottla-coordinator-") as folder,
        Cluster(Path(folder), binary=args.older or current) as cluster,
    ):
        cluster.cli("topic", "create", "t", f"--partitions={OFFSETS}", "--replication-factor=1")
        cluster.cli("topic", "create", "other", "--partitions=1")
        commit(cluster, args.commits // OFFSETS)
        if args.older:
            print(f"before the upgrade: {log_bytes(cluster):,} bytes, {fail_over(cluster):.2f} s")
            for node in cluster.nodes.values():
                node.stop()
                node.binary = current
                node.start()
                cluster.cli.wait_healthy()
            wait_until("the first compaction", lambda: log_bytes(cluster) < 10_000_000, interval=1)
        for _ in range(3):
            print(f"{log_bytes(cluster):,} bytes, {fail_over(cluster):.2f} s (goal: under 1 s)")


if __name__ == "__main__":
    main()
