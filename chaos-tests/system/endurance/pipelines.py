"""Applications that use records, transactions, queues, schemas and keys through the drivers."""

import itertools
import json
from collections import defaultdict
from pathlib import Path

from system.harness.java import LOGGER, SMALL_JVM, compiled, jars
from system.harness.kafka import VERSION
from system.harness.loop import Loop
from system.harness.wait import wait_until
from system.sdk.drivers import PARTITIONS, Sender, by_partition, reports, spawn

from . import topics


def java_driver():
    libraries = jars(f"org.apache.kafka:kafka-clients:{VERSION}", LOGGER)
    source = Path(__file__).with_name("JavaDriver.java")
    classes = compiled(source, libraries, "-Xlint:all,-path", "-Werror")
    return ["java", *SMALL_JVM, "-cp", f"{classes}:{libraries}/*", source.stem]


def start(site, stack, language, driver, *arguments):
    env = site.cli.env | {"OTTLA_USER": "shop", "KAFKA_BOOTSTRAP": site.cluster.kafka}
    log = site.directory / f"{language}-{arguments[0]}.log"
    return spawn(stack, [*driver, *arguments], log, env)


def require_numbers(site, topic, version):
    file = site.directory / "number.json"
    file.write_text(json.dumps({"type": "integer", "minimum": -version}))
    topics.register(site.cli, topic, file)
    topics.validate(site.cli, topic, "json")


class Pipeline:
    """One client's numbers are read by a group, worked on as jobs, and copied exactly once."""

    def __init__(self, site, stack, language, driver):
        self.site, self.topic = site, f"shop.{language}"
        self.start = lambda *arguments: start(site, stack, language, driver, *arguments)
        topic, copy = self.topic, f"{self.topic}.copy"
        topics.create(site.cli, topic, PARTITIONS, topics.EXPIRING)
        topics.create(site.cli, copy, PARTITIONS, topics.TIERED)
        site.cli("queue", "set", topic, "--lease=10s", "--max-deliveries=100")
        self.sender = Sender(self.start("produce", topic))
        self.consumer = self.start("consume", topic, f"{topic}.readers")
        self.worker = self.start("work", topic)
        self.copier = self.start("copy", topic, f"{topic}.copiers", copy, topic)
        flags = ("--from=start", "--isolation=read-committed", "--format=json")
        self.copies = site.cli.spawn("consume", copy, *flags)
        stack.callback(self.copies.kill)
        self.loop = Loop(lambda: (self.sender.send(), self.sender.collect()), interval=0.5)
        stack.callback(self.loop.stop)

    def evolve_schema(self, version):
        for topic in self.topic, f"{self.topic}.copy":
            require_numbers(self.site, topic, version)

    def verify(self):
        expected = set(map(str, range(len(self.sender))))

        def missing():
            self.loop.check()
            readers = self.consumer, self.worker, self.copies
            for process in self.sender.process, self.copier, *readers:
                process.check_running()
            assert [it for it, _ in self.sender.results if "error" in it] == []
            return [len(expected - {it["value"] for it in reports(one)}) for one in readers]

        wait_until(f"missing reads, jobs and copies of {self.topic}", missing, [0] * 3, interval=1)

    def finish(self):
        """Returns how often the records were turned over."""
        self.loop.stop()
        self.verify()
        wait_until("the last results", self.sender.collect, len(self.sender))
        invalid = self.start("produce", self.topic)
        invalid.send(["0 text"])
        assert "invalid" in json.loads(invalid.next())["error"].lower()

        stored = self.site.cli.records(self.topic)
        history = self.site.directory / f"{self.topic}.jsonl"
        self.sender.check(history, reports(self.consumer), by_partition(stored), all_kept=False)
        for partition, copies in enumerate(by_partition(reports(self.copies))):
            expected = range(partition, len(self.sender), PARTITIONS)
            assert [int(value) for _, value in copies] == list(expected)
        return len(self.sender) / len(stored)


class Counters:
    """All libraries increment the same keys simultaneously, in a compacted topic."""

    topic = "shop.counters"

    def __init__(self, site, stack, drivers):
        self.site, self.sent, self.keys = site, 0, itertools.cycle(range(20))
        topics.create(site.cli, self.topic, PARTITIONS, (*topics.COMPACTED, "key.index=true"))
        self.processes = [start(site, stack, *it, "count", self.topic) for it in drivers.items()]
        self.loop = Loop(self.send, interval=1)
        stack.callback(self.loop.stop)

    def send(self):
        key = next(self.keys)
        for process in self.processes:
            process.send([key])
        self.sent += 1

    def evolve_schema(self, version):
        require_numbers(self.site, self.topic, version)

    def verify(self):
        goal = self.sent

        def has_succeeded(process):
            self.loop.check()
            process.check_running()
            return any("value" in json.loads(line) for line in process.lines[goal - 1 :])

        wait_until("increments", lambda: all(map(has_succeeded, self.processes)))

    def finish(self):
        self.loop.stop()
        self.verify()
        results, stored = defaultdict(list), self.site.cli.records(self.topic)
        for it in reports(*self.processes):
            results[it["key"]].append(it)
        totals = {it["key"]: int(it["value"]) for it in stored}
        for key, attempts in results.items():
            values = [it["value"] for it in attempts if "value" in it]
            unknown = sum(it.get("indefinite", False) for it in attempts)
            assert len(values) == len(set(values)), f"an increment of key {key} was lost"
            assert max(values) <= totals[key] <= len(values) + unknown, key
        return sum(totals.values()) / len(stored)
