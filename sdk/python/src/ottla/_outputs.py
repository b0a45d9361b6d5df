"""Keeps automatic commits from passing an input whose output was not written.

A client cannot know which input caused which record. So a failed write of any of its producers stops
the automatic commits of all its consumers, until the application has seen the error and then asks
for more records.
"""

import threading
from collections.abc import Awaitable, Callable, Iterable
from typing import Protocol

from ._errors import OttlaError

# The failures that a consumer tracks one by one. Further ones count as unseen.
MAX_FAILURES = 1_000


class FailedRecord(Protocol):
    is_awaited: bool
    is_reported: bool


def _is_seen(record: FailedRecord) -> bool:
    return record.is_awaited or record.is_reported


class OutputWatch:
    """What one consumer knows of failed writes."""

    def __init__(self) -> None:
        self.is_blocked = False
        self._unseen: list[tuple[FailedRecord, OttlaError]] = []
        self._overflow: OttlaError | None = None
        self._lock = threading.Lock()

    def on_failure(self, records: Iterable[FailedRecord], error: OttlaError) -> None:
        with self._lock:
            self.is_blocked = True
            failures = self._unseen + [(it, error) for it in records]
            unseen = [it for it in failures if not _is_seen(it[0])]
            self._unseen = unseen[:MAX_FAILURES]
            if len(unseen) > MAX_FAILURES:
                self._overflow = error

    def on_request(self) -> None:
        """Raises, once, a failure that the application has not seen."""
        if not self.is_blocked:
            return
        with self._lock:
            errors = (error for record, error in self._unseen if not _is_seen(record))
            error = next(errors, self._overflow)
            self._unseen, self._overflow, self.is_blocked = [], None, error is not None
        if error:
            raise error.with_traceback(None)


class Outputs:
    """The non-transactional producers of a client, and the consumers that watch them."""

    def __init__(self) -> None:
        # Each waits for the results of all records that its producer has accepted so far.
        self.drains: set[Callable[[], Awaitable[None]]] = set()
        self.watches: set[OutputWatch] = set()

    async def are_written(self, watch: OutputWatch) -> bool:
        for drain in list(self.drains):
            await drain()
        return not watch.is_blocked
