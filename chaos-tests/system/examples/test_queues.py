"""Tests the patterns and the notification example."""

import base64
import contextlib
import http.client
import json
import os
import time
from pathlib import Path
from typing import Any

import pytest

from system.harness.process import LineProcess
from system.harness.wait import TIMEOUT, wait_until

from .fixture import EXAMPLES, Fixture

pytestmark = pytest.mark.sdk


def test_hello(test: Fixture) -> None:
    test.run("patterns/hello.py", "send", "Hello, world")
    assert test.run("patterns/hello.py", "receive") == "Hello, world\n"
    test.drained("greetings")


def test_work_queue(test: Fixture) -> None:
    script = "patterns/work_queue.py"
    test.client.configure_queue("tasks", lease_ms=3_600_000)
    busy = test.start(script, "work")
    test.run(script, "send", "3600", "0", "soon")
    assert busy.next() == "started 3600, delivery 1"
    other = test.start(script, "work")
    assert other.take(2) == ["started 0, delivery 1", "started soon, delivery 1"]
    busy.kill()
    assert other.next() == "started 3600, delivery 2"
    other.kill()
    wait_until("the invalid task is a dead letter", lambda: test.counts("tasks").dead_letters == 1)


def test_publish_subscribe(test: Fixture) -> None:
    script = "patterns/publish_subscribe.py"
    test.client.send("news", b"before anyone listens")
    listeners = test.listen(script, [], [])
    test.run(script, "send", "one", "two")
    assert [listener.take(2) for listener in listeners] == [["one", "two"]] * 2


def test_direct_routing(test: Fixture) -> None:
    script = "patterns/direct_routing.py"
    failures, both = test.listen(script, ["failed"], ["failed", "refunded"])
    # Both listeners match the last message, so a wrong delivery would come before it.
    for key in ("paid", "refunded", "failed"):
        test.run(script, "send", key, "order 17")
    assert failures.next() == "failed: order 17"
    assert both.take(2) == ["refunded: order 17", "failed: order 17"]


def test_topic_routing(test: Fixture) -> None:
    script = "patterns/topic_routing.py"
    lost, both = test.listen(script, ["*.*.lost"], ["eu.#", "*.*.lost"])
    for key in ("us.lost", "eu.fr.lost", "eu", "us.ny.lost"):
        test.run(script, "send", key, key)
    assert lost.take(2) == ["eu.fr.lost", "us.ny.lost"]
    assert both.take(3) == ["eu.fr.lost", "eu", "us.ny.lost"]


def test_rpc(test: Fixture) -> None:
    script = "patterns/rpc.py"
    test.client.send("shout", b"no headers")
    test.start(script, "serve")
    one, other = test.start(script, "call", "a", "b"), test.start(script, "call", "c", "d")
    assert (one.take(2), other.take(2)) == (["A", "B"], ["C", "D"])
    assert test.drained("shout").dead_letters == 1


def test_notifications(test: Fixture, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    interval = 2

    def events(process: LineProcess, kind: str, count: int) -> list[dict[str, Any]]:
        """Reads all events up to the `count`th of this kind."""
        found: list[dict[str, Any]] = []
        while sum(event["event"] == kind for event in found) < count:
            found.append(json.loads(process.next()))
        return found

    test.env["WEBHOOK_SECRET"] = "whsec_" + base64.b64encode(os.urandom(32)).decode()
    receiver = test.start("notifications/webhook.py", "0")
    address = f"127.0.0.1:{json.loads(receiver.next())['port']}"
    declarations = (EXAMPLES / "notifications/channels.toml").read_text()
    (tmp_path / "channels.toml").write_text(declarations.replace("127.0.0.1:8080", address))
    (tmp_path / "webhook.secret").write_text(test.env["WEBHOOK_SECRET"] + "\n")
    test.dev.cli("apply", EXAMPLES / "notifications/cluster.toml", tmp_path / "channels.toml")
    rows = [
        ("ada", "newsletter", ["email"], 0, "news"),
        ("ada", "order.paid", ["email", "sms"], 0, "paid"),
        ("ada", "order.shipped", ["sms"], 0, "shipped"),
        ("bob", "reminder", ["sms"], 0, "reminder"),
        ("eve", "login", ["email", "sms"], 9, "code"),
    ]
    for user, kind, channels, priority, text in rows:
        flags = [f"--kind={kind}", f"--priority={priority}", "--channels", *channels]
        test.run("notifications/send.py", user, *flags, stdin=text)
    email = test.start("notifications/mail.py")
    sms = test.start("notifications/sms.py", f"--interval={interval}")

    assert email.take(6)[1::2] == ["sent: code", "sent: news", "sent: paid"]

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
