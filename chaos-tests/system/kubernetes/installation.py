"""The release `ottla` in the namespace `ottla`, operated as docs/operate/kubernetes.md describes."""

import functools
import json
import os
import re
import shutil
import subprocess
import time
from pathlib import Path
from typing import Any

from system.harness.process import run
from system.harness.tools import ROOT, binary, conda
from system.harness.wait import wait_until

from .machine import search_path

CHART = "deploy/helm/ottla"
SERVICE = "ottla.ottla.svc.cluster.local"

# Seconds: longer than Helm waits.
COMMAND_TIMEOUT = 400


def blocks(heading: str, language: str = "sh") -> list[str]:
    manual = (ROOT / "docs/operate/kubernetes.md").read_text()
    [section] = [it for it in re.split(r"\n##+ ", manual) if it.startswith(f"{heading}\n")]
    return re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)


class Installation:
    def __init__(self, folder: Path, kubeconfig: Path, prefix: list[str], image: str) -> None:
        """`prefix` starts a command in the network of the cluster."""
        self.folder, self.image = folder, image
        shutil.copytree(ROOT / "deploy", folder / "deploy")
        (folder / "bin").mkdir()
        (folder / "bin/ottla").symlink_to(binary())
        # The caller's own settings must not redirect a command.
        unset = [f"-u{name}" for name in os.environ if name.startswith(("HELM_", "OTTLA_"))]
        self.prefix = [*prefix, "env", *unset, f"--chdir={folder}", f"KUBECONFIG={kubeconfig}"]
        self.prefix += [f"PATH={folder}/bin:{search_path('helm', 'kubectl')}"]
        self.prefix += [
            f"KUBECACHEDIR={folder}/cache",
            *["NO_PROXY=*", "no_proxy=*"] * bool(prefix),
        ]
        repository, _, tag = image.rpartition(":")
        self.add_values(image={"repository": repository, "tag": tag}, kafka=True)
        self.add_values(antiAffinity="preferred", resources={"requests": {"cpu": "200m"}})

    def use_helm(self, tool: str) -> None:
        (self.folder / "bin/helm").symlink_to(conda(tool))

    def add_values(self, **values: object) -> None:
        with (self.folder / "ottla.yaml").open("a") as file:
            file.writelines(f"{name}: {json.dumps(it)}\n" for name, it in values.items())

    def run(self, *command: object, **options: Any) -> subprocess.CompletedProcess[str]:
        started = time.monotonic()
        done = run(*self.prefix, *command, timeout=COMMAND_TIMEOUT, **options)
        if command[0] != "kubectl":
            print(f"{time.monotonic() - started:4.0f} s", *command)
        return done

    def follow(self, heading: str, block: int = 0) -> str:
        """Runs a block of the manual as printed."""
        return self.run("bash", "-eo", "pipefail", "-c", blocks(heading)[block]).stdout

    def kubectl(self, *arguments: object, **options: Any) -> str:
        return self.run("kubectl", "-n", "ottla", *arguments, **options).stdout

    def helm(
        self, command: str, *flags: object, check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        chart = {"install": [CHART, "-f", "ottla.yaml"], "upgrade": [CHART, "--reuse-values"]}
        return self.run(
            "helm", command, "-n", "ottla", "ottla", *chart.get(command, []), *flags, check=check
        )

    def revision(self) -> int:
        return int(json.loads(self.helm("status", "-o", "json").stdout)["version"])

    def ottla(self, *arguments: object, node: int = 2, **options: Any) -> str:
        return self.kubectl(
            "exec", "-i", f"ottla-{node}", "--", "ottla", *arguments, **{"input": ""} | options
        )

    def get(self, kinds: str) -> Any:
        return json.loads(self.kubectl("get", kinds, "-l=app.kubernetes.io/name=ottla", "-o=json"))[
            "items"
        ]

    def pod_ids(self) -> list[str]:
        return [pod["metadata"]["uid"] for pod in self.get("pods")]

    def kill_pods(self, *nodes: int) -> None:
        def pods() -> dict[str, str]:
            return {it["metadata"]["name"]: it["metadata"]["uid"] for it in self.get("pods")}

        names, old = [f"ottla-{node}" for node in nodes], pods()
        # kubectl 1.34 can wait forever for pods that their StatefulSet has already replaced.
        self.kubectl("delete", "pods", *names, "--grace-period=1", "--wait=false")
        killed = {old[name] for name in names}
        wait_until("the end of the pods", lambda: killed.isdisjoint(pods().values()), interval=1)

    def container(self, node: int) -> Any:
        """The status of a node's container; empty if there is none."""
        path = "-o=jsonpath={.status.containerStatuses[0]}"
        return json.loads(self.kubectl("get", f"pod/ottla-{node}", path, check=False) or "{}")

    def wait_for_restart(self, node: int) -> None:
        def is_back() -> bool:
            status = self.container(node)
            return bool(status["restartCount"] and status["ready"])

        wait_until(f"the restart of node {node}", is_back, interval=1)

    def wait_healthy(self) -> None:
        self.kubectl("rollout", "status", "statefulset/ottla", "--timeout=5m")
        self.ottla("cluster", "health", "--watch", "--exit-when-healthy", "--timeout=3m")

    def assert_no_cluster_after_losing_volumes(self) -> None:
        self.kubectl("delete", "pvc", "--all", "--wait=false")
        self.kill_pods(1, 2, 3)
        for node in 1, 2, 3:
            log = functools.partial(
                self.kubectl, "logs", f"ottla-{node}", "-c=format", "--previous", check=False
            )
            assert "is blank and was not formatted" in wait_until("an error", log, interval=1)

    def assert_rejected(self, reason: str, command: str, *flags: object) -> str:
        """Helm fails, prints the reason, and changes nothing. Returns its message."""

        def state() -> object:
            objects = self.get("statefulsets,configmaps,services,pods")
            return [(it["metadata"]["uid"], it.get("spec"), it.get("data")) for it in objects]

        before, done = state(), self.helm(command, *flags, check=False)
        print(done.stderr)
        assert done.returncode and reason in done.stderr
        assert state() == before
        if command == "rollback":
            assert blocks("Change and upgrade")[1].strip() in done.stderr
            self.follow("Change and upgrade", 1)
        return done.stderr
