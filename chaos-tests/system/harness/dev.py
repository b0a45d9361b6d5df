"""`ottla dev`, and faults for its nodes."""

import json
import os
import signal
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from . import tools
from .cli import Cli
from .process import LineProcess, stop
from .wait import wait_until


class DevNode(NamedTuple):
    pid: int
    grpc: str
    http: str
    kafka: str
    rest: str


class DevCluster(AbstractContextManager["DevCluster"]):
    """A running cluster. `flags` are those of `ottla dev`, and `env` sets node options."""

    def __init__(
        self,
        directory: Path,
        *flags: str,
        env: Mapping[str, str] | None = None,
        binary: Path | None = None,
    ) -> None:
        self.directory, binary = directory, binary or tools.binary()
        command = [binary, "dev", "--any-port", "--format=json", "--dir", directory, *flags]
        self.process = LineProcess(command, env=env)
        try:
            while (event := json.loads(self.process.next()))["event"] != "ready":
                pass
        except BaseException:
            stop(self.process)
            raise
        self.bootstrap: str = event["bootstrap"]
        self.kafka = ",".join(node.kafka for node in self.nodes.values())
        self.cli = Cli(binary, {"OTTLA_BOOTSTRAP": self.bootstrap}, directory / "commands.log")
        for administrator in self._events("administrator"):
            self.cli.env = {"OTTLA_PROFILES": administrator["profiles"]}
            self.password = Path(administrator["password_file"]).read_text().strip()
            self.ca = directory / "certs/ca.pem"
            # Some clients verify only the DNS names of a certificate.
            self.kafka = self.kafka.replace("127.0.0.1", "localhost")

    def __exit__(self, *_: object) -> None:
        stop(self.process)

    def _events(self, kind: str) -> list[Any]:
        return [event for event in map(json.loads, self.process.lines) if event["event"] == kind]

    @property
    def nodes(self) -> dict[int, DevNode]:
        return {it["node"]: DevNode(*map(it.get, DevNode._fields)) for it in self._events("node")}

    @property
    def pids(self) -> list[int]:
        return [node.pid for node in self.nodes.values()]

    def kill(self, node: int, how: signal.Signals = signal.SIGKILL) -> None:
        os.kill(self.nodes[node].pid, how)

    @contextmanager
    def frozen(self, node: int) -> Iterator[None]:
        """Freezes the node during the block, and then waits until it has caught up."""
        self.kill(node, signal.SIGSTOP)
        try:
            # Threads run on briefly after the signal.
            wait_until(f"node {node} to freeze", lambda: is_frozen(self.nodes[node].pid))
            yield
        finally:
            self.kill(node, signal.SIGCONT)
        self.cli.restart_check(node, "--after")

    @contextmanager
    def restarting(self, node: int, how: signal.Signals = signal.SIGKILL) -> Iterator[None]:
        """Signals the node, and after the block waits until it has caught up. Needs `--restart`."""
        pid = self.nodes[node].pid
        self.kill(node, how)
        yield
        wait_until(f"node {node} to restart", lambda: self.nodes[node].pid != pid)
        self.cli.restart_check(node, "--after")

    def restart(self, node: int, how: signal.Signals = signal.SIGKILL) -> None:
        with self.restarting(node, how):
            pass

    def rolling_restart(self) -> None:
        """The procedure of docs/operate/operations.md."""
        for node in self.nodes:
            self.cli.restart_check(node)
            self.restart(node, signal.SIGTERM)


def is_frozen(pid: int) -> bool:
    try:
        threads = [path.read_text() for path in Path(f"/proc/{pid}/task").glob("*/status")]
    except (FileNotFoundError, ProcessLookupError):
        # A thread has just exited.
        return False
    return bool(threads) and all("State:\tT" in status for status in threads)
