"""Follows a tutorial as its reader would, in a network namespace with the standard ports.

The paragraph before a code block says what to do with it:

- "Save this as `NAME`" writes a file.
- "terminal N" selects the terminal for this and later blocks. "Ctrl-C in terminal N" stops its
  program. Commands keep running in terminals 1 and 2, and run to completion in terminal 3.
- Commands before the first such mention install and build, so they run outside the namespace.
- A command must succeed, unless the paragraph says that it "fails".
- A `text` block is the last command's whole output in terminal 3, or lines to wait for in another
  terminal. `…` matches any text within a line.
"""

import os
import re
import signal
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

from system.harness.process import LineProcess, Process, run
from system.harness.tools import BUILD_TIMEOUT, ROOT, binary
from system.harness.wait import TIMEOUT

BLOCK = re.compile(r"(?ms)(.*?)^```(\w+)\n(.*?)^```$")
SETUP, COMMANDS = 0, 3


def matches(expected: str, actual: str) -> bool:
    return bool(re.fullmatch(re.escape(expected.strip()).replace("…", ".*"), actual.strip()))


def kill_group(process: Process) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


class Reader:
    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory / "tutorial", stack
        self.directory.mkdir()
        (directory / "ottla").symlink_to(binary())
        self.env = {
            "PATH": f"{directory}:{os.environ['PATH']}",
            "OTTLA_PROFILES": str(directory / "profiles.toml"),
        }
        self.running: dict[int, LineProcess] = {}
        self.terminal, self.output = SETUP, ""
        script = "ip link set lo up && echo up && exec cat"
        self.network = stack.enter_context(LineProcess(["unshare", "--net", "sh", "-c", script]))
        assert self.network.next() == "up"

    def follow(self, page: str) -> None:
        """Stops before the cleanup, so that a test can inspect the running application."""
        steps, self.cleanup = (ROOT / "docs" / page).read_text().split("## Clean up")
        self._follow(steps)
        assert any("SIGKILL" in line for line in self.running[1].lines), "no node was killed"

    def clean_up(self) -> None:
        self._follow(self.cleanup)
        assert not self.running and not (self.directory / "ottla-data").exists()

    def _follow(self, text: str) -> None:
        for prose, language, code in BLOCK.findall(re.sub(r"<!--.*?-->", "", text)):
            paragraph = prose.strip().split("\n\n")[-1].replace("\n", " ")
            for interrupt, number in re.findall(r"(Ctrl-C in )?[Tt]erminal (\d)", paragraph):
                self.terminal = int(number)
                if interrupt:
                    self._interrupt()
            if file := re.search(r"Save this as `(.+?)`", paragraph):
                path = self.directory / file[1]
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(code)
            elif language == "sh":
                self._execute(code, fails="fails" in paragraph)
            else:
                assert language == "text", f"no instruction for this block:\n{code}"
                self._expect(code)

    def _shell(self, script: str) -> list[object]:
        network = ["nsenter", "--net", f"--target={self.network.pid}"]
        # The tests may run as a background job, which ignores SIGINT.
        session = ["setsid", "env", "--default-signal=INT", "-C", self.directory]
        return [*network, *session, "bash", "-eo", "pipefail", "-c", script]

    def _execute(self, code: str, fails: bool) -> None:
        print("$", code, end="")
        if self.terminal == SETUP:
            env = os.environ | self.env
            run("bash", "-ec", code, cwd=self.directory, env=env, timeout=BUILD_TIMEOUT)
        elif self.terminal == COMMANDS:
            shell = Process(
                self._shell(code), env=self.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
            )
            try:
                self.output = shell.communicate(timeout=TIMEOUT)[0]
            finally:
                kill_group(shell)
            print(self.output)
            assert bool(shell.returncode) == fails, f"exit status {shell.returncode}"
        else:
            assert self.terminal not in self.running, f"terminal {self.terminal} is busy"
            program = LineProcess(self._shell(f"exec 2>&1 {code}"), env=self.env)
            self.stack.callback(lambda: print(code, *program.lines, sep="\n"))
            self.running[self.terminal] = self.stack.enter_context(program)

    def _expect(self, text: str) -> None:
        if self.terminal == COMMANDS:
            assert matches(text, self.output), f"expected:\n{text}found:\n{self.output}"
            return
        for line in text.splitlines():
            while not matches(line, self.running[self.terminal].next()):
                pass

    def _interrupt(self) -> None:
        program = self.running.pop(self.terminal)
        program.check_running()
        os.killpg(program.pid, signal.SIGINT)
        assert program.wait(TIMEOUT) in (0, 128 + signal.SIGINT)
