"""Addresses of the console's pages, and records to show on them."""

import json

from system.harness.dev import DevCluster


def at(cluster: DevCluster, path: str = "", node: int = 1) -> str:
    return f"http://{cluster.nodes[node].http}/console/#/{path}"


def produce_json(cluster: DevCluster, topic: str, records: list[dict]) -> None:
    cluster.cli("topic", "create", topic, "--partitions", "1")
    cluster.cli("produce", topic, "--input", "json", stdin="\n".join(map(json.dumps, records)))
