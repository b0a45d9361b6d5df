"""`ottla dev` in the image serves clients through published ports."""

import os

import pytest

from system.harness.process import LineProcess, Process
from system.harness.tools import ROOT, binary
from system.kubernetes.machine import VERSION

from .release import commands, python_tools

pytestmark = pytest.mark.downloads

IMAGE = f"ottla:{VERSION}"
CURL = "curl", "--fail", "--silent", "--noproxy", "*"


@pytest.fixture
def start(host, stack, tmp_path):
    host.run("bash", "-ec", *commands("Image"))

    def start(script):
        command = [*host.prefix(), "bash", "-c", f"exec {script}"]
        container = stack.enter_context(LineProcess(command, tmp_path / "container.log"))
        while container.next() != "ready":
            pass
        return container

    return start


def write_and_read(host, ottla, kcat):
    host.run(binary(), "topic", "create", "t", "--partitions=5", *ottla)
    host.run(binary(), "produce", "t", *ottla, input="grpc\n")
    host.run("kcat", "-P", "-t", "t", *kcat, input="kafka\n")
    for read in (
        host.run("kcat", "-G", "g", "-o", "beginning", "-c", 2, *kcat, "t"),
        host.run(binary(), "consume", "t", "--until=end", *ottla),
    ):
        assert sorted(read.stdout.split()) == ["grpc", "kafka"]


def test_the_command_of_the_manual(host, start):
    container = start(*commands("A development cluster in a container", "docs/start/containers.md"))
    write_and_read(host, [], ["-b", "127.0.0.1:9092"])
    assert host.run(*CURL, "127.0.0.1:7601/subjects").stdout == "[]"
    assert "Ottla" in host.run(*CURL, "127.0.0.1:7501/console/").stdout
    host.run("docker", "healthcheck", "run", "ottla")
    host.run("docker", "stop", "ottla")
    assert container.finish() == 0


def test_five_secured_nodes_under_another_name_and_other_ports(host, start, tmp_path):
    host.run("sh", "-c", "echo 127.0.0.1 bus.test >>/etc/hosts")
    ports = [f"1{first + n}:{first + n}" for first in (7401, 7601, 9092) for n in range(5)]
    start(
        f"docker run --name ottla --no-hosts -p {' -p '.join(ports)} {IMAGE} dev --nodes 5 --secure "
        f"--listen 0.0.0.0 --advertise bus.test --port-map {','.join(ports)}"
    )
    for name in "certs/ca.pem", "admin.password":
        host.run("docker", "cp", f"ottla:/home/nonroot/ottla-data/{name}", tmp_path)
    ca, password = tmp_path / "ca.pem", (tmp_path / "admin.password").read_text().strip()
    anonymous = ["--bootstrap=bus.test:17401", f"--tls-ca={ca}"]
    ottla = [*anonymous, "--user=admin", f"--password-file={tmp_path}/admin.password"]
    kcat = ["-bbus.test:19092", "-Xsecurity.protocol=SASL_SSL", f"-Xssl.ca.location={ca}"]
    kcat += ["-Xsasl.mechanism=PLAIN", "-Xsasl.username=admin", f"-Xsasl.password={password}"]
    write_and_read(host, ottla, kcat)
    host.run(binary(), "cluster", "health", *ottla)
    host.run(*CURL, "--cacert", ca, "-u", f"admin:{password}", "https://bus.test:17602/subjects")
    assert host.run(binary(), "topic", "create", "u", *anonymous, check=False).returncode


def test_a_volume_keeps_the_data_but_not_the_exposure(host, start):
    command = f"docker run --rm --name ottla -v ottla:/var/lib/ottla -p 7401-7403:7401-7403 {IMAGE}"
    command += " dev --dir /var/lib/ottla/dev"

    def stop(container):
        host.run("docker", "stop", "ottla")
        assert container.finish() == 0

    container = start(f"{command} --listen 0.0.0.0")
    host.run(binary(), "topic", "create", "t")
    host.run(binary(), "produce", "t", input="kept\n")
    stop(container)

    container = start(command)
    pid = host.run("docker", "inspect", "--format={{.State.Pid}}", "ottla").stdout.strip()
    sockets = host.run("nsenter", "--net", "--target", pid, "ss", "-Hltn").stdout.splitlines()
    assert {line.split()[3].rpartition(":")[0] for line in sockets} == {"127.0.0.1"}
    stop(container)

    start(f"{command} --listen 0.0.0.0")
    assert host.run(binary(), "consume", "t", "--until=end").stdout == "kept\n"


@pytest.mark.usefixtures("start")
def test_testcontainers(host, stack, tmp_path):
    socket = tmp_path / "api"
    service = [*host.prefix(), "podman", "system", "service", "--time=0", f"unix://{socket}"]
    stack.enter_context(Process(service, tmp_path / "podman.log")).wait_ready(socket.exists)
    # Its cleanup container would come from a registry.
    env = {"DOCKER_HOST": f"unix://{socket}", "TESTCONTAINERS_RYUK_DISABLED": "true"}
    env |= {"TESTCONTAINERS_CONNECTION_MODE": "docker_host", "PATH": os.environ["PATH"]}
    example = "-pno:cacheprovider", ROOT / "examples/testcontainers"
    assert "1 passed" in host.run(python_tools(), "-m", "pytest", *example, env=env).stdout
