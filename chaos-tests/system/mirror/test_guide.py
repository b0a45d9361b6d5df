"""The commands of docs/operate/mirroring.md succeed in order, and have the effect that it describes."""

import re
import shlex

import pytest

from system.harness.dev import DevCluster
from system.harness.kafka import PASSWORD, Kafka
from system.harness.tools import ROOT
from system.harness.wait import wait_until

from .checks import wait_for_copy
from .clients import Client, admin_login

pytestmark = pytest.mark.mirror

GUIDE = ROOT / "docs/operate/mirroring.md"
TOPIC = "orders"


def commands(heading):
    """The arguments of each command in the section's `sh` blocks."""
    section = GUIDE.read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    script = "".join(re.findall(r"^```sh\n(.*?)^```", section, re.DOTALL | re.MULTILINE))
    lines = [shlex.split(line, comments=True) for line in script.replace("\\\n", "").splitlines()]
    lines = [words for words in lines if words]
    assert lines, f"{GUIDE} has no commands under {heading!r}"
    assert all(words[0] == "ottla" for words in lines), lines
    return [words[1:] for words in lines]


def execute(lines, addresses, source, cluster):
    """Fills the source, and runs the commands against the cluster."""
    target = Client(cluster.kafka)
    source.create_topic(TOPIC, 2)
    source.write(TOPIC, ["first", "second"])
    for words in lines:
        unknown = [it for it in words if re.fullmatch(r".+:\d+", it) and it not in addresses]
        assert not unknown, f"the test has no server for {unknown}"
        cluster.cli(*(addresses.get(word, word) for word in words))
        # The reader is told to watch the progress.
        if words[1] == "create":
            wait_for_copy(source, target)
    assert target.read(TOPIC) == source.read(TOPIC)
    assert target.write(TOPIC, ["third"]) == [2]


def test_migrate_from_kafka(cluster, stack, tmp_path, monkeypatch):
    address = stack.enter_context(Kafka(tmp_path / "kafka", secured=True)).bootstrap
    login = admin_login(PASSWORD)
    properties = "".join(f"{name}={value}\n" for name, value in login.items())
    (tmp_path / "client.properties").write_text(properties)
    monkeypatch.chdir(tmp_path)
    lines = commands("Migrate from Kafka")
    source = Client(address, login)
    execute(lines, {"kafka:9092": address}, source, cluster)
    for words in commands("Go back to Kafka"):
        cluster.cli(*words)
    assert source.read(TOPIC) == Client(cluster.kafka).read(TOPIC)


@pytest.fixture
def standby(stack, tmp_path):
    return stack.enter_context(DevCluster(tmp_path / "standby"))


def east_to_west(heading, east, west):
    addresses = {
        "east:9092": east.nodes[1].kafka,
        "east:7401": east.nodes[1].grpc,
        "west:9092": west.nodes[1].kafka,
    }
    execute(commands(heading), addresses, Client(east.kafka), west)
    return addresses


def test_recover_from_a_disaster(cluster, standby):
    addresses = east_to_west("Recover from a disaster", cluster, standby)
    east, west = Client(cluster.kafka), Client(standby.kafka)
    east.write(TOPIC, ["stranded"])
    reverse, *others = ([addresses.get(it, it) for it in words] for words in commands("Fail back"))
    (saved,) = re.findall(r"__unreplicated[\w.]+", standby.cli(*reverse))
    output = ""
    for words in others:
        words = words[:-2] if words[-2] in "<>" else words
        output = standby.cli(*(saved if it.startswith("__") else it for it in words), stdin=output)
    assert [it.value() for it in west.messages(TOPIC)][2:] == [b"third", b"stranded"]
    wait_until("east's copy of west", lambda: east.read(TOPIC), west.read(TOPIC))


def test_swap_two_clusters(cluster, standby):
    east_to_west("Swap two Ottla clusters", cluster, standby)
    east, west = Client(cluster.kafka), Client(standby.kafka)
    wait_until("east's copy of west", lambda: east.read(TOPIC), west.read(TOPIC))
    assert east.is_read_only(TOPIC), "east still accepts writes"
