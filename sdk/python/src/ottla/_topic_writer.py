"""Partitions and batches the records of one topic. Each partition has one batch in flight."""

import asyncio
import math
import random
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from ._clock import monotonic
from ._delivery import PendingRecord
from ._errors import DeadlineExceededError, NotFoundError, OttlaError
from ._partitioner import partition_for_key
from ._promise import log, wait_for_event
from ._sender import Sender, SequenceState, TopicRecreated

# Seconds after which new partitions are found.
METADATA_MAX_AGE = 10


@dataclass
class Lane:
    """The unacknowledged records of a partition."""

    state: SequenceState
    queued: deque[PendingRecord] = field(default_factory=deque)
    queued_bytes: int = 0
    in_flight: list[PendingRecord] = field(default_factory=list)
    hurry: asyncio.Event = field(default_factory=asyncio.Event)
    task: asyncio.Task[None] | None = None

    def take_all(self) -> list[PendingRecord]:
        records = [it for it in (*self.in_flight, *self.queued) if not it.is_done]
        self.in_flight, self.queued, self.queued_bytes = [], deque(), 0
        return records


class TopicWriter:
    def __init__(
        self, name: str, sender: Sender, batch_bytes: int, linger: Callable[[], float]
    ) -> None:
        self._name, self._sender, self._linger = name, sender, linger
        self._max_batch_bytes = self._batch_bytes = batch_bytes
        self._lanes: list[Lane] = []
        self._partitioner = ""
        # Records that wait for metadata, and all later ones.
        self._waiting: list[PendingRecord] = []
        self._loader: asyncio.Task[None] | None = None
        self._loaded_at = -math.inf
        # Records without a key fill one batch at a time.
        self._keyless: int | None = None
        self._has_written = False

    @property
    def is_idle(self) -> bool:
        return not self._loader and not any(it.task for it in self._lanes)

    def records(self) -> Iterator[PendingRecord]:
        for lane in self._lanes:
            yield from lane.in_flight
            yield from lane.queued
        yield from self._waiting

    def add(self, record: PendingRecord) -> None:
        age = record.admitted_at - self._loaded_at
        # An active producer refreshes in the background.
        if self._waiting or age > 2 * METADATA_MAX_AGE or not self._enqueue(record):
            self._waiting.append(record)
        if self._waiting or age > METADATA_MAX_AGE:
            self._start_loading()

    def _enqueue(self, record: PendingRecord) -> bool:
        """Returns False if the topic lacks the record's partition."""
        number = record.requested_partition
        if number is not None:
            if not 0 <= number < len(self._lanes):
                return False
        elif record.key is not None:
            number = partition_for_key(record.key, len(self._lanes), self._partitioner)
        else:
            number = self._keyless
            if number is None or not 0 < self._lanes[number].queued_bytes < self._batch_bytes:
                number = self._keyless = random.randrange(len(self._lanes))
        record.partition, lane = number, self._lanes[number]
        lane.queued.append(record)
        lane.queued_bytes += record.size
        if not lane.task:
            lane.task = self._sender.cluster.runtime.spawn(self._drain(lane), self.discard)
        elif lane.queued_bytes >= self._batch_bytes:
            lane.hurry.set()
        return True

    def hurry(self) -> None:
        for lane in self._lanes:
            lane.hurry.set()

    async def _drain(self, lane: Lane) -> None:
        while queued := lane.queued:
            linger = queued[0].admitted_at + self._linger() - monotonic()
            if linger > 0 and lane.queued_bytes < self._batch_bytes:
                await wait_for_event(lane.hurry, linger)
            # A batch fails with its oldest record, so much younger ones go into the next.
            size, youngest = 0, queued[0].admitted_at + self._sender.delivery_timeout / 10
            while queued and (
                not size
                or size + queued[0].size <= self._batch_bytes
                and queued[0].admitted_at <= youngest
            ):
                size += queued[0].size
                lane.in_flight.append(queued.popleft())
            lane.queued_bytes -= size
            try:
                await self._sender.write(lane.state, lane.in_flight)
                self._has_written, lane.in_flight = True, []
            except TopicRecreated:
                self._waiting = sorted(lane.take_all() + self._waiting, key=lambda it: it.sequence)
                self._start_loading()
        lane.task = None

    def _start_loading(self) -> None:
        if not self._loader:
            self._loader = self._sender.cluster.runtime.spawn(self._load(), self.discard)

    async def _load(self) -> None:
        while error := await self._try_to_load():
            log.debug("cannot load topic %s: %s", self._name, error)
            # The leaders may work while the controller does not.
            if error.retriable and self._lanes:
                break
            error.indefinite, self._loaded_at = False, -math.inf
            expiry = monotonic() - self._sender.delivery_timeout if error.retriable else math.inf
            self._sender.complete([it for it in self._waiting if it.admitted_at <= expiry], error)
            self._waiting = [it for it in self._waiting if not it.is_done]
            if not self._waiting:
                self._loader = None
                return
        waiting, self._waiting, self._loader, self._loaded_at = self._waiting, [], None, monotonic()
        for record in waiting:
            if not self._enqueue(record):
                message = f"topic `{self._name}` has no partition {record.requested_partition}"
                self._sender.complete([record], NotFoundError(message, reason="UNKNOWN_PARTITION"))

    async def _try_to_load(self) -> OttlaError | None:
        cluster = self._sender.cluster
        oldest = self._waiting[0].admitted_at if self._waiting else monotonic()
        try:
            async with asyncio.timeout_at(oldest + self._sender.delivery_timeout):
                topic = await cluster.topics.get(self._name, monotonic())
                if any(
                    (it.requested_partition or 0) >= len(topic.partitions) for it in self._waiting
                ):
                    topic = (await cluster.describe_topic(self._name)).topic
        except TimeoutError:
            message = f"no metadata for topic `{self._name}`: {cluster.last_error}"
            return DeadlineExceededError(message, retriable=True)
        except OttlaError as error:
            return error
        if self._lanes and self._lanes[0].state.topic_id != topic.topic_id:
            await self._leave_deleted_topic()
        self._partitioner = topic.partitioner
        added = topic.partitions[len(self._lanes) :]
        self._lanes += [Lane(SequenceState(topic.topic_id)) for _ in added]
        self._batch_bytes = min(self._max_batch_bytes, topic.max_message_bytes or self._batch_bytes)
        return None

    async def _leave_deleted_topic(self) -> None:
        """Waits until every lane has returned its records."""
        self._loaded_at, sender = -math.inf, self._sender
        self.hurry()
        if tasks := [it.task for it in self._lanes if it.task]:
            await asyncio.wait(tasks)
        self._lanes, self._keyless = [], None
        if not sender.transactional_id:
            # A restored topic remembers the sequences of the current id.
            sender.identity = None
        elif self._has_written:
            sender.first_error = NotFoundError(
                f"topic `{self._name}` was deleted and created again"
            )

    def start_transaction(self) -> None:
        self._has_written = False
        for lane in self._lanes:
            lane.state.place = None

    def discard(self, error: OttlaError) -> None:
        """Fails all unacknowledged records."""
        records, self._waiting = self._waiting, []
        if self._loader:
            self._loader.cancel()
            self._loader = None
        for lane in self._lanes:
            if lane.task:
                lane.task.cancel()
                lane.task = None
                # The batch in flight may have used its sequence.
                lane.state.place, lane.state.needs_own_id = None, not self._sender.transactional_id
            records += lane.take_all()
        self._sender.complete(records, error)
