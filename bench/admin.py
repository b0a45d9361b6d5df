"""Times consecutive topic changes and offset commits on three Ottla nodes and three Kafka brokers.

Prints the median milliseconds per request. Topic changes use both of Ottla's ports, because only
gRPC sends fencing tokens. Uses the binary that OTTLA names, or builds a release binary.
"""

import argparse
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

import ottla
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
)
from confluent_kafka.cimpl import NewTopic
from harness.dev import DevCluster
from harness.kafka import Kafka
from harness.tools import binary

WARM_UP_TOPICS = 100

# Each request takes a topic's name. They run in this order.
Requests = dict[str, Callable[[str], object]]


def over_kafka(bootstrap: str) -> Requests:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "bench"})
    retention = ConfigEntry("retention.ms", "86400000", incremental_operation=AlterConfigOpType.SET)

    def alter(name: str) -> None:
        topic = ConfigResource("topic", name, incremental_configs=[retention])
        admin.incremental_alter_configs([topic])[topic].result()

    return {
        "create": lambda name: admin.create_topics([NewTopic(name, 1, 3)])[name].result(),
        "alter": alter,
        "commit": lambda name: consumer.commit(
            offsets=[TopicPartition(name, 0, 0)], asynchronous=False
        ),
        "delete": lambda name: admin.delete_topics([name])[name].result(),
    }


def over_grpc(client: ottla.Client) -> Requests:
    return {
        "create": lambda name: client.create_topic(name, partitions=1),
        "alter": lambda name: client.alter_topic(name, {"retention.ms": 86_400_000}),
        "delete": client.delete_topic,
    }


def measure(requests: Requests, prefix: str, topics: int) -> str:
    figures = []
    for kind, request in requests.items():
        seconds = []
        for number in range(topics):
            started = time.perf_counter()
            request(f"{prefix}-{topics}-{number}")
            seconds.append(time.perf_counter() - started)
        figures.append(f"{kind} {median(seconds) * 1000:.1f}")
    return ", ".join(figures)


def compare(label: str, requests: Requests, sizes: list[int]) -> None:
    measure(requests, f"{label}-warm-up", WARM_UP_TOPICS)
    for topics in sizes:
        print(f"{label}, {topics} topics: {measure(requests, label, topics)}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--topics", type=int, nargs="+", default=[50, 500])
    sizes = parser.parse_args().topics
    with tempfile.TemporaryDirectory(prefix="ottla-admin-") as folder:
        with (
            DevCluster(Path(folder, "ottla"), binary=binary(release=True)) as cluster,
            ottla.Client(cluster.bootstrap) as client,
        ):
            compare("ottla-grpc", over_grpc(client), sizes)
            compare("ottla-kafka-port", over_kafka(cluster.kafka), sizes)
        with Kafka(Path(folder, "kafka"), 3, jvm=["-Xms1g", "-Xmx1g"]) as kafka:
            compare("kafka", over_kafka(kafka.bootstrap), sizes)


if __name__ == "__main__":
    main()
