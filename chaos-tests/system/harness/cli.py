"""The `ottla` command."""

import json
import os
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .process import LineProcess, run
from .wait import TIMEOUT, wait_until


def kafka_login(env: Mapping[str, str]) -> dict[str, str]:
    """Translates the command's login, if it has one, into librdkafka's options."""
    if "OTTLA_USER" not in env:
        return {}
    return {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": env["OTTLA_TLS_CA"],
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": env["OTTLA_USER"],
        "sasl.password": env["OTTLA_PASSWORD"],
    }


@dataclass
class Cli:
    """Runs commands against the cluster that `env` names, and appends their output to `log`."""

    binary: Path
    env: dict[str, str]
    log: Path

    def run(
        self,
        *arguments: object,
        stdin: str | bytes = b"",
        status: int | None = 0,
        binary: Path | None = None,
        env: Mapping[str, str] | None = None,
        timeout: float = TIMEOUT,
    ) -> subprocess.CompletedProcess[bytes]:
        """Fails unless the exit status is `status`. None accepts any."""
        # The caller's own settings must not redirect the command.
        inherited = {name: it for name, it in os.environ.items() if not name.startswith("OTTLA_")}
        done = run(
            binary or self.binary,
            *arguments,
            check=False,
            text=False,
            timeout=timeout,
            input=stdin.encode() if isinstance(stdin, str) else stdin,
            env={**inherited, **self.env, **(env or {})},
        )
        entry = f"$ {' '.join(done.args)}\n{(done.stdout + done.stderr).decode(errors='replace')}"
        with self.log.open("a") as log:
            log.write(entry)
        if status not in (None, done.returncode):
            raise RuntimeError(f"exit status {done.returncode}, expected {status}: {entry}")
        return done

    def __call__(self, *arguments: object, **options: Any) -> str:
        return self.run(*arguments, **options).stdout.decode()

    def json(self, *arguments: object, **options: Any) -> Any:
        """Returns the result, which follows any progress reports."""
        return json.loads(self.run(*arguments, "--format=json", **options).stdout.splitlines()[-1])

    def records(self, topic: str, *flags: object, **options: Any) -> list[Any]:
        done = self.run("consume", topic, "--until=end", "--format=json", *flags, **options)
        return list(map(json.loads, done.stdout.splitlines()))

    def spawn(self, *arguments: object) -> LineProcess:
        return LineProcess([self.binary, *arguments], self.log, self.env)

    def wait_healthy(self) -> None:
        def problems() -> bytes:
            done = self.run("cluster", "health", status=None)
            return done.stdout + done.stderr if done.returncode else b""

        wait_until("a healthy cluster", problems, b"")

    def restart_check(self, node: int, *flags: str) -> None:
        """Waits until the node may stop, or with `--after` until it has caught up."""
        self.run("cluster", "restart-check", node, "--wait", f"--timeout={TIMEOUT - 10}s", *flags)
