"""Runs each client's driver through faults. See sdk/conformance/README.md."""

import contextlib
import os
import signal
import time
from random import Random

import pytest

from system.deploy.sandbox import Sandbox
from system.harness.cluster import Cluster
from system.harness.loop import Loop
from system.harness.tools import binary
from system.harness.wait import wait_until
from system.sdk.drivers import DRIVERS, PARTITIONS, Sender, by_partition, reports, spawn

pytestmark = pytest.mark.sdk

# On a busy machine, the producer would otherwise outrun the readers.
MAX_BACKLOG = 300


class Workload:
    """A producer, and two each of consumers, copiers and workers."""

    def __init__(self, driver, cluster, stack):
        self.driver, self.cli, self.stack = driver, cluster.cli, stack
        for topic in "in", "out":
            self.cli("topic", "create", topic, "--partitions", PARTITIONS)
        self.cli("queue", "set", "in", "--lease=10s", "--max-deliveries=100")
        self.consumers, self.workers = [], []
        self.sender = Sender(self.spawn("produce", "in"))
        self.teams = [self.start_team(number) for number in range(2)]
        self.send_limit = MAX_BACKLOG
        self.loop = Loop(self.send, interval=0.05)
        stack.callback(self.loop.stop)

    def spawn(self, *arguments):
        log = self.cli.log.with_name(f"{arguments[0]}.log")
        return spawn(self.stack, [*self.driver, *arguments], log, self.cli.env)

    def start_team(self, number):
        self.consumers.append(self.spawn("consume", "in", "readers"))
        self.workers.append(self.spawn("work", "in"))
        return [
            self.consumers[-1],
            self.workers[-1],
            self.spawn("copy", "in", "copiers", "out", f"copier-{number}"),
        ]

    def send(self):
        if len(self.sender) < self.send_limit:
            self.sender.send()
        self.sender.collect()

    def stored(self, topic):
        return by_partition(self.cli.records(topic, "--isolation=read-committed"))

    def wait_for_progress(self, ahead=5 * PARTITIONS):
        """Waits until all records so far, and some more, were read, worked on and copied."""
        expected = set(map(str, range(len(self.sender) + ahead)))
        self.send_limit = len(expected) + MAX_BACKLOG

        def missing(processes):
            for process in self.teams[0] + self.teams[1]:
                process.check_running()
            return len(expected - {it["value"] for it in reports(*processes)})

        wait_until("unread records", lambda: missing(self.consumers), 0)
        wait_until("unfinished jobs", lambda: missing(self.workers), 0)
        wait_until(
            "missing copies",
            lambda: len(expected - {value for part in self.stored("out") for _, value in part}),
            0,
            interval=1,
        )


@contextlib.contextmanager
def frozen(*processes):
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    yield
    for process in processes:
        process.send_signal(signal.SIGCONT)


@pytest.mark.parametrize("language", DRIVERS)
def test_a_client_through_faults(language, tmp_path, stack, seed):
    if os.geteuid() != 0:
        pytest.skip("network namespaces need root")
    # The sandbox has no route to the package registries.
    driver = DRIVERS[language]()
    binary("ottla-chaos")
    cluster = Cluster(tmp_path, host="10.0.0.{}")
    sandbox = stack.enter_context(contextlib.closing(Sandbox({})))
    sandbox.create_networks()
    for node in cluster.nodes.values():
        node.prefix = sandbox.add_host(f"node-{node.id}").prefix()
    stack.enter_context(sandbox.inside.entered())
    load = Workload(driver, stack.enter_context(cluster), stack)
    load.wait_for_progress()

    faults = [(kind, node) for kind in ("kill", "freeze", "partition") for node in cluster.nodes]
    faults += [("kill all", 0), ("kill clients", 0), ("freeze clients", 1)]
    for kind, target in Random(seed).sample(faults, len(faults)):
        started = time.monotonic()
        with contextlib.ExitStack() as fault:
            match kind:
                case "kill":
                    cluster.nodes[target].kill()
                    fault.callback(cluster.nodes[target].start)
                case "freeze":
                    fault.enter_context(frozen(cluster.nodes[target].process))
                case "partition":
                    sandbox.inside.ip(f"link set veth{target} nomaster")
                    fault.callback(sandbox.inside.ip, f"link set veth{target} master bridge0")
                case "kill all":
                    for action in "kill", "start":
                        for node in cluster.nodes.values():
                            getattr(node, action)()
                case "kill clients":
                    for process in load.teams[target]:
                        process.kill()
                    load.teams[target] = load.start_team(target)
                case "freeze clients":
                    fault.enter_context(frozen(*load.teams[target]))
            load.wait_for_progress()
            print(f"{kind} {target}: progress after {time.monotonic() - started:.0f} s")
        cluster.cli.wait_healthy()

    load.wait_for_progress()
    load.loop.stop()
    load.wait_for_progress(ahead=0)
    assert [it.finish() for it in (load.sender.process, *load.teams[0], *load.teams[1])] == [0] * 7
    consumed = reports(*load.consumers)
    load.sender.check(tmp_path / "history.jsonl", consumed, load.stored("in"), all_kept=True)
    original, copy = (
        [[value for _, value in part] for part in load.stored(it)] for it in ("in", "out")
    )
    # The copiers are group consumers too, so this also checks the order of reads.
    assert copy == original
