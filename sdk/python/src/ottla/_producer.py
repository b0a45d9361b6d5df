"""A producer's buffer: takes records from any thread, in the order of the calls."""

import itertools
from collections import deque

from . import _signals
from ._clock import monotonic
from ._cluster import Cluster
from ._delivery import PendingRecord
from ._errors import ClosedError, DeadlineExceededError, OttlaError
from ._promise import IoThread, Promise, log
from ._record_batch import BatchEncoder, Compression
from ._sender import Sender
from ._topic_writer import TopicWriter
from ._types import require_positive
from .v1.log_service_pb2 import ProducerPlace

# The memory of a buffered record's objects.
OBJECT_BYTES = 300

# Limits how long the I/O thread does nothing else.
RECORDS_PER_STEP = 5_000

MAX_REMEMBERED_FAILURES = 1_000
MAX_IDLE_TOPICS = 10_000


class ProducerCore:
    def __init__(
        self,
        cluster: Cluster,
        *,
        linger: float = 0.005,
        batch_bytes: int = 1024 * 1024,
        buffer_bytes: int = 32 * 1024 * 1024,
        delivery_timeout: float = 120,
        compression: Compression | None = None,
        transactional_id: str = "",
        transaction_timeout: float = 60,
        handle_signals: bool = True,
    ) -> None:
        """Creates a producer. Durations are in seconds.

        Args:
            linger: How long a batch waits for more records.
            buffer_bytes: `send` waits while this much is unacknowledged.
            delivery_timeout: How long a record is retried.
            compression: Needs the extra `ottla[compression]`.
            transactional_id: Enables transactions, and fences earlier producers with this id.
            handle_signals: If SIGTERM has no handler, flushes for up to 5 s before it takes effect.
        """
        require_positive(
            batch_bytes=batch_bytes,
            buffer_bytes=buffer_bytes,
            delivery_timeout=delivery_timeout,
            transaction_timeout=transaction_timeout,
        )
        encoder = BatchEncoder(compression, bool(transactional_id)) if compression else None
        self.cluster, self.transaction_timeout = cluster, transaction_timeout
        self.sender = Sender(cluster, transactional_id, delivery_timeout, encoder, self._complete)
        # By then, every record that is in the buffer has its result.
        self.max_wait = delivery_timeout + cluster.timeout
        self.is_closed = self.has_records = False
        self._linger, self._batch_bytes, self._buffer_bytes = (
            float(linger),
            batch_bytes,
            buffer_bytes,
        )
        self._topics: dict[str, TopicWriter] = {}
        self._failures: list[PendingRecord] = []
        self._forgotten_error: OttlaError | None = None
        self._sequences = itertools.count()
        self._admitted_bytes = self._flushes = self._topics_added = 0
        # The application's threads also change the following.
        self._inbox: deque[PendingRecord] = deque()
        self._total_bytes = 0
        self._is_scheduled = False
        self._is_accepting = not transactional_id
        if not transactional_id:
            cluster.outputs.drains.add(self._drain)
        if handle_signals and not transactional_id:
            _signals.flush_hooks.add(self._flush_before_termination)
            _signals.flush_before_termination()

    def append(self, record: PendingRecord) -> Promise[None] | None:
        """Queues a record. If the buffer is full, the caller waits for the result or withdraws it."""
        runtime = self.cluster.runtime
        runtime.ensure_running()
        # A callback cannot wait, so it may exceed the buffer.
        if self._total_bytes >= self._buffer_bytes and not (
            IoThread.is_current() and self._total_bytes < 2 * self._buffer_bytes
        ):
            IoThread.forbid_waiting()
            record.admission = Promise()
        if not self._is_accepting:
            if self.is_closed:
                raise ClosedError("the producer is closed")
            raise RuntimeError("a transactional producer sends only within `transaction()`")
        self._total_bytes += record.size + OBJECT_BYTES
        self._inbox.append(record)
        if not self._is_scheduled:
            try:
                self._is_scheduled = True
                runtime.soon(self._admit)
            except BaseException:
                self._is_scheduled = False
                raise
        return record.admission

    def withdraw(self, record: PendingRecord) -> None:
        """Ends a wait for buffer space. It has no effect if the record was admitted."""
        error = DeadlineExceededError("the producer's buffer is full", retriable=True)
        if record.admission and record.admission.settle(error):
            # It may stay in the inbox behind a record that still waits.
            record.key = record.value = record.headers = None
            self.cluster.runtime.soon(self._admit)

    def _admit(self) -> None:
        self._is_scheduled, inbox, now = False, self._inbox, monotonic()
        for _ in range(RECORDS_PER_STEP):
            if not inbox:
                return
            admission = inbox[0].admission
            if admission and not admission.is_done and self._is_full:
                return self._hurry()
            record = inbox.popleft()
            if admission and not admission.settle(None):
                self._total_bytes -= record.size + OBJECT_BYTES
                record.settle(ClosedError("the record was withdrawn"))
                continue
            record.admitted_at, record.sequence = now, next(self._sequences)
            self._admitted_bytes += record.size + OBJECT_BYTES
            self.has_records = True
            if not (writer := self._topics.get(record.topic)):
                if not self.sender.transactional_id:
                    self._evict_idle_topics()
                self._topics_added += 1
                writer = TopicWriter(
                    record.topic, self.sender, self._batch_bytes, self._current_linger
                )
                self._topics[record.topic] = writer
            writer.add(record)
        self.cluster.runtime.soon(self._admit)

    def _evict_idle_topics(self) -> None:
        if self._topics_added >= MAX_IDLE_TOPICS:
            self._topics = {name: it for name, it in self._topics.items() if not it.is_idle}
            # Their sequences restart, so with the same id, new batches would look like retries.
            self.sender.identity, self._topics_added = None, 0

    @property
    def _is_full(self) -> bool:
        return self._admitted_bytes >= self._buffer_bytes

    def _current_linger(self) -> float:
        return 0 if self._flushes or self._is_full else self._linger

    def _hurry(self) -> None:
        for writer in self._topics.values():
            writer.hurry()

    def _complete(self, records: list[PendingRecord], outcome: int | OttlaError) -> None:
        size = sum([it.size for it in records]) + OBJECT_BYTES * len(records)
        self._admitted_bytes -= size
        self._total_bytes -= size
        if isinstance(outcome, OttlaError) and records:
            self._remember(records, outcome)
        for index, record in enumerate(records):
            record.key = record.value = record.headers = None
            record.settle(outcome + index if isinstance(outcome, int) else outcome)
        # After the callbacks, which may have handled the error.
        if isinstance(outcome, OttlaError) and records and not self.sender.transactional_id:
            for watch in self.cluster.outputs.watches:
                watch.on_failure(records, outcome)
        if self._inbox:
            self.cluster.runtime.soon(self._admit)

    def _remember(self, records: list[PendingRecord], error: OttlaError) -> None:
        # The end of a transaction always reports its errors.
        if not self.sender.transactional_id:
            log.error("failed to write %d records to %s: %s", len(records), records[0].topic, error)
        self.sender.first_error = self.sender.first_error or error
        self._failures = [it for it in self._failures + records if not it.is_reported]
        if len(self._failures) > MAX_REMEMBERED_FAILURES:
            del self._failures[MAX_REMEMBERED_FAILURES:]
            self._forgotten_error = error

    async def _drain(self) -> None:
        """Waits for the results of all records sent so far."""
        self._flushes += 1
        try:
            self._admit()
            self._hurry()
            records = [it for writer in self._topics.values() for it in writer.records()]
            for record in reversed(records + list(self._inbox)):
                if not record.is_done:
                    await record.wait_async()
        finally:
            self._flushes -= 1

    async def flush(self) -> None:
        await self._drain()
        failures, forgotten = self._failures, self._forgotten_error
        self._failures, self._forgotten_error = [], None
        unreported = [it for it in failures if not it.is_reported]
        for record in unreported:
            record.is_reported = True
        for record in unreported:
            record.result()
        if forgotten:
            raise forgotten

    def _flush_before_termination(self, timeout: float) -> None:
        runtime = self.cluster.runtime
        if (
            runtime.is_running
            and self._total_bytes
            and not runtime.submit(self._drain()).wait(timeout)
        ):
            log.error("terminated with unacknowledged records, which may be lost")

    def start_transaction(self, identity: ProducerPlace) -> None:
        self._evict_idle_topics()
        self.sender.identity, self.sender.first_error, self.has_records = identity, None, False
        for writer in self._topics.values():
            writer.start_transaction()
        self._is_accepting = not self.is_closed

    def stop_accepting(self) -> None:
        self._is_accepting = False

    def discard(self, error: OttlaError) -> None:
        """Fails all unacknowledged records."""
        self.stop_accepting()
        for record in list(self._inbox):
            if record.admission:
                record.admission.settle(error)
        while self._inbox:
            self._admit()
        for writer in self._topics.values():
            writer.discard(error)
        self._failures, self._forgotten_error = [], None

    async def close(self, is_clean: bool) -> None:
        try:
            if self._total_bytes and not is_clean:
                log.info(
                    "writing the buffered records, for up to %g s", self.sender.delivery_timeout
                )
            # Before it rejects records, because the callbacks of these may send more.
            await self._drain()
            self.is_closed = True
            self.stop_accepting()
            await (self.flush() if is_clean else self._drain())
        finally:
            self.is_closed = True
            _signals.flush_hooks.discard(self._flush_before_termination)
            self.discard(ClosedError("the producer was closed", indefinite=True))
            self.cluster.outputs.drains.discard(self._drain)
