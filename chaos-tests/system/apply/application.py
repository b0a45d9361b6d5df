"""A team's producers, consumers and queue worker, which log in with a password."""

import json
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from typing import Any

from confluent_kafka import Consumer, Producer

from system.harness.loop import Loop
from system.harness.wait import TIMEOUT, wait_until

from .session import Session
from .site import Site

# In seconds.
WRITE_INTERVAL, POLL_TIMEOUT = 0.2, 2
# Producers wait for the worker, so that a slow machine builds up no backlog.
MAX_BACKLOG = 6


class Application:
    """Each order has the unique key `SOURCE.NUMBER`. Any error of a client fails the test."""

    def __init__(self, site: Site, team: str) -> None:
        self.site, self.team, self.topic = site, team, f"{team}.orders"
        user = f"{team}-app"
        self.client = site.connect(user)
        self.sessions = {node: Session(site, node, user) for node in site.cluster.nodes}
        self.running = site.stack.enter_context(ExitStack())
        self.acknowledged: Counter[str] = Counter()
        self.read: dict[str, list[str]] = {"kafka": [], "ottla": [], "worker": []}
        self.lost_assignments: list[object] = []
        config: dict[str, Any] = {
            "bootstrap.servers": site.cluster.kafka,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(site.cluster.ca),
            "broker.address.family": "v4",
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": user,
            "sasl.password": site.password,
        }
        enter = self.running.enter_context
        self.producer = enter(Producer(config | {"enable.idempotence": True}))
        self.transactional = enter(Producer(config | {"transactional.id": f"{team}.checkout"}))
        self.transactional.init_transactions(TIMEOUT)

        def on_lost(*arguments: object) -> None:
            self.lost_assignments.append(arguments)

        group = {"group.id": f"{team}.kafka", "auto.offset.reset": "earliest"}
        self.kafka_consumer = enter(closing(Consumer(config | group)))
        self.kafka_consumer.subscribe([self.topic], on_lost=on_lost)
        self.consumer = enter(
            self.client.consumer(self.topic, group=f"{team}.ottla", on_lost=on_lost)
        )
        self.worker = enter(self.client.worker(f"{team}.invoices"))
        self.senders = {
            "kafka": self._send_kafka,
            "transaction": self._send_transaction,
            "ottla": self._send_ottla,
        }
        self.loops = [Loop(partial(self._write, it), WRITE_INTERVAL) for it in self.senders]
        self.loops += map(Loop, (self._read_kafka, self._read_ottla, self._work))
        for loop in self.loops:
            self.running.callback(loop.stop)

    def _write(self, source: str) -> None:
        jobs = self.acknowledged["kafka"] + self.acknowledged["ottla"]
        if jobs - len(self.read["worker"]) > MAX_BACKLOG:
            return
        number = self.acknowledged[source]
        self.senders[source](f"{source}.{number}", json.dumps({"source": source, "number": number}))
        self.acknowledged[source] += 1

    def _send_kafka(self, key: str, value: str) -> None:
        errors: list[object] = []
        self.producer.produce(self.topic, value, key, on_delivery=lambda it, _: errors.append(it))
        self.producer.flush(TIMEOUT)
        assert errors == [None], errors

    def _send_transaction(self, key: str, value: str) -> None:
        self.transactional.begin_transaction()
        self.transactional.produce(self.topic, value, key)
        self.transactional.commit_transaction(TIMEOUT)

    def _send_ottla(self, key: str, value: str) -> None:
        self.client.send(self.topic, value, key=key)

    def _read_kafka(self) -> None:
        if (message := self.kafka_consumer.poll(POLL_TIMEOUT)) is not None:
            assert not message.error(), message.error()
            self.read["kafka"].append((message.key() or b"").decode())

    def _read_ottla(self) -> None:
        self.read["ottla"] += [(it.key or b"").decode() for it in self.consumer.poll(POLL_TIMEOUT)]

    def _work(self) -> None:
        if job := self.worker.take(POLL_TIMEOUT):
            self.read["worker"].append((job.key or b"").decode())
            job.accept()

    def _wait_for(self, what: str, keys: set[str], found: Callable[[], list[str]]) -> None:
        def missing() -> set[str]:
            for loop in self.loops:
                loop.check()
            return keys - set(found())

        wait_until(f"{what} of {self.team} in {self.site.folder.name}", missing, set())

    def verify(self) -> None:
        """All acknowledged orders and some later ones reach every reader, in unbroken sessions."""
        keys = {f"{it}.{n}" for it in self.senders for n in range(self.acknowledged[it] + 5)}
        hooks = {it for it in keys if it.startswith("transaction.")}

        def pushed() -> list[str]:
            return [key for topic, key in self.site.pushed if topic == self.topic]

        self._wait_for("the Kafka consumer", keys, self.read["kafka"].copy)
        self._wait_for("the Ottla consumer", keys, self.read["ottla"].copy)
        self._wait_for("the worker", keys - hooks, self.read["worker"].copy)
        self._wait_for("the webhook", hooks, pushed)
        assert hooks.isdisjoint(self.read["worker"]) and (keys - hooks).isdisjoint(pushed())
        stored = Counter(it["key"] for it in self.site.cli.records(self.topic))
        assert not (wrong := {it: stored[it] for it in keys if stored[it] != 1}), wrong
        assert not self.lost_assignments, self.lost_assignments
        for node, session in self.sessions.items():
            assert session.is_open(), f"node {node} ended the session of {self.team}"
