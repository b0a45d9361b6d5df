"""A disposable Kubernetes on this machine. It needs no Docker and has no route to the outside."""

import functools
import hashlib
import json
import os
import shutil
import signal
import subprocess
import tarfile
import tempfile
import tomllib
from contextlib import ExitStack
from pathlib import Path

from system.deploy.engine import libraries
from system.deploy.sandbox import Host
from system.harness.process import Process, run
from system.harness.tools import ROOT, conda

REPOSITORY = "registry.example.net/ottla"
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]

# More than one test claims.
FREE_VOLUMES = 20


def search_path(*tools: str) -> str:
    return ":".join([*(str(conda(tool).parent) for tool in tools), os.environ["PATH"]])


def volume(path: Path) -> object:
    any_node = {"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}
    spec = {
        "storageClassName": "local",
        "capacity": {"storage": "1Ti"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": str(path)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [any_node]}},
    }
    metadata = {"name": path.name}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}


class Machine:
    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.volumes = folder / "volumes"
        self.kubeconfig, socket = folder / "kubeconfig", folder / "containerd.sock"
        self.ctr = functools.partial(run, "ctr", f"--address={socket}", "--namespace=k8s.io")
        command: list[object] = ["env", "-i", f"HOME={folder}", f"KUBECONFIG={self.kubeconfig}"]
        command += [f"CONTAINERD_ADDRESS={socket}"]
        command += [f"PATH={search_path('kubectl', 'kube-apiserver', 'etcd', 'coredns')}"]
        command += ["unshare", "--net", "--mount-proc", "--pid", "--kill-child"]
        command += [Path(__file__).with_name("cluster")]
        process = Process(command, folder / "cluster.log", cwd=folder, stdin=subprocess.PIPE)
        stack.callback(process.communicate)
        process.wait_ready((folder / "ready").exists)
        self.host = Host(int(run("pgrep", "-P", process.pid).stdout), "10.244.0.1")
        self.prefix = [*self.host.prefix(), "--pid"]
        busybox = Path(shutil.which("busybox") or "/bin/busybox")
        applets = run(busybox, "--list").stdout.split()
        for name in "pause:local", "busybox:1.37":
            self._import(name, busybox, applets, {"Cmd": ["/usr/bin/sleep", "inf"]})

    def add_volumes(self) -> None:
        """Replaces the volumes that earlier tests claimed, because no provisioner runs."""
        kubectl = [*self.prefix, "env", "no_proxy=*", "NO_PROXY=*", conda("kubectl")]
        kubectl += [f"--kubeconfig={self.kubeconfig}", f"--cache-dir={self.volumes.parent}/cache"]
        existing = json.loads(run(*kubectl, "get", "pv", "-o=json").stdout)["items"]
        free = sum("claimRef" not in it["spec"] for it in existing)
        numbers = range(len(existing), len(existing) + FREE_VOLUMES - free)
        paths = [self.volumes / f"volume-{number}" for number in numbers]
        for path in paths:
            path.mkdir(parents=True)
        if paths:
            run(*kubectl, "create", "-f-", input="".join(json.dumps(volume(it)) for it in paths))

    def import_ottla(self, tag: str, program: Path) -> None:
        """Builds an image like that of the Dockerfile, with this machine's C library."""
        env = ["PATH=/usr/bin", "OTTLA_DATA_DIR=/var/lib/ottla/data"]
        config = {"Entrypoint": ["/usr/bin/ottla"], "Env": env, "User": "65532:65532"}
        self._import(f"{REPOSITORY}:{tag}", program, ["ottla"], config)

    def import_kubectl(self) -> None:
        """Stands in for the image of the chart's hook."""
        config = {"Env": ["PATH=/usr/bin"]}
        self._import("registry.k8s.io/kubectl:v1.34.3", conda("kubectl"), ["kubectl"], config)

    def _import(self, image: str, program: Path, names: list[str], config: object) -> None:
        with tempfile.TemporaryDirectory() as directory:
            folder = Path(directory)
            with tarfile.open(folder / "layer.tar", "w", dereference=True) as layer:
                # kubectl needs the shell's loader, although ldd lists nothing for it.
                for library in libraries(program) or libraries("/bin/sh"):
                    layer.add(library)
                layer.add(program, "program")
                for name in names:
                    link = tarfile.TarInfo(f"usr/bin/{name}")
                    link.type, link.linkname = tarfile.SYMTYPE, "/program"
                    layer.addfile(link)
            digest = hashlib.sha256((folder / "layer.tar").read_bytes()).hexdigest()
            description = {
                "architecture": run("dpkg", "--print-architecture").stdout.strip(),
                "os": "linux",
                "config": config,
                "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
            }
            manifest = {"Config": "config.json", "RepoTags": [image], "Layers": ["layer.tar"]}
            (folder / "config.json").write_text(json.dumps(description))
            (folder / "manifest.json").write_text(json.dumps([manifest]))
            run("tar", "-cf", "image.tar", *os.listdir(folder), cwd=folder)
            self.ctr("images", "import", folder / "image.tar")

    def send_signal(self, container_id: str, sent: signal.Signals) -> None:
        self.ctr("tasks", "kill", f"--signal={sent.name}", container_id.partition("://")[2])
