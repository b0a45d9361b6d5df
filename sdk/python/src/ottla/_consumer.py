"""Reads the partitions that a group assigns, or all partitions of some topics."""

import asyncio
import math
from concurrent.futures import Future
from time import monotonic
from typing import Literal, NamedTuple, Self

from ._buffer import Buffer, Chunk, Cursor
from ._cluster import Cluster
from ._errors import (
    ClosedError,
    NotFoundError,
    OffsetOutOfRangeError,
    OttlaError,
    PartitionsLostError,
)
from ._group import Group, Partition, now_ms
from ._runtime import log, wait_for_event
from ._types import Record, TopicPartition, milliseconds, require_positive
from .v1 import group_service_pb2 as groups
from .v1 import log_service_pb2 as wire

# Seconds.
FETCH_WAIT = 5
COMMIT_INTERVAL = 1
DISCOVERY_INTERVAL = 5
ERROR_BACKOFF = 1

MAX_FETCH_BYTES = 1024 * 1024
CHUNKS_PER_PARTITION = 2
DECODED_RECORD_OVERHEAD = 96

POSITIONS = {"earliest": wire.OFFSET_POSITION_EARLIEST, "latest": wire.OFFSET_POSITION_LATEST}


class SizedFetch(NamedTuple):
    """`ByteSize` would serialize the response again, which costs more than decoding its records."""

    response: wire.FetchResponse
    size: int

    @classmethod
    def FromString(cls, data: bytes) -> Self:
        return cls(wire.FetchResponse.FromString(data), len(data))


class ConsumerCore:
    def __init__(
        self,
        cluster: Cluster,
        *topics: str,
        group: str | None = None,
        pattern: str | None = None,
        start: Literal["earliest", "latest"] = "earliest",
        auto_commit: bool = True,
        read_committed: bool = True,
        skip_deleted: bool = False,
        instance_id: str | None = None,
        buffer_bytes: int = 32 * 1024 * 1024,
        max_poll_interval: float = 300,
    ) -> None:
        """Creates a consumer. Without a group, it reads all partitions and commits nothing.

        Args:
            pattern: Also subscribes the group to the topics that match this regular expression.
            start: Where to start in a partition without a committed offset, once it is assigned.
            auto_commit: Commits a record once the application asks for the next one.
            read_committed: Omits open and aborted transactions.
            skip_deleted: Continues after records that retention deleted before they were read.
            instance_id: Keeps the member's partitions across a quick restart.
            buffer_bytes: Limits prefetching. One batch per partition may exceed it.
            max_poll_interval: Seconds without a poll after which others get the partitions.
        """
        require_positive(buffer_bytes=buffer_bytes, max_poll_interval=max_poll_interval)
        if not (topics or pattern) or (pattern or instance_id) and not group:
            raise ValueError("name a topic; `pattern` and `instance_id` also need a `group`")
        if start not in POSITIONS:
            raise ValueError(f"start must be 'earliest' or 'latest', not {start!r}")
        self.cluster, self.auto_commit = cluster, auto_commit
        self._topics, self._start, self._skip_deleted = topics, POSITIONS[start], skip_deleted
        self._isolation = wire.ISOLATION_LEVEL_READ_COMMITTED if read_committed else None
        self._buffer_bytes, self._max_poll_interval = buffer_bytes, max_poll_interval
        self._buffer = Buffer(cluster.runtime, lease=0 if group else math.inf)
        self.put_back = self._buffer.put_back
        join = groups.HeartbeatRequest(
            group=group,
            instance_id=instance_id,
            client_id=cluster.transport.client_id,
            rebalance_timeout_ms=milliseconds(max_poll_interval),
            subscription=groups.Subscription(topics=topics, pattern=pattern),
        )
        self.group = Group(cluster, join, self._follow_group) if group else None
        self._cursors: dict[Partition, Cursor] = {}
        self._commit_lock = asyncio.Lock()
        self._tasks: list[asyncio.Task[None]] = []
        self._fatal: Exception | None = None
        self._has_lost_records = self.is_stopped = self.is_closed = False

    @property
    def assignment(self) -> list[TopicPartition]:
        return sorted(TopicPartition(it.topic, it.number) for it in self._cursors.copy())

    @property
    def is_open(self) -> bool:
        return bool(self._tasks) or self.is_stopped

    async def open(self) -> None:
        if self.is_open:
            return
        if not self.group:
            await self._discover(self._start)
        if not self._tasks:
            self._buffer.polled_at = now_ms()
            work = (
                [self._participate(self.group), self._supervise(self.group)]
                if self.group
                else [self._rediscover()]
            )
            self._tasks = [self.cluster.runtime.spawn(it) for it in work]

    def take(self, limit: int, is_loop: bool) -> list[Record] | Future[None]:
        """Returns records, or what to wait for. Returns no records once it is stopped."""
        if self.is_stopped:
            return []
        self.cluster.runtime.check()
        if self._fatal:
            raise self._fatal
        return self._buffer.take(limit, is_loop)

    def stop(self) -> None:
        self.is_stopped = True
        self.cluster.runtime.soon(self._buffer.wake)

    async def _discover(self, position: wire.OffsetPosition) -> None:
        for name in self._topics:
            topic = await self.cluster.topics.get(name, monotonic())
            for number in range(len(topic.partitions)):
                if (partition := Partition(name, topic.topic_id, number)) not in self._cursors:
                    # Now, so that the caller misses nothing that it writes next.
                    is_latest = position == wire.OFFSET_POSITION_LATEST
                    start = await self._offset(partition, position) if is_latest else -1
                    self._read(self._cursors.setdefault(partition, Cursor(partition, start)))

    async def _rediscover(self) -> None:
        while True:
            await asyncio.sleep(DISCOVERY_INTERVAL)
            try:
                await self._discover(wire.OFFSET_POSITION_EARLIEST)
            except OttlaError as error:
                log.info("cannot look for new partitions: %s", error)

    async def _participate(self, group: Group) -> None:
        try:
            await group.run()
        except OttlaError as error:
            self._fatal = error
            self._buffer.wake()

    async def _supervise(self, group: Group) -> None:
        warn_at = monotonic() + self.cluster.timeout
        while True:
            await asyncio.sleep(COMMIT_INTERVAL)
            await self._auto_commit()
            if now_ms() - self._buffer.polled_at < self._max_poll_interval * 1000:
                group.state.on_present(now_ms())
            elif group.state.phase == "member":
                log.warning("leaving group %s: max_poll_interval has passed", group.join.group)
                group.state.on_leave(now_ms(), "idle")
            group.changed()
            if (
                monotonic() > warn_at
                and now_ms() > group.state.lease
                and group.state.phase != "idle"
            ):
                log.warning("the coordinator of group %s does not respond", group.join.group)
                warn_at = monotonic() + self.cluster.timeout

    def _follow_group(self) -> None:
        assert self.group
        state = self.group.state
        while state.changes:
            change, partitions = state.changes.pop(0)
            log.info("group %s: %s %d partitions", self.group.join.group, change, len(partitions))
            if change == "start":
                for it in partitions:
                    self._read(self._cursors.setdefault(it, Cursor(it)))
                continue
            cursors = [self._cursors[it] for it in partitions]
            for cursor in cursors:
                cursor.is_revoked = True
                self._buffer.stop(cursor)
            if change == "lose":
                self._release(self.group, cursors)
            else:
                self.cluster.runtime.spawn(self._revoke(self.group, cursors))
        self._buffer.lease = state.lease
        self._buffer.wake()

    async def _revoke(self, group: Group, cursors: list[Cursor]) -> None:
        while self._buffer.is_busy(cursors) and not self.is_closed:
            await wait_for_event(self._buffer.progress, None)
        await self._auto_commit()
        # A commit that arrived late would rewind the next owner.
        async with self._commit_lock:
            self._release(group, cursors)
        group.changed()

    def _owns(self, cursor: Cursor) -> bool:
        return self._cursors.get(cursor.partition) is cursor

    def _release(self, group: Group, cursors: list[Cursor]) -> None:
        owned = [self._cursors.pop(it.partition) for it in cursors if self._owns(it)]
        self._has_lost_records |= any(it.after_last_record > it.committed for it in owned)
        group.state.on_released(now_ms(), {it.partition for it in owned})

    def _read(self, cursor: Cursor, offset: int = -1) -> None:
        self._buffer.stop(cursor)
        self._buffer.leave_loop(cursor)
        cursor.delivered = cursor.processed = offset
        cursor.after_last_record = -1
        if not cursor.is_revoked:
            cursor.task = self.cluster.runtime.spawn(self._fetch(cursor, offset))

    async def _fetch(self, cursor: Cursor, offset: int) -> None:
        (topic, topic_id, number), buffer = cursor.partition, self._buffer
        route = self.cluster.leader(topic, number, topic_id)
        request = wire.FetchRequest(
            topic=topic,
            topic_id=topic_id,
            partition=number,
            max_wait_ms=FETCH_WAIT * 1000,
            isolation=self._isolation,
        )
        while True:
            try:
                if offset < 0:
                    offset = cursor.delivered = cursor.processed = await self._first_offset(cursor)
                while cursor.chunks >= CHUNKS_PER_PARTITION or buffer.size >= self._buffer_bytes:
                    await wait_for_event(buffer.progress, None)
                share = self._buffer_bytes // (CHUNKS_PER_PARTITION * len(self._cursors))
                request.offset, request.max_bytes = offset, min(MAX_FETCH_BYTES, share + 1)
                deadline = monotonic() + FETCH_WAIT + self.cluster.timeout
                response, size = await self.cluster.call(
                    request, SizedFetch, route, deadline=deadline
                )
                if response.next_offset > offset:
                    offset, records = response.next_offset, response.records.records
                    size += DECODED_RECORD_OVERHEAD * len(records)
                    buffer.add(Chunk(cursor, records, offset, size))
                    del records
                pause = response.throttle_ms / 1000
                # Otherwise an idle partition would keep its last records in memory.
                del response
                await asyncio.sleep(pause)
            except OttlaError as error:
                log.warning("cannot read %s-%d: %s", topic, number, error)
                log_start = int(error.metadata.get("log_start_offset", -1))
                if (
                    isinstance(error, OffsetOutOfRangeError)
                    and self._skip_deleted
                    and offset < log_start
                ):
                    offset = log_start
                    continue
                # A group revokes the partitions of a deleted topic.
                is_gone = isinstance(error, NotFoundError)
                if not (error.retriable or cursor.chunks or is_gone and self.group):
                    error.metadata |= {"topic": topic, "partition": str(number)}
                    buffer.fail(cursor, error)
                    if is_gone:
                        del self._cursors[cursor.partition]
                        return
                await asyncio.sleep(ERROR_BACKOFF)

    async def _first_offset(self, cursor: Cursor) -> int:
        position = wire.OFFSET_POSITION_EARLIEST
        if self.group:
            found = await self.group.committed(cursor.partition)
            cursor.committed = found.offsets[0].offset if found.offsets else -1
            if found.offsets:
                return cursor.committed
            position = position if found.appeared else self._start
        if cursor.start < 0:
            cursor.start = await self._offset(cursor.partition, position)
        return cursor.start

    async def _offset(self, partition: Partition, position: wire.OffsetPosition) -> int:
        topic, topic_id, number = partition
        request = wire.ListOffsetsRequest(
            topic=topic,
            topic_id=topic_id,
            partition=number,
            position=position,
            isolation=self._isolation,
        )
        route = self.cluster.leader(topic, number, topic_id)
        return (await self.cluster.call(request, wire.ListOffsetsResponse, route)).offset

    async def seek(self, topic: str, partition: int, offset: int) -> None:
        """Continues an assigned partition at this offset."""
        await self.open()
        found = [
            it for key, it in self._cursors.items() if (key.topic, key.number) == (topic, partition)
        ]
        if not found or not 0 <= offset < 2**63:
            raise ValueError(f"{topic}-{partition} is not assigned, or {offset} is not an offset")
        self._read(found[-1], offset)

    async def subscribe(self, *topics: str, pattern: str | None = None) -> None:
        """Replaces the subscription of a group member."""
        group = self._require_group()
        group.join.subscription.CopyFrom(groups.Subscription(topics=topics, pattern=pattern))
        group.state.on_subscribe(now_ms())
        group.changed()

    def rewind(self) -> None:
        """Returns to the committed offsets."""
        self._has_lost_records = False
        for cursor in self._cursors.values():
            self._read(cursor)

    def _require_group(self) -> Group:
        if self.is_closed:
            raise ClosedError("the consumer is closed")
        if not self.group:
            raise RuntimeError("this needs a consumer with a group")
        return self.group

    async def commit(self, transaction: groups.TransactionOfProducer | None = None) -> bool:
        """Commits all delivered records. Returns whether any offset changed."""
        group = self._require_group()
        async with self._commit_lock:
            self._buffer.mark_processed()
            has_offsets = await self._commit_processed(group, transaction)
        if self._has_lost_records:
            self._has_lost_records = False
            raise PartitionsLostError("partitions with uncommitted records were reassigned")
        return has_offsets

    async def _commit_processed(
        self, group: Group, transaction: groups.TransactionOfProducer | None = None
    ) -> bool:
        due = {
            it: it.processed
            for it in self._cursors.values()
            if it.processed not in (-1, it.committed)
        }
        offsets = {cursor.partition: offset for cursor, offset in due.items()}
        await group.commit(offsets, lambda: all(map(self._owns, due)), transaction)
        for cursor, offset in due.items():
            cursor.committed = offset
        return bool(due)

    async def _auto_commit(self) -> None:
        if self.group and self.auto_commit:
            try:
                async with self._commit_lock:
                    await self._commit_processed(self.group)
            except OttlaError as error:
                log.warning("cannot commit in group %s: %s", self.group.join.group, error)

    async def close(self, is_clean: bool) -> None:
        if self.is_closed:
            return
        if is_clean:
            self._buffer.mark_processed()
        self.is_closed = True
        self.stop()
        self._buffer.progress.set()
        try:
            if self.group and self._tasks:
                self._tasks.pop().cancel()
                self.group.state.on_leave(now_ms())
                self.group.changed()
                await asyncio.wait(self._tasks, timeout=self.cluster.timeout)
        finally:
            for task in self._tasks:
                task.cancel()
            for cursor in self._cursors.values():
                self._buffer.stop(cursor)
