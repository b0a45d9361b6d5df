"""The idempotent producer. Each partition has at most one batch in flight."""

import asyncio
import math
import random
import threading
from collections import deque
from concurrent.futures import Future
from dataclasses import dataclass, field
from time import monotonic, time
from typing import Any

from ._batch import Batch, Delivery, Outcomes, Receipt
from ._cluster import Cluster
from ._errors import ClosedError, NotFoundError, OttlaError, RecordTooLargeError
from ._partitioner import partition_for_key
from ._runtime import log, promise, wait_for_event
from ._types import Data, Headers, encode, encode_headers, require_positive
from .v1.log_service_pb2 import ProduceRequest, ProduceResponse, ProducerPlace
from .v1.producer_service_pb2 import InitProducerIdRequest, InitProducerIdResponse

# Upper bounds of the bytes that framing and bookkeeping add.
RECORD_OVERHEAD = 96
HEADER_OVERHEAD = 64

# One record may be the cause, so the batch is split.
RECORD_ERRORS = ("RECORD_TOO_LARGE", "INVALID_RECORD", "INVALID_TIMESTAMP")

MAX_RECORD_BYTES = 65 * 1024 * 1024
MAX_EPOCH = 32_767
MAX_REMEMBERED_FAILURES = 1_000

# Seconds after which new partitions are found.
METADATA_MAX_AGE = 10


@dataclass
class Lane:
    """The unacknowledged batches of a partition, and the sequence of the first."""

    batches: deque[Batch] = field(default_factory=deque)
    hurry: asyncio.Event = field(default_factory=asyncio.Event)
    place: ProducerPlace | None = None
    needs_own_id: bool = False
    task: asyncio.Task[None] | None = None


@dataclass
class Topic:
    lanes: list[Lane] = field(default_factory=list)
    partitions: int = 0
    batch_bytes: int = 0
    expires_at: float = 0
    # Records without a key fill one batch at a time.
    keyless: Batch | None = None


class ProducerCore:
    def __init__(
        self,
        cluster: Cluster,
        *,
        linger: float = 0.005,
        batch_bytes: int = 1024 * 1024,
        buffer_bytes: int = 32 * 1024 * 1024,
        delivery_timeout: float = 120,
        transactional_id: str = "",
        transaction_timeout: float = 60,
    ) -> None:
        """Creates a producer. Durations are in seconds.

        Args:
            linger: How long a batch waits for more records.
            buffer_bytes: `send` waits while this much is unacknowledged.
            delivery_timeout: How long a record is retried.
            transactional_id: Enables transactions, and fences earlier producers with this id.
        """
        require_positive(
            batch_bytes=batch_bytes,
            buffer_bytes=buffer_bytes,
            delivery_timeout=delivery_timeout,
            transaction_timeout=transaction_timeout,
        )
        self.cluster, self.delivery_timeout = cluster, delivery_timeout
        self.transactional_id, self.transaction_timeout = transactional_id, transaction_timeout
        self._linger, self._batch_bytes, self._buffer_bytes = linger, batch_bytes, buffer_bytes
        self._identity: ProducerPlace | None = None
        self._identity_lock = asyncio.Lock()
        self._failures: list[Receipt] = []
        self.first_error: OttlaError | None = None
        self.is_closed = self.has_records = False
        # Guards the following, which the application's threads use too.
        self._lock = threading.Lock()
        self._topics: dict[str, Topic] = {}
        self._buffered = 0
        self._space: Future[None] | None = None
        self._is_accepting = not transactional_id

    def append(
        self,
        name: str,
        value: Data,
        key: Data,
        headers: Headers | None,
        partition: int | None,
        timestamp_ms: int | None,
    ) -> Delivery | Future[Any]:
        """Buffers a record, or returns what to wait for before trying again."""
        runtime = self.cluster.runtime
        runtime.check()
        topic = self._topics.get(name)
        if not topic or partition is not None and not 0 <= partition < topic.partitions:
            return runtime.submit(self._load(name, partition or 0))
        if topic.expires_at + METADATA_MAX_AGE < monotonic():
            # Only an active producer refreshes in the background.
            return runtime.submit(self._refresh(name))
        if type(value) is not bytes:
            value = encode(value)
        if type(key) is not bytes:
            key = encode(key)
        size, listed = RECORD_OVERHEAD + len(value or b"") + len(key or b""), None
        if headers:
            listed = encode_headers(headers)
            size += sum(HEADER_OVERHEAD + len(part or b"") for it in listed for part in it.values())
        if size > MAX_RECORD_BYTES:
            raise RecordTooLargeError(f"no topic accepts a record of {size} bytes")
        if partition is None and key is not None:
            partition = partition_for_key(key, topic.partitions)
        if timestamp_ms is None:
            timestamp_ms = int(time() * 1000)
        with self._lock:
            if not self._is_accepting:
                if self.is_closed:
                    raise ClosedError("the producer is closed")
                raise RuntimeError("a transactional producer sends only within `transaction()`")
            if self._buffered >= self._buffer_bytes:
                if not self._space:
                    self._space = promise()
                    runtime.soon(self._seal)
                return self._space
            is_keyless = partition is None
            if partition is None:
                last = topic.keyless
                is_open = last and not last.is_sealed and last.size + size <= topic.batch_bytes
                partition = (
                    last.receipt.partition
                    if last and is_open
                    else random.randrange(topic.partitions)
                )
            lane = topic.lanes[partition]
            batch = lane.batches[-1] if lane.batches else None
            if not batch or batch.is_sealed or batch.size + size > topic.batch_bytes:
                batch = Batch(name, partition)
            if is_keyless:
                topic.keyless = batch
            # KeyboardInterrupt can end this method after any call. That leaves at most a record
            # without a delivery, or a lane that the next flush wakes.
            index = len(batch.records)
            batch.records.add(key=key, value=value, headers=listed, timestamp_ms=timestamp_ms)
            batch.size += size
            self._buffered += size
            if not index:
                self.has_records = True
                lane.batches.append(batch)
                runtime.soon(self._wake, name, lane)
            return Delivery(batch.receipt, index)

    async def _load(self, name: str, partition: int = 0) -> None:
        try:
            found = await self.cluster.topics.get(name, monotonic())
            if partition >= len(found.partitions):
                found = (await self.cluster.describe_topic(name)).topic
        except OttlaError as error:
            error.indefinite = False
            raise
        if not 0 <= partition < len(found.partitions):
            raise NotFoundError(
                f"topic `{name}` has no partition {partition}", reason="UNKNOWN_PARTITION"
            )
        with self._lock:
            topic = self._topics.get(name) or Topic()
            topic.lanes += [Lane() for _ in found.partitions[len(topic.lanes) :]]
            topic.partitions = len(found.partitions)
            topic.batch_bytes = min(self._batch_bytes, found.max_message_bytes or self._batch_bytes)
            topic.expires_at = monotonic() + METADATA_MAX_AGE
            self._topics[name] = topic

    async def _refresh(self, name: str) -> None:
        try:
            await self._load(name)
        except OttlaError as error:
            log.debug("cannot refresh topic %s: %s", name, error)
            self._topics[name].expires_at = monotonic()

    def _wake(self, name: str, lane: Lane) -> None:
        if self._topics[name].expires_at < monotonic():
            self._topics[name].expires_at = monotonic() + METADATA_MAX_AGE
            self.cluster.runtime.spawn(self._refresh(name))
        if not lane.task or lane.task.done():
            lane.task = self.cluster.runtime.spawn(self._drain(lane))
        elif len(lane.batches) > 1:
            lane.hurry.set()

    async def _drain(self, lane: Lane) -> None:
        while lane.batches:
            batch = lane.batches[0]
            linger = batch.created_at + self._linger - monotonic()
            if linger > 0 and len(lane.batches) == 1 and not batch.is_sealed:
                await wait_for_event(lane.hurry, linger)
            with self._lock:
                batch.is_sealed = True
            self._complete(
                lane,
                await self._write(lane, batch.request, batch.created_at + self.delivery_timeout),
            )

    def _complete(self, lane: Lane, outcomes: Outcomes) -> None:
        with self._lock:
            batch, space, self._space = lane.batches.popleft(), self._space, None
            self._buffered -= batch.size
            if (topic := self._topics[batch.receipt.topic]).keyless is batch:
                topic.keyless = None
        batch.receipt.outcomes.set_result(outcomes)
        if errors := [it for _, it in outcomes if isinstance(it, OttlaError)]:
            log.info("a write to %s failed: %s", batch.receipt.topic, errors[0])
            self.first_error = self.first_error or errors[0]
            if not errors[0].retriable:
                topic.expires_at = -math.inf
            self._failures = [it for it in self._failures if it.unreported_error()]
            if len(self._failures) >= MAX_REMEMBERED_FAILURES:
                # One failure that counts as unreported stands for all that are forgotten.
                self._failures[-1] = Receipt(batch.receipt.topic, batch.receipt.partition)
                self._failures[-1].outcomes.set_result(outcomes)
            else:
                self._failures.append(batch.receipt)
        if space:
            space.set_result(None)

    async def _write(self, lane: Lane, request: ProduceRequest, deadline: float) -> Outcomes:
        records = request.records.records
        try:
            if self.transactional_id and self.first_error:
                raise OttlaError(
                    f"an earlier write failed: {self.first_error}", reason="TRANSACTION_ABORTED"
                )
            place = lane.place = lane.place or await self._first_place(lane, deadline)
            request.producer.CopyFrom(place)
            request.transactional_id = self.transactional_id
            route = self.cluster.leader(request.topic, request.partition)
            response = await self.cluster.call(request, ProduceResponse, route, deadline=deadline)
        except OttlaError as error:
            error.indefinite &= lane.place is not None
            is_out_of_step = error.reason in ("OUT_OF_ORDER_SEQUENCE", "INVALID_PRODUCER_EPOCH")
            if lane.place and not self.transactional_id and (error.indefinite or is_out_of_step):
                # A new epoch keeps the abandoned batch from being written after later ones.
                lane.place.producer_epoch, lane.place.base_sequence = (
                    lane.place.producer_epoch + 1,
                    0,
                )
                if is_out_of_step or lane.place.producer_epoch > MAX_EPOCH:
                    lane.place, lane.needs_own_id = None, True
                if not error.indefinite:
                    return await self._write(lane, request, deadline)
            if error.reason not in RECORD_ERRORS or error.indefinite or len(records) == 1:
                return [(len(records), error.with_traceback(None))]
            outcomes: Outcomes = []
            for half in records[: len(records) // 2], records[len(records) // 2 :]:
                part = ProduceRequest(
                    topic=request.topic, partition=request.partition, records={"records": half}
                )
                outcomes += await self._write(lane, part, deadline)
            return outcomes
        place.base_sequence = (place.base_sequence + len(records)) % 2**31
        if response.throttle_ms:
            await asyncio.sleep(response.throttle_ms / 1000)
        return [(len(records), response.base_offset)]

    async def _first_place(self, lane: Lane, deadline: float) -> ProducerPlace:
        async with self._identity_lock:
            if not self._identity or lane.needs_own_id:
                new = await self.cluster.call(
                    InitProducerIdRequest(), InitProducerIdResponse, deadline=deadline
                )
                self._identity = ProducerPlace(
                    producer_id=new.producer_id, producer_epoch=new.producer_epoch
                )
            return ProducerPlace(
                producer_id=self._identity.producer_id, producer_epoch=self._identity.producer_epoch
            )

    def _lanes(self) -> list[Lane]:
        return [lane for topic in self._topics.values() for lane in topic.lanes]

    def _seal(self) -> None:
        """Ends the lingering of every partition's next batch."""
        with self._lock:
            for lane in self._lanes():
                if lane.batches:
                    lane.batches[0].is_sealed = True
                    lane.hurry.set()
                    self._wake(lane.batches[0].receipt.topic, lane)

    async def flush(self) -> None:
        """Waits for all records sent so far. Raises a failure that no delivery has raised yet."""
        with self._lock:
            last = [lane.batches[-1] for lane in self._lanes() if lane.batches]
            for batch in last:
                batch.is_sealed = True
        self._seal()
        for batch in last:
            await asyncio.wrap_future(batch.receipt.outcomes)
        failures, self._failures = self._failures, []
        for receipt in failures:
            if error := receipt.unreported_error():
                raise error

    def start_transaction(self, identity: ProducerPlace) -> None:
        self._identity, self.first_error, self.has_records = identity, None, False
        for lane in self._lanes():
            lane.place = None
        self._is_accepting = not self.is_closed

    def stop_accepting(self) -> None:
        with self._lock:
            self._is_accepting = False

    def discard(self, error: OttlaError) -> None:
        """Fails all unacknowledged records."""
        self.stop_accepting()
        for lane in self._lanes():
            if lane.task:
                lane.task.cancel()
                lane.task = None
            while lane.batches:
                self._complete(lane, [(len(lane.batches[0].records), error)])
        self._failures = []

    async def close(self, is_clean: bool) -> None:
        self.is_closed = True
        self.stop_accepting()
        if self._buffered and not is_clean:
            log.info("writing the buffered records, for up to %g s", self.delivery_timeout)
        try:
            await self.flush()
        except OttlaError as error:
            if is_clean:
                raise
            log.error("a record was not written: %s", error)
        finally:
            self.discard(ClosedError("the producer was closed", indefinite=True))
