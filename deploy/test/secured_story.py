"""The secured forms of compose file, Kubernetes manifests and systemd unit, as plain processes:
each starts with the variables, commands and certificates that its files have, under the names
of its nodes. The administrator logs in, and nobody else may do anything.

Needs root: the nodes have hosts and a network of their own, which end with them.
"""

import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile

from engine import DEPLOY, PATIENT, Failed, get, run, wait_until

LINES = 100


def of_compose():
    """What compose merges: variables by name, other lists one after the other."""
    import yaml

    texts = [(DEPLOY / f"compose/{name}.yaml").read_text() for name in ("compose", "secure")]
    # Variables have their defaults.
    parts = [yaml.safe_load(re.sub(r"\$\{\w+:-([^}]*)\}", r"\1", text)) for text in texts]
    services = {}
    for part in parts:
        for name, service in part["services"].items():
            known = services.setdefault(name, {"environment": {}, "volumes": []})
            known["environment"] |= service.get("environment", {})
            known["volumes"] += service.get("volumes", [])
            known["command"] = service.get("command", known.get("command", ["node"]))

    def step(name, node=1):
        service = services[name]
        # A container has an address of its own.
        service["environment"]["OTTLA_HTTP_LISTEN"] = f"127.0.0.{node}:7501"
        mounts = {
            path: volume for volume, path in (one.split(":")[:2] for one in service["volumes"])
        }
        return {
            "command": service["command"],
            "variables": service["environment"],
            "mounts": mounts,
        }

    nodes = [1, 2, 3]
    return {
        "name": "compose",
        "before": [step("certs"), *(step(f"format-{node}") for node in nodes)],
        "nodes": [step(f"node-{node}", node) for node in nodes],
        "hosts": {f"node-{node}": "127.0.0.1" for node in nodes},
        "bootstrap": "node-1:7401,node-2:7402,node-3:7403",
    }


def of_kubernetes(tools):
    from pods_story import rendered, variables

    objects = rendered(tools, "secure-found")
    pod = objects["StatefulSet", "ottla"]["spec"]["template"]["spec"]
    secrets = {one["name"]: one["secret"]["secretName"] for one in pod["volumes"]}

    def step(container, node):
        mounts = {
            mount["mountPath"]: secrets.get(mount["name"], f"{mount['name']}-{node}")
            for mount in container["volumeMounts"]
        }
        # They share a machine here, and a pod has an address of its own.
        own = {"OTTLA_LISTEN": f"127.0.0.{node}:7401", "OTTLA_HTTP_LISTEN": f"127.0.0.{node}:7501"}
        # As the image has it.
        own["OTTLA_DATA_DIR"] = "/var/lib/ottla/data"
        known = variables(objects, container, node) | own
        return {"command": container["args"], "variables": known, "mounts": mounts}

    nodes = [1, 2, 3]
    host = "ottla-{}.ottla-nodes.ottla.svc.cluster.local"
    service = "ottla.ottla.svc.cluster.local"
    certs = ["certs", "node", "node", "--create-ca", "--dir", "/certs"]
    names = ["--host", f"{service},*.ottla-nodes.ottla.svc.cluster.local"]
    return {
        "name": "kubernetes",
        "secrets": {"ottla-certs": ["ca.crt=ca.pem", "tls.crt=node.pem", "tls.key=node.key"]},
        "password": "ottla-superuser",
        "before": [
            {"command": certs + names, "variables": {}, "mounts": {"/certs": "certs"}},
            *(step(pod["initContainers"][0], node) for node in nodes),
        ],
        "nodes": [step(pod["containers"][0], node) for node in nodes],
        "hosts": {host.format(node): f"127.0.0.{node}" for node in nodes} | {service: "127.0.0.1"},
        "bootstrap": f"{service}:7401",
    }


def of_systemd():
    """One node, with the example's variables beside a configuration of its own."""
    lines = (DEPLOY / "systemd/secure.conf").read_text().splitlines()
    said = [line.partition("=")[2] for line in lines if line.startswith("Environment=")]
    variables = dict(one.split("=", 1) for line in said for one in shlex.split(line))
    variables |= {
        "OTTLA_NODE_ID": "1",
        "OTTLA_CLUSTER_ID": "systemd",
        "OTTLA_VOTERS": "1=ottla-1:7401",
        "OTTLA_ADVERTISE": "ottla-1:7401",
        "OTTLA_LISTEN": "0.0.0.0:7401",
        "OTTLA_DATA_DIR": "/var/lib/ottla",
    }
    mounts = {"/etc/ottla": "etc", "/var/lib/ottla": "data"}
    certs = [
        "certs",
        "node",
        "node",
        "--create-ca",
        "--host",
        "ottla-1",
        "--dir",
        "/etc/ottla/certs",
    ]
    step = lambda command: {"command": command, "variables": variables, "mounts": mounts}
    return {
        "name": "systemd",
        "before": [step(certs), step(["node", "format", "--superuser", "admin"])],
        "nodes": [step(["node"])],
        "hosts": {"ottla-1": "127.0.0.1"},
        "bootstrap": "ottla-1:7401",
    }


def story(ottla, tools):
    if os.geteuid() != 0 or shutil.which("unshare") is None:
        if "OTTLA_ALL_TESTS" in os.environ:
            sys.exit("secured forms: they need root and `unshare`, and OTTLA_ALL_TESTS is set")
        print("secured forms: NOT TRIED, they need root and `unshare`")
        return
    forms = json.dumps([of_compose(), of_kubernetes(tools), of_systemd()])
    own = ["unshare", "--mount", "--net", sys.executable, __file__, ottla]
    print(run(*own, input=forms, timeout=None).stdout, end="")


class Form:
    """One of them, below a directory in which each volume is another."""

    def __init__(self, ottla, form, directory):
        self.ottla, self.form, self.directory = ottla, form, pathlib.Path(directory)

    def placed(self, text, mounts):
        """A path in a container, or a text that has none, as it is here."""
        for path, volume in mounts.items():
            text = text.replace(path, str(self.directory / volume))
        return text

    def start(self, step, **options):
        for volume in step["mounts"].values():
            (self.directory / volume).mkdir(exist_ok=True)
        command = [self.placed(word, step["mounts"]) for word in step["command"]]
        variables = {
            name: self.placed(value, step["mounts"]) for name, value in step["variables"].items()
        }
        variables.setdefault("OTTLA_DATA_DIR", self.placed("/var/lib/ottla/data", step["mounts"]))
        return subprocess.Popen(
            [self.ottla, *command], env=os.environ | variables | PATIENT, text=True, **options
        )

    def prepare(self):
        """Returns the administrator's password."""
        if "password" in self.form:
            (self.directory / self.form["password"]).mkdir()
            (self.directory / self.form["password"] / "password").write_text("from a secret\n")
        told = ""
        for step in self.form["before"]:
            process = self.start(step, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            said, _ = process.communicate()
            if process.returncode != 0:
                raise Failed(f"{self.form['name']}: {step['command']}: {said}")
            told += said
            for secret, files in self.form.get("secrets", {}).items():
                (self.directory / secret).mkdir(exist_ok=True)
                for name, source in (file.split("=") for file in files):
                    shutil.copy(self.directory / "certs" / source, self.directory / secret / name)
        given = [line.split()[1] for line in told.splitlines() if line.startswith("password ")]
        return given[0] if given else "from a secret"

    def ca(self):
        return next(
            path for path in self.directory.rglob("ca.*") if path.suffix in (".pem", ".crt")
        )

    def asked(self, *arguments, user=None, password="", **options):
        login = {"OTTLA_USER": user, "OTTLA_PASSWORD": password} if user else {}
        where = {"OTTLA_BOOTSTRAP": self.form["bootstrap"], "OTTLA_TLS_CA": str(self.ca())}
        return run(self.ottla, *arguments, env=os.environ | where | login, check=False, **options)

    def check(self, password):
        admin = {"user": "admin", "password": password}
        told = []

        def healthy():
            asked = self.asked("cluster", "health", **admin)
            told[:] = [asked.stdout + asked.stderr]
            return asked.returncode == 0

        wait_until(f"{self.form['name']}: the cluster is healthy", healthy, told)
        lines = "".join(f"{number}\n" for number in range(LINES))
        written = [
            self.asked("topic", "create", "orders", **admin),
            self.asked("produce", "orders", input=lines, **admin),
        ]
        read = self.asked("consume", "orders", "--from", "start", "--until", "end", **admin)
        if read.stdout != lines:
            raise Failed(f"{self.form['name']}: {written} {read}")
        for stranger in ({}, {"user": "admin", "password": f"{password}x"}):
            refused = self.asked("topic", "delete", "orders", "--timeout", "5s", **stranger)
            if (
                refused.returncode == 0
                or "orders" not in self.asked("topic", "list", **admin).stdout
            ):
                raise Failed(f"{self.form['name']}: {stranger} may delete topics: {refused}")

        # As the manual says for Prometheus.
        before = get("127.0.0.1:7501", "/metrics")[0]
        self.asked("acl", "add", "ANONYMOUS", "describe", "--cluster", **admin)
        wait_until("metrics are for everybody", lambda: get("127.0.0.1:7501", "/metrics")[0] == 200)
        if before != 401:
            raise Failed(f"{self.form['name']}: strangers read the metrics: {before}")

    def run(self):
        password, nodes = self.prepare(), []
        try:
            for number, step in enumerate(self.form["nodes"], 1):
                log = (self.directory / f"log-{number}").open("w")
                nodes.append(self.start(step, stdout=log, stderr=log))
            self.check(password)
        except Failed as failed:
            logs = "".join(log.read_text()[-2_000:] for log in self.directory.glob("log-*"))
            raise Failed(f"{failed}\n{logs}") from failed
        finally:
            for node in nodes:
                node.terminate()
            codes = [node.wait() for node in nodes]
        if any(codes):
            raise Failed(f"{self.form['name']}: the nodes ended with {codes}")
        print(
            f"{self.form['name']}: secured, {len(nodes)} nodes let the administrator in and nobody else"
        )


def main(ottla):
    """In namespaces of its own."""
    run("ip", "link", "set", "lo", "up")
    for form in json.load(sys.stdin):
        with tempfile.TemporaryDirectory(prefix="ottla-secured-") as directory:
            hosts = pathlib.Path(directory) / "hosts"
            names = {"localhost": "127.0.0.1"} | form["hosts"]
            hosts.write_text("".join(f"{address} {name}\n" for name, address in names.items()))
            run("mount", "--bind", hosts, "/etc/hosts")
            Form(ottla, form, directory).run()
            run("umount", "/etc/hosts")


if __name__ == "__main__":
    try:
        main(sys.argv[1])
    except Failed as failed:
        sys.exit(f"deploy: {failed}")
