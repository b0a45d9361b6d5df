"""Starts the Compose files and Kubernetes manifests in a sandbox, doing what Compose, the
kubelet, kube-proxy, external-dns and the Prometheus Operator would do with them."""

import graphlib
import os
import re
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

from system.harness.wait import TIMEOUT

from .engine import DEPLOY, Failed
from .manifests import expand, variables
from .sandbox import OTTLA_USER, Container, Host, Sandbox

# The user of the Prometheus image.
NOBODY = 65534

# Kubernetes objects by kind and name.
Objects = dict[tuple[str, str], Any]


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


def machine_address(ordinal: int) -> str:
    """The IP address of the Kubernetes node that runs a pod."""
    return f"192.0.2.{ordinal}"


class Kubernetes(Deployment):
    def create_secret(self, name: str, data: Mapping[str, Path | str]) -> None:
        for key, value in data.items():
            text = value.read_text() if isinstance(value, Path) else value
            (self.sandbox.volume(f"secret-{name}") / key).write_text(text)

    def apply(self, objects: Objects) -> None:
        self.objects = objects
        stateful_set = objects["StatefulSet", "ottla"]
        stateful_set["metadata"].setdefault("namespace", "ottla")
        self.template = stateful_set["spec"]["template"]
        pod = self.template["spec"]
        domain = "ottla.svc.cluster.local"
        hosts = {
            ordinal: self.sandbox.add_host(
                f"ottla-{ordinal}.{stateful_set['spec']['serviceName']}.{domain}",
                f"ottla.{domain}",
            )
            for ordinal in range(1, stateful_set["spec"]["replicas"] + 1)
        }
        self.ports = {one["name"]: one["containerPort"] for one in pod["containers"][0]["ports"]}
        for ordinal, host in hosts.items():
            for container in pod["initContainers"]:
                self.sandbox.complete(f"format-{ordinal}", self.container(container, ordinal))
            self.start_node(f"ottla-{ordinal}", self.container(pod["containers"][0], ordinal), host)
            self.expose(ordinal, host)
        if ("PodMonitor", "ottla") in objects:
            self.monitor(objects["PodMonitor", "ottla"]["spec"]["podMetricsEndpoints"][0])

    def container(self, spec: Mapping[str, Any], ordinal: int) -> Container:
        environment = variables(self.objects, spec, ordinal, machine_address(ordinal))
        command = ["ottla", *(expand(argument, environment) for argument in spec["args"])]
        mounts = {
            mount["mountPath"]: self.volume(mount["name"], ordinal)
            for mount in spec["volumeMounts"]
        }
        return Container(command, environment, mounts)

    def volume(self, name: str, ordinal: int) -> Path:
        path = self.sandbox.volume(f"{name}-{ordinal}")
        if name == "data":
            return path
        [source] = [one for one in self.template["spec"]["volumes"] if one["name"] == name]
        if "configMap" in source:
            for key, text in self.objects["ConfigMap", source["configMap"]["name"]]["data"].items():
                (path / key).write_text(text)
            return path
        secret = self.sandbox.volume(f"secret-{source['secret']['secretName']}")
        everything = [{"key": file.name, "path": file.name} for file in secret.iterdir()]
        for item in source["secret"].get("items", everything):
            file = shutil.copyfile(secret / item["key"], path / item["path"])
            os.chown(file, 0, self.template["spec"]["securityContext"]["fsGroup"])
            file.chmod(source["secret"].get("defaultMode", 0o644))
        return path

    def expose(self, ordinal: int, host: Host) -> None:
        """Publishes the ports of the external Services that select a pod."""
        pod_name = {"statefulset.kubernetes.io/pod-name": f"ottla-{ordinal}"}
        labels = self.template["metadata"]["labels"] | pod_name
        for service in (one for (kind, _), one in self.objects.items() if kind == "Service"):
            spec = service["spec"]
            if "type" not in spec or not spec["selector"].items() <= labels.items():
                continue
            address, field = machine_address(ordinal), "nodePort"
            if spec["type"] == "LoadBalancer":
                address, field = f"198.51.100.{ordinal}", "port"
            annotations = service["metadata"].get("annotations", {})
            name = annotations.get("external-dns.alpha.kubernetes.io/hostname")
            self.sandbox.add_outside_address(address, name)
            for port in spec["ports"]:
                self.sandbox.publish(address, port[field], host, self.ports[port["targetPort"]])

    def monitor(self, endpoint: Mapping[str, Any]) -> None:
        """Starts Prometheus with the scrape configuration that a PodMonitor's endpoint means."""

        def file(reference: Mapping[str, str]) -> Path:
            return self.sandbox.volume(f"secret-{reference['name']}") / reference["key"]

        tls = endpoint["tlsConfig"]
        targets = [f"{node.address}:{self.ports[endpoint['port']]}" for node in self.nodes]
        job = {
            "job_name": "ottla",
            "scrape_interval": endpoint["interval"],
            "scheme": endpoint["scheme"],
            "metrics_path": endpoint["path"],
            "static_configs": [{"targets": targets}],
            "tls_config": {
                "server_name": tls["serverName"],
                "ca_file": str(file(tls["ca"]["secret"])),
            },
        }
        if "cert" in tls:
            job["tls_config"]["cert_file"] = str(file(tls["cert"]["secret"]))
            job["tls_config"]["key_file"] = str(file(tls["keySecret"]))
        if login := endpoint.get("basicAuth"):
            job["basic_auth"] = {
                "username": file(login["username"]).read_text(),
                "password_file": str(file(login["password"])),
            }
        data = self.sandbox.volume("prometheus", NOBODY)
        (data / "prometheus.yml").write_text(yaml.safe_dump({"scrape_configs": [job]}))
        flags = [f"--config.file={data}/prometheus.yml", f"--storage.tsdb.path={data}"]
        container = Container(["prometheus", *flags], user=NOBODY)
        self.start_prometheus(container, self.sandbox.add_host())
