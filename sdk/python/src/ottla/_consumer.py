"""A consumer's partitions: which it owns, where it reads them, and what it commits."""

import asyncio
import math
from collections.abc import Coroutine, Iterable, Mapping
from datetime import datetime
from typing import Any, Literal

from ._buffer import Cursor, Progress
from ._clock import boottime, monotonic, now_ms
from ._cluster import Cluster
from ._errors import ClosedError, NotFoundError, OttlaError, PartitionsLostError
from ._fetcher import Fetcher
from ._group import SESSION_TIMEOUTS, Group, Partition
from ._outputs import OutputWatch
from ._promise import log
from ._rebalance import RebalanceCallback, RebalanceListener
from ._types import TopicPartition, milliseconds, require_positive
from .v1 import group_service_pb2 as groups
from .v1 import log_service_pb2 as wire

# Seconds.
COMMIT_INTERVAL = 1
DISCOVERY_INTERVAL = 5
ERROR_BACKOFF = 1
REVOCATION_CHECK_INTERVAL = 0.01

POSITIONS = {"earliest": wire.OFFSET_POSITION_EARLIEST, "latest": wire.OFFSET_POSITION_LATEST}

Offsets = Mapping[TopicPartition, int] | Mapping[tuple[str, int], int]

# Marks an offset that only records where a group started. A seek takes precedence over it.
START_METADATA = "ottla-start"

# Limits the start offsets of partitions that are no longer assigned.
MAX_FORMER_STARTS = 10_000


class ConsumerCore:
    def __init__(
        self,
        cluster: Cluster,
        *topics: str,
        group: str | None = None,
        pattern: str | None = None,
        partitions: Iterable[tuple[str, int]] = (),
        start: Literal["earliest", "latest"] = "earliest",
        auto_commit: bool = True,
        read_committed: bool = True,
        skip_deleted: bool = False,
        instance_id: str | None = None,
        buffer_bytes: int = 32 * 1024 * 1024,
        max_poll_interval: float = 300,
        session_timeout: float | None = None,
        on_assigned: RebalanceCallback | None = None,
        on_revoked: RebalanceCallback | None = None,
        on_lost: RebalanceCallback | None = None,
    ) -> None:
        """Creates a consumer. Without a group, it reads all partitions and commits nothing.

        Args:
            pattern: Also subscribes the group to the topics that match this regular expression.
            partitions: Reads these instead of topics. With a group, it commits without joining.
            start: Where to start in a partition without a committed offset, once it is assigned.
            auto_commit: Commits a record once the application asks for the next one, and the
                client's producers have written what they had accepted by then.
            read_committed: Omits open and aborted transactions.
            skip_deleted: Continues after records that retention deleted before they were read.
            instance_id: Keeps the member's partitions across a quick restart.
            buffer_bytes: Limits prefetching. One record per partition may exceed it.
            max_poll_interval: Seconds without a poll after which others get the partitions.
            session_timeout: Seconds, 4 to 1,800, after which others get a frozen member's partitions.
                Default: the node's, and more once the process has been blocked for that long.
            on_assigned: Called with new partitions, before their first record.
            on_revoked: Called before partitions are released, so it can still commit.
            on_lost: Called with partitions that another member may already own.
        """
        require_positive(buffer_bytes=buffer_bytes, max_poll_interval=max_poll_interval)
        self._chosen = {TopicPartition(*it) for it in partitions}
        subscription = _subscription(topics, pattern)
        self._is_member = bool(group) and not self._chosen
        if bool(topics or pattern) == bool(self._chosen):
            raise ValueError("name either topics or `partitions`")
        if (pattern or instance_id or session_timeout) and not self._is_member:
            raise ValueError("`pattern`, `instance_id` and `session_timeout` need a group member")
        if session_timeout is not None and milliseconds(session_timeout) not in SESSION_TIMEOUTS:
            raise ValueError(f"session_timeout must be 4 to 1800 seconds, not {session_timeout}")
        if start not in POSITIONS:
            raise ValueError(f"start must be 'earliest' or 'latest', not {start!r}")
        self.cluster, self.auto_commit = cluster, auto_commit
        self._topics = {*topics, *(it.topic for it in self._chosen)}
        self._start, self._max_poll_interval = POSITIONS[start], max_poll_interval
        self._cursors: dict[Partition, Cursor] = {}
        self._fetcher = Fetcher(cluster, self._cursors, buffer_bytes, read_committed, skip_deleted)
        self.buffer = self._fetcher.buffer
        self.buffer.lease = 0 if self._is_member else math.inf
        self.listener = RebalanceListener(
            {"assigned": on_assigned, "revoked": on_revoked, "lost": on_lost}, self._owns
        )
        join = groups.HeartbeatRequest(
            group=group,
            instance_id=instance_id,
            client_id=cluster.transport.client_id,
            rebalance_timeout_ms=milliseconds(max_poll_interval),
            session_timeout_ms=milliseconds(session_timeout),
            subscription=subscription,
        )
        self.group = Group(cluster, join, self._follow_group) if group else None
        self._commit_lock = asyncio.Lock()
        self._outputs = OutputWatch()
        self._tasks: list[asyncio.Task[None]] = []
        self._errors: dict[Cursor, OttlaError] = {}
        self._fatal: OttlaError | None = None
        # Where each partition starts until its first commit, also after an abort or a rejoin.
        self._starts: dict[Partition, int] = {}
        self._has_lost_records = self.is_in_transaction = self.is_stopped = self.is_closed = False

    # The following run in the application's thread.

    @property
    def assignment(self) -> list[TopicPartition]:
        return sorted(it.name for it in self._cursors.copy())

    @property
    def is_open(self) -> bool:
        return bool(self._tasks) or self.is_stopped

    def start_request(self) -> bool:
        """Starts a request for records. Returns False once the consumer is stopped."""
        self.buffer.start_request()
        self._outputs.on_request()
        if self.is_stopped:
            return False
        self.cluster.runtime.ensure_running()
        if not self.listener.events:
            if self._fatal:
                raise self._fatal
            if self._errors:
                raise self._errors.popitem()[1]
        return True

    def stop(self) -> None:
        self.is_stopped = True
        self.buffer.interrupt()

    def prepare_close(self) -> None:
        """Queues the last callback. A commit in it must not include unprocessed records."""
        self.stop()
        self.buffer.rewind()
        if self.is_closed or not self.cluster.runtime.is_running:
            self.listener.events.clear()
        else:
            self.listener.is_closing = True
            self.listener.add("revoked", self._cursors.copy().values())

    # The following run in the I/O thread.

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        def fail(error: OttlaError) -> None:
            self._fatal = self._fatal or error
            self.buffer.interrupt()

        return self.cluster.runtime.spawn(work, fail)

    async def open(self) -> None:
        if not self._is_member and not self.is_open:
            for name in self._topics:
                await self._discover(name, self._start)
            if missing := self._chosen - set(self.assignment):
                raise NotFoundError(f"{min(missing)} does not exist", reason="UNKNOWN_PARTITION")
        if self.is_open:
            return
        self.buffer.polled_at = boottime()
        if self.group and self.auto_commit:
            self.cluster.outputs.watches.add(self._outputs)
        if self.group and self._is_member:
            work = [self.group.run(), self.group.watch_session(), self._supervise(self.group)]
            work.append(self.cluster.warn_if_missing(self._topics))
        else:
            work = [self._rediscover()]
        self._tasks = [self._spawn(it) for it in (*work, self._commit_regularly())]

    async def _discover(self, name: str, position: wire.OffsetPosition) -> None:
        topic = await self.cluster.topics.get(name, monotonic())
        found = (Partition(name, topic.topic_id, it) for it in range(len(topic.partitions)))
        new = [
            Cursor(it)
            for it in found
            if it not in self._cursors and (not self._chosen or it.name in self._chosen)
        ]
        # Now, so that the caller misses nothing that it writes next.
        if self._start == wire.OFFSET_POSITION_LATEST:
            for cursor in new:
                self._starts[cursor.partition] = await self._fetcher.list_offset(
                    cursor.partition, position
                )
        self._assign([it for it in new if it.partition not in self._cursors])

    async def _rediscover(self) -> None:
        while True:
            await asyncio.sleep(DISCOVERY_INTERVAL)
            for name in self._topics:
                try:
                    await self._discover(name, wire.OFFSET_POSITION_EARLIEST)
                except OttlaError as error:
                    log.info("cannot look for new partitions of %s: %s", name, error)

    async def _supervise(self, group: Group) -> None:
        while True:
            await asyncio.sleep(COMMIT_INTERVAL)
            if boottime() - self.buffer.polled_at < self._max_poll_interval:
                group.state.on_present(now_ms())
            elif group.state.phase == "member":
                log.warning("leaving group %s: max_poll_interval has passed", group.join.group)
                await self._auto_commit()
                group.state.on_leave(now_ms(), "idle")
            group.changed()

    def _follow_group(self) -> None:
        assert self.group
        state = self.group.state
        while state.changes:
            change, partitions = state.changes.pop(0)
            log.info("group %s: %s %d partitions", self.group.join.group, change, len(partitions))
            if change == "start":
                self._assign([Cursor(it) for it in partitions])
                continue
            cursors = [self._cursors[it] for it in partitions]
            for cursor in cursors:
                cursor.is_revoked = True
                self._restart(cursor)
            if change == "lose":
                self._release(self.group, cursors)
                self.listener.add("lost", cursors)
                self.buffer.interrupt()
            else:
                self._spawn(self._revoke(self.group, cursors))
        self.buffer.lease = state.lease / 1000
        if self.buffer.chunks:
            self.buffer.wake()

    def _assign(self, cursors: list[Cursor]) -> None:
        if cursors:
            for cursor in cursors:
                self._cursors[cursor.partition] = cursor
                self._restart(cursor)
            self.listener.add("assigned", cursors)
            self.buffer.interrupt()

    async def _revoke(self, group: Group, cursors: list[Cursor]) -> None:
        handled = self.listener.add("revoked", cursors)
        self.buffer.interrupt()
        while not self.is_closed and any(map(self._owns, cursors)):
            if handled.is_done and all(
                it.progress.processed == it.progress.delivered for it in cursors
            ):
                break
            await asyncio.sleep(REVOCATION_CHECK_INTERVAL)
        await self._auto_commit()
        # A commit that arrived late would rewind the next owner.
        async with self._commit_lock:
            self._release(group, cursors)
        group.changed()

    def _owns(self, cursor: Cursor) -> bool:
        return self._cursors.get(cursor.partition) is cursor

    def _release(self, group: Group, cursors: list[Cursor]) -> None:
        owned = [self._cursors.pop(it.partition) for it in cursors if self._owns(it)]
        self._has_lost_records |= any(it.progress.after_last_record > it.committed for it in owned)
        former = [it for it in self._starts if it not in self._cursors]
        for partition in former[:-MAX_FORMER_STARTS]:
            del self._starts[partition]
        group.state.on_released(now_ms(), {it.partition for it in owned})

    def _restart(self, cursor: Cursor, offset: int | None = None) -> None:
        """Drops the buffered records, and fetches again if the partition is active."""
        self._fetcher.stop(cursor)
        self._errors.pop(cursor, None)
        if offset is not None:
            cursor.progress = Progress(offset, offset)
            if offset >= 0:
                self._starts[cursor.partition] = offset
        if self._owns(cursor) and not (cursor.is_revoked or self.is_closed):
            cursor.task = self._spawn(self._read(cursor))

    async def _read(self, cursor: Cursor) -> None:
        while True:
            try:
                await self._position(cursor)
                if cursor.is_paused:
                    return
                await self._fetcher.run(cursor)
            except OttlaError as error:
                self._fetcher.warn(cursor.partition, error)
                # A group revokes the partitions of a deleted topic.
                is_gone = isinstance(error, NotFoundError)
                if not (error.retriable or is_gone and self._is_member):
                    topic, number = cursor.partition.name
                    error.metadata |= {"topic": topic, "partition": str(number)}
                    self._errors[cursor] = error
                    if is_gone:
                        del self._cursors[cursor.partition]
                        self.listener.add("lost", [cursor])
                        return self.buffer.interrupt()
                    self.buffer.interrupt()
                await asyncio.sleep(ERROR_BACKOFF)

    async def _position(self, cursor: Cursor) -> int:
        if (progress := cursor.progress).delivered < 0:
            offset = await self._first_offset(cursor)
            if progress.delivered < 0:
                progress.delivered = progress.processed = offset
        return progress.delivered

    async def _first_offset(self, cursor: Cursor) -> int:
        partition, position = cursor.partition, wire.OFFSET_POSITION_EARLIEST
        if self.group:
            found, cursor.committed = await self.group.committed(partition), -1
            for stored in found.offsets:
                if stored.metadata == START_METADATA:
                    return self._starts.get(partition, stored.offset)
                cursor.committed = stored.offset
                return stored.offset
            position = position if found.appeared else self._start
        if partition not in self._starts:
            start = await self._fetcher.list_offset(partition, position)
            self._starts.setdefault(partition, start)
        start = self._starts[partition]
        # The next owner, or this consumer after a restart, would start at a later end.
        if self.group and position == wire.OFFSET_POSITION_LATEST:
            async with self._commit_lock:
                if cursor.committed < 0:
                    offsets = {partition: start}
                    await self.group.commit(
                        offsets, lambda: self._owns(cursor), None, START_METADATA
                    )
        return start

    async def _select(self, partitions: tuple[tuple[str, int], ...]) -> list[Cursor]:
        """Returns the cursors of some assigned partitions, or of all if none is named."""
        await self.open()
        by_name: dict[tuple[str, int], Cursor] = {key.name: it for key, it in self._cursors.items()}
        if unknown := [it for it in partitions if not isinstance(it, tuple) or it not in by_name]:
            raise ValueError(f"{unknown[0]!r} is not an assigned (topic, partition)")
        return [by_name[it] for it in partitions or by_name]

    async def seek(self, topic: str, partition: int, offset: int) -> None:
        """Continues an assigned partition at this offset."""
        [cursor] = await self._select(((topic, partition),))
        self._restart(cursor, _checked_offset(offset))

    async def seek_to_time(self, time: datetime | int, *partitions: tuple[str, int]) -> None:
        """Continues at the first records from this time or `timestamp_ms` on. Default: all assigned."""
        ms = round(time.timestamp() * 1000) if isinstance(time, datetime) else time
        if not (cursors := await self._select(partitions)):
            raise ValueError("no partition is assigned yet: seek in `on_assigned`")
        find, position = self._fetcher.list_offset, wire.OFFSET_POSITION_TIMESTAMP
        offsets = await asyncio.gather(*(find(it.partition, position, ms) for it in cursors))
        for cursor, offset in zip(cursors, offsets, strict=True):
            self._restart(cursor, offset)

    async def pause(self, *partitions: tuple[str, int]) -> None:
        """Holds back these partitions, or all assigned ones, until `resume` or their revocation."""
        for cursor in await self._select(partitions):
            cursor.is_paused = True
            self._restart(cursor)

    async def resume(self, *partitions: tuple[str, int]) -> None:
        """Continues paused partitions. Default: all."""
        for cursor in await self._select(partitions):
            if cursor.is_paused:
                cursor.is_paused = False
                self._restart(cursor)

    async def lag(self) -> dict[TopicPartition, int]:
        """Returns the number of offsets from the next record to the end of each assigned partition."""

        async def of(cursor: Cursor) -> tuple[TopicPartition, int]:
            end = await self._fetcher.list_offset(cursor.partition, wire.OFFSET_POSITION_LATEST)
            return cursor.partition.name, max(0, end - await self._position(cursor))

        return dict(await asyncio.gather(*map(of, await self._select(()))))

    async def subscribe(self, *topics: str, pattern: str | None = None) -> None:
        """Replaces the subscription of a group member."""
        group = self._require_group()
        if not self._is_member:
            raise RuntimeError("a consumer with `partitions` cannot subscribe")
        group.join.subscription.CopyFrom(_subscription(topics, pattern))
        group.state.on_subscribe(now_ms())
        group.changed()
        self._spawn(self.cluster.warn_if_missing(topics))

    def rewind(self) -> None:
        """Returns to the committed offsets."""
        self._has_lost_records = False
        for cursor in self._cursors.values():
            self._restart(cursor, -1)

    def _require_group(self) -> Group:
        if self.is_closed:
            raise ClosedError("the consumer is closed")
        if not self.group:
            raise RuntimeError("this needs a consumer with a group")
        return self.group

    async def commit(self, offsets: Offsets | None = None) -> None:
        """Commits all records that were returned so far, or the offsets of the next records to read."""
        if self.is_in_transaction:
            raise RuntimeError(
                "cannot commit during a transaction, which commits the offsets itself"
            )
        if offsets is None:
            await self.commit_delivered()
            return
        group = self._require_group()
        if self.auto_commit:
            raise ValueError("committing chosen offsets needs auto_commit=False")
        if not offsets:
            return
        checked = list(map(_checked_offset, offsets.values()))
        try:
            cursors = await self._select(tuple(offsets))
        except ValueError as error:
            raise PartitionsLostError(str(error)) from None
        async with self._commit_lock:
            await self._commit(group, dict(zip(cursors, checked, strict=True)))

    async def commit_delivered(
        self, transaction: groups.TransactionOfProducer | None = None
    ) -> bool:
        """Returns whether any offset changed."""
        group = self._require_group()
        for cursor in self._cursors.values():
            cursor.progress.processed = cursor.progress.delivered
        async with self._commit_lock:
            await self._commit(group, due := self._uncommitted(), transaction)
        if self._has_lost_records:
            self._has_lost_records = False
            raise PartitionsLostError("partitions with uncommitted records were reassigned")
        return bool(due)

    def _uncommitted(self) -> dict[Cursor, int]:
        return {
            it: it.progress.processed
            for it in self._cursors.values()
            if it.progress.processed not in (-1, it.committed)
        }

    async def _commit(
        self,
        group: Group,
        due: dict[Cursor, int],
        transaction: groups.TransactionOfProducer | None = None,
    ) -> None:
        offsets = {cursor.partition: offset for cursor, offset in due.items()}
        await group.commit(offsets, lambda: all(map(self._owns, due)), transaction)
        for cursor, offset in due.items():
            cursor.committed = offset
            if not transaction:
                self._starts.pop(cursor.partition, None)

    async def _auto_commit(self) -> None:
        if self.group and self.auto_commit:
            try:
                async with self._commit_lock:
                    due = self._uncommitted()
                    if due and await self.cluster.outputs.are_written(self._outputs):
                        await self._commit(self.group, due)
            except OttlaError as error:
                log.warning("cannot commit in group %s: %s", self.group.join.group, error)

    async def _commit_regularly(self) -> None:
        while self.group and self.auto_commit:
            await asyncio.sleep(COMMIT_INTERVAL)
            await self._auto_commit()

    async def close(self, is_clean: bool) -> None:
        if self.is_closed:
            return
        self.is_closed = True
        self.stop()
        for cursor in self._cursors.values():
            self._fetcher.stop(cursor)
        for task in self._tasks[1:]:
            task.cancel()
        try:
            if self.group and self._is_member and self._tasks:
                self.group.state.on_leave(now_ms())
                self.group.changed()
                await asyncio.wait(self._tasks, timeout=self.cluster.timeout)
            else:
                await self._auto_commit()
        finally:
            self.cluster.outputs.watches.discard(self._outputs)
            for task in self._tasks:
                task.cancel()


def _subscription(topics: tuple[str, ...], pattern: str | None) -> groups.Subscription:
    if not all(isinstance(it, str) for it in topics):
        raise TypeError("pass each topic as a str argument, or a list as `*topics`")
    return groups.Subscription(topics=topics, pattern=pattern)


def _checked_offset(offset: int) -> int:
    if not isinstance(offset, int) or not 0 <= offset < 2**63:
        raise ValueError(f"{offset!r} is not an offset")
    return offset
