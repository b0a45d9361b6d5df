"""The two servers: Kafka's broker from Maven's jars, and a node of ours. Both end with the run."""

import atexit
import json
import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

from . import scram

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[4]

# A server may take so long to start, in seconds.
PATIENCE = 90

KAFKA_CONFIG = """
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
controller.listener.names=CONTROLLER
log.dirs={directory}/data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=1
# As ours, so that nothing waits for long.
auto.create.topics.enable=true
group.initial.rebalance.delay.ms=300
"""

KAFKA_OPEN = """
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
advertised.listeners=PLAINTEXT://127.0.0.1:{port}
"""

# The broker connects to itself and to its controller as ANONYMOUS. Cases use only the SASL port.
KAFKA_SECURED = """
listeners=SASL_PLAINTEXT://127.0.0.1:{port},PLAINTEXT://127.0.0.1:{internal},\
CONTROLLER://127.0.0.1:{controller}
listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,\
CONTROLLER:PLAINTEXT
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:{admin}
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
{listener}.plain.sasl.jaas.config={security}.plain.PlainLoginModule required \
user_{admin}="{password}";
{listener}.scram-sha-256.sasl.jaas.config={security}.scram.ScramLoginModule required;
{listener}.scram-sha-512.sasl.jaas.config={security}.scram.ScramLoginModule required;
# Re-authentication is disabled without a session lifetime.
connections.max.reauth.ms=3600000
group.consumer.assignment.interval.ms=0
group.share.assignment.interval.ms=0
"""

OTTLA_SECURED = """
node_id = 1
cluster_id = "{cluster}"
data_dir = "{directory}/data"
listen = "127.0.0.1:{internal}"
http_listen = "127.0.0.1:{http}"
voters = {{ 1 = "127.0.0.1:{internal}" }}
auto_create_topics = true
access_control = "on"
tls = "off"
authentication = ["node"]

[listeners.clients]
kafka_listen = "127.0.0.1:{port}"
authentication = ["plain", "scram"]
"""

ADMIN = "admin"


def reserve_ports(count: int) -> list[int]:
    """Binds ports without listening, so that the kernel gives them to no other process while a
    server starts. The server can still bind them, because it also sets SO_REUSEADDR."""
    sockets = [socket.socket() for _ in range(count)]
    for one in sockets:
        one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        one.bind(("127.0.0.1", 0))
        atexit.register(one.close)
    return [one.getsockname()[1] for one in sockets]


class Server:
    """A process that listens on `port` of this machine."""

    name = ""
    port = 0
    process: subprocess.Popen[str]
    log: Path
    # The user that sets cases up, if the server requires authentication.
    admin: str | None = None

    def wait(self) -> None:
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                socket.create_connection(("127.0.0.1", self.port)).close()
                return
            except ConnectionRefusedError:
                if self.process.poll() is not None or time.monotonic() > deadline:
                    log = self.log.read_text()
                    raise RuntimeError(f"{self.name} does not start: {log}") from None
                time.sleep(0.1)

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

    def __init__(
        self,
        jars: Path,
        directory: Path,
        secured: bool,
        overrides: str = "",
        jvm_options: Sequence[str] = (),
    ) -> None:
        """`overrides` is a template like those above, and takes precedence over them."""
        directory.mkdir()
        self.port, controller, internal = reserve_ports(3)
        self.admin = ADMIN if secured else None
        config = directory / "server.properties"
        config.write_text(
            (KAFKA_CONFIG + (KAFKA_SECURED if secured else KAFKA_OPEN) + overrides).format(
                port=self.port,
                controller=controller,
                internal=internal,
                directory=directory,
                admin=ADMIN,
                password=scram.PASSWORD,
                listener="listener.name.sasl_plaintext",
                security="org.apache.kafka.common.security",
            )
        )
        java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx384m"]
        java += [*jvm_options, "-cp", f"{jars}/*"]
        tool = ["kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg"]
        if secured:
            tool += ["--add-scram", f"{scram.MECHANISM}=[name={ADMIN},password={scram.PASSWORD}]"]
        self.log = directory / "log"
        with self.log.open("w") as log:
            if subprocess.call([*java, *tool, "-c", config], stdout=log, stderr=log):
                raise RuntimeError(f"cannot format Kafka's storage: {self.log.read_text()}")
        self.command = [*java, "kafka.Kafka", str(config)]
        self.start()

    def start(self) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log, text=True)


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


class SecuredOttla(Server):
    """A node with a SASL_PLAINTEXT listener. Its default listener is reserved for nodes."""

    name = "Ottla"
    admin = ADMIN

    def __init__(self, binary: str, directory: Path) -> None:
        directory.mkdir()
        self.binary = binary
        self.port, self.internal, http = reserve_ports(3)
        config = directory / "ottla.toml"
        config.write_text(
            OTTLA_SECURED.format(
                cluster=self.run("cluster", "new-id").strip(),
                directory=directory,
                port=self.port,
                internal=self.internal,
                http=http,
            )
        )
        self.run("node", "format", "--config", str(config))
        self.log = directory / "log"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [binary, "node", "--config", config], stdout=log, stderr=log, text=True
            )

    def run(self, *arguments: str, stdin: str = "") -> str:
        return subprocess.check_output([self.binary, *arguments], input=stdin, text=True)

    def wait(self) -> None:
        super().wait()
        node = ["--bootstrap", f"127.0.0.1:{self.internal}"]
        self.run("user", "create", ADMIN, "--new-password-file", "-", *node, stdin=scram.PASSWORD)
        everything = ["--cluster", "--topic", "*", "--group", "*", "--transactional-id", "*"]
        self.run("acl", "add", ADMIN, "all", *everything, *node)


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
