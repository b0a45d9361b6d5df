"""Runs containers as plain processes, for machines without a Docker engine. Needs root.

Each node has a network namespace on a bridge. Clients run either `inside`, on that bridge, or
`outside`, in a namespace with only a loopback interface and its own /etc/hosts. The outside
reaches nodes only through `publish`, which stands in for docker-proxy.

Containers run as their configured user, but have no file system of their own: a volume is a
directory, and its mount path is replaced in arguments, variables and configuration files.
"""

import contextlib
import ctypes
import dataclasses
import os
import re
import shutil
import socket
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from system.harness.process import run
from system.harness.wait import TIMEOUT

from .engine import PATIENT, Failed

CLONE_NEWNET = 0x40000000

# The user of the Ottla image.
OTTLA_USER = 65532


@dataclasses.dataclass
class Container:
    command: list[str]
    variables: dict[str, str] = dataclasses.field(default_factory=dict)
    # The directory or file behind each mount path.
    mounts: dict[str, Path] = dataclasses.field(default_factory=dict)
    user: int = OTTLA_USER

    def resolve(self, text: str) -> str:
        """Replaces the mount paths in `text` with their sources."""
        if not self.mounts:
            return text
        paths = "|".join(map(re.escape, sorted(self.mounts, key=len, reverse=True)))
        return re.sub(rf"({paths})(?![\w.-])", lambda path: str(self.mounts[path[0]]), text)


@dataclasses.dataclass
class Host:
    """A network namespace and a mount namespace, which the process `pid` keeps alive."""

    pid: int
    address: str

    def prefix(self) -> list[str]:
        return ["nsenter", f"--target={self.pid}", "--net", "--mount"]

    def run(self, *command: object, **options: Any) -> "subprocess.CompletedProcess[str]":
        done: subprocess.CompletedProcess[str] = run(*self.prefix(), *command, **options)
        return done

    def ip(self, *commands: str) -> None:
        self.run("ip", "-batch", "-", input="\n".join(commands))

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Sockets that this thread creates in the block belong to the host's network."""
        with open("/proc/thread-self/ns/net") as own, open(f"/proc/{self.pid}/ns/net") as target:
            set_network(target.fileno())
            try:
                yield
            finally:
                set_network(own.fileno())


def set_network(namespace: int) -> None:
    # os.setns needs Python 3.12.
    if ctypes.CDLL(None, use_errno=True).setns(namespace, CLONE_NEWNET) != 0:
        raise Failed(f"setns: {os.strerror(ctypes.get_errno())}")


class Sandbox:
    """The networks, volumes and processes of one deployment. `close` removes all of them."""

    def __init__(self, programs: Mapping[str, Path]) -> None:
        self.cleanup = contextlib.ExitStack()
        self.directory = Path(tempfile.mkdtemp(prefix="ottla-deploy-"))
        self.cleanup.callback(shutil.rmtree, self.directory)
        self.directory.chmod(0o755)
        self.programs = programs
        self.host_count = 0

    def close(self) -> None:
        self.cleanup.close()

    def create_networks(self) -> None:
        self.inside = self._namespaces([], "10.0.0.254")
        self.outside = self._namespaces([], "127.0.0.1")
        for name, host in (("inside", self.inside), ("outside", self.outside)):
            hosts = self.directory / f"hosts-{name}"
            hosts.write_text("127.0.0.1 localhost\n")
            host.run("mount", "--bind", hosts, "/etc/hosts")
        # The programs may be in a directory that the containers' users cannot enter.
        for name, program in self.programs.items():
            (self.directory / name).touch()
            self.inside.run("mount", "--bind", program, self.directory / name)
        self.inside.ip(
            # Without a fixed MAC address, a bridge's address changes as hosts are added.
            "link add bridge0 address 02:00:00:00:00:01 type bridge",
            f"address add {self.inside.address}/24 dev bridge0",
            "link set bridge0 up",
        )

    def _spawn(self, command: list[str], **options: Any) -> "subprocess.Popen[str]":
        process = subprocess.Popen(command, text=True, **options)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)
        return process

    def _namespaces(self, prefix: list[str], address: str) -> Host:
        # `cat` exits with this process, and echoes only once the namespaces exist.
        command = [*prefix, "unshare", "--net", "--mount", "cat"]
        keeper = self._spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert keeper.stdin and keeper.stdout
        print(file=keeper.stdin, flush=True)
        if not keeper.stdout.readline():
            raise Failed(f"{command} failed")
        host = Host(keeper.pid, address)
        host.ip("link set lo up")
        return host

    def add_host(self, name: str) -> Host:
        """A host on the bridge. Its name resolves only inside."""
        self.host_count += 1
        host = self._namespaces(self.inside.prefix(), f"10.0.0.{self.host_count}")
        link = f"veth{self.host_count}"
        self.inside.ip(
            f"link add {link} type veth peer name eth0 netns {host.pid}",
            f"link set {link} master bridge0 up",
        )
        host.ip(f"address add {host.address}/24 dev eth0", "link set eth0 up")
        with (self.directory / "hosts-inside").open("a") as hosts:
            print(host.address, name, file=hosts)
        return host

    def publish(self, address: str, port: int, target: Host, target_port: int) -> None:
        """Forwards connections to an outside address to a port of `target`."""
        with self.outside.entered():
            server = self.cleanup.enter_context(socket.create_server((address, port)))
        # Closing alone does not interrupt `accept`.
        self.cleanup.callback(server.shutdown, socket.SHUT_RDWR)

        def forward(client: socket.socket) -> None:
            with client, contextlib.suppress(OSError):
                with self.inside.entered():
                    upstream = socket.create_connection((target.address, target_port))
                with upstream:
                    requests = threading.Thread(target=relay, args=(client, upstream), daemon=True)
                    requests.start()
                    relay(upstream, client)
                    requests.join()

        def accept() -> None:
            with contextlib.suppress(OSError):
                while True:
                    threading.Thread(target=forward, args=server.accept()[:1], daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()

    def volume(self, name: str, owner: int = OTTLA_USER) -> Path:
        """A volume's directory. As in Docker, the first use determines its owner."""
        path = self.directory / "volumes" / name
        if not path.exists():
            path.mkdir(parents=True)
            os.chown(path, owner, owner)
        return path

    def start(self, name: str, container: Container, host: Host) -> "subprocess.Popen[str]":
        program, *arguments = map(container.resolve, container.command)
        variables = container.variables
        if program == "ottla":
            # The Dockerfile's variables. All nodes stop at once, so no handover can succeed.
            image = {
                "OTTLA_DATA_DIR": "/var/lib/ottla/data",
                "OTTLA_LISTEN": "0.0.0.0:7401",
                "OTTLA_HTTP_LISTEN": "0.0.0.0:7501",
            }
            variables = image | variables | PATIENT | {"OTTLA_SHUTDOWN_TIMEOUT_MS": "0"}
        if program in self.programs:
            program = str(self.directory / program)
        user = [f"--reuid={container.user}", f"--regid={container.user}", "--clear-groups"]
        command = [*host.prefix(), "setpriv", *user, "--pdeathsig=KILL", program, *arguments]
        environment = {key: container.resolve(value) for key, value in variables.items()}
        with (self.directory / f"{name}.log").open("w") as log:
            return self._spawn(
                command,
                env={"PATH": os.environ["PATH"]} | environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def complete(self, name: str, container: Container) -> str:
        """Runs a container that must exit successfully, and returns its output."""
        code = self.start(name, container, self.inside).wait(TIMEOUT)
        output = (self.directory / f"{name}.log").read_text()
        if code != 0:
            raise Failed(f"{name}: exit code {code}\n{output}")
        return output

    def logs(self) -> str:
        logs = sorted(self.directory.glob("*.log"))
        return "".join(f"\n--- {log.stem}\n{log.read_text()[-2000:]}" for log in logs)


def relay(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
