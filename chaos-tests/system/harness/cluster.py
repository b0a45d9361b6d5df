"""`ottla node` processes, for tests that control each node's binary, options and downtime."""

import json
from collections.abc import Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Self

from . import tools
from .cli import Cli
from .ports import is_listening, port_of, reserve_ports
from .process import Process, run
from .wait import TIMEOUT


class Node:
    """Changes to `binary`, `options` and `env` apply at the next start."""

    def __init__(self, node_id: int, directory: Path, binary: Path, host: str) -> None:
        directory.mkdir(parents=True)
        self.id, self.binary, self.host = node_id, binary, host
        self.config, self.log = directory / "ottla.toml", directory / "ottla.log"
        self.data = directory / "data"
        self.grpc, self.http, self.kafka = (f"{host}:{port}" for port in reserve_ports(3))
        # A command that runs the node elsewhere, such as `nsenter`.
        self.prefix: list[str] = []
        self.process: Process | None = None
        # Only the test's own namespaces can reach other addresses. Older releases ignore the variable.
        self.env = {} if host.startswith("127.") else {"OTTLA_ALLOW_UNAUTHENTICATED": "true"}
        # Names are TOML keys, so `listeners.NAME.OPTION` works. None omits an option.
        self.options: dict[str, object] = {
            "node_id": node_id,
            "data_dir": self.data,
            "listen": self.grpc,
            "http_listen": self.http,
            "kafka_listen": self.kafka,
        }

    def start(self, *format_flags: str) -> None:
        """Formats a new node. Returns once it listens, which does not need a quorum."""
        options = ((name, value) for name, value in self.options.items() if value is not None)
        lines = (f"{name} = {json.dumps(value, default=str)}\n" for name, value in options)
        self.config.write_text("".join(lines))
        command = [*self.prefix, self.binary, "node"]
        if not self.data.exists():
            run(*command, "format", "--config", self.config, *format_flags)
        self.process = Process([*command, "--config", self.config], self.log, self.env)
        self.process.wait_ready(lambda: is_listening(port_of(self.http), self.host))

    def stop(self) -> None:
        """Fails unless the node shuts down cleanly."""
        assert self.process
        self.process.terminate()
        if status := self.process.wait(TIMEOUT):
            raise RuntimeError(f"node {self.id} exited with {status}: see {self.log}")

    def kill(self) -> None:
        if self.process:
            self.process.kill()


class Cluster(AbstractContextManager["Cluster"]):
    """Voters with ids from 1. A `with` block starts them, and kills them at its end."""

    def __init__(
        self,
        directory: Path,
        size: int = 3,
        options: Mapping[str, object] | None = None,
        binary: Path | None = None,
        host: str = "127.0.0.1",
    ) -> None:
        """`{}` in `host` stands for a node's id."""
        binary = binary or tools.binary()
        self.nodes = {
            n: Node(n, directory / f"node-{n}", binary, host.format(n)) for n in range(1, size + 1)
        }
        nodes = self.nodes.values()
        self.bootstrap = ",".join(node.grpc for node in nodes)
        self.kafka = ",".join(node.kafka for node in nodes)
        self.cli = Cli(binary, {"OTTLA_BOOTSTRAP": self.bootstrap}, directory / "commands.log")
        shared = {f"voters.{node.id}": node.grpc for node in nodes}
        shared["cluster_id"] = self.cli("cluster", "new-id").strip()
        for node in nodes:
            node.options |= {**shared, **(options or {})}

    def __enter__(self) -> Self:
        try:
            for node in self.nodes.values():
                node.start()
            self.cli.wait_healthy()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes.values():
            node.kill()
