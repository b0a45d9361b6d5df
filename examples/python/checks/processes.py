"""Starts and stops the processes of a test."""

import json
import os
import queue
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))

# The timeout of every wait, in seconds: many times what a slow machine needs.
PATIENCE = 120


def binary() -> str:
    """Builds `ottla`, unless OTTLA names a binary."""
    if "OTTLA" in os.environ:
        return os.environ["OTTLA"]
    subprocess.run(["cargo", "build", "--quiet", "--locked", "-p", "ottla"], cwd=ROOT, check=True)
    return str(TARGET / "debug" / "ottla")


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.05)


class Lines:
    """A running process, and the lines of its output."""

    def __init__(self, command: Sequence[str | Path], env: Mapping[str, str] | None = None) -> None:
        self.process = subprocess.Popen(
            command, stdout=subprocess.PIPE, env=env, text=True, start_new_session=True
        )
        # None marks the end.
        self.queue: queue.Queue[str | None] = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            self.queue.put(line.rstrip("\n"))
        self.queue.put(None)

    def next(self) -> str:
        try:
            line = self.queue.get(timeout=PATIENCE)
        except queue.Empty:
            raise AssertionError(f"{self.process.args!r} printed nothing") from None
        assert line is not None, f"{self.process.args!r} exited"
        return line

    def take(self, count: int) -> list[str]:
        return [self.next() for _ in range(count)]

    def stop(self) -> None:
        if self.process.poll() is None:
            self.process.terminate()
            try:
                self.process.wait(timeout=30)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()


class Dev(Lines):
    """`ottla dev`. Each node is a process that a test can kill or freeze."""

    def __init__(
        self, ottla: str, directory: Path, nodes: int = 3, env: Mapping[str, str] | None = None
    ) -> None:
        options = ["--any-port", "--nodes", str(nodes), "--dir", str(directory), "--format", "json"]
        super().__init__([ottla, "dev", *options], {**os.environ, **(env or {})})
        self.pids: dict[int, int] = {}
        self.node_at: dict[str, int] = {}
        try:
            while (event := json.loads(self.next()))["event"] != "ready":
                if event["event"] == "node":
                    self.pids[event["node"]] = event["pid"]
                    self.node_at[event["grpc"]] = event["node"]
                    self.rest: str = event["rest"]
        except BaseException:
            self.stop()
            raise
        self.bootstrap: str = event["bootstrap"]
