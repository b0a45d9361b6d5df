"""Ottla and Kafka behind one interface, with a reference client for setup and verification."""

import socket
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource  # type: ignore[attr-defined]
from confluent_kafka.cimpl import NewTopic
from kafka import KafkaAdminClient, structs

from system.harness.cluster import Cluster
from system.harness.dev import DevCluster
from system.harness.kafka import Kafka
from system.harness.wait import TIMEOUT, wait_until
from system.kafka.beside.batches import seen

NODES = (1, 2, 3)

KAFKA_OPTIONS = """
auto.create.topics.enable=false
min.insync.replicas=2
offsets.topic.num.partitions=3
log.cleaner.dedupe.buffer.size=4000000
log.initial.task.delay.ms=0
log.retention.check.interval.ms=1000
"""


class Server:
    """Three nodes. `killed(node)` keeps one down during a block."""

    def __init__(
        self,
        directory: Path,
        bootstrap: str,
        killed: Callable[[int], AbstractContextManager[None]],
        credentials: Sequence[str] = (),
    ) -> None:
        """`credentials` are a user, a password and a CA file."""
        self.directory, self.bootstrap = directory, bootstrap
        self.killed, self.credentials = killed, credentials
        self.config: dict[str, Any] = {"bootstrap.servers": bootstrap, "log_level": 2}
        if credentials:
            names = ["sasl.username", "sasl.password", "ssl.ca.location"]
            self.config |= dict(zip(names, credentials, strict=True))
            self.config |= {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN"}
        self.admin = AdminClient(self.config)

    def create(self, topic: str, partitions: int = 1) -> None:
        self.admin.create_topics([NewTopic(topic, partitions, len(NODES))])[topic].result()
        for node in NODES:
            wait_until(f"node {node} knows {topic}", partial(self._knows, node, topic))
        self.wait_for_partitions(topic, partitions)

    def _knows(self, node: int, topic: str) -> bool:
        # The broker resource makes librdkafka send the request to that node.
        resources = [ConfigResource("broker", str(node)), ConfigResource("topic", topic)]
        return self.admin.describe_configs(resources)[resources[1]].exception() is None

    def _known_partitions(self, topic: str) -> list[Any]:
        found = self.admin.list_topics(timeout=TIMEOUT).topics.get(topic)
        return list(found.partitions.values()) if found else []

    def partitions(self, topic: str) -> list[Any]:
        # Any node may respond, including one that has not yet learned of a new topic.
        return wait_until(f"the metadata of {topic}", lambda: self._known_partitions(topic))

    def wait_for_partitions(self, topic: str, count: int) -> None:
        wait_until(f"the partitions of {topic}", lambda: len(self._known_partitions(topic)), count)

    def move_leader(self, topic: str) -> None:
        """Reassigns partition 0 to its followers."""

        def leader() -> int:
            return next(int(it.leader) for it in self.partitions(topic) if it.id == 0)

        followers = sorted(set(NODES) - {leader()})
        # librdkafka has no API for reassignments.
        with closing(KafkaAdminClient(bootstrap_servers=self.bootstrap)) as admin:
            admin.alter_partition_reassignments({structs.TopicPartition(topic, 0): followers})
        wait_until("a new leader", lambda: leader() in followers)

    def is_replicated(self) -> bool:
        topics = self.admin.list_topics(timeout=TIMEOUT).topics.values()
        return all(len(p.isrs) == len(p.replicas) for it in topics for p in it.partitions.values())

    def write(self, topic: str, values: Sequence[str], age: int = 0) -> None:
        """Writes to all partitions in turn, with timestamps of `age` seconds ago."""
        producer = Producer(self.config | {"enable.idempotence": True})
        count = len(self.partitions(topic))
        errors: list[KafkaError | None] = []
        for index, value in enumerate(values):
            producer.produce(
                topic,
                value.encode(),
                partition=index % count,
                timestamp=int((time.time() - age) * 1000),
                on_delivery=lambda error, _: errors.append(error),
            )
        producer.flush(TIMEOUT)
        assert errors == [None] * len(values), f"the reference producer failed: {errors}"

    def read(self, topic: str) -> list[str]:
        options = {
            "group.id": "reference",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "earliest",
            "check.crcs": True,
        }
        values, unread = [], {it.id for it in self.partitions(topic)}
        with closing(Consumer(self.config | options)) as consumer:
            consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in unread])
            while unread:
                message = consumer.poll(TIMEOUT)
                assert message is not None, "the reference consumer timed out"
                if error := message.error():
                    assert error.code() == KafkaError._PARTITION_EOF, error
                    unread.discard(message.partition())
                else:
                    values.append((message.value() or b"").decode())
        return values

    def expire(self, topic: str, age: int) -> None:
        """Waits until retention has emptied a topic whose records are `age` seconds old."""
        resource = ConfigResource("topic", topic, {"retention.ms": str(age * 1000)})
        self.admin.alter_configs([resource])[resource].result()
        wait_until("retention", lambda: self.read(topic), [], interval=1)

    def batches(self, topic: str) -> list[dict[str, Any]]:
        """Returns the batch headers of partition 0, which no client library exposes."""
        leader = self.admin.list_topics(timeout=TIMEOUT).brokers[self.partitions(topic)[0].leader]
        # Fetch v10 is the first version with zstd.
        request = struct.pack(">hhih", 1, 10, 0, 0)
        request += struct.pack(">iiiibii", -1, 0, 0, 1 << 24, 0, 0, -1)
        request += struct.pack(">ih", 1, len(topic)) + topic.encode()
        request += struct.pack(">iiiqqii", 1, 0, -1, 0, -1, 1 << 24, 0)
        with socket.create_connection((leader.host, leader.port), TIMEOUT) as connection:
            connection.sendall(struct.pack(">i", len(request)) + request)
            with connection.makefile("rb") as stream:
                response = stream.read(int.from_bytes(stream.read(4)))
        before_records = struct.calcsize(f">iihi ih{len(topic)}s iihqqqii")
        return seen(response[before_records:])


@contextmanager
def ottla(directory: Path) -> Iterator[Server]:
    @contextmanager
    def killed(node: int) -> Iterator[None]:
        cluster.nodes[node].kill()
        yield
        cluster.nodes[node].start()
        cluster.cli.restart_check(node, "--after")

    with Cluster(directory, options={"log_retention_check_ms": 1000}) as cluster:
        yield Server(directory, cluster.kafka, killed)


@contextmanager
def secured_ottla(directory: Path) -> Iterator[Server]:
    with DevCluster(directory, "--secure", "--restart") as cluster:
        credentials = ["admin", cluster.password, str(cluster.ca)]
        yield Server(directory, cluster.kafka, cluster.restarting, credentials)


@contextmanager
def kafka(directory: Path, version: str) -> Iterator[Server]:
    @contextmanager
    def killed(node: int) -> Iterator[None]:
        cluster.processes[node - 1].kill()
        yield
        cluster.restart(node)
        wait_until("complete ISRs", server.is_replicated, interval=1)

    with Kafka(directory, len(NODES), version=version, overrides=KAFKA_OPTIONS) as cluster:
        server = Server(directory, cluster.bootstrap, killed)
        # Kafka creates its offsets topic on first use, and not every client waits for that.
        with closing(Consumer(server.config | {"group.id": "reference"})) as consumer:
            consumer.subscribe(["any"])
            server.wait_for_partitions("__consumer_offsets", 3)
        yield server
