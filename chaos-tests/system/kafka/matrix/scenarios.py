"""What each client must do. A scenario raises an exception if the client fails."""

import itertools
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress

from system.harness.process import LineProcess
from system.harness.wait import paced, wait_until

from .application import Application, missing, send, wait_for
from .clients import CODECS, Client
from .servers import NODES, Server

HOUR = 3600


def records(prefix: object, count: int = 30) -> list[str]:
    # Some clients send a batch uncompressed unless compression makes it smaller.
    return [f"{prefix}-{number}-{'x' * 40}" for number in range(count)]


def follow(app: Application, consumer: LineProcess) -> None:
    """Writes until the consumer has caught up, because most clients start at the end by default."""
    count = len(app.server.partitions(app.topic))
    rounds: list[list[str]] = []

    def has_read_a_round() -> bool:
        rounds.append(records(f"probe-{len(rounds)}", count))
        app.server.write(app.topic, rounds[-1])
        return any(not missing(consumer, values) for values in rounds)

    wait_until("a new record from each partition", has_read_a_round, interval=1)
    wait_for(consumer, rounds[-1])


def codecs(app: Application) -> None:
    """Multi-record batches are stored in each codec, and the client reads them back."""
    app.server.create(app.topic)
    written: list[str] = []
    for codec in app.client.library.codecs:
        values = records(codec, 200)
        app.produce(values, codec)
        written += values
    wait_until("the stored records", lambda: len(app.server.read(app.topic)), len(written))
    assert sorted(app.server.read(app.topic)) == sorted(written), "the stored records differ"
    stored = {
        CODECS[it["attributes"] & 7] for it in app.server.batches(app.topic) if it["count"] > 1
    }
    assert stored == set(app.client.library.codecs), f"multi-record batches use only {stored}"
    app.consume_exactly(written)


def unordered_timestamps(app: Application) -> None:
    """kafka-go's `Conn` writes a batch whose header has a wrong maximum timestamp."""
    app.server.create(app.topic)
    # `Conn` does not retry, so the leader must be ready.
    app.server.write(app.topic, ["first"])
    app.produce(records("unordered"), command="produce-conn")
    assert app.server.read(app.topic) == ["first", *records("unordered")]


def restart(app: Application) -> None:
    """A restarted consumer reads exactly what was written while it was down."""
    app.server.create(app.topic, 3)
    with app.running("consume", "default") as consumer:
        follow(app, consumer)
    app.server.write(app.topic, records("later"))
    app.consume_exactly(records("later"), "default")


def fall_behind(app: Application) -> None:
    app.server.create(app.topic)
    app.server.write(app.topic, records("consumed"), age=HOUR)
    app.consume_exactly(records("consumed"))
    app.server.write(app.topic, records("missed"), age=HOUR)
    app.server.expire(app.topic, HOUR)
    app.server.write(app.topic, records("retained"))


def retention(app: Application) -> None:
    """A default consumer continues after retention has passed its committed offset."""
    fall_behind(app)
    with app.running("consume", "default") as consumer:
        follow(app, consumer)


def retention_earliest(app: Application) -> None:
    """With `earliest`, that consumer reads every retained record."""
    fall_behind(app)
    app.consume_exactly(records("retained"))


def reset(app: Application) -> None:
    """A group reads its records again after a reset, and only then."""
    app.server.create(app.topic)
    for values in records("first"), records("second"):
        app.server.write(app.topic, values)
        app.consume_exactly(values)
    app.call("reset")
    app.consume_exactly(records("first") + records("second"))


def admin(app: Application) -> None:
    """The client creates, lists, grows, configures and deletes a topic."""
    app.call("create")
    app.server.wait_for_partitions(app.topic, 2)
    wait_until("the topic in the list", lambda: app.topic in app.call("list"))
    app.call("grow")
    app.server.wait_for_partitions(app.topic, 3)
    app.call("alter", "12345678")
    wait_until("retention.ms", lambda: app.call("describe"), ["12345678"])
    app.call("delete")
    app.server.wait_for_partitions(app.topic, 0)


def login(app: Application) -> None:
    """The client produces and consumes over TLS with each password mechanism."""
    app.server.create(app.topic)
    for mechanism in "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512":
        app.env["KAFKA_LOGIN"] = " ".join([mechanism, *app.server.credentials])
        app.produce(records(mechanism))
        app.consume_exactly(records(mechanism))


def stale_leader(app: Application) -> None:
    """A producer with outdated metadata stores every record that it reports as sent."""
    app.server.create(app.topic, len(NODES))
    # Waits until all leaders are ready.
    app.server.write(app.topic, records("first"))
    with app.running("produce", "none") as producer:
        assert send(producer, records("before")) == "ok"
        app.server.move_leader(app.topic)
        wait_until("a successful send", lambda: send(producer, records("after")), "ok", interval=1)
    lost = set(records("after")) - set(app.server.read(app.topic))
    assert not lost, f"{len(lost)} acknowledged records are lost"


class Traffic:
    """A producer and a consumer that are never restarted. Single sends may fail."""

    def __init__(self, app: Application) -> None:
        self.app, self.stopped = app, threading.Event()
        self.batches: list[list[str]] = []
        self.consumed: list[str] = []

    def run(self) -> None:
        app, acknowledged = self.app, set()
        with app.running("consume", "earliest") as consumer:
            self.consumed = consumer.lines
            with app.running("produce", "none") as producer:
                for number in paced(itertools.count(), 1):
                    if self.stopped.is_set():
                        break
                    # These keys are enough to reach every partition.
                    self.batches.append(records(number, 20))
                    for values in self.split(self.batches[-1]):
                        if send(producer, values) == "ok":
                            acknowledged.update(values)
                    self.throttle(consumer)
            stored = app.server.read(app.topic)
            wait_for(consumer, stored)
        if app.client.acks_all:
            lost = acknowledged - set(stored)
            assert not lost, f"{len(lost)} acknowledged records are lost"

    def throttle(self, consumer: LineProcess) -> None:
        """Keeps the backlog small, because some consumers wait for a commit after each record."""
        # The records of a failed send never arrive.
        with suppress(TimeoutError):
            wait_until("the last batch", lambda: missing(consumer, self.batches[-1]), 0, timeout=20)

    def split(self, batch: list[str]) -> list[list[str]]:
        """Applies the manual's workaround for the KafkaJS bug that `stale_leader` shows."""
        return [[it] for it in batch] if self.app.client.library.name == "kafkajs" else [batch]

    def wait_for_progress(self, running: Future[None], when: str) -> None:
        """Waits until the consumer has read all of a batch that is yet to be sent."""
        start = len(self.batches)

        def has_progressed() -> bool:
            if running.done():
                running.result()
            return any(map(set(self.consumed).issuperset, self.batches[start:]))

        wait_until(f"progress {when}", has_progressed, interval=0.5)


Failures = dict[Client, BaseException]


def failures_of(futures: dict[Client, Future[None]]) -> Failures:
    return {client: error for client, it in futures.items() if (error := it.exception())}


def kill(server: Server, apps: Sequence[Application]) -> Failures:
    """Clients continue while each node in turn is down, so each loses leaders and a coordinator."""
    traffic = {app.client: Traffic(app) for app in apps}
    failures: Failures = {}

    def check_progress(when: str) -> None:
        waits = {
            client: pool.submit(it.wait_for_progress, running[client], when)
            for client, it in traffic.items()
            if client not in failures
        }
        failures.update(failures_of(waits))

    for app in apps:
        server.create(app.topic, len(NODES))
    with ThreadPoolExecutor(2 * len(apps)) as pool:
        try:
            running = {client: pool.submit(it.run) for client, it in traffic.items()}
            check_progress("before the first kill")
            for node in NODES:
                if len(failures) == len(apps):
                    break
                with server.killed(node):
                    check_progress(f"without node {node}")
                check_progress(f"after the return of node {node}")
        finally:
            for it in traffic.values():
                it.stopped.set()
    return failures_of(running) | failures


INDEPENDENT: dict[str, Callable[[Application], None]] = {
    it.__name__: it
    for it in (
        codecs,
        unordered_timestamps,
        restart,
        retention,
        retention_earliest,
        reset,
        admin,
        login,
        stale_leader,
    )
}
SCENARIOS = [*INDEPENDENT, "kill"]


def applies(scenario: str, client: Client) -> bool:
    if scenario == "unordered_timestamps":
        return client.library.name == "kafka-go"
    return scenario != "stale_leader" or client.acks_all


def run(scenario: str, server: Server, clients: Sequence[Client]) -> Failures:
    """Runs the clients concurrently, because each mostly waits."""
    apps = [Application(server, client, scenario) for client in clients]
    if scenario == "kill":
        return kill(server, apps)
    # Logins are CPU-bound, and some clients allow only a second or two for one.
    with ThreadPoolExecutor(2 if scenario == "login" else 8) as pool:
        return failures_of({app.client: pool.submit(INDEPENDENT[scenario], app) for app in apps})
