"""One broker of a Kafka release before 4.0, with ZooKeeper."""

import socket
import struct
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from .java import LOGGER, SMALL_JVM, jars
from .kafka import SINGLE_BROKER
from .ports import is_listening, reserve_ports
from .process import Process
from .wait import TIMEOUT

# The client of Kafka 2.0 resolves no address on Java 14 and later.
ZOOKEEPER = (
    "org.apache.zookeeper:zookeeper:3.8.4",
    "io.dropwizard.metrics:metrics-core:4.1.12.1",
)


def lists_brokers(port: int) -> bool:
    """Sends a Metadata request of version 1 for no topics."""
    with socket.create_connection(("127.0.0.1", port), TIMEOUT) as connection:
        connection.sendall(struct.pack(">ihhihi", 14, 3, 1, 0, 0, 0))
        _length, _correlation, brokers = struct.unpack(">iii", connection.makefile("rb").read(12))
    return bool(brokers)


def start(stack: ExitStack, directory: Path, version: str, overrides: str = "") -> str:
    """Returns the broker's address. Both servers end with `stack`."""
    directory.mkdir()
    libraries = jars(f"org.apache.kafka:kafka_2.12:{version}", *ZOOKEEPER, LOGGER)
    paths = ":".join(str(it) for it in sorted(libraries.glob("*.jar")) if "logback" not in it.name)
    java = ["java", *SMALL_JVM, "-Dzookeeper.admin.enableServer=false", "-cp", paths]
    zookeeper, broker = reserve_ports(2)
    config, zookeeper_config = directory / "kafka.properties", directory / "zookeeper.properties"
    config.write_text(f"""{SINGLE_BROKER}{overrides}
auto.create.topics.enable=false
log.cleaner.dedupe.buffer.size=4000000
listeners=PLAINTEXT://127.0.0.1:{broker}
log.dirs={directory}/data
zookeeper.connect=127.0.0.1:{zookeeper}
zookeeper.session.timeout.ms=40000
""")
    zookeeper_config.write_text(f"""
clientPortAddress=127.0.0.1
clientPort={zookeeper}
dataDir={directory}/zookeeper
""")
    for port, main, file in [
        (zookeeper, "org.apache.zookeeper.server.ZooKeeperServerMain", zookeeper_config),
        (broker, "kafka.Kafka", config),
    ]:
        process = stack.enter_context(Process([*java, main, file], file.with_suffix(".log")))
        process.wait_ready(partial(is_listening, port))
    # Until its controller reaches it, a broker lists no brokers, and librdkafka never recovers.
    process.wait_ready(partial(lists_brokers, broker))
    return f"127.0.0.1:{broker}"
