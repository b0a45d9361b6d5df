"""Runs the programs of examples/python."""

import contextlib
import os
import subprocess
import sys

import ottla
from ottla.v1 import share_service_pb2 as shares

from system.harness.dev import DevCluster
from system.harness.process import LineProcess
from system.harness.tools import ROOT
from system.harness.wait import TIMEOUT, wait_until

EXAMPLES = ROOT / "examples/python"


class Fixture:
    """The cluster, and what one test has started."""

    def __init__(self, dev: DevCluster, cleanup: contextlib.ExitStack) -> None:
        self.dev, self.cleanup = dev, cleanup
        self.env = {
            "PYTHONPATH": os.pathsep.join(sys.path),
            "OTTLA_BOOTSTRAP": dev.bootstrap,
        }
        self.client = cleanup.enter_context(ottla.Client(dev.bootstrap))

    def counts(self, queue: str) -> shares.ListedShareGroup:
        return self.client.describe_queue(queue).group

    def drained(self, queue: str) -> shares.ListedShareGroup:
        """Waits until the queue has no unfinished jobs, and returns its counts."""

        def is_drained() -> bool:
            now = self.counts(queue)
            return not (now.ready or now.leased or now.later or now.dead or now.unread)

        wait_until(f"queue {queue} is drained", is_drained)
        return self.counts(queue)

    def start(self, script: str, *arguments: str) -> LineProcess:
        command = [sys.executable, EXAMPLES / script, *arguments]
        return self.cleanup.enter_context(LineProcess(command, env=self.env))

    def listen(self, script: str, *bindings: list[str]) -> list[LineProcess]:
        listeners = [self.start(script, "listen", *arguments) for arguments in bindings]
        assert [listener.next() for listener in listeners] == ["listening"] * len(bindings)
        return listeners

    def run(self, script: str, *arguments: str, stdin: str = "") -> str:
        command = [sys.executable, str(EXAMPLES / script), *arguments]
        return subprocess.check_output(
            command, input=stdin, env=os.environ | self.env, text=True, timeout=TIMEOUT
        )
