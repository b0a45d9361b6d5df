"""The fetched records that the I/O thread hands to the application, without a lock.

The I/O thread appends chunks and marks them as dropped. Only the application removes them, once it
has processed their records, so a partition can always return to its first unprocessed one.
"""

import asyncio
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from operator import attrgetter

from ._clock import boottime
from ._group import Partition
from ._promise import Promise
from ._types import Record
from .v1.types_pb2 import ConsumedRecord


@dataclass(eq=False, slots=True)
class Progress:
    """Each offset is that of a next record, or -1 if unknown. A seek replaces the whole object."""

    delivered: int = -1
    processed: int = -1
    # Unlike `delivered`, this does not advance over transaction markers.
    after_last_record: int = -1

    def rewind(self) -> None:
        self.delivered = self.processed
        self.after_last_record = min(self.after_last_record, self.processed)


@dataclass(eq=False)
class Cursor:
    """An assigned partition."""

    partition: Partition
    committed: int = -1
    # Of the last fetch. With it, a node detects that offsets were reused after a loss.
    leader_epoch: int | None = None
    progress: Progress = field(default_factory=Progress)
    chunks: set["Chunk"] = field(default_factory=set)
    chunk_freed: asyncio.Event = field(default_factory=asyncio.Event)
    is_paused: bool = False
    is_revoked: bool = False
    task: asyncio.Task[None] | None = None


@dataclass(eq=False, slots=True)
class Chunk:
    cursor: Cursor
    progress: Progress
    records: Sequence[ConsumedRecord]
    next_offset: int
    size: int
    has_slot: bool
    is_dropped: bool = False

    def undelivered(self, limit: int) -> Sequence[ConsumedRecord]:
        records = self.records
        first = bisect_left(records, self.progress.delivered, key=attrgetter("offset"))
        return records[first : first + limit]


@dataclass
class Buffer:
    # Called in the application's thread with each chunk that it removes.
    free: Callable[[Chunk], None]
    # Seconds of `boottime`. Records may be delivered until `lease`.
    lease: float = 0
    polled_at: float = 0
    # Ends a run of records, because the application must see something else first.
    is_interrupted: bool = False
    # Settled when there may be something new.
    waiter: Promise[None] = field(default_factory=Promise)
    chunks: deque[Chunk] = field(default_factory=deque)
    _unconfirmed: list[Progress] = field(default_factory=list)
    _is_in_loop: bool = False

    def wake(self) -> None:
        self.waiter.settle(None)

    def interrupt(self) -> None:
        self.is_interrupted = True
        self.wake()

    def rewind(self) -> None:
        """Returns the records that are not known to be processed."""
        for progress in self._unconfirmed:
            progress.rewind()
        self._unconfirmed = []

    def start_request(self) -> None:
        """Confirms the last poll. The record at which a loop has ended is delivered again."""
        if self._is_in_loop:
            self.rewind()
        for progress in self._unconfirmed:
            progress.processed = progress.delivered
        self._unconfirmed, self.polled_at = [], boottime()
        self.waiter, self.is_interrupted = Promise(), False
        while self.chunks and not (chunk := self.chunks[0]).undelivered(1):
            progress = chunk.progress
            if not chunk.is_dropped and progress.delivered < chunk.next_offset:
                progress.delivered = progress.processed = chunk.next_offset
            self.free(chunk)
            self.chunks.popleft()

    @property
    def is_ready(self) -> bool:
        return bool(self.chunks) and self.polled_at < self.lease

    def take(self, limit: int) -> list[Record]:
        taken: list[Record] = []
        # Until the end, so that an exception from a signal handler skips nothing.
        self._is_in_loop, index = True, 0
        while index < len(self.chunks) and (left := limit - len(taken)) and not self.is_interrupted:
            chunk, index = self.chunks[index], index + 1
            (topic, _, number), progress = chunk.cursor.partition, chunk.progress
            found = chunk.undelivered(left + 1)
            records = [Record(topic, number, it) for it in found[:left]]
            end = records[-1].offset + 1 if len(found) > left else chunk.next_offset
            self._unconfirmed.append(progress)
            if not chunk.is_dropped and end > progress.delivered:
                progress.delivered = end
                if records:
                    progress.after_last_record = records[-1].offset + 1
                taken += records
        self._is_in_loop = False
        return taken

    def iterate(self, limit: int, deadline: float) -> Iterator[Record]:
        """Yields records of the first chunk. One is processed when the iterator is resumed."""
        chunk = self.chunks[0]
        (topic, _, number), progress = chunk.cursor.partition, chunk.progress
        self._is_in_loop = True
        self._unconfirmed = own = [progress]
        for encoded in chunk.undelivered(limit):
            record = Record(topic, number, encoded)
            self.polled_at = now = boottime()
            if chunk.is_dropped or self.is_interrupted or now >= self.lease:
                return
            progress.delivered = progress.after_last_record = record.offset + 1
            yield record
            # Another loop or a poll has taken over.
            if self._unconfirmed is not own:
                return
            progress.processed = progress.delivered
            if now >= deadline:
                return
