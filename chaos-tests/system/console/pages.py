"""Addresses of the console's pages, and records to show on them."""

import json

from system.harness.dev import DevCluster
from system.harness.ports import port_of


def at(cluster: DevCluster, path: str = "", node: int = 1) -> str:
    origin = "https://localhost" if hasattr(cluster, "ca") else "http://127.0.0.1"
    return f"{origin}:{port_of(cluster.nodes[node].http)}/console/#/{path}"


def produce_json(cluster: DevCluster, topic: str, records: list[dict]) -> None:
    cluster.cli("topic", "create", topic, "--partitions", "1")
    cluster.cli("produce", topic, "--input", "json", stdin="\n".join(map(json.dumps, records)))
