"""The first program on each page of docs/develop prints the output that the page shows.

The recipes for the data lake and the outbox have their own tests, in lake/ and outbox/.
"""

import os
import re
import signal
import sys

import pytest

from system.harness.dev import DevCluster
from system.harness.process import Process, run
from system.harness.tools import ROOT, binary
from system.harness.wait import TIMEOUT, wait_until

pytestmark = pytest.mark.manual


class Terminal:
    """Runs the code blocks of pages, with the cluster's ports instead of the default ones."""

    def __init__(self, cluster, directory):
        self.cluster, self.directory = cluster, directory
        (directory / "ottla").symlink_to(binary())
        self.env = os.environ | cluster.cli.env
        self.env["PATH"] = f"{directory}:{os.environ['PATH']}"
        self.env["PYTHONPATH"] = str(ROOT / "sdk/python/src")

    def command(self, language, code):
        code = code.replace("localhost:7601", self.cluster.nodes[1].rest)
        code = code.replace("localhost:9092", self.cluster.kafka)
        interpreters = {"python": [sys.executable, "-u"], "sh": ["bash", "-eo", "pipefail"]}
        return [*interpreters[language], "-c", code]

    def run(self, block):
        return run(*self.command(*block), env=self.env, cwd=self.directory).stdout

    def interrupt(self, block, after_lines):
        path = self.directory / "output"
        with (
            path.open("w") as output,
            Process(self.command(*block), env=self.env, stdout=output) as program,
        ):
            wait_until(
                f"{after_lines} lines of output",
                lambda: program.poll() is not None or path.read_text().count("\n") >= after_lines,
            )
            program.send_signal(signal.SIGINT)
            assert program.wait(TIMEOUT) == 0
        return path.read_text()


@pytest.fixture(scope="module")
def terminal(tmp_path_factory):
    with DevCluster(tmp_path_factory.mktemp("features") / "ottla") as cluster:
        yield Terminal(cluster, tmp_path_factory.mktemp("terminal"))


def blocks(page):
    """Returns the language and the text of each code block."""
    text = (ROOT / f"docs/develop/{page}.md").read_text()
    return re.findall(r"(?ms)^```(\w+)\n(.*?)^```$", text)


@pytest.mark.parametrize("page", ["http", "kafka-clients", "keys", "schemas", "transactions"])
def test_program(terminal, page):
    program, (_, output), *_ = blocks(page)
    assert terminal.run(program) == output


@pytest.mark.parametrize(("page", "job"), [("queues", "hello"), ("routing", "disk full")])
def test_worker(terminal, page, job):
    program, (_, output), commands, *_ = blocks(page)
    assert terminal.interrupt(program, output.count("\n")) == output
    assert job in terminal.run(commands)


def test_group_resumes_and_rewinds(terminal):
    program, (_, output), seek, *_ = blocks("consumer-groups")
    assert terminal.interrupt(program, 3) == output
    assert terminal.interrupt(program, 3).startswith("offset 3:")
    terminal.run(seek)
    assert terminal.interrupt(program, 9).startswith(output)
