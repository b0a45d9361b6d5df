"""Secured nodes with small disks, in a network namespace."""

import ctypes
import json
import os
import re
import shutil
from contextlib import contextmanager
from urllib.request import ProxyHandler, build_opener

from system.harness.cli import kafka_login
from system.harness.cluster import Cluster
from system.harness.ports import port_of
from system.harness.process import run
from system.harness.wait import TIMEOUT, wait_until

MIB = 1 << 20
DISK_BYTES = 700 * MIB
PASSWORD = "correct horse battery"
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000


@contextmanager
def network_namespace():
    """Applies to this thread, and to the threads and processes that it starts."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as original:
        assert libc.unshare(CLONE_NEWNET) == 0
        try:
            run("ip", "link", "set", "lo", "up")
            yield
        finally:
            assert libc.setns(original.fileno(), CLONE_NEWNET) == 0


@contextmanager
def hosts_file(path):
    """Replaces /etc/hosts for this thread, which stays in a mount namespace of its own."""
    assert ctypes.CDLL(None).unshare(CLONE_NEWNS) == 0
    run("mount", "--make-rprivate", "/")
    path.touch()
    run("mount", "--bind", path, "/etc/hosts")
    try:
        yield path
    finally:
        run("umount", "--lazy", "/etc/hosts")


@contextmanager
def dropping(node, *match):
    rule = ("INPUT", "-d", node.host, "-p", "tcp", *match, "-j", "DROP")
    run("iptables", "-A", *rule)
    try:
        yield
    finally:
        run("iptables", "-D", *rule)


class Site:
    """Starts the voters. The other nodes are ready to join."""

    def __init__(
        self, directory, stack, voters=3, size=5, disk_bytes=DISK_BYTES, options=None, binary=None
    ):
        self.directory, self.certs = directory, directory / "certs"
        self.trusted = directory / "trusted.pem"
        options = {"tls": "require", "access_control": "on", **(options or {})}
        options |= {"tls_ca": self.trusted, "metrics_users": ["ANONYMOUS"]}
        options |= {f"voters.{node}": None for node in range(voters + 1, size + 1)}
        self.cluster = cluster = Cluster(directory, size, options, binary, host="node-{}.test")
        self.nodes, self.cli = cluster.nodes, cluster.cli
        self.hosts, self.ips = stack.enter_context(hosts_file(directory / "hosts")), {}
        self.create_ca()
        self.issue_certificates()
        for node in self.nodes.values():
            node.options["advertise"] = node.grpc
            self.assign_ip(node, f"127.0.1.{node.id}")
            disk, image = (node.config.with_name(it) for it in ("disk", "disk.img"))
            disk.mkdir()
            run("mkfs.ext4", "-qm0", image, f"{disk_bytes // MIB}M")
            run("mount", "-o", "loop", image, disk)
            stack.callback(run, "umount", disk)
            stack.callback(node.kill)
            node.data = node.options["data_dir"] = disk / "data"
            node.options["tls_certificate"] = self.certs / f"node-{node.id}.pem"
            node.options["tls_key"] = self.certs / f"node-{node.id}.key"
        for voter in range(1, voters + 1):
            self.nodes[voter].start()
        self.cli.env["OTTLA_TLS_CA"] = str(self.trusted)
        self.as_node("user", "create", "admin", "--superuser", "--new-password-file=-")
        self.cli.env |= {"OTTLA_USER": "admin", "OTTLA_PASSWORD": PASSWORD}
        self.cli.wait_healthy()
        self.cli("user", "create", "shop", "--new-password-file=-", stdin=PASSWORD)
        self.kafka = {
            "bootstrap.servers": cluster.kafka,
            "socket.timeout.ms": 10_000,
            "log_level": 0,
            **kafka_login(self.cli.env | {"OTTLA_USER": "shop"}),
        }

    def assign_ip(self, node, ip):
        self.ips[node.host] = ip
        self.hosts.write_text("".join(f"{ip} {host}\n" for host, ip in self.ips.items()))
        for option in ("listen", "http_listen", "kafka_listen"):
            node.options[option] = f"{ip}:{port_of(node.options[option])}"

    def as_node(self, *command):
        node = self.nodes[1]
        files = ("tls_ca", "tls_certificate", "tls_key")
        flags = [f"--{it.replace('_', '-')}={node.options[it]}" for it in files]
        run(node.binary, *command, f"--bootstrap={node.grpc}", *flags, input=PASSWORD)

    def create_ca(self):
        for name in ("ca.key", "ca.pem"):
            (self.certs / name).unlink(missing_ok=True)
        self.cli("certs", "ca", "--dir", self.certs)
        with self.trusted.open("a") as trusted:
            trusted.write((self.certs / "ca.pem").read_text())

    def issue_certificates(self, *flags):
        for node in self.nodes.values():
            self.cli(
                "certs", "node", f"node-{node.id}", "--host", node.host, "--dir", self.certs, *flags
            )

    def running(self):
        return [it for it in self.nodes.values() if it.process and it.process.poll() is None]

    def retire_disk(self, node):
        wait_until(
            "the retirement of the disk",
            lambda: self.cli.run("cluster", "replace-disk", node.id, status=None).returncode == 0,
            interval=1,
        )

    def partitions(self, topic):
        return self.cli.json("topic", "describe", topic)["partitions"]

    def copies(self, topic):
        """Yields a partition for each replica that a controller has started to copy."""
        pattern = (
            rf'moving a partition topic="?{topic}"? partition=(\d+) from=(\[.*?\]) to=(\[.*?\])'
        )
        for node in self.nodes.values():
            for partition, old, new in re.findall(pattern, node.log.read_text()):
                yield from (int(partition) for it in json.loads(new) if it not in json.loads(old))

    def metrics(self, node):
        with build_opener(ProxyHandler({})).open(
            f"http://{node.http}/metrics", timeout=30
        ) as response:
            return response.read().decode()

    def conditions(self):
        return self.cli.json("cluster", "health", status=None)["conditions"]

    def expect(self, name, text=""):
        wait_until(
            name,
            lambda: any(it["name"] == name and text in it["message"] for it in self.conditions()),
            interval=1,
        )

    def settle(self, timeout=TIMEOUT):
        def is_idle():
            status = self.cli.json("cluster", "autopilot")
            return not status["moves"] and not status["balance_obstacle"]

        wait_until("no conditions", self.conditions, [], timeout=timeout, interval=2)
        wait_until("zero moves", is_idle, timeout=timeout, interval=2)


def leave_free(node, free_bytes):
    """Another program fills the disk. None deletes its file."""
    filler = node.data.with_name("filler")
    if free_bytes is None:
        filler.unlink()
    elif (excess := shutil.disk_usage(node.data).free - free_bytes) > 0:
        with filler.open("ab") as file:
            os.posix_fallocate(file.fileno(), file.tell(), excess)


def log_bytes(node):
    """The size of each replica on a node."""
    logs = (node.data / "partitions").iterdir()
    return {log.name: sum(it.stat().st_size for it in log.glob("*.log")) for log in logs}
