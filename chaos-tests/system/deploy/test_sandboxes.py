"""The Compose files and the systemd unit, each running in a sandbox with its own
variables, commands, ports and certificates.

Clients inside and outside produce and consume through every node. With access control, the
administrator and Prometheus log in, and other clients are rejected.
"""

import contextlib
import dataclasses
import os
import shlex
import shutil

import pytest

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
from .deployments import Compose, Deployment
from .engine import DEPLOY, Failed, get
from .prometheus import installed
from .sandbox import Container, Sandbox

pytestmark = pytest.mark.deploy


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
