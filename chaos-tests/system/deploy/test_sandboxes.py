"""The Compose files, the Helm chart and the systemd unit, each running in a sandbox with its own
variables, commands, ports and certificates. deploy/kubernetes equals the chart (test_files.py).

Clients inside and outside produce and consume through every node. With access control, the
administrator and Prometheus log in, and other clients are rejected.
"""

import contextlib
import dataclasses
import os
import shlex
import shutil
from pathlib import Path

import pytest

from system.harness.process import run
from system.harness.tools import binary

from .clients import (
    TOPIC,
    Client,
    check_from_outside,
    check_metrics,
    check_rejected,
    check_round_trip,
    create_topic,
)
from .deployments import Compose, Deployment, Kubernetes, machine_address
from .engine import DEPLOY, Failed, get
from .manifests import documents, template
from .prometheus import installed
from .sandbox import Container, Sandbox

pytestmark = pytest.mark.deploy

SERVICE = "ottla.ottla.svc.cluster.local"
CLUSTER_HOSTS = f"{SERVICE},*.ottla-nodes.ottla.svc.cluster.local"
ADMIN = ("admin", "from a secret")

# The nodes' CA inside; outside, another server CA and a third CA for client certificates.
LOAD_BALANCER = """
foundCluster: true
kafka: true
options: {hot_tail_bytes: 134217728, offsets_retention_ms: 1209600000}
security: {certificates: ottla-certs, passwordSecret: ottla-superuser}
external:
  type: LoadBalancer
  host: ottla-{id}.example.com
  annotations: {external-dns.alpha.kubernetes.io/hostname: "{host}"}
  certificates: public-certs
  clientCA: client-ca
  authentication: [certificate]
monitoring: {podMonitor: true, scrapeInterval: 1s, clientCertificate: prometheus}
"""

# TLS inside, SASL_PLAINTEXT outside.
NODE_PORT = """
foundCluster: true
security: {certificates: ottla-certs, passwordSecret: ottla-superuser}
external: {type: NodePort, tls: "off", authentication: [scram, plain]}
monitoring: {podMonitor: true, scrapeInterval: 1s, basicAuth: prometheus, user: scraper}
"""


@pytest.fixture
def sandbox():
    missing = [it for it in ("unshare", "nsenter", "setpriv", "ip", "kcat") if not shutil.which(it)]
    if os.geteuid() != 0:
        missing.append("root")
    if missing:
        pytest.skip(f"sandboxes need {', '.join(missing)}")
    programs = {"ottla": binary(), "prometheus": installed("prometheus")}
    with contextlib.closing(Sandbox(programs)) as sandbox:
        sandbox.create_networks()
        yield sandbox
        # pytest shows this only for a failed test.
        print(sandbox.logs())


def check_strangers(admin: Client) -> None:
    check_rejected(dataclasses.replace(admin, login=None))
    check_rejected(dataclasses.replace(admin, login=("admin", "wrong")))


def password_in(output: str) -> str:
    """The password that `ottla node format --superuser` printed."""
    return next(line.split()[1] for line in output.splitlines() if line.startswith("password "))


def compose_clients(sandbox: Sandbox) -> tuple[Client, Client]:
    """A client in another container, and one on the host."""
    ottla = sandbox.programs["ottla"]
    return (
        Client(ottla, sandbox.inside, "node-2:7402", "node-3:9094"),
        Client(ottla, sandbox.outside, "localhost:7401", "localhost:9092"),
    )


@pytest.mark.quick
def test_compose(sandbox: Sandbox) -> None:
    deployment = Compose(sandbox)
    deployment.up("compose.yaml", without=("prometheus",))
    container, host = compose_clients(sandbox)
    create_topic(container, 3)
    check_round_trip(container, 3, "inside")
    check_from_outside(deployment, host)
    with sandbox.outside.entered():
        statuses = [get(f"127.0.0.1:750{node}", "/console/")[0] for node in (1, 2, 3)]
    if statuses != [200] * 3:
        raise Failed(f"the consoles respond with {statuses}")
    consume = ["consume", TOPIC, "--until", "end", "--output", "%p %v\\n"]
    acknowledged = sorted(host.ottla(*consume).stdout.splitlines())
    victim = deployment.processes.pop()
    victim.kill()
    victim.wait()
    assert acknowledged and sorted(host.ottla(*consume).stdout.splitlines()) == acknowledged
    deployment.stop_nodes()


def test_secured_compose(sandbox: Sandbox) -> None:
    deployment = Compose(sandbox)
    deployment.up("compose.yaml", "secure.yaml")
    container, host = compose_clients(sandbox)
    for client in (container, host):
        client.ca = sandbox.volume("certs") / "certs/ca.pem"
        client.login = ("admin", password_in(deployment.output["format-1"]))
    create_topic(container, 3)
    check_round_trip(container, 3, "inside")
    check_from_outside(deployment, host)
    check_strangers(host)
    check_metrics(deployment)
    deployment.stop_nodes()


def issue(sandbox: Sandbox, ca: str, *arguments: str) -> Path:
    """Runs `ottla certs` in the directory of the CA named `ca`, and returns that directory."""
    directory = sandbox.volume(f"ca-{ca}")
    run(sandbox.programs["ottla"], "certs", *arguments, "--dir", directory)
    return directory


def key_pair(directory: Path, name: str) -> dict[str, Path]:
    return {"tls.crt": directory / f"{name}.pem", "tls.key": directory / f"{name}.key"}


def secured_kubernetes(sandbox: Sandbox) -> tuple[Kubernetes, Client]:
    """Creates the two Secrets of docs/operations.md. Returns the administrator in a pod too."""
    deployment = Kubernetes(sandbox)
    certs = issue(sandbox, "nodes", "node", "node", "--create-ca", "--host", CLUSTER_HOSTS)
    deployment.create_secret("ottla-certs", key_pair(certs, "node") | {"ca.crt": certs / "ca.pem"})
    deployment.create_secret("ottla-superuser", {"password": f"{ADMIN[1]}\n"})
    admin = Client(sandbox.programs["ottla"], sandbox.inside, f"{SERVICE}:7401")
    admin.ca, admin.login = certs / "ca.pem", ADMIN
    return deployment, admin


def test_load_balancer(sandbox: Sandbox) -> None:
    deployment, admin = secured_kubernetes(sandbox)
    public = issue(sandbox, "public", "node", "public", "--create-ca", "--host", "*.example.com")
    issue(sandbox, "clients", "ca")
    clients = issue(sandbox, "clients", "client", "alice")
    nodes = issue(sandbox, "nodes", "client", "prometheus")
    deployment.create_secret("public-certs", key_pair(public, "public"))
    deployment.create_secret("client-ca", {"ca.crt": clients / "ca.pem"})
    deployment.create_secret("prometheus", key_pair(nodes, "prometheus"))
    deployment.apply(documents(template(LOAD_BALANCER).stdout))
    create_topic(admin, 3)
    admin.ottla("acl", "add", "alice", "all", "--topic", TOPIC)
    admin.ottla("acl", "add", "alice", "read", "--group-prefix", "outside-")
    check_metrics(deployment)
    alice = Client(admin.program, sandbox.outside, "ottla-1.example.com:7401")
    alice.kafka = "ottla-2.example.com:9092"
    alice.ca, alice.certificate = public / "ca.pem", clients / "alice.pem"
    check_from_outside(deployment, alice)
    # The listener accepts only certificates.
    check_rejected(dataclasses.replace(alice, certificate=None, login=ADMIN))
    deployment.stop_nodes()


def test_node_port(sandbox: Sandbox) -> None:
    deployment, admin = secured_kubernetes(sandbox)
    deployment.create_secret("prometheus", {"username": "scraper", "password": "for scraping"})
    deployment.apply(documents(template(NODE_PORT).stdout))
    create_topic(admin, 3)
    admin.ottla("user", "create", "scraper", "--new-password-file", "-", input="for scraping\n")
    outside = Client(admin.program, sandbox.outside, f"{machine_address(1)}:30011", login=ADMIN)
    outside.kafka = f"{machine_address(2)}:30052"
    check_from_outside(deployment, outside)
    check_strangers(outside)
    check_metrics(deployment)
    deployment.stop_nodes()


def test_systemd(sandbox: Sandbox) -> None:
    """One node, with the drop-in's variables."""
    lines = (DEPLOY / "systemd/secure.conf").read_text().splitlines()
    settings = [line.partition("=")[2] for line in lines if line.startswith("Environment=")]
    variables = dict(one.split("=", 1) for line in settings for one in shlex.split(line))
    variables |= {
        "OTTLA_NODE_ID": "1",
        "OTTLA_CLUSTER_ID": "systemd",
        "OTTLA_VOTERS": "1=ottla-1:7401",
        "OTTLA_ADVERTISE": "ottla-1:7401",
    }
    mounts = {"/etc/ottla": sandbox.volume("etc"), "/var/lib/ottla": sandbox.volume("data")}

    def container(arguments: str) -> Container:
        return Container(["ottla", *arguments.split()], variables, mounts)

    certs = "certs node node --create-ca --host ottla-1 --dir /etc/ottla/certs"
    sandbox.complete("certs", container(certs))
    output = sandbox.complete("format", container("node format --superuser admin"))
    deployment = Deployment(sandbox)
    deployment.start_node("node", container("node"), sandbox.add_host("ottla-1"))
    admin = Client(sandbox.programs["ottla"], sandbox.inside, "ottla-1:7401")
    admin.ca, admin.login = mounts["/etc/ottla"] / "certs/ca.pem", ("admin", password_in(output))
    create_topic(admin, 1)
    check_round_trip(admin, 1, "inside")
    check_strangers(admin)
    deployment.stop_nodes()
