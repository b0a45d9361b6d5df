"""Runs three Kafka brokers or three Ottla nodes, for the same Kafka clients."""

import shutil
import subprocess
import tempfile
from argparse import Namespace
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness import kafka
from harness.dev import DevCluster

# The JVM keeps compiling until it has handled about this much.
WARM_BYTES = 10e9

OVERRIDES = """
min.insync.replicas=2
num.network.threads=2
num.io.threads=2
log.segment.bytes=268435456
log.retention.bytes=268435456
log.retention.check.interval.ms=2000
log.segment.delete.delay.ms=1000
"""


# Addresses for clients, and process ids.
Servers = tuple[list[str], list[int]]


class OttlaAtKafkaPort:
    def __init__(self, args: Namespace) -> None:
        self.args = args

    def version(self) -> str:
        return subprocess.check_output([self.args.ottla, "--version"], text=True).strip()

    @contextmanager
    def servers(self, folder: Path) -> Iterator[Servers]:
        """Addresses and process ids of nodes that are there for the while."""
        with DevCluster(folder / "dev", binary=self.args.ottla) as cluster:
            yield cluster.kafka.split(","), cluster.pids


class Kafka:
    def __init__(self, args: Namespace) -> None:
        self.args = args
        self.stack = ExitStack()
        self.pids: list[int] = []
        self.addresses: list[str] = []
        self.folder: Path | None = None

    def missing(self) -> str | None:
        absent = [tool for tool in ("java", "mvn") if not shutil.which(tool)]
        return f"{' and '.join(absent)} not installed" if absent else None

    def version(self) -> str:
        return f"Apache Kafka {kafka.VERSION}"

    def start(self) -> None:
        temporary = tempfile.TemporaryDirectory(prefix="kafka-peer-", dir=self.args.dir)
        self.folder = Path(self.stack.enter_context(temporary))
        brokers = kafka.Kafka(self.folder, 3, overrides=OVERRIDES, jvm=["-Xms1g", "-Xmx1g"])
        self.stack.enter_context(brokers)
        self.addresses = brokers.bootstrap.split(",")
        self.pids = [process.pid for process in brokers.processes]

    def close(self) -> None:
        self.stack.close()
