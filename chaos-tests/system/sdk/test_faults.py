"""Runs each client's driver through faults. See sdk/conformance/README.md."""

import contextlib
import json
import os
import signal
import sys
import time
from random import Random

import pytest

from system.deploy.sandbox import Sandbox
from system.harness.cluster import Cluster
from system.harness.loop import Loop
from system.harness.process import LineProcess, run
from system.harness.tools import ROOT, binary
from system.harness.wait import wait_until
from system.sdk.test_typescript import driver as typescript_driver

pytestmark = pytest.mark.sdk

DRIVERS = {
    "python": lambda: [sys.executable, ROOT / "sdk/conformance/driver.py"],
    "rust": lambda: [binary("ottla-chaos", example="conformance_driver")],
    "typescript": typescript_driver,
}
PARTITIONS = 4

# A copier commits each record on its own, so on a busy machine it is slower than the producer.
MAX_BACKLOG = 300


class Workload:
    """A producer, and two each of consumers, copiers and workers."""

    def __init__(self, driver, cluster, stack):
        self.driver, self.cli, self.stack = driver, cluster.cli, stack
        for topic in "in", "out":
            self.cli("topic", "create", topic, "--partitions", PARTITIONS)
        self.cli("queue", "set", "in", "--lease=10s", "--max-deliveries=100")
        self.consumers, self.workers, self.sent_at, self.results = [], [], [], []
        self.producer = self.spawn("produce", "in")
        self.teams = [self.start_team(number) for number in range(2)]
        self.send_limit = MAX_BACKLOG
        self.loop = Loop(self.send, interval=0.05)
        stack.callback(self.loop.stop)

    def spawn(self, *arguments):
        env = self.cli.env | {"PYTHONPATH": os.pathsep.join(sys.path)}
        process = LineProcess(
            [*self.driver, *arguments], self.cli.log.with_name(f"{arguments[0]}.log"), env
        )
        self.stack.callback(process.kill)
        return process

    def start_team(self, number):
        self.consumers.append(self.spawn("consume", "in", "readers"))
        self.workers.append(self.spawn("work", "in"))
        return [
            self.consumers[-1],
            self.workers[-1],
            self.spawn("copy", "in", "copiers", "out", f"copier-{number}"),
        ]

    def send(self):
        number = len(self.sent_at)
        if number < self.send_limit:
            self.sent_at.append(time.monotonic_ns())
            self.producer.send([f"{number % PARTITIONS} {number}"])
        self.collect()

    def collect(self):
        self.results += [
            (json.loads(line), time.monotonic_ns())
            for line in self.producer.lines[len(self.results) :]
        ]

    def stored(self, topic):
        found = self.cli.records(topic, "--isolation=read-committed")
        return [
            [[it["offset"], it["value"]] for it in found if it["partition"] == partition]
            for partition in range(PARTITIONS)
        ]

    def wait_for_progress(self, ahead=5 * PARTITIONS):
        """Waits until all records so far, and some more, were read, worked on and copied."""
        expected = set(map(str, range(len(self.sent_at) + ahead)))
        self.send_limit = len(expected) + MAX_BACKLOG

        def missing(processes):
            for process in self.teams[0] + self.teams[1]:
                process.check_running()
            return len(
                expected - {json.loads(line)["value"] for it in processes for line in it.lines[:]}
            )

        wait_until("unread records", lambda: missing(self.consumers), 0)
        wait_until("unfinished jobs", lambda: missing(self.workers), 0)
        wait_until(
            "missing copies",
            lambda: len(expected - {value for part in self.stored("out") for _, value in part}),
            0,
            interval=1,
        )

    def history(self):
        def operation(process, start, end, call, outcome="ok"):
            start, end = start - self.sent_at[0], end - self.sent_at[0]
            return {
                "op": {
                    "process": process,
                    "start": start,
                    "end": end,
                    "outcome": outcome,
                    "call": call,
                }
            }

        yield {
            "run": {
                "format": 1,
                "name": "sdk",
                "no_gaps": True,
                "all_kept": True,
                "ordered_sends": True,
            }
        }
        for result, end in self.results:
            number = int(result["value"])
            send = {
                "key": str(number % PARTITIONS),
                "value": result["value"],
                "offset": result.get("offset"),
            }
            outcome = "ok" if "offset" in result else "info" if result["indefinite"] else "fail"
            yield operation("producer", self.sent_at[number], end, {"send": send}, outcome)
        end = time.monotonic_ns()
        # Drivers do not report rebalances, so each record counts as read by a new process.
        for index, it in enumerate(
            json.loads(line) for one in self.consumers for line in one.lines
        ):
            yield operation(
                f"consumer-{index}",
                self.sent_at[0],
                end,
                {"poll": {it["partition"]: [[it["offset"], it["value"]]]}},
            )
        yield {"final": {"at": end + 1 - self.sent_at[0]}}
        yield operation("final", end + 2, end + 3, {"assign": list(map(str, range(PARTITIONS)))})
        yield operation("final", end + 4, end + 5, {"poll": dict(enumerate(self.stored("in")))})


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
    driver, checker = DRIVERS[language](), binary("ottla-chaos")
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
    assert [it.finish() for it in (load.producer, *load.teams[0], *load.teams[1])] == [0] * 7
    load.collect()
    assert len(load.results) == len(load.sent_at)
    (tmp_path / "history.jsonl").write_text("".join(f"{json.dumps(it)}\n" for it in load.history()))
    print(run(checker, "check", tmp_path / "history.jsonl").stdout)
    original, copy = (
        [[value for _, value in part] for part in load.stored(it)] for it in ("in", "out")
    )
    # The copiers are group consumers too, so this also checks the order of reads.
    assert copy == original
