"""The fetched records that the I/O thread hands to the application."""

import asyncio
import threading
from collections import deque
from collections.abc import Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field

from ._group import Partition, now_ms
from ._runtime import Runtime, promise
from ._types import Record
from .v1.types_pb2 import ConsumedRecord


@dataclass(eq=False)
class Cursor:
    """The progress in one partition. Each offset is that of a next record, or -1 if unknown."""

    partition: Partition
    # Where reading began, for a rewind before the first commit.
    start: int = -1
    delivered: int = -1
    processed: int = -1
    committed: int = -1
    # Unlike `delivered`, this does not advance over transaction markers.
    after_last_record: int = -1
    chunks: int = 0
    is_revoked: bool = False
    task: asyncio.Task[None] | None = None


@dataclass
class Chunk:
    cursor: Cursor
    records: Sequence[ConsumedRecord]
    next_offset: int
    size: int
    taken: int = 0


@dataclass
class Buffer:
    runtime: Runtime
    lease: float
    size: int = 0
    polled_at: float = 0
    # The partitions of the records that the application is processing.
    busy: set[Cursor] = field(default_factory=set)
    # Set in the I/O thread when a chunk is gone, or a revoked partition is no longer busy.
    progress: asyncio.Event = field(default_factory=asyncio.Event)
    _chunks: deque[Chunk] = field(default_factory=deque)
    _errors: dict[Cursor, Exception] = field(default_factory=dict)
    # The record in the body of a loop, which is processed only if that loop continues.
    in_loop: tuple[Cursor, ConsumedRecord] | None = None
    _waiter: Future[None] | None = None
    _lock: threading.RLock = field(default_factory=threading.RLock)

    def mark_processed(self) -> None:
        with self._lock:
            self.in_loop = None
            while self.busy:
                cursor = self.busy.pop()
                cursor.processed = cursor.delivered
                if cursor.is_revoked:
                    self.runtime.soon(self.progress.set)

    def is_busy(self, cursors: list[Cursor]) -> bool:
        with self._lock:
            return not self.busy.isdisjoint(cursors)

    def put_back(self) -> None:
        """Returns the record at which a loop has ended early."""
        with self._lock:
            if self.in_loop:
                (cursor, record), self.in_loop = self.in_loop, None
                if not cursor.is_revoked:
                    self._chunks.appendleft(Chunk(cursor, [record], cursor.delivered, 0))
                    cursor.chunks += 1
                cursor.delivered = cursor.after_last_record = record.offset

    def leave_loop(self, cursor: Cursor) -> None:
        """A partition that has a new position must not return to its last record."""
        with self._lock:
            if self.in_loop and self.in_loop[0] is cursor:
                self.in_loop = None

    def take(self, limit: int, is_loop: bool) -> list[Record] | Future[None]:
        """Returns records, or what to wait for. Those of the last call count as processed."""
        with self._lock:
            self.mark_processed()
            self.polled_at = now_ms()
            if self._errors:
                raise self._errors.popitem()[1]
            taken: list[Record] = []
            while self._chunks and len(taken) < limit and self.polled_at < self.lease:
                chunk = self._chunks[0]
                cursor, first = chunk.cursor, chunk.taken
                topic, _, number = cursor.partition
                chunk.taken += limit - len(taken)
                if records := chunk.records[first : chunk.taken]:
                    taken += [Record(topic, number, it) for it in records]
                    cursor.delivered = cursor.after_last_record = taken[-1].offset + 1
                self.busy.add(cursor)
                if chunk.taken >= len(chunk.records):
                    cursor.delivered = chunk.next_offset
                    self._free(self._chunks.popleft())
            if taken:
                self.in_loop = (cursor, records[-1]) if is_loop else None
                return taken
            self.mark_processed()
            self._waiter = promise()
            return self._waiter

    def _free(self, chunk: Chunk) -> None:
        chunk.cursor.chunks -= 1
        self.size -= chunk.size
        self.runtime.soon(self.progress.set)

    def add(self, chunk: Chunk) -> None:
        with self._lock:
            self._chunks.append(chunk)
            chunk.cursor.chunks += 1
            self.size += chunk.size
        self.wake()

    def stop(self, cursor: Cursor) -> None:
        """Stops fetching a partition, and drops its records."""
        if cursor.task:
            cursor.task.cancel()
        with self._lock:
            self._errors.pop(cursor, None)
            for chunk in self._chunks:
                if chunk.cursor is cursor:
                    self._free(chunk)
            self._chunks = deque(it for it in self._chunks if it.cursor is not cursor)

    def fail(self, cursor: Cursor, error: Exception) -> None:
        """The next `take` raises the error."""
        with self._lock:
            self._errors[cursor] = error
        self.wake()

    def wake(self) -> None:
        with self._lock:
            waiter, self._waiter = self._waiter, None
        if waiter:
            waiter.set_result(None)
