"""The two servers: Kafka's broker from Maven's jars, and a node of ours. Both end with the run."""

import json
import os
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path
from types import TracebackType
from typing import Self

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[4]

# A server may take so long to start, in seconds.
PATIENCE = 90

KAFKA_CONFIG = """
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
advertised.listeners=PLAINTEXT://127.0.0.1:{port}
controller.listener.names=CONTROLLER
log.dirs={directory}/data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
# As ours, so that nothing waits for long.
auto.create.topics.enable=true
group.initial.rebalance.delay.ms=300
"""


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [one.getsockname()[1] for one in sockets]
    for one in sockets:
        one.close()
    return ports


class Server:
    """A process that listens on `port` of this machine."""

    name = ""
    port = 0
    process: subprocess.Popen[str]

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(timeout=20)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()


class Kafka(Server):
    name = "Kafka"

    def __init__(self, jars: Path, directory: Path) -> None:
        directory.mkdir()
        self.port, controller = free_ports(2)
        config = directory / "server.properties"
        config.write_text(
            KAFKA_CONFIG.format(port=self.port, controller=controller, directory=directory)
        )
        java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx384m"]
        java += ["-cp", f"{jars}/*"]
        tool = ["kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c"]
        self.log = directory / "log"
        with self.log.open("w") as log:
            subprocess.run([*java, *tool, config], check=True, stdout=log, stderr=log)
            self.process = subprocess.Popen(
                [*java, "kafka.Kafka", config], stdout=log, stderr=log, text=True
            )

    def wait(self) -> None:
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                socket.create_connection(("127.0.0.1", self.port)).close()
                return
            except ConnectionRefusedError:
                if self.process.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"Kafka does not start: {self.log.read_text()}") from None
                time.sleep(0.1)


class Ottla(Server):
    name = "Ottla"

    def __init__(self, binary: str, directory: Path) -> None:
        where = ["--nodes", "1", "--any-port", "--dir", str(directory)]
        command = [binary, "dev", *where, "--format", "json"]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)

    def wait(self) -> None:
        assert self.process.stdout is not None
        for line in self.process.stdout:
            event = json.loads(line)
            if event["event"] == "node":
                self.port = int(event["kafka"].rpartition(":")[2])
            elif event["event"] == "ready":
                # It goes on telling what becomes of its node.
                threading.Thread(target=self.process.stdout.read, daemon=True).start()
                return
        raise RuntimeError("`ottla dev` does not start")


def jars(target: Path) -> Path:
    """Kafka's broker and all that it needs, from Maven's registry."""
    library = target / "lib"
    if not library.exists():
        options = ["-q", "-B", "-f", str(HERE / "pom.xml"), f"-DoutputDirectory={target}/new"]
        subprocess.run(["mvn", "dependency:copy-dependencies", *options], check=True)
        (target / "new").rename(library)
    return library


def ottla() -> str:
    """The binary that OTTLA names, or a new one."""
    if named := os.environ.get("OTTLA"):
        return named
    subprocess.run(["cargo", "build", "--quiet", "--locked", "-p", "ottla"], cwd=ROOT, check=True)
    return str(Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "debug" / "ottla")
