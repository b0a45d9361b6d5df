"""PostgreSQL, from Debian's package."""

import os
import shutil
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from .ports import reserve_ports
from .process import Process, run

PASSWORD = "password-of-the-superuser"


class Postgres:
    """A server with logical decoding and one database. It ends with `stack`."""

    def __init__(self, stack: ExitStack, log: Path, database: str) -> None:
        installed = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
        if not installed:
            raise RuntimeError("install Debian's package postgresql")
        self.bin, self.database, self.port = installed[-1].parent, database, reserve_ports(1)[0]
        # PostgreSQL refuses to run as root, and no other user can enter pytest's directories.
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (home / "password").write_text(PASSWORD)
        options: dict[str, Any] = {"cwd": home}
        if os.geteuid() == 0:
            options["user"] = "nobody"
            for path in home, home / "password":
                shutil.chown(path, "nobody")
        login = ["--username=postgres", "--pwfile=password", "--auth=scram-sha-256"]
        run(self.bin / "initdb", "--no-sync", "--no-locale", "-EUTF8", *login, "data", **options)
        address = ["-h127.0.0.1", f"-p{self.port}"]
        command = [self.bin / "postgres", "-Ddata", *address, f"-k{home}", "--wal_level=logical"]
        server = stack.enter_context(Process(command, log, **options))
        server.wait_ready(
            lambda: not run(self.bin / "pg_isready", *address, check=False).returncode
        )
        self.execute(f"CREATE DATABASE {database}", "postgres")

    def execute(self, sql: str, database: str = "") -> list[str]:
        """Returns the resulting rows."""
        url = f"postgresql://postgres:{PASSWORD}@127.0.0.1:{self.port}/{database or self.database}"
        output: str = run(self.bin / "psql", "-XAtq", "-vON_ERROR_STOP=1", url, input=sql).stdout
        return output.splitlines()
