"""Gives RabbitMQ and Ottla the same random bindings and messages, and compares their queues.

Bindings change between rounds of messages. Ottla's queues are read only after the last round, so
each message must be routed by the bindings from the time when it was written.
"""

import contextlib
import json
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from random import Random

import pika
import pytest
from ottla.v1.types_pb2 import Record, RecordFilter
from pika.adapters.blocking_connection import BlockingChannel

from system.harness.ports import is_listening, reserve_ports
from system.harness.process import Process
from system.harness.tools import conda

from .subject import Ottla, Tally, record

pytestmark = pytest.mark.clients


# The number of queues for each type of exchange.
QUEUES = {"direct": 20, "fanout": 20, "topic": 100, "headers": 60}
ROUNDS = 3
MESSAGES_PER_ROUND = 100

# `*` and `#` are ordinary characters in a routing key, and inside a longer word of a pattern.
WORDS = ["a", "a", "a", "b", "b", "b", "ab", "A", "", "é", "a*", "#b", "*", "#"]
DIRECT_KEYS = ["", "a", "A", "a.b", "a.", "*", "#", "é"]

# Only strings: RabbitMQ distinguishes 1 from "1", but Ottla's headers have no types.
HEADER_NAMES = ["region", "Region", "tier", "a.b"]
HEADER_VALUES = ["eu", "eu", "EU", "1", "1.0", ""]

# Matches the record that marks the end of a topic.
END = RecordFilter(headers=json.dumps({"end": [{"exists": True}]}))


@dataclass(frozen=True)
class Binding:
    kind: str
    key: str = ""
    x_match: str = ""
    # A value of None requires only that the header exists.
    headers: tuple[tuple[str, str | None], ...] = ()

    def arguments(self) -> dict[str, str | None]:
        return {"x-match": self.x_match, **dict(self.headers)} if self.x_match else {}

    def filters(self) -> list[RecordFilter]:
        """The translation that a user who migrates from RabbitMQ would make."""
        rules = {name: [{"exists": True} if it is None else it] for name, it in self.headers}
        if self.kind == "direct":
            return [RecordFilter(key=self.key)]
        if self.kind == "topic":
            return [RecordFilter(pattern=self.key)]
        if self.kind == "fanout":
            return [RecordFilter()]
        if self.x_match == "all":
            return [RecordFilter(headers=json.dumps(rules))]
        # An empty `any` matches nothing, and Ottla rejects an empty `$or`.
        alternatives = [{name: rule} for name, rule in rules.items()]
        return [RecordFilter(headers=json.dumps({"$or": alternatives}))] if rules else []

    def identity(self) -> object:
        """Ottla treats `#.#` and `#` as one binding, so a queue never gets both."""
        words = re.sub(r"(?<![^.])#(\.#(?![^.]))+", "#", self.key)
        return (words, self.x_match, self.headers)


@dataclass
class Message:
    key: str
    headers: dict[str, str]

    def record(self, random: Random) -> Record:
        if random.random() < 0.5:
            return record({**self.headers, "ottla-routing-key": self.key}, key="a.b")
        # A null key is an empty routing key.
        return record(self.headers, key=self.key or random.choice(["", None]))


def random_binding(random: Random, kind: str) -> Binding:
    if kind == "direct":
        return Binding(kind, random.choice(DIRECT_KEYS))
    if kind == "topic":
        words = random.choices(WORDS + ["*", "#"] * 4, k=random.randint(0, 5))
        return Binding(kind, ".".join(words))
    if kind == "fanout":
        return Binding(kind)
    names = sorted(random.sample(HEADER_NAMES, random.choice([0, 1, 1, 2, 2, 2, 3, 3])))
    headers = tuple((name, random.choice([*HEADER_VALUES, None])) for name in names)
    return Binding(kind, x_match=random.choice(["all", "any"]), headers=headers)


def random_message(random: Random, kind: str) -> Message:
    words = random.choices(WORDS, k=random.randint(0, 5))
    key = random.choice(DIRECT_KEYS) if kind == "direct" else ".".join(words)
    names = random.sample(HEADER_NAMES, random.randint(0, len(HEADER_NAMES)))
    return Message(key, {name: random.choice(HEADER_VALUES) for name in names})


def next_bindings(random: Random, kind: str, bound: list[Binding]) -> list[Binding]:
    bindings = [binding for binding in bound if random.random() < 0.5]
    taken = {binding.identity() for binding in bound}
    for _ in range(random.choice([0, 1, 1, 2, 3])):
        binding = random_binding(random, kind)
        if binding.identity() not in taken:
            taken.add(binding.identity())
            bindings.append(binding)
    return bindings


@pytest.mark.parametrize("kind", QUEUES)
def test_routing_matches_rabbitmq(
    ottla: Ottla, channel: BlockingChannel, random: Random, kind: str
) -> None:
    exchange = f"{kind}-exchange"
    channel.exchange_declare(exchange, kind)
    ottla.create_topic(exchange)
    # Each queue's bindings in each round.
    history: dict[str, list[list[Binding]]] = {f"{kind}-{n}": [] for n in range(QUEUES[kind])}
    for queue in history:
        channel.queue_declare(queue, exclusive=True)
    messages: list[Message] = []
    for _ in range(ROUNDS):
        for queue, rounds in history.items():
            before = rounds[-1] if rounds else []
            after = next_bindings(random, kind, before)
            added = [binding for binding in after if binding not in before]
            removed = [binding for binding in before if binding not in after]
            for binding in added:
                channel.queue_bind(queue, exchange, binding.key, binding.arguments())
            for binding in removed:
                channel.queue_unbind(queue, exchange, binding.key, binding.arguments())
            add = [one for binding in added for one in binding.filters()]
            remove = [one for binding in removed for one in binding.filters()]
            ottla.bind(queue, exchange, [*add, END], remove)
            rounds.append(after)
        batch = [random_message(random, kind) for _ in range(MESSAGES_PER_ROUND)]
        for index, message in enumerate(batch, len(messages)):
            properties = pika.BasicProperties(headers=dict(message.headers))
            channel.basic_publish(exchange, message.key, b"%d" % index, properties)
        ottla.produce(exchange, [message.record(random) for message in batch])
        messages += batch
    ottla.produce(exchange, [record({"end": ""})])

    tally = Tally()
    shown = [f"{it} in round {n // MESSAGES_PER_ROUND}" for n, it in enumerate(messages)]
    for queue, rounds in history.items():
        tally.add(rounds, shown, drain(channel, queue), ottla.jobs_before(queue, len(messages)))
    tally.check()


def drain(channel: BlockingChannel, queue: str) -> list[int]:
    count = channel.queue_declare(queue, passive=True).method.message_count or 0
    deliveries = channel.consume(queue, auto_ack=True)
    indexes = [int(next(deliveries)[2] or b"") for _ in range(count)]
    channel.cancel()
    return indexes


@pytest.fixture(scope="module")
def channel(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BlockingChannel]:
    """A channel to a RabbitMQ node on the loopback interface."""
    programs, directory = conda("rabbitmq-server").parent, tmp_path_factory.mktemp("rabbitmq")
    amqp, distribution, epmd = reserve_ports(3)
    (directory / "plugins").write_text("[].\n")
    (directory / "rabbitmq.conf").write_text(f"listeners.tcp.default = 127.0.0.1:{amqp}\n")
    env = {
        "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
        "LANG": "C.UTF-8",
        "HOME": str(directory),
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "ERL_EPMD_PORT": str(epmd),
        "RABBITMQ_NODENAME": "oracle@localhost",
        "RABBITMQ_DIST_PORT": str(distribution),
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}",
        "RABBITMQ_CONFIG_FILE": str(directory / "rabbitmq.conf"),
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(directory / "plugins"),
        "RABBITMQ_MNESIA_BASE": str(directory / "data"),
        "RABBITMQ_LOG_BASE": str(directory / "logs"),
    }
    with contextlib.ExitStack() as stack:
        # Otherwise RabbitMQ starts epmd as a daemon, which outlives the test.
        for program, port in [("epmd", epmd), ("rabbitmq-server", amqp)]:
            process = stack.enter_context(Process([programs / program], directory / "output", env))
            process.wait_ready(partial(is_listening, port))
        # A blocking connection sends no heartbeats while the test waits for Ottla.
        parameters = pika.ConnectionParameters("127.0.0.1", amqp, heartbeat=0)
        channel = stack.enter_context(pika.BlockingConnection(parameters)).channel()
        # A confirmed message is in all of its queues.
        channel.confirm_delivery()
        yield channel
