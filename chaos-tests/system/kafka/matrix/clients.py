"""The libraries and versions of the matrix, and their installation."""

import functools
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

from system.harness.java import LOGGER, SMALL_JVM, compiled, jars
from system.harness.kafka import OLD_VERSION, VERSION
from system.harness.process import run
from system.harness.tools import BUILD_TIMEOUT, CACHE, cached, conda

DRIVERS = Path(__file__).parent / "drivers"

# In the order of their ids in a batch's attributes.
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


@dataclass(frozen=True)
class Library:
    name: str
    # The name in the manual.
    title: str
    old: str
    current: str
    codecs: tuple[str, ...] = CODECS


LIBRARIES = [
    Library("java", "Apache Kafka (Java)", "3.6.1", VERSION),
    Library("confluent-kafka", "confluent-kafka (librdkafka)", "2.3.0", "2.16.2"),
    Library("kafka-python", "kafka-python", "2.0.2", "3.0.13"),
    Library("sarama", "sarama", "1.38.1", "1.62.0"),
    Library("kafka-go", "kafka-go", "0.4.47", "0.4.51"),
    Library("franz-go", "franz-go", "1.15.3", "1.22.5"),
    Library("kafkajs", "KafkaJS", "1.16.0", "2.2.4", ("none", "gzip")),
    Library("platformatic", "@platformatic/kafka", "1.35.0", "2.15.0"),
]


@dataclass(frozen=True)
class Client:
    library: Library
    version: str

    def __str__(self) -> str:
        return f"{self.library.name}-{self.version}"

    @property
    def is_old(self) -> bool:
        return self.version == self.library.old

    @property
    def kafka_version(self) -> str:
        """The Kafka release to compare with."""
        return OLD_VERSION if self.is_old else VERSION

    @property
    def acks_all(self) -> bool:
        """Whether a default producer waits for all in-sync replicas."""
        return not str(self).startswith(("sarama", "kafka-go", "kafka-python-2."))


CLIENTS = [Client(it, version) for it in LIBRARIES for version in (it.old, it.current)]


@functools.cache
def install(client: Client) -> list[object]:
    """Returns the command that starts the client's driver."""
    match name := client.library.name:
        case "java":
            libraries = jars(f"org.apache.kafka:kafka-clients:{client.version}", LOGGER)
            # Classes that are compiled for the old client also run with the current one.
            oldest = jars(f"org.apache.kafka:kafka-clients:{client.library.old}", LOGGER)
            classes = compiled(DRIVERS / "MatrixDriver.java", oldest)
            return ["java", *SMALL_JVM, "-cp", f"{classes}:{libraries}/*", "MatrixDriver"]
        case "confluent-kafka" | "kafka-python":
            package = f"{name}=={client.version}"
            pip = [sys.executable, "-m", "pip", "install", "--no-deps", package, "--target"]
            path = cached(package, functools.partial(run, *pip, timeout=BUILD_TIMEOUT))
            script = "librdkafka.py" if name == "confluent-kafka" else "kafka_python.py"
            return ["env", f"PYTHONPATH={path}", sys.executable, "-u", DRIVERS / "python" / script]
        case "kafkajs" | "platformatic":
            return [conda("node"), node_project() / f"{name}.mjs", client]
        case _:
            program = CACHE / "matrix" / str(client)
            flags = ["-buildvcs=false", "-modfile", "old.mod" if client.is_old else "go.mod"]
            build = ["go", "build", *flags, "-o", program, f"./{name}"]
            run(*build, cwd=DRIVERS / "go", timeout=BUILD_TIMEOUT)
            modules = run("go", "version", "-m", program).stdout
            assert f"/{name}\tv{client.version}\t" in modules, f"{client} is not in {modules}"
            return [program]


@functools.cache
def node_project() -> Path:
    project = CACHE / "matrix/node"
    shutil.copytree(DRIVERS / "node", project, dirs_exist_ok=True)
    flags = ["--no-audit", "--no-fund", "--ignore-scripts", "--prefer-offline"]
    run("npm", "ci", *flags, cwd=project, timeout=BUILD_TIMEOUT)
    return project
