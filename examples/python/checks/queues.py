"""Tests `worker.py`, the patterns and the notification example."""

import base64
import contextlib
import http.client
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from checks.processes import PATIENCE, Dev, Lines, until
from cluster import Cluster, OttlaError
from ottla.v1 import log_service_pb2 as log
from ottla.v1 import share_service_pb2 as shares
from ottla.v1 import topic_service_pb2 as topics
from ottla.v1 import types_pb2 as types
from worker import Worker

EXAMPLES = Path(__file__).resolve().parents[1]

# No lease expires during a test.
LONG_LEASE_MS = 3_600_000


class Fixture:
    """The cluster, and what one check has started."""

    def __init__(self, dev: Dev, env: Mapping[str, str], cleanup: contextlib.ExitStack) -> None:
        self.dev, self.cleanup = dev, cleanup
        self.env = {**env, "OTTLA_BOOTSTRAP": dev.bootstrap, "OTTLA_REST": dev.rest}
        self.cluster = Cluster(dev.bootstrap)
        cleanup.callback(self.cluster.close)

    def topic(self, name: str) -> None:
        request = topics.CreateTopicRequest(name=name, partitions=1, request_id=os.urandom(16))
        self.cluster.ask_any(lambda node, limit: node.topics.CreateTopic(request, timeout=limit))

    def queue(self, name: str, **options: int) -> None:
        """Creates a queue, and a topic with the same name."""
        self.topic(name)
        request = shares.AlterShareGroupRequest(group=name, options=options, topics=[name])
        self.cluster.ask_any(
            lambda node, limit: node.shares.AlterShareGroup(request, timeout=limit)
        )

    def produce(self, topic: str, *values: bytes) -> None:
        records = types.RecordSet(records=[types.Record(value=value) for value in values])
        request = log.ProduceRequest(topic=topic, acks=log.ACKS_ALL, records=records)
        self.cluster.ask_leader(
            topic,
            0,
            lambda node, _: node.log.Produce(request, timeout=PATIENCE),
            again=lambda error: not error.indefinite,
        )

    def counts(self, queue: str) -> shares.ListedShareGroup:
        request = shares.DescribeShareGroupRequest(group=queue)
        return self.cluster.ask_any(
            lambda node, limit: node.shares.DescribeShareGroup(request, timeout=limit)
        ).group

    def drained(self, queue: str) -> shares.ListedShareGroup:
        """Waits until the queue has no unfinished jobs, and returns its counts."""

        def is_drained() -> bool:
            now = self.counts(queue)
            return not (now.ready or now.leased or now.later or now.dead or now.unread)

        until(f"queue {queue} is drained", is_drained)
        return self.counts(queue)

    def worker(self, queue: str, max_jobs: int = 1) -> Worker:
        return self.cleanup.enter_context(Worker(self.cluster, group=queue, max_jobs=max_jobs))

    def start(self, script: str, *arguments: str) -> Lines:
        process = Lines([sys.executable, EXAMPLES / script, *arguments], self.env)
        self.cleanup.callback(process.stop)
        return process

    def listen(self, script: str, *bindings: list[str]) -> list[Lines]:
        listeners = [self.start(script, "listen", *arguments) for arguments in bindings]
        assert [listener.next() for listener in listeners] == ["listening"] * len(bindings)
        return listeners

    def run(self, script: str, *arguments: str, stdin: str = "") -> str:
        command = [sys.executable, str(EXAMPLES / script), *arguments]
        return subprocess.check_output(
            command, input=stdin, env=self.env, text=True, timeout=PATIENCE
        )


def take(worker: Worker, timeout: float = PATIENCE) -> shares.SharedJob:
    job = worker.take(timeout)
    assert job is not None, "no job arrived"
    return job


def is_frozen(pid: int) -> bool:
    try:
        threads = [path.read_text() for path in Path(f"/proc/{pid}/task").glob("*/status")]
    except (FileNotFoundError, ProcessLookupError):
        # A thread has just exited.
        return False
    return bool(threads) and all("State:\tT" in status for status in threads)


def each_job_goes_to_one_worker(test: Fixture) -> None:
    test.topic("mails")
    test.produce("mails", *(b"%d" % number for number in range(20)))
    workers = [test.cleanup.enter_context(Worker(test.cluster, "mails", "mails")) for _ in range(2)]
    streams, done = [worker.jobs() for worker in workers], []
    for _ in range(10):
        jobs = [next(stream) for stream in streams]
        assert test.counts("mails").leased == 2, "a worker took more than it can start"
        for worker, job in zip(workers, jobs, strict=True):
            assert worker.accept(job)
            done.append(int(job.record.value))
    assert sorted(done) == list(range(20)), done


def a_handler_outlasts_its_lease(test: Fixture) -> None:
    test.queue("slow", lease_ms=1_000, max_deliveries=1)
    test.produce("slow", b"slow")
    worker = test.worker("slow")
    job = take(worker)
    # The handler waits for a job that is due after three leases.
    test.queue("timer")
    test.produce("timer", b"tick")
    timer = test.worker("timer")
    assert timer.postpone(take(timer), 3)
    started = time.monotonic()
    assert timer.accept(take(timer))
    assert time.monotonic() - started > 2
    assert worker.accept(job), "the lease expired"
    assert test.drained("slow").dead_letters == 0


def only_release_uses_up_a_delivery(test: Fixture) -> None:
    test.queue("verdicts", lease_ms=LONG_LEASE_MS)
    test.produce("verdicts", b"job")
    worker = test.worker("verdicts")
    assert worker.postpone(take(worker), 0)
    job = take(worker)
    assert job.deliveries == 1 and worker.release(job, "try again", seconds=0)
    job = take(worker)
    assert job.deliveries == 2 and worker.reject(job, "no such user")
    assert test.drained("verdicts").dead_letters == 1
    letter = take(test.worker("verdicts-dead")).record
    headers = {header.name: header.value for header in letter.headers}
    assert b"no such user" in headers[b"ottla-failure-cause"], headers


def failures_reach_the_caller(test: Fixture) -> None:
    test.queue("stolen", lease_ms=LONG_LEASE_MS)
    test.produce("stolen", b"job")
    worker = test.worker("stolen")
    job = take(worker)
    # Any stream can end a lease.
    release = shares.Settlement(
        topic="stolen", deliveries=1, lease_id=job.lease_id, verdict=shares.VERDICT_RELEASE
    )
    request = shares.WorkRequest(start=shares.WorkStart(group="stolen"), settlements=[release])
    stream = test.cluster.node(worker.address).shares.Work(iter([request]), timeout=PATIENCE)
    assert [one.HasField("error") for response in stream for one in response.settled] == [False]
    assert not worker.accept(job), "a settlement without a lease was reported as a success"
    try:
        Worker(test.cluster, "logs.*", "impossible")
    except OttlaError as error:
        assert not error.retriable, error
    else:
        raise AssertionError("a worker joined with an invalid topic name")


def closing_returns_unstarted_jobs(test: Fixture) -> None:
    test.queue("deploy", lease_ms=LONG_LEASE_MS)
    test.produce("deploy", b"started", b"unstarted")
    with Worker(test.cluster, group="deploy", max_jobs=2) as worker:
        # Both jobs arrive in one response, because they are ready before the first take.
        until("both jobs are ready", lambda: test.counts("deploy").ready == 2)
        assert take(worker).record.value == b"started"
        assert test.counts("deploy").leased == 2
    successor, deliveries = test.worker("deploy"), {}
    for _ in range(2):
        job = take(successor)
        deliveries[job.record.value] = job.deliveries
        assert successor.accept(job)
    assert deliveries == {b"started": 2, b"unstarted": 1}, deliveries


def the_script_exits_on_sigterm(test: Fixture) -> None:
    test.queue("script")
    test.produce("script", b"\xff", b"text")
    script = test.start("worker.py", "--group", "script")
    assert json.loads(script.next()) == {"value": "text", "deliveries": 1}
    script.stop()
    assert script.process.returncode == 0
    assert test.drained("script").dead_letters == 1


def a_worker_leaves_a_frozen_node(test: Fixture) -> None:
    test.queue("frozen", lease_ms=LONG_LEASE_MS)
    test.produce("frozen", b"accepted", b"held")
    # With one bootstrap address, the worker has to discover the other nodes.
    address = test.dev.bootstrap.split(",")[0]
    with Worker(Cluster(address), group="frozen", max_jobs=2) as worker:
        accepted, held = take(worker), take(worker)
        pid = test.dev.pids[test.dev.node_at[address]]
        os.kill(pid, signal.SIGSTOP)
        test.cleanup.callback(os.kill, pid, signal.SIGCONT)
        # Threads run on briefly after the signal, and could apply a settlement without responding.
        until("the node is frozen", lambda: is_frozen(pid))
        assert worker.accept(accepted), "the settlement was not resent"
        assert worker.address != address
    # Closing releases the other job only if the new stream has taken over its lease. Otherwise
    # the job stays leased until the coordinator drops the old member, after 60 s.
    successor = test.worker("frozen")
    job = take(successor, timeout=40)
    assert (job.record.value, job.deliveries) == (held.record.value, 2), job
    assert successor.accept(job)


def hello(test: Fixture) -> None:
    test.topic("greetings")
    test.run("patterns/hello.py", "send", "Hello, world")
    assert test.run("patterns/hello.py", "receive") == "Hello, world\n"
    test.drained("greetings")


def work_queue(test: Fixture) -> None:
    script = "patterns/work_queue.py"
    test.queue("tasks", lease_ms=LONG_LEASE_MS)
    busy = test.start(script, "work")
    test.run(script, "send", "3600", "0", "soon")
    assert busy.next() == "started 3600, delivery 1"
    other = test.start(script, "work")
    assert other.take(2) == ["started 0, delivery 1", "started soon, delivery 1"]
    busy.process.kill()
    assert other.next() == "started 3600, delivery 2"
    until("the invalid task is a dead letter", lambda: test.counts("tasks").dead_letters == 1)


def publish_subscribe(test: Fixture) -> None:
    script = "patterns/publish_subscribe.py"
    test.topic("news")
    test.produce("news", b"before anyone listens")
    listeners = test.listen(script, [], [])
    test.run(script, "send", "one", "two")
    assert [listener.take(2) for listener in listeners] == [["one", "two"]] * 2


def direct_routing(test: Fixture) -> None:
    script = "patterns/direct_routing.py"
    test.topic("payments")
    failures, both = test.listen(script, ["failed"], ["failed", "refunded"])
    # Both listeners match the last message, so a wrong delivery would come before it.
    for key in ("paid", "refunded", "failed"):
        test.run(script, "send", key, "order 17")
    assert failures.next() == "failed: order 17"
    assert both.take(2) == ["refunded: order 17", "failed: order 17"]


def topic_routing(test: Fixture) -> None:
    script = "patterns/topic_routing.py"
    test.topic("shipments")
    lost, both = test.listen(script, ["*.*.lost"], ["eu.#", "*.*.lost"])
    for key in ("us.lost", "eu.fr.lost", "eu", "us.ny.lost"):
        test.run(script, "send", key, key)
    assert lost.take(2) == ["eu.fr.lost", "us.ny.lost"]
    assert both.take(3) == ["eu.fr.lost", "eu", "us.ny.lost"]


def rpc(test: Fixture) -> None:
    script = "patterns/rpc.py"
    test.topic("shout")
    test.topic("shout-replies")
    test.produce("shout", b"no headers")
    test.start(script, "serve")
    one, other = test.start(script, "call", "a", "b"), test.start(script, "call", "c", "d")
    assert (one.take(2), other.take(2)) == (["A", "B"], ["C", "D"])
    assert test.drained("shout").dead_letters == 1


def notifications(test: Fixture) -> None:
    script, interval = "notifications.py", 2

    def events(process: Lines, kind: str, count: int) -> list[dict[str, Any]]:
        """Reads all events up to the `count`th of this kind."""
        found: list[dict[str, Any]] = []
        while sum(event["event"] == kind for event in found) < count:
            found.append(json.loads(process.next()))
        return found

    test.env["WEBHOOK_SECRET"] = "whsec_" + base64.b64encode(os.urandom(32)).decode()
    receiver = test.start(script, "receive", "0")
    address = f"127.0.0.1:{json.loads(receiver.next())['port']}"
    test.run(script, "setup", f"http://{address}/")
    fields = ("user", "kind", "channels", "priority", "text")
    rows = [
        ("ada", "newsletter", ["email"], 0, "news"),
        ("ada", "order.paid", ["email", "sms"], 0, "paid"),
        ("ada", "order.shipped", ["sms"], 0, "shipped"),
        ("bob", "reminder", ["sms"], 0, "reminder"),
        ("eve", "login", ["email", "sms"], 9, "code"),
    ]
    lines = "".join(json.dumps(dict(zip(fields, row, strict=True))) + "\n" for row in rows)
    test.run(script, "send", stdin=lines)
    email, sms = test.start(script, "email"), test.start(script, "sms", f"--interval={interval}")

    assert [event["text"] for event in events(email, "sent", 3)] == ["code", "news", "paid"]

    texts = events(sms, "sent", 4)
    sent = {event["text"]: event for event in texts if event["event"] == "sent"}
    assert set(sent) == {"code", "paid", "shipped", "reminder"} and texts[0]["text"] == "code", (
        texts
    )
    assert {"event": "postponed", "text": "shipped"} in texts, texts
    assert sent["shipped"]["at"] >= sent["paid"]["at"] + interval, texts
    assert all(event["deliveries"] == 1 for event in sent.values()), texts

    received = [json.loads(line) for line in receiver.take(2)]
    assert {event.get("text") for event in received} == {"paid", "shipped"}, received
    assert len({event["id"] for event in received}) == 2, received
    forged = {
        "webhook-id": received[0]["id"],
        "webhook-timestamp": str(int(time.time())),
        "webhook-signature": "v1," + base64.b64encode(bytes(32)).decode(),
    }
    with contextlib.closing(http.client.HTTPConnection(address, timeout=PATIENCE)) as connection:
        connection.request("POST", "/", "{}", forged)
        assert connection.getresponse().status == http.HTTPStatus.UNAUTHORIZED

    for queue, skipped in (("email", 2), ("sms", 1), ("webhook", 3)):
        counts = test.drained(queue)
        assert (counts.skipped, counts.dead_letters) == (skipped, 0), counts


CHECKS = (
    each_job_goes_to_one_worker,
    a_handler_outlasts_its_lease,
    only_release_uses_up_a_delivery,
    failures_reach_the_caller,
    closing_returns_unstarted_jobs,
    the_script_exits_on_sigterm,
    hello,
    work_queue,
    publish_subscribe,
    direct_routing,
    topic_routing,
    rpc,
    notifications,
    a_worker_leaves_a_frozen_node,
)


def check_queues(dev: Dev, env: Mapping[str, str]) -> None:
    for check in CHECKS:
        started = time.monotonic()
        with contextlib.ExitStack() as cleanup:
            check(Fixture(dev, env, cleanup))
        print(f"{check.__name__}: passed in {time.monotonic() - started:.1f} s", flush=True)
