"""Flink copies a topic with its exactly-once Kafka sink, while nodes, a task and Flink fail."""

from __future__ import annotations

import pathlib
from collections import Counter
from collections.abc import Callable, Iterator
from typing import TypeVar

import pytest

from system.harness.dev import DevCluster
from system.harness.java import LOGGER, SMALL_JVM, compiled, jars
from system.harness.process import LineProcess
from system.harness.wait import wait_until

pytestmark = pytest.mark.clients

T = TypeVar("T")

ARTIFACTS = [
    "org.apache.flink:flink-clients:2.2.1",
    "org.apache.flink:flink-connector-base:2.2.1",
    "org.apache.flink:flink-connector-kafka:5.0.0-2.2",
    LOGGER,
]
PARTITIONS = 4

# Records per write: enough to reach every partition and subtask.
BATCH = 100

# The long timeout outlasts a part, so only Flink can end its transactions.
LONG_TIMEOUT_MS, SHORT_TIMEOUT_MS = 900_000, 20_000


class Pipeline:
    """The topics `input` and `output`, and the Flink process that copies one to the other."""

    def __init__(self, cluster: DevCluster, directory: pathlib.Path) -> None:
        self.cluster, self.directory = cluster, directory
        self.log = directory / "flink.log"
        self.flink: LineProcess | None = None
        self.written = 0
        # The records that `output` must contain.
        self.expected: set[int] = set()

    def start(self, naming: str, timeout_ms: int, *savepoint: str) -> None:
        libraries = jars(*ARTIFACTS)
        classes = compiled(pathlib.Path(__file__).with_name("Copy.java"), libraries)
        options = [*SMALL_JVM, "-Xmx512m", "-Dorg.slf4j.simpleLogger.log.org.apache.kafka=warn"]
        options += [f"-Djava.io.tmpdir={self.directory}", "-cp", f"{libraries}/*:{classes}"]
        job = [self.cluster.kafka, self.directory, naming, timeout_ms, *savepoint]
        self.flink = LineProcess(["java", *options, "Copy", *job], self.log)

    def kill(self) -> None:
        if self.flink:
            self.flink.kill()
            self.flink = None

    def request(self, command: str) -> str:
        assert self.flink
        self.flink.send([command])
        return self.flink.next().strip()

    def wait_for(self, what: str, condition: Callable[[], T]) -> T:
        def checked() -> T:
            if self.flink:
                self.flink.check_running()
            return condition()

        return wait_until(what, checked, interval=1)

    def read(self, isolation: str) -> Counter[int]:
        records = self.cluster.cli.records("output", "--isolation", isolation)
        return Counter(int(record["value"]) for record in records)

    def open_transactions(self) -> set[tuple[str, int]]:
        """Returns their transactional ids and producer epochs."""
        listed = self.cluster.cli.json("transaction", "list")["transactions"]
        ongoing = [one for one in listed if one["open_seconds"] is not None]
        return {(one["transactional_id"], one["producer_epoch"]) for one in ongoing}

    def write(self) -> set[int]:
        """Writes new records, and waits until Flink has copied them in open transactions."""
        records = set(range(self.written, self.written + BATCH))
        self.written += BATCH
        self.expected |= records
        lines = "".join(f"{record}:{record}\n" for record in sorted(records))
        self.cluster.cli("produce", "input", "--key-separator", ":", stdin=lines)
        self.wait_for("uncommitted copies", lambda: records <= set(self.read("read-uncommitted")))
        return records

    def savepoint(self) -> str:
        """Takes a savepoint. Flink commits its transactions only at a checkpoint or a restore."""
        return self.wait_for("a savepoint", lambda: self.request("savepoint"))

    def has_committed(self) -> bool:
        """Returns whether all expected records are committed. Fails on any other record."""
        committed = self.read("read-committed")
        extra = committed - Counter(self.expected)
        assert not extra, f"duplicate or aborted records are committed: {sorted(extra)}"
        return set(committed) == self.expected

    def commit(self) -> None:
        """Takes checkpoints until each record is committed once and no transaction is open."""
        self.wait_for("all records", lambda: self.request("checkpoint") and self.has_committed())
        self.wait_for("all transactions to end", lambda: not self.open_transactions())
        # An open transaction could have hidden duplicates.
        assert self.has_committed(), "committed records disappeared"


@pytest.fixture
def pipeline(cluster: DevCluster, tmp_path: pathlib.Path) -> Iterator[Pipeline]:
    cluster.cli("topic", "create", "input", "output", "--partitions", PARTITIONS)
    pipeline = Pipeline(cluster, tmp_path)
    yield pipeline
    pipeline.kill()


@pytest.mark.parametrize("naming", ["INCREMENTING", "POOLING"])
def test_survives_failures(cluster: DevCluster, pipeline: Pipeline, naming: str) -> None:
    pipeline.start(naming, LONG_TIMEOUT_MS)
    pipeline.write()
    pipeline.commit()

    print("  killing each node during a transaction")
    for node in cluster.nodes:
        pipeline.write()
        with cluster.restarting(node):
            pipeline.commit()

    print("  failing a task, which restores from the last checkpoint")
    uncommitted = pipeline.write()
    pipeline.request("fail")
    pipeline.write()
    pipeline.commit()
    copies = pipeline.read("read-uncommitted")
    assert any(copies[record] > 1 for record in uncommitted), "the task repeated no record"

    print("  killing Flink, and restoring from a savepoint")
    pipeline.write()
    savepoint = pipeline.savepoint()
    # The restore must commit the savepoint's transactions, and find and abort all later ones.
    for _ in range(2):
        pipeline.write()
        pipeline.savepoint()
    pipeline.write()
    pipeline.kill()
    abandoned = pipeline.open_transactions()
    assert len(abandoned) >= 4, f"too few transactions are open: {abandoned}"
    pipeline.start(naming, LONG_TIMEOUT_MS, savepoint)
    pipeline.wait_for(f"{abandoned} to end", lambda: not abandoned & pipeline.open_transactions())
    pipeline.write()
    pipeline.commit()


def test_restore_after_timeout(pipeline: Pipeline) -> None:
    """As on Kafka, the job loses the records of the expired transactions, and continues."""
    pipeline.start("INCREMENTING", SHORT_TIMEOUT_MS)
    pipeline.write()
    pipeline.commit()
    pipeline.expected -= pipeline.write()
    savepoint = pipeline.savepoint()
    pipeline.kill()
    assert pipeline.open_transactions(), "no transaction is open"
    pipeline.wait_for("the timeout", lambda: not pipeline.open_transactions())
    pipeline.start("INCREMENTING", SHORT_TIMEOUT_MS, savepoint)
    pipeline.write()
    pipeline.commit()
    assert "ProducerFencedException" in pipeline.log.read_text(), "the late commit was not fenced"
