"""Apache Kafka, and Ottla behind the same client: librdkafka, at the port for Kafka's clients.

Kafka's brokers run in the JVM, which goes on compiling for some ten gigabytes: they stay up between
their turns, and are warmed for that long before the first. They acknowledge what is in the memory of
the replicas in sync, so that they stand beside durability=memory.
"""

import json
import shutil
import subprocess
import tempfile
import threading
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from servers import HERE, build_load, free_ports, load, stop, until

VERSION = "4.4.0"

# What the JVMs are warmed with, in bytes, and the seconds of each part of it.
WARM_BYTES = 10e9
WARM_SECONDS = 60

CLUSTER_ID = "MkU3OEVBNTcwNTJENDM2Qg"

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
    # The gRPC addresses of the running nodes.
    bootstrap = ""

    def version(self) -> str:
        return subprocess.check_output([self.args.ottla, "--version"], text=True).strip()

    def run(self, folder: Path) -> Run:
        with self.servers(folder) as (addresses, pids):
            return self.load(addresses, pids, self.args, "durability=memory")

    @contextmanager
    def servers(self, folder: Path) -> Iterator[Servers]:
        """Addresses and process ids of nodes that are there for the while."""
        command = [self.args.ottla, "dev", "--any-port", "--dir", folder / "dev"]
        command += ["--format", "json"]
        nodes = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        assert nodes.stdout
        try:
            pids, addresses = [], []
            for line in nodes.stdout:
                event = json.loads(line)
                if event["event"] == "ready":
                    self.bootstrap = event["bootstrap"]
                    break
                if event["event"] == "node":
                    pids.append(event["pid"])
                    addresses.append(event["kafka"])
            # It goes on telling what becomes of its nodes.
            threading.Thread(target=nodes.stdout.read, daemon=True).start()
            yield addresses, pids
        finally:
            stop([nodes])


class Kafka(Librdkafka):
    name = "kafka"

    def __init__(self, args: Namespace) -> None:
        super().__init__(args)
        self.brokers: list[subprocess.Popen[bytes]] = []
        self.addresses: list[str] = []
        self.folder: Path | None = None

    def missing(self) -> str | None:
        absent = [tool for tool in ("java", "mvn") if not shutil.which(tool)]
        return f"{' and '.join(absent)} not installed" if absent else None

    def version(self) -> str:
        return f"Apache Kafka {VERSION}"

    def run(self, folder: Path) -> Run:
        with self.servers(folder):
            return self.measure(self.args)

    @contextmanager
    def servers(self, _: Path) -> Iterator[Servers]:
        """The same each time."""
        if not self.brokers:
            self.start()
            self.warm()
        yield self.addresses, [one.pid for one in self.brokers]

    def measure(self, args: Namespace) -> Run:
        return self.load(self.addresses, [one.pid for one in self.brokers], args)

    def start(self) -> None:
        java = ["java", "-Xms1g", "-Xmx1g", "-cp", f"{jars()}/*"]
        self.folder = Path(tempfile.mkdtemp(prefix="kafka-peer-", dir=self.args.dir))
        ports = free_ports(6)
        self.addresses = [f"127.0.0.1:{port}" for port in ports[:3]]
        logs = []
        for node in range(3):
            config = self.folder / f"{node + 1}.properties"
            config.write_text(configuration(node, ports[:3], ports[3:], self.folder))
            format_it = [*java, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID]
            subprocess.run([*format_it, "-c", config], check=True, capture_output=True)
            logs.append(self.folder / f"{node + 1}.log")
            with logs[-1].open("wb") as log:
                broker = subprocess.Popen([*java, "kafka.Kafka", config], stdout=log, stderr=log)
            self.brokers.append(broker)
        until("Kafka", lambda: all("Kafka Server started" in log.read_text() for log in logs))

    def warm(self) -> None:
        without_end = {"warm_up": 0, "duration": WARM_SECONDS, "rate": None}
        written = 0.0
        while written < WARM_BYTES:
            run = self.measure(Namespace(**vars(self.args) | without_end))
            written += run["bytes_per_second"] * WARM_SECONDS

    def close(self) -> None:
        stop(self.brokers)
        if self.folder:
            shutil.rmtree(self.folder, ignore_errors=True)


def jars() -> Path:
    """The directory with Kafka's broker and clients, downloaded on first use."""
    folder = HERE.parent / "target" / "bench-peers" / f"kafka-{VERSION}"
    if not folder.exists():
        fetch = ["mvn", "-q", "-B", "-f", str(HERE / "kafka.xml"), f"-Dkafka={VERSION}"]
        fetch += ["dependency:copy-dependencies", f"-DoutputDirectory={folder}"]
        subprocess.run(fetch, check=True, stdout=subprocess.DEVNULL)
    return folder


def configuration(node: int, clients: list[int], controllers: list[int], folder: Path) -> str:
    voters = ",".join(f"{n}@127.0.0.1:{port}" for n, port in enumerate(controllers, start=1))
    return f"""
process.roles=broker,controller
node.id={node + 1}
controller.quorum.voters={voters}
listeners=PLAINTEXT://127.0.0.1:{clients[node]},CONTROLLER://127.0.0.1:{controllers[node]}
advertised.listeners=PLAINTEXT://127.0.0.1:{clients[node]}
controller.listener.names=CONTROLLER
log.dirs={folder}/data-{node + 1}
min.insync.replicas=2
num.network.threads=2
num.io.threads=2
log.segment.bytes=268435456
log.retention.bytes=268435456
log.retention.check.interval.ms=2000
log.segment.delete.delay.ms=1000
"""
