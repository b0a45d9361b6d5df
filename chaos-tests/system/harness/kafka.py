"""Apache Kafka, from the jars on Maven Central."""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Self

from .java import LOGGER, SMALL_JVM, jars
from .ports import is_listening, port_of, reserve_ports
from .process import Process, run

VERSION = "4.4.0"
# Serves the old request versions that Kafka 4.0 removed (KIP-896).
OLD_VERSION = "3.9.1"


def broker(version: str = VERSION) -> tuple[str, ...]:
    """Returns a broker's Maven artifacts, for `jars`."""
    return (f"org.apache.kafka:kafka_2.13:{version}", LOGGER)


BROKER = broker()

ADMIN, PASSWORD = "admin", "password-of-a-test-user"
SECURITY = "org.apache.kafka.common.security"

BASE = """
process.roles=broker,controller
node.id={node}
controller.quorum.voters={voters}
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
log.dirs={directory}/data-{node}
"""

SINGLE_BROKER = """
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

# The broker connects to itself and to its controller as ANONYMOUS. Cases use only the SASL port.
SECURED = """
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


class Kafka(AbstractContextManager["Kafka"]):
    """Brokers that are also controllers. A `with` block starts them, and kills them at its end."""

    def __init__(
        self,
        directory: Path,
        size: int = 1,
        *,
        version: str = VERSION,
        secured: bool = False,
        overrides: str = "",
        jvm: Sequence[str] = SMALL_JVM,
    ) -> None:
        """`overrides` is a template like those above, and takes precedence over them."""
        directory.mkdir(exist_ok=True)
        ports, controllers, internal = (reserve_ports(size) for _ in range(3))
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in ports)
        self.java = ["java", *jvm, "-cp", f"{jars(*broker(version))}/*"]
        self.configs = [directory / f"{index + 1}.properties" for index in range(size)]
        self.processes: list[Process] = []
        template = BASE + SINGLE_BROKER * (size == 1) + SECURED * secured + overrides
        tool = ["kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg"]
        if secured:
            tool += ["--add-scram", f"SCRAM-SHA-256=[name={ADMIN},password={PASSWORD}]"]
        for index, config in enumerate(self.configs):
            text = template.format(
                node=index + 1,
                voters=",".join(f"{n}@127.0.0.1:{port}" for n, port in enumerate(controllers, 1)),
                port=ports[index],
                controller=controllers[index],
                internal=internal[index],
                directory=directory,
                admin=ADMIN,
                password=PASSWORD,
                listener="listener.name.sasl_plaintext",
                security=SECURITY,
            )
            config.write_text(text)
            run(*self.java, *tool, "-c", config)

    def _spawn(self, config: Path) -> Process:
        return Process([*self.java, "kafka.Kafka", config], config.with_suffix(".log"))

    def start(self) -> None:
        self.processes = [self._spawn(config) for config in self.configs]

    def restart(self, node: int) -> None:
        """Kills the broker if it still runs, and starts it again."""
        self.processes[node - 1].kill()
        self.processes[node - 1] = self._spawn(self.configs[node - 1])
        self.wait_ready()

    def wait_ready(self) -> None:
        for process, address in zip(self.processes, self.bootstrap.split(","), strict=True):
            # A broker opens its port only once it is unfenced.
            process.wait_ready(partial(is_listening, port_of(address)))

    def kill(self) -> None:
        for process in self.processes:
            process.kill()

    def __enter__(self) -> Self:
        try:
            self.start()
            self.wait_ready()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
