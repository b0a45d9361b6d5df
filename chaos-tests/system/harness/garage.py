"""A Garage server on loopback, with one bucket and static keys."""

import secrets
from pathlib import Path

from .ports import is_listening, reserve_ports
from .process import Process, run
from .s3 import BUCKET, node_environment
from .tools import conda


class Garage:
    def __init__(self, folder: Path) -> None:
        folder.mkdir(exist_ok=True)
        self.folder, self.key = folder, f"GK{secrets.token_hex(12)}"
        self.secret = secrets.token_hex(32)
        self.port, rpc = reserve_ports(2)
        self.process: Process | None = None
        self.command: list[str | Path] = [conda("garage"), "--config", folder / "garage.toml"]
        (folder / "garage.toml").write_text(f"""
metadata_dir = "{folder}/meta"
data_dir = "{folder}/data"
db_engine = "sqlite"
replication_factor = 1
rpc_bind_addr = "127.0.0.1:{rpc}"
rpc_public_addr = "127.0.0.1:{rpc}"
rpc_secret = "{secrets.token_hex(32)}"
s3_api = {{ s3_region = "garage", api_bind_addr = "127.0.0.1:{self.port}" }}
""")

    def start(self) -> None:
        is_new = self.process is None
        self.process = Process([*self.command, "server"], self.folder / "garage.log")
        self.process.wait_ready(self.is_ready)
        if is_new:
            node = run(*self.command, "node", "id", "--quiet").stdout.partition("@")[0]
            for line in [
                f"layout assign --zone a --capacity 10G {node}",
                "layout apply --version 1",
                f"bucket create {BUCKET}",
                f"key import --yes {self.key} {self.secret}",
                f"bucket allow --read --write {BUCKET} --key {self.key}",
            ]:
                run(*self.command, *line.split())

    def is_ready(self) -> bool:
        return is_listening(self.port) and not run(*self.command, "status", check=False).returncode

    def close(self) -> None:
        if self.process:
            self.process.kill()

    def node_environment(self, port: int | None = None) -> dict[str, str]:
        """The variables with which nodes use this server, directly or through a proxy's port."""
        endpoint = f"http://127.0.0.1:{port or self.port}"
        return node_environment(endpoint, self.key, self.secret) | {"AWS_REGION": "garage"}
