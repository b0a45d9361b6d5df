"""The commands of docs/mirroring.md succeed in order, and have the effect that it describes."""

import re
import shlex

from beside import scram
from run_in_ci import ROOT

from .clients import Client
from .harness import Harness, wait_for, wait_for_copy
from .secured import admin_login

GUIDE = ROOT / "docs" / "mirroring.md"
TOPIC = "orders"


def run(harness):
    for heading, test in [
        ("Migrate from Kafka", migrate),
        ("Recover from a disaster", east_to_west),
        ("Swap two Ottla clusters", swap),
    ]:
        directory = harness.directory / heading.split()[0].lower()
        directory.mkdir()
        with Harness(harness.ottla, directory) as section:
            test(section, commands(heading))


def commands(heading):
    """The arguments of each command in the section's `sh` blocks."""
    section = GUIDE.read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    script = "".join(re.findall(r"^```sh\n(.*?)^```", section, re.DOTALL | re.MULTILINE))
    lines = [shlex.split(line, comments=True) for line in script.replace("\\\n", "").splitlines()]
    lines = [words for words in lines if words]
    assert lines, f"{GUIDE} has no commands under {heading!r}"
    assert all(words[:2] == ["ottla", "mirror"] for words in lines), lines
    return [words[1:] for words in lines]


def execute(lines, addresses, source, target):
    """Fills the source, and runs the commands against the target."""
    source.create_topic(TOPIC, 2)
    source.write(TOPIC, ["first", "second"])
    for words in lines:
        unknown = [it for it in words if re.fullmatch(r".+:\d+", it) and it not in addresses]
        assert not unknown, f"the test has no server for {unknown}"
        target.cli.run(*(addresses.get(word, word) for word in words))
        # The reader is told to watch the progress.
        if words[1] == "create":
            wait_for_copy(source, target.client)
    assert target.client.read(TOPIC) == source.read(TOPIC)
    assert target.client.write(TOPIC, ["third"]) == [2]


def migrate(harness, lines):
    address, login = f"127.0.0.1:{harness.kafka(secured=True).port}", admin_login(scram.PASSWORD)
    properties = "".join(f"{name}={value}\n" for name, value in login.items())
    (harness.directory / "client.properties").write_text(properties)
    execute(lines, {"kafka:9092": address}, Client(address, login), harness.cluster("ottla"))


def east_to_west(harness, lines):
    east, west = harness.cluster("east"), harness.cluster("west")
    addresses = {
        "east:9092": east.kafka[0],
        "east:7401": east.bootstrap.split(",")[0],
        "west:9092": west.kafka[0],
    }
    execute(lines, addresses, east.client, west)
    return east.client, west.client


def swap(harness, lines):
    east, west = east_to_west(harness, lines)
    wait_for("east's copy of west", lambda: east.read(TOPIC), west.read(TOPIC))
    assert east.is_read_only(TOPIC), "east still accepts writes"
