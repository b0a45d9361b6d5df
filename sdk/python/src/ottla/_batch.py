"""The records of one write, and their results."""

import asyncio
from collections.abc import Callable, Generator
from concurrent.futures import Future
from time import monotonic
from typing import Any

from ._errors import OttlaError
from ._runtime import promise
from ._types import Position
from .v1.log_service_pb2 import ProduceRequest

# The number of records and the first offset or error, for each part of a batch that was split.
Outcomes = list[tuple[int, int | OttlaError]]


class Receipt:
    """The result of a batch. It is separate so that deliveries do not keep the records alive."""

    def __init__(self, topic: str, partition: int) -> None:
        self.topic, self.partition = topic, partition
        self.outcomes: Future[Outcomes] = promise()
        self.reported: set[int] = set()

    def unreported_error(self) -> OttlaError | None:
        """The error of a record whose delivery has not raised it."""
        first = 0
        for count, outcome in self.outcomes.result():
            if isinstance(outcome, OttlaError) and not self.reported.issuperset(
                range(first, first + count)
            ):
                return outcome
            first += count
        return None


class Batch:
    def __init__(self, topic: str, partition: int) -> None:
        self.request = ProduceRequest(topic=topic, partition=partition)
        self.records = self.request.records.records
        self.receipt = Receipt(topic, partition)
        self.created_at = monotonic()
        self.size = 0
        self.is_sealed = False


class Delivery:
    """The result of a send: call `result`, or await it.

    A timeout or a cancellation ends only the wait. The record may still be written.
    """

    __slots__ = ("_index", "_receipt")

    def __init__(self, receipt: Receipt, index: int) -> None:
        self._receipt = receipt
        self._index = index

    def result(self, timeout: float | None = None) -> Position:
        """Waits until all in-sync replicas have the record."""
        receipt, index = self._receipt, self._index
        for count, outcome in receipt.outcomes.result(timeout):
            if index >= count:
                index -= count
            elif isinstance(outcome, int):
                return Position(receipt.topic, receipt.partition, outcome + index)
            else:
                receipt.reported.add(self._index)
                raise outcome.with_traceback(None)
        raise AssertionError("the outcomes cover every record")

    def done(self) -> bool:
        return self._receipt.outcomes.done()

    def add_done_callback(self, callback: Callable[["Delivery"], object]) -> None:
        """The callback runs in the client's I/O thread, and must not block."""
        self._receipt.outcomes.add_done_callback(lambda _: callback(self))

    def __await__(self) -> Generator[Any, None, Position]:
        if not self.done():
            yield from asyncio.wrap_future(self._receipt.outcomes).__await__()
        return self.result()
