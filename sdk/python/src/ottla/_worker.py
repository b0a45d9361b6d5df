"""Leases jobs on demand, and renews the leases across streams and nodes."""

import asyncio
import contextlib
import itertools
import queue
from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from ._clock import monotonic
from ._cluster import Cluster, backoff
from ._errors import ClosedError, DeadlineExceededError, LeaseLostError, OttlaError, from_message
from ._promise import Promise, log, wait_for_event
from ._types import Filter, encode_filters, milliseconds
from .v1 import share_service_pb2 as wire

# Seconds. No job is prefetched, so a take needs a round trip.
MIN_TAKE_TIMEOUT = 0.25

RENEWALS_PER_LEASE = 3
MAX_CAUSE_CHARACTERS = 1_000


@dataclass(eq=False)
class Lease:
    job: wire.SharedJob
    # Each request about this lease has this correlation id, plus one for a final verdict.
    number: int
    is_lost: bool = False

    def settlement(
        self, verdict: wire.Verdict, cause: str = "", delay: float | None = None
    ) -> wire.Settlement:
        job = self.job
        return wire.Settlement(
            correlation_id=self.number + (verdict != wire.VERDICT_EXTEND),
            topic=job.topic,
            partition=job.partition,
            offset=job.record.offset,
            deliveries=job.deliveries,
            lease_id=job.lease_id,
            verdict=verdict,
            cause=cause[:MAX_CAUSE_CHARACTERS].encode(errors="replace").decode(),
            pause_ms=milliseconds(delay),
        )


@dataclass
class Pending:
    settlement: wire.Settlement
    result: Promise[None]
    timer: asyncio.TimerHandle
    attempts: int = 0


class WorkerCore:
    def __init__(
        self,
        cluster: Cluster,
        queue_name: str,
        /,
        *,
        topics: Iterable[str] = (),
        lease: float | None = None,
        temporary: Mapping[str, Iterable[Filter]] | None = None,
    ) -> None:
        """Creates a worker of a queue.

        Args:
            topics: Default: the queue's own, or else the topic with its name.
            lease: Seconds after which a frozen worker's jobs go to others. Default: the queue's.
            temporary: Creates a queue with these filters for each topic. It gets only new records,
                and is deleted after a minute without workers.
        """
        self.cluster, self.name = cluster, queue_name
        bindings = [
            wire.TopicBindings(topic=topic, filters=encode_filters(filters))
            for topic, filters in (temporary or {}).items()
        ]
        topics = [topics] if isinstance(topics, str) else topics
        self._start = wire.WorkStart(
            group=queue_name, topics=topics, temporary=bindings, lease_ms=milliseconds(lease)
        )
        self._joined: Promise[None] = Promise()
        self._task: asyncio.Task[None] | None = None
        self._requests: queue.SimpleQueue[bytes | None] | None = None
        self._takers: deque[Promise[Lease | None]] = deque()
        self._leases: dict[int, Lease] = {}
        self._pending: dict[int, Pending] = {}
        self._unsent: list[wire.Settlement] = []
        self._numbers = itertools.count(2, 2)
        self._credit = 0
        self._settled = asyncio.Event()
        self._renewal: asyncio.TimerHandle | None = None
        self._error: OttlaError | None = None
        self.stopped: Promise[None] = Promise()
        self.is_closed = self._has_sent_close = False

    @property
    def is_stopped(self) -> bool:
        return self.stopped.is_done

    async def open(self) -> None:
        self._connect()
        await self._joined

    def _connect(self) -> None:
        if not self._task and not self._error:
            self._task = self.cluster.runtime.spawn(self._run(), self._fail)
            self.cluster.runtime.spawn(self.cluster.warn_if_missing(self._start.topics))

    def take(self) -> Promise[Lease | None]:
        """Requests one job, from any thread. The result is None once the worker is stopped."""
        taker: Promise[Lease | None] = Promise()
        if self.is_stopped:
            taker.settle(None)
        else:
            self.cluster.runtime.ensure_running()
            self.cluster.runtime.soon(self._enqueue, taker)
        return taker

    def abandon(self, taker: Promise[Lease | None]) -> None:
        """Ends a take, and returns a job that has just arrived for it."""
        if not taker.settle(None) and isinstance(lease := taker.outcome, Lease):
            self.settle(lease.settlement(wire.VERDICT_RETURN))

    def _enqueue(self, taker: Promise[Lease | None]) -> None:
        self._takers = deque(it for it in [*self._takers, taker] if not it.is_done)
        self._connect()
        self._schedule()

    def settle(self, settlement: wire.Settlement) -> Promise[None]:
        """Callable from any thread."""
        self.cluster.runtime.ensure_running()
        result: Promise[None] = Promise()
        self.cluster.runtime.soon(self._settle, settlement, result)
        return result

    def _settle(self, settlement: wire.Settlement, result: Promise[None]) -> None:
        number = settlement.correlation_id
        if self._error or not self._leases.pop(number - 1, None):
            lost = LeaseLostError("the job was settled already, or its lease has expired")
            result.settle(self._error or lost)
            return
        late = DeadlineExceededError("a settlement got no response", indefinite=True)
        timer = asyncio.get_running_loop().call_later(
            self.cluster.timeout, self._resolve, number, late
        )
        self._pending[number] = Pending(settlement, result, timer)
        self._unsent.append(settlement)
        self._schedule()

    def stop(self) -> None:
        self.stopped.settle(None)
        self.cluster.runtime.soon(self._flush)

    def _schedule(self) -> None:
        # A settlement and a take in one message cost the cluster one write.
        asyncio.get_running_loop().call_soon(self._flush)

    def _hand_over(self, lease: Lease) -> bool:
        while self._takers:
            if self._takers.popleft().settle(lease):
                return True
        return False

    def _flush(self) -> None:
        while (self.is_stopped or self._error) and self._takers:
            self._takers.popleft().settle(None if self.is_stopped else self._error)
        credit, unsent, self._unsent = max(0, len(self._takers) - self._credit), self._unsent, []
        if self._requests and (credit or unsent):
            self._requests.put(
                wire.WorkRequest(add_credit=credit, settlements=unsent).SerializeToString()
            )
            self._credit += credit
            for it in unsent:
                if pending := self._pending.get(it.correlation_id):
                    pending.attempts += 1

    async def _run(self) -> None:
        pauses, deadline = backoff(), monotonic() + self.cluster.timeout
        while not self._has_sent_close:
            address = ""
            try:
                await self.cluster.discover()
                await self._serve(address := self.cluster.next_node())
            except OttlaError as error:
                if self._requests:
                    pauses, self._requests = backoff(), None
                    next(pauses)
                if not error.retriable or not self._joined.is_done and monotonic() > deadline:
                    return self._fail(error)
                if not self._has_sent_close:
                    (log.info if address else log.warning)(
                        "the worker of %s reconnects: %s", self.name, error
                    )
                    self.cluster.avoid(address)
                    await asyncio.sleep(max(next(pauses), error.retry_after))

    async def _serve(self, address: str) -> None:
        requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        stream = self.cluster.transport.stream(
            address, wire.WorkRequest(start=self._start), requests, wire.WorkResponse
        )
        async with contextlib.aclosing(stream):
            async for response in stream:
                if not self._requests:
                    self._requests, self._credit = requests, 0
                    self._unsent = [it.settlement for it in self._pending.values()]
                    self._joined.settle(None)
                if response.lease_ms:
                    self._renew(response.lease_ms / 1000 / RENEWALS_PER_LEASE)
                for it in response.settled:
                    self._resolve(
                        it.correlation_id, from_message(it.error) if it.HasField("error") else None
                    )
                for job in response.jobs:
                    self._receive(job)
                self._flush()

    def _receive(self, job: wire.SharedJob) -> None:
        self._credit -= 1
        lease = Lease(job, next(self._numbers))
        self._leases[lease.number] = lease
        if (self.is_stopped or not self._hand_over(lease)) and not self._has_sent_close:
            self._settle(lease.settlement(wire.VERDICT_RETURN), Promise())

    def _renew(self, interval: float) -> None:
        if self._renewal:
            self._renewal.cancel()
        self._renewal = asyncio.get_running_loop().call_later(interval, self._renew, interval)
        self._unsent += [it.settlement(wire.VERDICT_EXTEND) for it in self._leases.values()]
        self._flush()

    def _resolve(self, number: int, error: OttlaError | None) -> None:
        if pending := self._pending.pop(number, None):
            pending.timer.cancel()
            if error:
                # An earlier attempt may be what ended the lease.
                error.indefinite |= pending.attempts > 1
            pending.result.settle(error)
            self._settled.set()
        elif isinstance(error, LeaseLostError) and (lease := self._leases.pop(number, None)):
            lease.is_lost = True

    def _fail(self, error: OttlaError) -> None:
        self._error, self._requests = self._error or error, None
        self._joined.settle(error)
        for running in self._renewal, self._task:
            if running:
                running.cancel()
        for number in list(self._pending):
            self._resolve(number, ClosedError(f"the worker ended: {error}", indefinite=True))
        while self._leases:
            self._leases.popitem()[1].is_lost = True
        self._flush()

    async def close(self, is_clean: bool) -> None:
        self.is_closed = True
        self.stop()
        try:
            for lease in list(self._leases.values()):
                cause = "the worker closed" if is_clean else "the worker failed"
                self._settle(lease.settlement(wire.VERDICT_RELEASE, cause, 0), Promise())
            while self._pending:
                await wait_for_event(self._settled, None)
            if self._requests and self._task:
                self._has_sent_close = True
                self._requests.put(wire.WorkRequest(close=True).SerializeToString())
                self._requests.put(None)
                await asyncio.wait([self._task], timeout=self.cluster.timeout)
        finally:
            self._fail(ClosedError("the worker is closed"))
