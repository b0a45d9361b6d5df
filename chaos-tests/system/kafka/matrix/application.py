"""Runs a client's driver: see drivers/README.md."""

import itertools
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

from system.harness.process import LineProcess, run
from system.harness.wait import wait_until

from .clients import Client, install
from .servers import Server

SERIAL = itertools.count()


class Application:
    """One client in one scenario, with a topic and a group of its own."""

    def __init__(self, server: Server, client: Client, scenario: str) -> None:
        self.server, self.client = server, client
        self.topic = f"{scenario}-{client}-{next(SERIAL)}"
        self.program = [*install(client), server.bootstrap]
        self.env: dict[str, str] = {}

    def call(self, command: str, *arguments: object) -> list[str]:
        output: str = run(*self.program, command, self.topic, *arguments).stdout
        return output.splitlines()

    @contextmanager
    def running(self, command: str, argument: str) -> Iterator[LineProcess]:
        """Fails unless the driver shuts down cleanly after the block."""
        log = self.server.directory / f"{self.topic}-{command}.log"
        with LineProcess([*self.program, command, self.topic, argument], log, self.env) as process:
            yield process
            assert process.finish() == 0, f"{command} failed: {log.read_text()[-3000:]}"

    def produce(self, values: Sequence[str], codec: str = "none", command: str = "produce") -> None:
        with self.running(command, codec) as producer:
            result = send(producer, values)
            assert result == "ok", f"{command} with codec {codec}: {result}"

    def consume_exactly(self, values: Sequence[str], start: str = "earliest") -> None:
        with self.running("consume", start) as consumer:
            wait_for(consumer, values)
        assert sorted(consumer.lines) == sorted(values), (
            f"consumed {len(consumer.lines)} records instead of {len(values)}"
        )


def send(producer: LineProcess, values: Sequence[str]) -> str:
    producer.send([" ".join(values)])
    return producer.next()


def missing(consumer: LineProcess, values: Iterable[str]) -> int:
    consumer.check_running()
    return len(set(values) - set(consumer.lines))


def wait_for(consumer: LineProcess, values: Sequence[str]) -> None:
    wait_until("the number of unconsumed records", lambda: missing(consumer, values), 0)
