"""A real Ottla cluster for tests. It wraps `ottla dev --fixture`."""

import json
import os
import subprocess
import sys
import tempfile
import threading
import weakref
from collections.abc import Iterable, Mapping
from contextlib import AbstractContextManager, ExitStack, suppress
from pathlib import Path
from typing import Any, NamedTuple, Self

from ._command import BINARY

__all__ = ["Cluster", "ClusterError", "Node"]

# Test machines often have little free space.
DEFAULT_OPTIONS = {"disk_refuse_free_bytes": 0, "disk_alert_free_bytes": 0}


class ClusterError(Exception):
    """The cluster did not start, or a command failed."""


class Node(NamedTuple):
    """A node's `HOST:PORT` addresses, which stay the same across restarts."""

    grpc: str
    kafka: str
    rest: str
    http: str
    log: Path


class Cluster:
    """Runs until `close` or the end of this process, however it ends.

    Attributes:
        bootstrap: The gRPC addresses of all nodes.
        kafka: The value for `bootstrap.servers`.
        rest: The URL of the first node's REST API.
        env: The variables with which clients and the `ottla` command connect and log in.
    """

    def __init__(
        self,
        nodes: int = 1,
        *,
        secure: bool = False,
        options: Mapping[str, object] | None = None,
        apply: str | os.PathLike[str] | Iterable[str | os.PathLike[str]] = (),
        binary: str | Path | None = None,
    ) -> None:
        """Starts the nodes with these node options, and waits until they are ready.

        `apply` names declaration files or directories, as for `ottla apply`.
        """
        paths = [apply] if isinstance(apply, str | os.PathLike) else apply
        self.binary = Path(binary or os.environ.get("OTTLA") or BINARY)
        env = {name: it for name, it in os.environ.items() if not name.startswith("OTTLA_")}
        env |= {
            f"OTTLA_{name.upper()}": str(it)
            for name, it in {**DEFAULT_OPTIONS, **(options or {})}.items()
        }
        command = [
            str(self.binary),
            "dev",
            "--fixture",
            "--format=json",
            f"--nodes={nodes}",
            *["--secure"] * secure,
            *(f"--apply={Path(path).absolute()}" for path in paths),
        ]
        # Unlike a pipe, a file cannot fill up and block the process.
        self._stderr = tempfile.TemporaryFile()  # noqa: SIM115
        self._stderr_offset = 0
        # In its own session, it survives a signal to the runner's process group, and cleans up.
        self._process = subprocess.Popen(
            command,
            env=env,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._stderr,
            bufsize=0,
            start_new_session=True,
        )
        _clusters.add(self)
        self._lock = threading.Lock()
        self.nodes: dict[int, Node] = {}
        self.env: dict[str, str] = {}
        try:
            while (event := self._next_event())["event"] != "ready":
                self._learn(event)
        except BaseException:
            self.close()
            raise
        self.bootstrap = self.env["OTTLA_BOOTSTRAP"] = str(event["bootstrap"])
        self.kafka = ",".join(node.kafka for node in self.nodes.values())
        self.rest = f"{'https' if secure else 'http'}://{self.nodes[1].rest}"

    def _learn(self, event: Any) -> None:
        if event["event"] == "node":
            log = Path(event["dir"], "ottla.log")
            self.nodes[event["node"]] = Node(
                event["grpc"], event["kafka"], event["rest"], event["http"], log
            )
        elif event["event"] == "administrator":
            self.env["OTTLA_USER"] = event["user"]
            self.env["OTTLA_PASSWORD_FILE"] = event["password_file"]
            self.env["OTTLA_TLS_CA"] = str(Path(event["password_file"]).parent / "certs/ca.pem")

    def _next_event(self) -> Any:
        assert self._process.stdout
        if not (line := self._process.stdout.readline()):
            status = self._process.wait()
            raise ClusterError(f"ottla exited with {status}: {self._forward_stderr().strip()}")
        self._forward_stderr()
        return json.loads(line)

    def _forward_stderr(self) -> str:
        """Prints and returns the errors and warnings since the last call."""
        descriptor = self._stderr.fileno()
        data = os.pread(descriptor, os.fstat(descriptor).st_size, self._stderr_offset)
        self._stderr_offset += len(data)
        text = "".join(f"{_message(it.decode(errors='replace'))}\n" for it in data.splitlines())
        print(text, end="", file=sys.stderr)
        return text

    def _command(self, line: str) -> int:
        assert self._process.stdin
        with self._lock:
            self._process.stdin.write(" ".join(line.split()).encode() + b"\n")
            event = self._next_event()
        if event["event"] != "done":
            raise ClusterError(event["message"])
        return int(event["node"])

    def leader(self, topic: str, partition: int = 0) -> int:
        """Waits until a running node leads the partition, and returns it."""
        return self._command(f"leader {topic} {partition}")

    def kill(self, node: int) -> None:
        """Kills a node with SIGKILL. Its data stays."""
        self._command(f"kill {node}")

    def kill_leader(self, topic: str, partition: int = 0) -> int:
        """Kills the partition's leader, and returns it."""
        self.kill(node := self.leader(topic, partition))
        return node

    def freeze(self, node: int) -> AbstractContextManager[object]:
        """Stops a node with its connections open, until `resume` or the end of a `with` block."""
        self._command(f"freeze {node}")
        block = ExitStack()
        block.callback(self.resume, node)
        return block

    def resume(self, node: int) -> None:
        """Ends a freeze. If no other node is down, waits until the cluster is healthy."""
        self._command(f"resume {node}")

    def restart(self, node: int) -> None:
        """Kills a node if it runs, starts it, and waits as `resume` does."""
        self._command(f"restart {node}")

    def close(self) -> None:
        """Kills the nodes, and deletes their data."""
        self._close_pipes()
        self._process.wait()
        if not self._stderr.closed:
            with self._stderr:
                self._forward_stderr()

    def _close_pipes(self) -> None:
        for pipe in self._process.stdin, self._process.stdout:
            assert pipe
            pipe.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _message(line: str) -> str:
    """Errors and warnings are JSON, except for usage errors and panics."""
    with suppress(ValueError):
        match json.loads(line):
            case {"error": str(text)} | {"warning": str(text)}:
                return text
    return line


_clusters: weakref.WeakSet[Cluster] = weakref.WeakSet()


def _detach() -> None:
    """A forked process must not keep a cluster alive through its copy of the pipe."""
    for cluster in _clusters:
        cluster._close_pipes()


os.register_at_fork(after_in_child=_detach)
