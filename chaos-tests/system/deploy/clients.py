"""The gRPC client (`ottla`), the Kafka client (kcat) and Prometheus, against a sandbox."""

import dataclasses
import json
import os
import socket
import subprocess
from pathlib import Path
from typing import Any

from system.harness.wait import wait_until

from .deployments import Deployment
from .engine import Failed, get
from .prometheus import Prometheus
from .sandbox import Host

TOPIC = "orders"


@dataclasses.dataclass
class Client:
    """Where clients run, their bootstrap addresses, and their credentials."""

    program: Path
    host: Host
    grpc: str
    kafka: str = ""
    ca: Path | None = None
    # User name and password.
    login: tuple[str, str] | None = None
    # The key is next to it, with the suffix .key.
    certificate: Path | None = None

    def ottla(self, *arguments: object, **options: Any) -> "subprocess.CompletedProcess[str]":
        variables = {"PATH": os.environ["PATH"], "OTTLA_BOOTSTRAP": self.grpc}
        if self.ca:
            variables["OTTLA_TLS_CA"] = str(self.ca)
        if self.login:
            variables["OTTLA_USER"], variables["OTTLA_PASSWORD"] = self.login
            if not self.ca:
                variables["OTTLA_PLAINTEXT_LOGIN"] = "true"
        if self.certificate:
            variables["OTTLA_TLS_CERTIFICATE"] = str(self.certificate)
            variables["OTTLA_TLS_KEY"] = str(self.certificate.with_suffix(".key"))
        return self.host.run(self.program, *arguments, env=variables, **options)

    def kcat(self, *arguments: object, **options: Any) -> "subprocess.CompletedProcess[str]":
        protocol = ("sasl_" if self.login else "") + ("ssl" if self.ca else "plaintext")
        settings = [f"security.protocol={protocol}"]
        if self.ca:
            settings += [f"ssl.ca.location={self.ca}"]
            settings += ["ssl.endpoint.identification.algorithm=https"]
        if self.login:
            settings += ["sasl.mechanism=SCRAM-SHA-256", f"sasl.username={self.login[0]}"]
            settings += [f"sasl.password={self.login[1]}"]
        if self.certificate:
            settings += [f"ssl.certificate.location={self.certificate}"]
            settings += [f"ssl.key.location={self.certificate.with_suffix('.key')}"]
        flags = [f"-X{setting}" for setting in settings]
        return self.host.run("kcat", "-b", self.kafka, *flags, *arguments, **options)

    def health_problems(self) -> str | None:
        done = self.ottla("cluster", "health", check=False)
        return done.stdout + done.stderr if done.returncode else None


def create_topic(admin: Client, nodes: int) -> None:
    """Waits for the cluster, and creates a topic of which each node leads one partition."""
    wait_until("the cluster is healthy", admin.health_problems, None)
    admin.ottla("topic", "create", TOPIC, "--partitions", nodes, "--replication-factor", nodes)

    def each_node_leads() -> bool:
        topic = json.loads(admin.ottla("topic", "describe", TOPIC, "--format", "json").stdout)
        return {one["leader"] for one in topic["partitions"]} == set(range(1, nodes + 1))

    wait_until("each node leads a partition", each_node_leads)


def check_round_trip(client: Client, nodes: int, tag: str) -> None:
    """Each client produces to every partition, and consumes the records of both."""
    expected = []
    for partition in range(nodes):
        client.ottla("produce", TOPIC, "--partition", partition, input=f"{tag}-grpc\n")
        expected.append(f"{partition} {tag}-grpc")
        if client.kafka:
            client.kcat("-P", "-t", TOPIC, "-p", partition, input=f"{tag}-kafka\n")
            expected.append(f"{partition} {tag}-kafka")
    # Groups, because the coordinator's address must be reachable too.
    everything = ["--from", "start", "--until", "end", "--output", "%p %v\\n"]
    consumed = {"ottla": client.ottla("consume", TOPIC, "--group", f"{tag}-grpc", *everything)}
    if client.kafka:
        everything = ["-Xauto.offset.reset=earliest", "-Xfetch.wait.max.ms=10", "-e"]
        consumed["kcat"] = client.kcat(*everything, "-f", "%p %s\\n", "-G", f"{tag}-kafka", TOPIC)
    for program, done in consumed.items():
        found = [line for line in done.stdout.splitlines() if f" {tag}-" in line]
        if sorted(found) != sorted(expected):
            raise Failed(f"{tag}: {program} consumed {found}, expected {expected}")


def check_from_outside(deployment: Deployment, client: Client) -> None:
    """The round trip, after showing that the internal addresses cannot be what serves it."""
    for node in deployment.nodes:
        with client.host.entered(), socket.socket() as connection:
            if connection.connect_ex((node.address, 7501)) == 0:
                raise Failed(f"{node.address} is reachable from outside")
    check_round_trip(client, len(deployment.nodes), "outside")


def check_rejected(client: Client) -> None:
    """The client's credentials, if any, do not allow it to create a topic."""
    done = client.ottla("topic", "create", "forbidden", "--timeout", "5s", check=False)
    if not any(code in done.stderr for code in ("AUTHENTICATION_FAILED", "ACCESS_DENIED")):
        raise Failed(f"{client} was not rejected: {done.stdout}{done.stderr}")


def check_metrics(deployment: Deployment) -> None:
    """Prometheus scrapes every node, and anonymous requests are rejected."""
    assert deployment.prometheus
    with deployment.sandbox.inside.entered():
        Prometheus(f"{deployment.prometheus.address}:9090").wait_for_targets(len(deployment.nodes))
        status, _ = get(f"{deployment.nodes[0].address}:7501", "/metrics")
    if status != 401:
        raise Failed(f"an anonymous request for /metrics got {status}, expected 401")
