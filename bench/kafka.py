"""Apache Kafka, and Ottla behind the same client: librdkafka, at the port for Kafka's clients.

Kafka's brokers run in the JVM, which goes on compiling for some ten gigabytes: they stay up between
their turns, and are warmed for that long before the first. They acknowledge what is in the memory of
the replicas in sync, so that they stand beside durability=memory.
"""

import shutil
import subprocess
import tempfile
from argparse import Namespace
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from harness import kafka
from harness.dev import DevCluster
from servers import build_load, load

# What the JVMs are warmed with, in bytes, and the seconds of each part of it.
WARM_BYTES = 10e9
WARM_SECONDS = 60

OVERRIDES = """
min.insync.replicas=2
num.network.threads=2
num.io.threads=2
log.segment.bytes=268435456
log.retention.bytes=268435456
log.retention.check.interval.ms=2000
log.segment.delete.delay.ms=1000
"""

Run = dict[str, Any]

# Addresses for clients, and process ids.
Servers = tuple[list[str], list[int]]


class Librdkafka:
    """Whatever is loaded by librdkafka."""

    name = ""
    durabilities = ("memory",)
    why = "Kafka acknowledges before it syncs: --durability memory"

    def __init__(self, args: Namespace) -> None:
        self.args = args

    def missing(self) -> str | None:
        return None

    def load(self, addresses: list[str], pids: list[int], args: Namespace, *config: str) -> Run:
        linger = args.linger.removesuffix("ms")
        options = ["--linger-ms", linger, "--batch-bytes", str(args.batch_bytes)]
        options += [f"--config={option}" for option in config]
        run: Run = load(build_load("kafka-load"), addresses, pids, args, options)
        return run


class OttlaAtKafkaPort(Librdkafka):
    name = "ottla-kafka-port"

    def version(self) -> str:
        return subprocess.check_output([self.args.ottla, "--version"], text=True).strip()

    def run(self, folder: Path) -> Run:
        with self.servers(folder) as (addresses, pids):
            return self.load(addresses, pids, self.args, "durability=memory")

    @contextmanager
    def servers(self, folder: Path) -> Iterator[Servers]:
        """Addresses and process ids of nodes that are there for the while."""
        with DevCluster(folder / "dev", binary=self.args.ottla) as cluster:
            yield cluster.kafka.split(","), cluster.pids


class Kafka(Librdkafka):
    name = "kafka"

    def __init__(self, args: Namespace) -> None:
        super().__init__(args)
        self.stack = ExitStack()
        self.pids: list[int] = []
        self.addresses: list[str] = []
        self.folder: Path | None = None

    def missing(self) -> str | None:
        absent = [tool for tool in ("java", "mvn") if not shutil.which(tool)]
        return f"{' and '.join(absent)} not installed" if absent else None

    def version(self) -> str:
        return f"Apache Kafka {kafka.VERSION}"

    def run(self, folder: Path) -> Run:
        with self.servers(folder):
            return self.measure(self.args)

    @contextmanager
    def servers(self, _: Path) -> Iterator[Servers]:
        """The same each time."""
        if not self.pids:
            self.start()
            self.warm()
        yield self.addresses, self.pids

    def measure(self, args: Namespace) -> Run:
        return self.load(self.addresses, self.pids, args)

    def start(self) -> None:
        temporary = tempfile.TemporaryDirectory(prefix="kafka-peer-", dir=self.args.dir)
        self.folder = Path(self.stack.enter_context(temporary))
        brokers = kafka.Kafka(self.folder, 3, overrides=OVERRIDES, jvm=["-Xms1g", "-Xmx1g"])
        self.stack.enter_context(brokers)
        self.addresses = brokers.bootstrap.split(",")
        self.pids = [process.pid for process in brokers.processes]

    def warm(self) -> None:
        without_end = {"warm_up": 0, "duration": WARM_SECONDS, "rate": None}
        written = 0.0
        while written < WARM_BYTES:
            run = self.measure(Namespace(**vars(self.args) | without_end))
            written += run["bytes_per_second"] * WARM_SECONDS

    def close(self) -> None:
        self.stack.close()
