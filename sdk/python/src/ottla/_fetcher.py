"""Fetches partitions into a consumer's buffer, within its limit.

A partition that is caught up waits for records with an equal share of half the buffer. The other
half is divided into slots for larger fetches, which partitions with a backlog take in turn.
"""

import asyncio
from collections.abc import Sized
from typing import NamedTuple, Self

from ._buffer import Buffer, Chunk, Cursor
from ._clock import monotonic
from ._cluster import Cluster, backoff
from ._errors import NotFoundError, OffsetOutOfRangeError, OttlaError, UnavailableError
from ._group import Partition
from ._promise import log, wait_for_event
from .v1 import log_service_pb2 as wire

# Seconds. An idle partition renews its long poll once per period. Each step renews some of them
# together, because waking up costs more than a request.
IDLE_PERIOD, IDLE_STEP = 280, 10
BACKLOG_WAIT = 0.5

MAX_CHUNK_BYTES = 2560 * 1024
CHUNKS_PER_PARTITION = 2
DECODED_RECORD_OVERHEAD = 96


class SizedFetch(NamedTuple):
    """`ByteSize` would serialize the response again, which costs more than decoding its records."""

    response: wire.FetchResponse
    size: int

    @classmethod
    def FromString(cls, data: bytes) -> Self:
        return cls(wire.FetchResponse.FromString(data), len(data))


class Fetcher:
    def __init__(
        self,
        cluster: Cluster,
        partitions: Sized,
        buffer_bytes: int,
        read_committed: bool,
        skip_deleted: bool,
    ) -> None:
        self.buffer = Buffer(lambda chunk: cluster.runtime.soon(self._free, chunk))
        self._cluster, self._partitions, self._skip_deleted = cluster, partitions, skip_deleted
        self._isolation = wire.ISOLATION_LEVEL_READ_UNCOMMITTED
        if read_committed:
            self._isolation = wire.ISOLATION_LEVEL_READ_COMMITTED
        self._buffer_bytes, self._used_bytes = int(buffer_bytes), 0
        self._slot_bytes = min(MAX_CHUNK_BYTES, self._buffer_bytes // 2 + 1)
        self._slots = asyncio.Semaphore(max(1, self._buffer_bytes // 2 // self._slot_bytes))
        self._freed = asyncio.Event()
        self._warn_at = 0.0

    async def run(self, cursor: Cursor) -> None:
        """Fetches from the first unprocessed record on. Fails once a retry would not help."""
        offset, is_behind, cursor.leader_epoch = cursor.progress.processed, False, None
        pauses, failed_at, failing_since = backoff(), 0.0, 0.0
        while True:
            while len(cursor.chunks) >= CHUNKS_PER_PARTITION:
                await wait_for_event(cursor.chunk_freed, None)
            # Large records, and nodes before 0.5.0, exceed the limit of a fetch.
            while self._used_bytes >= self._buffer_bytes:
                await wait_for_event(self._freed, None)
            started = monotonic()
            try:
                offset, is_behind, pause = await self._fetch(cursor, offset, is_behind, failed_at)
                pauses, failing_since = backoff(), 0
            except OttlaError as error:
                is_behind, failed_at = False, monotonic()
                # A fetch that has waited this long was working.
                if not failing_since or failed_at - started > 2 * self._cluster.timeout:
                    pauses, failing_since = backoff(), failed_at
                pause = max(next(pauses), error.retry_after)
                start = int(error.metadata.get("log_start_offset", -1))
                if (
                    isinstance(error, OffsetOutOfRangeError)
                    and self._skip_deleted
                    and offset < start
                ):
                    log.warning("skipping deleted records of %s: %s", cursor.partition, error)
                    offset = start
                elif not error.retriable and not cursor.chunks:
                    raise
                elif failed_at - failing_since >= self._cluster.timeout:
                    self.warn(cursor.partition, error)
            if pause:
                await asyncio.sleep(pause)

    def warn(self, partition: Partition, error: OttlaError) -> None:
        if monotonic() >= self._warn_at and not isinstance(error, NotFoundError):
            self._warn_at = monotonic() + self._cluster.timeout
            log.warning("cannot read %s: %s", partition, error)

    async def _fetch(
        self, cursor: Cursor, offset: int, is_behind: bool, since: float
    ) -> tuple[int, bool, float]:
        """Returns the next offset, whether there are records, and how long to pause."""
        cluster, (topic, topic_id, number) = self._cluster, cursor.partition
        route = cluster.leader(topic, number, topic_id)
        address = await route(since)
        share = self._buffer_bytes // (2 * CHUNKS_PER_PARTITION * len(self._partitions)) + 1
        has_slot = is_behind and share < self._slot_bytes and await self._slots.acquire()
        limit = self._slot_bytes if has_slot else min(share, MAX_CHUNK_BYTES)
        phase = hash(cursor.partition) * IDLE_STEP % IDLE_PERIOD
        wait = BACKLOG_WAIT if has_slot else IDLE_STEP + (phase - monotonic()) % IDLE_PERIOD
        request = wire.FetchRequest(
            topic=topic,
            topic_id=topic_id,
            partition=number,
            offset=offset,
            # Leaves room for the overhead of records, so that fewer responses end within a batch.
            max_bytes=limit - limit // 5,
            max_decoded_bytes=limit,
            max_wait_ms=round(wait * 1000),
            isolation=self._isolation,
            last_leader_epoch=cursor.leader_epoch,
        )
        try:
            deadline = monotonic() + wait + cluster.timeout
            response, size = await cluster.send_routed(
                address, request, SizedFetch, route, deadline
            )
            pause, cursor.leader_epoch = response.throttle_ms / 1000, response.leader_epoch
            if response.next_offset <= offset:
                return offset, False, pause
            offset, records = response.next_offset, response.records.records
            size += DECODED_RECORD_OVERHEAD * len(records)
            chunk, has_slot = Chunk(cursor, cursor.progress, records, offset, size, has_slot), False
        except UnavailableError:
            cluster.avoid(address)
            raise
        finally:
            if has_slot:
                self._slots.release()
        self._used_bytes += size
        cursor.chunks.add(chunk)
        self.buffer.chunks.append(chunk)
        self.buffer.wake()
        is_committed = self._isolation == wire.ISOLATION_LEVEL_READ_COMMITTED
        end = response.last_stable_offset if is_committed else response.high_watermark
        return offset, offset < end, pause

    def _free(self, chunk: Chunk) -> None:
        if not chunk.is_dropped:
            chunk.is_dropped, chunk.records = True, ()
            self._used_bytes -= chunk.size
            if chunk.has_slot:
                self._slots.release()
            chunk.cursor.chunks.remove(chunk)
            chunk.cursor.chunk_freed.set()
            self._freed.set()

    def stop(self, cursor: Cursor) -> None:
        """Stops fetching a partition, and drops its records."""
        if cursor.task:
            cursor.task.cancel()
        # The newest first, so that the application cannot pass a dropped chunk and take a later one.
        for chunk in sorted(cursor.chunks, key=lambda it: -it.next_offset):
            self._free(chunk)

    async def list_offset(
        self, partition: Partition, position: wire.OffsetPosition, timestamp_ms: int = 0
    ) -> int:
        topic, topic_id, number = partition
        request = wire.ListOffsetsRequest(
            topic=topic,
            topic_id=topic_id,
            partition=number,
            position=position,
            timestamp_ms=timestamp_ms,
            isolation=self._isolation,
        )
        route = self._cluster.leader(topic, number, topic_id)
        return (await self._cluster.call(request, wire.ListOffsetsResponse, route)).offset
