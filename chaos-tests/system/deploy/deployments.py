"""Starts the Compose files in a sandbox, doing what Compose would do with them."""

import graphlib
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

from system.harness.wait import TIMEOUT

from .engine import DEPLOY, Failed
from .sandbox import OTTLA_USER, Container, Host, Sandbox

# The user of the Prometheus image.
NOBODY = 65534


class Deployment:
    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.nodes: list[Host] = []
        self.processes: list[subprocess.Popen[str]] = []
        self.prometheus: Host | None = None

    def start_node(self, name: str, container: Container, host: Host) -> None:
        self.nodes.append(host)
        self.processes.append(self.sandbox.start(name, container, host))

    def start_prometheus(self, container: Container, host: Host) -> None:
        self.prometheus = host
        self.sandbox.start("prometheus", container, host)

    def stop_nodes(self) -> None:
        for process in self.processes:
            process.terminate()
        codes = [process.wait(TIMEOUT) for process in self.processes]
        if any(codes):
            raise Failed(f"the nodes exited with {codes}")


def compose_services(*files: Path) -> dict[str, Any]:
    """Merges files as Compose does: mappings by key, and volumes by mount path."""
    services: dict[str, Any] = {}
    for file in files:
        text = re.sub(r"\$\{\w+:-([^}]*)\}", r"\1", file.read_text())
        for name, service in yaml.safe_load(text)["services"].items():
            mounts = (volume.split(":") for volume in service.get("volumes", []))
            service["volumes"] = {path: source for source, path, *_ in mounts}
            merged = services.setdefault(name, {})
            for key, value in service.items():
                merged[key] = merged.get(key, {}) | value if isinstance(value, dict) else value
    return services


class Compose(Deployment):
    def up(self, *files: str, without: tuple[str, ...] = ()) -> None:
        services = compose_services(*(DEPLOY / "compose" / file for file in files))
        order = {name: service.get("depends_on", []) for name, service in services.items()}
        # Grafana's program is not available here.
        names = [
            name
            for name in graphlib.TopologicalSorter(order).static_order()
            if name not in ("grafana", *without)
        ]
        hosts = {name: self.sandbox.add_host(name) for name in names if "restart" in services[name]}
        self.output: dict[str, str] = {}
        for name in names:
            container = self.container(services[name])
            if name not in hosts:
                self.output[name] = self.sandbox.complete(name, container)
                continue
            if name == "prometheus":
                self.start_prometheus(container, hosts[name])
            else:
                self.start_node(name, container, hosts[name])
            for mapping in services[name]["ports"]:
                address, published, port = mapping.split(":")
                self.sandbox.publish(address, int(published), hosts[name], int(port))

    def container(self, service: Mapping[str, Any]) -> Container:
        program, user = ("ottla", OTTLA_USER)
        if service["image"] != "ottla":
            program, user = ("prometheus", NOBODY)
        user = int(service.get("user", f"{user}:").split(":")[0])
        command = service.get("entrypoint", [program]) + service.get("command", ["node"])
        container = Container(command, service.get("environment", {}), user=user)
        files = {}
        for path, source in service["volumes"].items():
            if source.startswith("."):
                files[path] = DEPLOY / "compose" / source
                container.mounts[path] = self.sandbox.volume("files") / Path(source).name
            else:
                container.mounts[path] = self.sandbox.volume(source, user)
        for path, file in files.items():
            container.mounts[path].write_text(container.resolve(file.read_text()))
        return container
