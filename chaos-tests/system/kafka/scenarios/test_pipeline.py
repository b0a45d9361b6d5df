"""Consume-transform-produce with default settings, through freezes, kills and rolling restarts."""

import collections
import random
import threading
import time

import pytest

from system.harness.loop import Loop
from system.harness.wait import wait_until

from .clients import (
    CURRENT,
    LIBRDKAFKA,
    ClientError,
    Feeder,
    next_offsets,
    retrying,
)

pytestmark = pytest.mark.clients

PARTITIONS = 4

# Each input record becomes one output record per leg, each in another partition.
LEGS = ["debit", "credit", "audit"]

# Seconds. Java abandons a request after 30, librdkafka after 60; a session lasts 45.
SHORT_FREEZE, LONG_FREEZE = 40, 70

# librdkafka can wait forever for a cached group coordinator that has left the metadata
# (https://github.com/confluentinc/librdkafka/issues/5511). Only a new producer helps.
STUCK = "_TIMED_OUT"

# The clients' default. As in Kafka, a transaction that exceeds it may end with one of these errors.
TRANSACTION_TIMEOUT = 60
# An abort gets INVALID_TXN_STATE if the request that starts the transaction is still in a frozen node.
EXPIRED = {
    "_FENCED",
    "INVALID_TXN_STATE",
    "ProducerFencedException",
    "InvalidTxnStateException",
    STUCK,
}


class Breakpoint:
    """Holds a worker at a step of its transaction, so that a fault hits exactly there."""

    def __init__(self, step):
        self.step, self.reached, self.released = step, threading.Event(), threading.Event()


class Worker(Loop):
    """One instance of the application. It handles errors as the clients' manuals say."""

    def __init__(self, clients, client, number):
        self.clients, self.client, self.id = clients, client, f"{client}-{number}"
        self.random, self.breakpoint = random.Random(self.id), Breakpoint(None)
        # The outcome and the output values of each transaction.
        self.history = []
        self.connect()
        super().__init__(self.step)

    def connect(self):
        self.producer = self.clients.producer(self.client, transactional_id=self.id)
        retrying(self.producer.init)
        self.consumer = self.clients.consumer(self.client, "input", self.client)

    def reach(self, step):
        if (point := self.breakpoint).step == step:
            point.reached.set()
            point.released.wait(TRANSACTION_TIMEOUT)

    def step(self):
        if not (records := self.consumer.poll()):
            return
        self.consumer.save_metadata()
        started, values = time.monotonic(), []
        try:
            outcome = self.transact(records, values)
        except ClientError as error:
            if error.name not in EXPIRED or time.monotonic() - started < TRANSACTION_TIMEOUT:
                raise
            print(f"  replacing a producer whose transaction expired: {error}")
            outcome = "expired"
            self.producer.close()
            self.consumer.close()
            self.connect()
        if outcome == "aborted":
            first = {one.partition: f"{one.partition}:{one.offset}" for one in reversed(records)}
            self.consumer.seek(*first.values())
        self.history.append((outcome, values))

    def transact(self, records, values):
        """Returns the outcome. Raises if the producer cannot even abort."""
        end = "abort" if self.random.random() < 0.3 else "commit"
        self.producer.begin()
        try:
            for shift, leg in enumerate(LEGS):
                batch = []
                for record in records:
                    values.append(f"{record.value}/{leg}/{self.id}#{len(self.history)}")
                    batch.append(f"{(int(record.value) + shift) % PARTITIONS}:{values[-1]}")
                self.producer.send(f"output-{self.client}", *batch)
                self.reach(f"{leg}, to {end}")
            self.reach("offsets")
            self.send_offsets(records)
            self.reach(end)
            if end == "commit":
                retrying(self.producer.commit)
                return "committed"
        except ClientError as error:
            if error.name == STUCK:
                raise
            print(f"  aborting after {error}")
        retrying(self.producer.abort)
        return "aborted"

    def send_offsets(self, records):
        def attempt():
            try:
                self.producer.send_offsets(self.consumer.name, *next_offsets(records))
            except ClientError as error:
                error.retriable &= error.name != STUCK
                raise

        retrying(attempt)

    def commits(self):
        return sum(outcome == "committed" for outcome, _ in self.history)


class Pipeline:
    """A group of two workers for each client. All groups read the same input."""

    def __init__(self, cluster, clients):
        self.cluster, self.clients = cluster, clients
        for topic in ["input", *(f"output-{client}" for client in CURRENT)]:
            clients.admin.create_topic(topic, PARTITIONS)
        self.feeder = Feeder(clients, "input", PARTITIONS)
        self.workers = [Worker(clients, client, number) for client in CURRENT for number in (0, 1)]
        self.await_progress()

    def wait_until(self, what, condition):
        def checked():
            for loop in [self.feeder, *self.workers]:
                loop.check()
            return condition()

        wait_until(what, checked)

    def await_progress(self):
        goals = {worker: worker.commits() + 3 for worker in self.workers}
        self.wait_until("commits", lambda: all(one.commits() >= goals[one] for one in goals))

    def hold(self, worker, step):
        point = worker.breakpoint = Breakpoint(step)
        self.wait_until(f"{worker.id} to reach {step!r}", point.reached.is_set)
        return point

    def coordinator(self, worker, step):
        """The node that handles the worker's request at this step."""
        if step == "offsets":
            return int(self.clients.admin.group_coordinator(worker.client)[0])
        return int(self.clients.admin.transaction(worker.id).coordinator)

    def freeze(self, worker, step):
        """Leaves a request in a frozen coordinator, and thaws it in the middle of a later
        transaction that is to end the other way."""
        point = self.hold(worker, step)
        node = self.coordinator(worker, step)
        seconds = LONG_FREEZE if worker.client == LIBRDKAFKA else SHORT_FREEZE
        print(f"  freezing node {node} for {seconds} s before the {step} of {worker.id}")
        with self.cluster.frozen(node):
            point.released.set()
            end = time.monotonic() + seconds
            self.wait_until("the end of the freeze", lambda: time.monotonic() > end)
            other_way = "commit" if step == "abort" else "abort"
            point = worker.breakpoint = Breakpoint(f"debit, to {other_way}")
            # The worker may be waiting for the frozen node again, with another request.
            point.reached.wait(10)
        point.released.set()
        self.await_progress()

    def kill(self, worker, step):
        point = self.hold(worker, step)
        node = self.coordinator(worker, step)
        print(f"  killing node {node} at the {step} of {worker.id}")
        point.released.set()
        self.cluster.restart(node)
        self.await_progress()

    def history(self, client):
        return [entry for one in self.workers if one.client == client for entry in one.history]

    def drain(self):
        self.feeder.stop()
        last = {str(number) for number in range(self.feeder.count)[-PARTITIONS:]}

        def is_drained(client):
            done = (values for outcome, values in self.history(client) if outcome == "committed")
            return last <= {value.split("/")[0] for values in done for value in values}

        self.wait_until("the last input", lambda: all(map(is_drained, CURRENT)))
        for worker in self.workers:
            worker.stop()

    def violations(self, client):
        output, history = (
            self.clients.read_committed(client, f"output-{client}"),
            self.history(client),
        )
        outcomes = collections.Counter(outcome for outcome, _ in history)
        print(f"  {client}: {self.feeder.count} inputs, transactions: {dict(outcomes)}")
        visible = set(output)
        for outcome, values in history:
            allowed = {"committed": [len(values)], "aborted": [0], "expired": [0, len(values)]}
            if (count := len(visible.intersection(values))) not in allowed[outcome]:
                yield f"torn: {count} of {len(values)} records visible, {outcome}: {values[0]}"
        copies = collections.Counter(value.rpartition("/")[0] for value in output)
        expected = collections.Counter(
            f"{number}/{leg}" for number in range(self.feeder.count) for leg in LEGS
        )
        for problem, records in [("lost", expected - copies), ("duplicated", copies - expected)]:
            if records:
                yield f"{client}: {len(records)} {problem}, such as {list(records)[:5]}"


@pytest.mark.timeout(2400)
def test_exactly_once_pipeline(cluster, clients):
    pipeline = Pipeline(cluster, clients)
    for first, second in zip(pipeline.workers[::2], pipeline.workers[1::2]):
        pipeline.freeze(first, "commit")
        pipeline.kill(second, "commit")
        pipeline.freeze(second, "offsets")
        pipeline.kill(first, "offsets")
        print("  rolling restart")
        cluster.rolling_restart()
        pipeline.await_progress()
    pipeline.freeze(pipeline.workers[0], "abort")
    pipeline.drain()
    violations = [one for client in CURRENT for one in pipeline.violations(client)]
    assert not violations, "\n".join(violations)
