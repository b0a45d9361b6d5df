"""Tests `worker.py`, the patterns and the notification example."""

import base64
import contextlib
import http.client
import json
import os
import time
from typing import Any

import pytest
from cluster import Cluster, OttlaError
from ottla.v1 import share_service_pb2 as shares
from worker import Worker

from system.harness.process import LineProcess, stop
from system.harness.wait import TIMEOUT, wait_until

from .fixture import Fixture

pytestmark = pytest.mark.clients


# No lease expires during a test.
LONG_LEASE_MS = 3_600_000


def take(worker: Worker, timeout: float = TIMEOUT) -> shares.SharedJob:
    job = worker.take(timeout)
    assert job is not None, "no job arrived"
    return job


def test_each_job_goes_to_one_worker(test: Fixture) -> None:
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


def test_a_handler_outlasts_its_lease(test: Fixture) -> None:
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


def test_only_release_uses_up_a_delivery(test: Fixture) -> None:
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


def test_failures_reach_the_caller(test: Fixture) -> None:
    test.queue("stolen", lease_ms=LONG_LEASE_MS)
    test.produce("stolen", b"job")
    worker = test.worker("stolen")
    job = take(worker)
    # Any stream can end a lease.
    release = shares.Settlement(
        topic="stolen", deliveries=1, lease_id=job.lease_id, verdict=shares.VERDICT_RELEASE
    )
    request = shares.WorkRequest(start=shares.WorkStart(group="stolen"), settlements=[release])
    stream = test.cluster.node(worker.address).shares.Work(iter([request]), timeout=TIMEOUT)
    assert [one.HasField("error") for response in stream for one in response.settled] == [False]
    assert not worker.accept(job), "a settlement without a lease was reported as a success"
    with pytest.raises(OttlaError) as raised:
        Worker(test.cluster, "logs.*", "impossible")
    assert not raised.value.retriable


def test_closing_returns_unstarted_jobs(test: Fixture) -> None:
    test.queue("deploy", lease_ms=LONG_LEASE_MS)
    test.produce("deploy", b"started", b"unstarted")
    with Worker(test.cluster, group="deploy", max_jobs=2) as worker:
        # Both jobs arrive in one response, because they are ready before the first take.
        wait_until("both jobs are ready", lambda: test.counts("deploy").ready == 2)
        assert take(worker).record.value == b"started"
        assert test.counts("deploy").leased == 2
    successor, deliveries = test.worker("deploy"), {}
    for _ in range(2):
        job = take(successor)
        deliveries[job.record.value] = job.deliveries
        assert successor.accept(job)
    assert deliveries == {b"started": 2, b"unstarted": 1}, deliveries


def test_the_script_exits_on_sigterm(test: Fixture) -> None:
    test.queue("script")
    test.produce("script", b"\xff", b"text")
    script = test.start("worker.py", "--group", "script")
    assert json.loads(script.next()) == {"value": "text", "deliveries": 1}
    stop(script)
    assert script.returncode == 0
    assert test.drained("script").dead_letters == 1


def test_hello(test: Fixture) -> None:
    test.topic("greetings")
    test.run("patterns/hello.py", "send", "Hello, world")
    assert test.run("patterns/hello.py", "receive") == "Hello, world\n"
    test.drained("greetings")


def test_work_queue(test: Fixture) -> None:
    script = "patterns/work_queue.py"
    test.queue("tasks", lease_ms=LONG_LEASE_MS)
    busy = test.start(script, "work")
    test.run(script, "send", "3600", "0", "soon")
    assert busy.next() == "started 3600, delivery 1"
    other = test.start(script, "work")
    assert other.take(2) == ["started 0, delivery 1", "started soon, delivery 1"]
    busy.kill()
    assert other.next() == "started 3600, delivery 2"
    wait_until("the invalid task is a dead letter", lambda: test.counts("tasks").dead_letters == 1)


def test_publish_subscribe(test: Fixture) -> None:
    script = "patterns/publish_subscribe.py"
    test.topic("news")
    test.produce("news", b"before anyone listens")
    listeners = test.listen(script, [], [])
    test.run(script, "send", "one", "two")
    assert [listener.take(2) for listener in listeners] == [["one", "two"]] * 2


def test_direct_routing(test: Fixture) -> None:
    script = "patterns/direct_routing.py"
    test.topic("payments")
    failures, both = test.listen(script, ["failed"], ["failed", "refunded"])
    # Both listeners match the last message, so a wrong delivery would come before it.
    for key in ("paid", "refunded", "failed"):
        test.run(script, "send", key, "order 17")
    assert failures.next() == "failed: order 17"
    assert both.take(2) == ["refunded: order 17", "failed: order 17"]


def test_topic_routing(test: Fixture) -> None:
    script = "patterns/topic_routing.py"
    test.topic("shipments")
    lost, both = test.listen(script, ["*.*.lost"], ["eu.#", "*.*.lost"])
    for key in ("us.lost", "eu.fr.lost", "eu", "us.ny.lost"):
        test.run(script, "send", key, key)
    assert lost.take(2) == ["eu.fr.lost", "us.ny.lost"]
    assert both.take(3) == ["eu.fr.lost", "eu", "us.ny.lost"]


def test_rpc(test: Fixture) -> None:
    script = "patterns/rpc.py"
    test.topic("shout")
    test.topic("shout-replies")
    test.produce("shout", b"no headers")
    test.start(script, "serve")
    one, other = test.start(script, "call", "a", "b"), test.start(script, "call", "c", "d")
    assert (one.take(2), other.take(2)) == (["A", "B"], ["C", "D"])
    assert test.drained("shout").dead_letters == 1


def test_notifications(test: Fixture) -> None:
    script, interval = "notifications.py", 2

    def events(process: LineProcess, kind: str, count: int) -> list[dict[str, Any]]:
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
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request("POST", "/", "{}", forged)
        assert connection.getresponse().status == http.HTTPStatus.UNAUTHORIZED

    for queue, skipped in (("email", 2), ("sms", 1), ("webhook", 3)):
        counts = test.drained(queue)
        assert (counts.skipped, counts.dead_letters) == (skipped, 0), counts


def test_a_worker_leaves_a_frozen_node(test: Fixture) -> None:
    test.queue("frozen", lease_ms=LONG_LEASE_MS)
    test.produce("frozen", b"accepted", b"held")
    # With one bootstrap address, the worker has to discover the other nodes.
    address = test.dev.nodes[1].grpc
    with Worker(Cluster(address), group="frozen", max_jobs=2) as worker:
        accepted, held = take(worker), take(worker)
        test.cleanup.enter_context(test.dev.frozen(1))
        assert worker.accept(accepted), "the settlement was not resent"
        assert worker.address != address
    # Closing releases the other job only if the new stream has taken over its lease. Otherwise
    # the job stays leased until the coordinator drops the old member, after 60 s.
    successor = test.worker("frozen")
    job = take(successor, timeout=40)
    assert (job.record.value, job.deliveries) == (held.record.value, 2), job
    assert successor.accept(job)
