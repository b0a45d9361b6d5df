"""Child processes."""

import os
import queue
import subprocess
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any

from .wait import TIMEOUT, wait_until

# Seconds between SIGTERM and SIGKILL.
GRACE = 30


def run(*command: object, check: bool = True, **options: Any) -> subprocess.CompletedProcess[Any]:
    """`subprocess.run` with a timeout and captured text. An error includes the output."""
    words = list(map(str, command))
    options = {"text": True, "capture_output": True, "timeout": TIMEOUT} | options
    done = subprocess.run(words, check=False, **options)
    if check and done.returncode:
        raise RuntimeError(f"{words} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done


def stop(*processes: subprocess.Popen[Any]) -> None:
    for process in processes:
        process.terminate()
    for process in processes:
        try:
            process.wait(GRACE)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


class Process(subprocess.Popen[str]):
    """A background process, which is stopped at the end of a `with` block."""

    def __init__(
        self,
        command: Sequence[object],
        log: Path | None = None,
        env: Mapping[str, str] | None = None,
        **options: Any,
    ) -> None:
        """Output is appended to `log`, and `env` is added to the environment."""
        self.log = log
        with log.open("a") if log else nullcontext() as file:
            options = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file} | options
            environment = {**os.environ, **(env or {})}
            super().__init__(list(map(str, command)), env=environment, text=True, **options)

    def __exit__(self, *_: object) -> None:
        stop(self)

    def kill(self) -> None:
        """Also waits for the exit, so that the ports and locks are free."""
        super().kill()
        self.wait()

    def check_running(self) -> None:
        if self.poll() is not None:
            tail = self.log.read_text(errors="replace")[-3000:] if self.log else ""
            raise RuntimeError(f"{self.args!r} exited with {self.returncode}\n{tail}")

    def wait_ready(self, is_ready: Callable[[], bool]) -> None:
        def probe() -> bool:
            self.check_running()
            return is_ready()

        wait_until(f"the start of {self.args!r}", probe)


class LineProcess(Process):
    """A process that reads and prints lines. `lines` holds all of its output so far."""

    def __init__(
        self,
        command: Sequence[object],
        log: Path | None = None,
        env: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(command, log, env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.lines: list[str] = []
        self._unread: queue.SimpleQueue[str | None] = queue.SimpleQueue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        assert self.stdout
        for line in self.stdout:
            self.lines.append(line.rstrip("\n"))
            self._unread.put(self.lines[-1])
        self._unread.put(None)

    def next(self) -> str:
        try:
            line = self._unread.get(timeout=TIMEOUT)
        except queue.Empty:
            raise TimeoutError(f"{self.args!r} printed nothing") from None
        if line is None:
            raise RuntimeError(f"{self.args!r} exited with {self.wait(TIMEOUT)}")
        return line

    def take(self, count: int) -> list[str]:
        return [self.next() for _ in range(count)]

    def send(self, lines: Iterable[object]) -> None:
        for line in lines:
            print(line, file=self.stdin, flush=True)

    def finish(self) -> int:
        """Closes the input, and returns the exit status."""
        assert self.stdin
        self.stdin.close()
        return self.wait(TIMEOUT)
