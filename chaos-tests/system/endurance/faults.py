"""Each fault lasts until the cluster has reacted to it, and the applications have caught up."""

import shutil
import signal

from system.autopilot.site import MIB, leave_free
from system.harness.wait import wait_until

# These run without a restart, which would hide a leak.
SURVIVORS = (1, 2)

# Seconds for moving all replicas of a node.
MOVE_TIMEOUT = 900


class Faults:
    def __init__(self, site, random, verify):
        self.site, self.cli, self.random, self.verify = site, site.cli, random, verify
        self.cycle = (self.kill, self.fill, self.freeze, self.replace_disk, self.replace_node)

    def victim(self):
        return self.random.choice([it for it in self.site.running() if it.id not in SURVIVORS])

    def until_replicas(self, node, is_expected):
        def count():
            return sum(node.id in it["replicas"] for it in self.site.partitions("shop.wide"))

        what = f"moves of node {node.id}"
        wait_until(what, lambda: is_expected(count()), timeout=MOVE_TIMEOUT, interval=5)

    def kill(self):
        node = self.victim()
        node.kill()
        self.until_replicas(node, lambda count: count == 0)
        self.verify()
        node.start()
        self.until_replicas(node, bool)

    def fill(self):
        node = self.random.choice(self.site.running())

        def is_full():
            # The node frees what it can.
            leave_free(node, 4 * MIB)
            return any(it["name"] == "DISK_FULL" for it in self.site.conditions())

        wait_until("a full disk", is_full, interval=1)
        self.verify()
        leave_free(node, None)

    def freeze(self):
        def controller():
            return self.cli.json("cluster", "info")["controller"]

        node = self.site.nodes[controller()]
        node.process.send_signal(signal.SIGSTOP)
        wait_until("an election", lambda: controller() not in (node.id, None), interval=1)
        self.verify()
        node.process.send_signal(signal.SIGCONT)

    def replace_disk(self):
        node = self.victim()
        node.kill()
        shutil.rmtree(node.data)
        self.site.retire_disk(node)
        node.start("--join")

    def replace_node(self):
        old = self.victim()
        new = next(it for it in self.site.nodes.values() if not it.process)
        new.start("--join")
        self.until_replicas(new, bool)
        self.cli("cluster", "drain", old.id, timeout=MOVE_TIMEOUT)
        self.cli("cluster", "remove", old.id)
        assert old.process.wait(60) == 78
        self.cli("cluster", "add", new.id)
        for node in self.site.nodes.values():
            node.options |= {f"voters.{old.id}": None, f"voters.{new.id}": new.grpc}
