"""The built wheels outside the checkout, logins, and the lifetime of a test cluster."""

import os
import signal
import socket
import sys
from pathlib import Path

import ottla
import pytest
from ottla_testing import Cluster, ClusterError

from system.harness.dev import DevCluster
from system.harness.ports import port_of, reserve_ports
from system.harness.process import LineProcess, run, stop
from system.harness.tools import BUILD_TIMEOUT, ROOT, binary
from system.harness.wait import wait_until

from .manuals import blocks

pytestmark = pytest.mark.sdk

OLDEST = ["grpcio==1.62.0", "protobuf==4.25.3", "googleapis-common-protos==1.63.0"]
SOURCES = {"PYTHONPATH": os.pathsep.join(sys.path)}


def install(package, folder, requirements=()):
    """Runs the README's command in an empty environment, and returns its interpreter."""
    run(sys.executable, "-m", "venv", folder / "venv")
    env = os.environ | {"PATH": f"{folder}/venv/bin:{os.environ['PATH']}", "OTTLA": str(binary())}
    run(
        "bash",
        "-c",
        " ".join([blocks(package, "sh")[0].strip(), *requirements]),
        cwd=ROOT,
        env=env,
        timeout=BUILD_TIMEOUT,
    )
    return folder / "venv/bin/python"


@pytest.mark.parametrize("requirements", [OLDEST, []], ids=["oldest", "newest"])
def test_the_examples_of_the_readme_run(tmp_path, stack, requirements):
    python = install("python", tmp_path, requirements)
    cluster = stack.enter_context(Cluster(secure=True, binary=binary()))
    write, read, work, *others = blocks("python", "python")
    for code in write, read, *others:
        assert not run(python, "-Werror", "-c", code, cwd=tmp_path, env=cluster.env).stderr
    worker = stack.enter_context(LineProcess([python, "-Ic", work], env=cluster.env))
    worker.take(1_002)
    stop(worker)
    assert worker.returncode == 0


def test_the_fixture_runs_in_parallel(tmp_path):
    python = install("python-testing", tmp_path, ["pytest-xdist"])
    for name in "ab":
        (tmp_path / f"test_{name}.py").write_text(*blocks("python-testing", "python"))
    (tmp_path / "test_module.py").write_text(
        "import ottla\nclient = ottla.Client()\n"
        "def test_first(ottla_cluster): client.create_topic('new')\ntest_second = test_first"
    )
    env = {"OTTLA_BOOTSTRAP": f"127.0.0.1:{reserve_ports(1)[0]}"}
    assert "4 passed" in run(python, "-m", "pytest", "-n2", cwd=tmp_path, env=env).stdout


@pytest.mark.quick
def test_nothing_outlives_a_killed_runner(stack):
    code = "import ottla_testing as t; c = t.Cluster(); c.freeze(1); print(c.nodes[1].log); input()"
    runner = stack.enter_context(
        LineProcess(["setsid", sys.executable, "-uc", code], env=SOURCES | {"OTTLA": str(binary())})
    )
    directory = Path(runner.next()).parent
    process = Path("/proc", (directory / "pid").read_text().strip())
    assert process.exists()
    os.killpg(runner.pid, signal.SIGKILL)
    wait_until("the cleanup", lambda: directory.parent.exists() or process.exists(), False)


@pytest.mark.quick
def test_an_unknown_option_is_rejected(capfd):
    with pytest.raises(ClusterError):
        Cluster(binary=binary(), options={"num_partitons": 2})
    assert "did you mean OTTLA_NUM_PARTITIONS" in capfd.readouterr().err


@pytest.mark.quick
def test_an_invalid_declaration_is_reported_with_its_line(tmp_path):
    (path := tmp_path / "shop.toml").write_text("[topics.orders]\npartitons = 5\n")
    with pytest.raises(ClusterError, match=r"shop\.toml:2: .*`partitions`\?$"):
        Cluster(binary=binary(), apply=path)


def test_a_skipped_declaration_is_reported(tmp_path, capsys):
    (tmp_path / "shop.toml").write_text('[users.shop]\npassword_file = "missing.password"\n')
    with Cluster(binary=binary(), secure=True, apply=str(tmp_path)):
        assert "shop.toml:2" in capsys.readouterr().err


DECLARING_TESTS = """
import ottla, pytest

@pytest.mark.parametrize("topics", [
    {"shop"},
    pytest.param({"shop"}, marks=pytest.mark.ottla(secure=True)),
    pytest.param({"a", "b"}, marks=pytest.mark.ottla(apply=["../a.toml", "../b.toml"])),
    pytest.param(set(), marks=pytest.mark.ottla(apply=[])),
])
def test_topics(ottla_cluster, topics):
    with ottla.Client() as client:
        assert {it for it in client.list_topics() if not it.startswith("_")} == topics
"""


def test_the_fixture_applies_the_declarations_of_the_ini_file_or_the_marker(tmp_path):
    (tmp_path / "pytest.ini").write_text(*blocks("python-testing", "ini"))
    for name in "shop", "a", "b":
        (tmp_path / f"{name}.toml").write_text(f"[topics.{name}]\n")
    (tests := tmp_path / "tests").mkdir()
    (tests / "test_topics.py").write_text(DECLARING_TESTS)
    command = sys.executable, "-m", "pytest", "-p", "ottla_testing.plugin"
    assert "4 passed" in run(*command, cwd=tests, env=SOURCES | {"OTTLA": str(binary())}).stdout


@pytest.mark.quick
def test_a_failed_command_leaves_the_fixture_usable(node, topic):
    for command in (
        lambda: node.kill(9),
        lambda: node.leader("missing"),
        lambda: node.leader("a\nb"),
    ):
        with pytest.raises(ClusterError):
            command()
    assert node.leader(topic) == 1


@pytest.mark.parametrize("taken", [[2], [1, 2, 3]])
def test_a_dev_cluster_restarts_without_its_earlier_ports(tmp_path, stack, taken):
    with DevCluster(tmp_path) as before, ottla.Client(before.bootstrap) as client:
        client.create_topic("kept", partitions=1)
        client.send("kept", "first")
    for node in taken:
        stack.enter_context(socket.create_server(("127.0.0.1", port_of(before.nodes[node].grpc))))
    with DevCluster(tmp_path) as after, ottla.Client(after.bootstrap) as client:
        assert client.send("kept", "second").offset == 1


def test_a_forked_client_fails_clearly(node, topic):
    code = f"import os, ottla; c = ottla.Client(); c.list_topics(); os.wait() if os.fork() else c.send('{topic}', '')"
    assert "used before fork()" in run(sys.executable, "-c", code, env=SOURCES | node.env).stderr


def test_an_ordinary_user_logs_in(stack):
    cluster = stack.enter_context(
        Cluster(secure=True, binary=binary(), options={"tls_client_auth": "requested"})
    )
    ca = Path(cluster.env["OTTLA_TLS_CA"])
    for line in (
        "topic create own",
        "user create shop --new-password-file=-",
        "acl add shop read,write --topic=own",
        "acl add shop read --group=own",
        f"certs client shop --dir={ca.parent}",
    ):
        run(binary(), *line.split(), env=cluster.env, input="pass:wörd of shop")

    def connect(**login):
        return stack.enter_context(
            ottla.Client(cluster.bootstrap, credentials=ottla.Credentials(ca=ca, **login))
        )

    for client in (
        connect(user="shop", password="pass:wörd of shop"),
        connect(certificate=ca.with_name("shop.pem"), key=ca.with_name("shop.key")),
    ):
        client.send("own", "mine")
        with client.worker("own") as worker, client.consumer("own", group="own") as consumer:
            assert worker.take().text() == consumer.poll()[0].text() == "mine"
        with pytest.raises(ottla.AccessDeniedError):
            client.consumer("own", group="other").poll()
    for login in {"user": "shop", "password": "wrong"}, {"token": lambda: "forged"}:
        with pytest.raises(ottla.AuthenticationError):
            connect(**login).list_topics()


def test_buffered_records_are_written_at_exit(node, client, topic):
    login = "ottla.Credentials(tls=False, token=lambda: 'unused')"
    code = (
        f"import ottla; ottla.Client(credentials={login}).producer(linger=60).send('{topic}', '')"
    )
    run(sys.executable, "-c", code, env=SOURCES | node.env)
    assert client.end_offsets(topic) == [1]
