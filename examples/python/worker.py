#!/usr/bin/env python3
"""Processes the jobs of a work queue, and prints them as JSON lines.

    ./worker.py --bootstrap localhost:7401 mails

Any number of workers can share a queue. Delivery is at least once: a job goes to another worker
if its worker dies before accepting it, so handlers must be idempotent.

    with Worker(Cluster("localhost:7401"), group="mails") as worker:
        for job in worker.jobs():
            send(job.record.value)
            worker.accept(job)
"""

import argparse
import itertools
import json
import logging
import queue
import random
import signal
import threading
import time
import uuid
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import grpc
from cluster import (
    ATTEMPT_SECONDS,
    BOOTSTRAP,
    HEADERS,
    Backoff,
    Cluster,
    Node,
    OttlaError,
    error_in,
    error_of,
)
from ottla.v1 import metadata_service_pb2 as metadata
from ottla.v1 import share_service_pb2 as shares
from ottla.v1 import types_pb2 as types

log = logging.getLogger("ottla.worker")

# How long the first connection and each settlement are retried. It outlasts a failover.
RETRY_SECONDS = 60.0

# The ping interval. The worker leaves a frozen node within three intervals.
KEEPALIVE_MS = 500

RENEWALS_PER_LEASE = 3


@dataclass
class Lease:
    job: shares.SharedJob
    # The correlation id of its renewals.
    id: int
    is_started: bool = False
    is_settling: bool = False
    is_lost: bool = False

    def settlement(self, correlation_id: int, verdict: int) -> shares.Settlement:
        return shares.Settlement(
            correlation_id=correlation_id,
            topic=self.job.topic,
            partition=self.job.partition,
            offset=self.job.record.offset,
            deliveries=self.job.deliveries,
            lease_id=self.job.lease_id,
            verdict=verdict,
        )

    def __str__(self) -> str:
        return f"job {self.job.topic}/{self.job.partition}/{self.job.record.offset}"


class Worker:
    """Leases jobs from a queue, and keeps the leases across reconnects. Thread-safe.

    Settle every job with `accept`, `release`, `postpone` or `reject`. Until then it counts against
    `max_jobs`, and a background thread renews its lease, so give handlers their own timeouts.
    Native code that holds the GIL for longer than the lease prevents the renewal.

    These four methods wait for the response. They log a warning and return False if the lease has
    ended or the outcome is unknown: the job may then run again. Other failures raise `OttlaError`.
    """

    def __init__(
        self,
        cluster: Cluster,
        topic: str | None = None,
        group: str | None = None,
        *,
        max_jobs: int = 1,
        temporary: Sequence[shares.TopicBindings] = (),
    ) -> None:
        """Joins the queue `group`, which defaults to the name of `topic`.

        Without `topic`, the worker follows the queue's own topics. Set `max_jobs` to the number of
        handlers that run concurrently: a crash uses up a delivery of every job that is leased.
        """
        if not (group or topic) or max_jobs < 1:
            raise ValueError("a worker needs a topic or a group, and max_jobs of at least 1")
        self._start = shares.WorkStart(
            group=group or topic, topics=[topic] if topic else [], temporary=temporary
        )
        self._max_jobs = max_jobs
        known = list({*cluster.addresses.values(), *cluster.bootstrap})
        self._addresses: deque[str] = deque(random.sample(known, len(known)))

        # Guards the fields below.
        self._changed = threading.Condition()
        self._ids = itertools.count(1)
        self._leases: dict[int, Lease] = {}
        self._unanswered: dict[int, shares.Settlement] = {}
        self._responses: dict[int, shares.Settled] = {}
        # The requests of the current stream. None ends it.
        self._requests: queue.SimpleQueue[shares.WorkRequest | None] = queue.SimpleQueue()
        self._credit = 0
        self._lease_ms = 0
        self._renew_at = 0.0
        self._streams = 0
        self._is_stopped = self._is_closed = False
        self._failure: Exception | None = None
        self._last_error: OttlaError | None = None

        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()
        threading.Thread(target=self._renew_periodically, daemon=True).start()
        with self._changed:
            self._changed.wait_for(lambda: self._lease_ms or self._failure, RETRY_SECONDS)
            if self._lease_ms:
                return
        self.close()
        raise self._failure or self._last_error or TimeoutError("no node responded")

    @classmethod
    def temporary(cls, cluster: Cluster, topic: str, *filters: types.RecordFilter) -> "Worker":
        """Opens a private queue for the topic's new records that match any filter, or for all.

        The cluster deletes the queue a minute after the worker leaves.
        """
        bindings = shares.TopicBindings(topic=topic, filters=filters)
        return cls(cluster, group=f"temporary-{uuid.uuid4().hex}", temporary=[bindings])

    @property
    def address(self) -> str:
        """The node that the worker is connected or connecting to."""
        return self._addresses[0]

    def jobs(self) -> Iterator[shares.SharedJob]:
        """Yields jobs until `stop` or `close` is called."""
        while (job := self.take()) is not None:
            yield job

    def take(self, timeout: float = float("inf")) -> shares.SharedJob | None:
        """Waits for a job. Returns None after `timeout` seconds, or if the worker is stopped."""
        deadline = time.monotonic() + timeout
        with self._changed:
            while not self._is_stopped:
                if self._failure:
                    raise self._failure
                if job := self._start_next():
                    return job
                # Credit is granted only here, so that a busy worker leaves jobs to the others.
                free = self._max_jobs - len(self._leases) - self._credit
                if free > 0:
                    self._credit += free
                    self._requests.put(shares.WorkRequest(add_credit=free))
                left = deadline - time.monotonic()
                if left <= 0:
                    break
                # Bounded, because a signal handler can call `stop` just before the wait starts.
                self._changed.wait(min(left, 1.0))
        return None

    def accept(self, job: shares.SharedJob) -> bool:
        """Marks the job as done."""
        return self._settle(job, shares.VERDICT_ACCEPT)

    def release(self, job: shares.SharedJob, cause: str = "", seconds: float | None = None) -> bool:
        """Retries the job after `seconds` or the queue's backoff. The delivery counts."""
        return self._settle(job, shares.VERDICT_RELEASE, cause, seconds)

    def postpone(self, job: shares.SharedJob, seconds: float) -> bool:
        """Returns the job to the queue for `seconds`. The delivery does not count."""
        return self._settle(job, shares.VERDICT_RETURN, seconds=seconds)

    def reject(self, job: shares.SharedJob, cause: str) -> bool:
        """Makes the job a dead letter."""
        return self._settle(job, shares.VERDICT_REJECT, cause)

    def stop(self) -> None:
        """Ends `jobs`. Running jobs can still be settled. Safe in a signal handler."""
        with self._changed:
            self._is_stopped = True
            self._changed.notify_all()

    def close(self) -> None:
        """Returns unstarted jobs and disconnects. The node releases any other unsettled jobs."""
        self.stop()
        try:
            while not self._failure and (job := self._start_next()):
                if not self.postpone(job, 0):
                    break
        finally:
            with self._changed:
                self._is_closed = True
                self._requests.put(None)
                self._changed.notify_all()
            self._reader.join(ATTEMPT_SECONDS)

    def __enter__(self) -> "Worker":  # noqa: PYI034 (`Self` needs Python 3.11)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _start_next(self) -> shares.SharedJob | None:
        with self._changed:
            for lease in self._leases.values():
                if not lease.is_started:
                    lease.is_started = True
                    return lease.job
        return None

    def _settle(
        self, job: shares.SharedJob, verdict: int, cause: str = "", seconds: float | None = None
    ) -> bool:
        with self._changed:
            lease = next((one for one in self._leases.values() if one.job is job), None)
            if lease is None or lease.is_settling:
                raise ValueError("the job is already settled, or belongs to another worker")
            settlement = lease.settlement(next(self._ids), verdict)
            settlement.cause = cause
            if seconds is not None:
                settlement.pause_ms = round(max(seconds, 0) * 1000)
            lease.is_settling = True
            streams = self._streams
        deadline, backoff, in_doubt = time.monotonic() + RETRY_SECONDS, Backoff(), False
        try:
            while error := self._exchange(settlement, deadline):
                in_doubt |= error.indefinite or streams != self._streams
                is_lost = error.reason == "JOB_NOT_LEASED"
                if not (is_lost or error.retriable or error.indefinite):
                    raise error
                if is_lost or self._is_closed or time.monotonic() >= deadline:
                    # If an earlier attempt succeeded, a repeated settlement finds no lease.
                    outcome = "may not be" if in_doubt else "was not"
                    log.warning("%s %s settled: %s", lease, outcome, error)
                    return False
                backoff.pause(error.retry_after, deadline)
            return True
        finally:
            with self._changed:
                del self._leases[lease.id]
                self._changed.notify_all()

    def _exchange(self, settlement: shares.Settlement, deadline: float) -> OttlaError | None:
        """Sends a settlement, and returns the error of its response."""
        key = settlement.correlation_id
        with self._changed:
            self._unanswered[key] = settlement
            self._requests.put(shares.WorkRequest(settlements=[settlement]))
            self._changed.wait_for(
                lambda: key in self._responses or self._failure or self._is_closed,
                deadline - time.monotonic(),
            )
            self._unanswered.pop(key, None)
            if (settled := self._responses.pop(key, None)) is not None:
                return error_in(settled.error) if settled.HasField("error") else None
            if self._failure:
                raise self._failure
            return OttlaError("UNAVAILABLE", "no node responded", True, True)

    def _renew_periodically(self) -> None:
        with self._changed:
            while not (self._is_closed or self._failure):
                left = self._renew_at - time.monotonic()
                if self._lease_ms and left <= 0:
                    self._renew()
                else:
                    self._changed.wait(left if self._lease_ms else None)

    def _renew(self) -> None:
        self._renew_at = time.monotonic() + self._lease_ms / 1000 / RENEWALS_PER_LEASE
        held = [one for one in self._leases.values() if not one.is_lost]
        if renewals := [one.settlement(one.id, shares.VERDICT_EXTEND) for one in held]:
            self._requests.put(shares.WorkRequest(settlements=renewals))

    def _read(self) -> None:
        """Keeps a stream open to any node, until the worker is closed or fails permanently."""
        backoff = Backoff()
        try:
            while not self._is_closed:
                opened = time.monotonic()
                node = Node(self.address, KEEPALIVE_MS)
                try:
                    self._discover(node)
                    self._stream(node)
                except grpc.RpcError as rpc_error:
                    error = self._last_error = error_of(rpc_error)
                    if not error.retriable and not error.indefinite:
                        raise error from None
                    log.warning("disconnected from %s: %s", self.address, error)
                finally:
                    self._requests.put(None)
                    node.channel.close()
                self._addresses.rotate(-1)
                if time.monotonic() - opened > ATTEMPT_SECONDS:
                    backoff = Backoff()
                if not self._is_closed:
                    backoff.pause()
        except Exception as failure:  # noqa: BLE001 (raised again in the caller's thread)
            with self._changed:
                self._failure = failure
                self._changed.notify_all()

    def _discover(self, node: Node) -> None:
        """Learns the other nodes. Unlike a stream, this call times out if the node is frozen."""
        # An empty list would return every topic.
        request = metadata.GetMetadataRequest(topics=[self._start.group])
        for found in node.metadata.GetMetadata(request, timeout=ATTEMPT_SECONDS).metadata.nodes:
            address = f"{found.endpoint.host}:{found.endpoint.port}"
            if address not in self._addresses:
                self._addresses.append(address)

    def _stream(self, node: Node) -> None:
        with self._changed:
            if self._is_closed:
                return
            self._requests, self._credit = queue.SimpleQueue(), 0
            self._streams += 1
            unanswered = self._unanswered.values()
            self._requests.put(shares.WorkRequest(start=self._start, settlements=unanswered))
            self._changed.notify_all()
        for response in node.shares.Work(iter(self._requests.get, None), metadata=HEADERS):
            with self._changed:
                self._receive(response)
                self._changed.notify_all()

    def _receive(self, response: shares.WorkResponse) -> None:
        if response.lease_ms:
            # On a new stream, the renewal also takes over the leases of the previous one.
            self._lease_ms = response.lease_ms
            self._renew()
        for job in response.jobs:
            self._credit -= 1
            lease_id = next(self._ids)
            self._leases[lease_id] = Lease(job, lease_id)
        for settled in response.settled:
            if self._unanswered.pop(settled.correlation_id, None) is not None:
                self._responses[settled.correlation_id] = settled
            elif settled.HasField("error") and (lease := self._leases.get(settled.correlation_id)):
                self._renewal_failed(lease, error_in(settled.error))

    def _renewal_failed(self, lease: Lease, error: OttlaError) -> None:
        # A renewal can arrive after the job's settlement.
        if lease.is_settling:
            return
        log.warning("cannot renew the lease of %s: %s", lease, error)
        if error.reason == "JOB_NOT_LEASED":
            lease.is_lost = True
            if not lease.is_started:
                del self._leases[lease.id]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--bootstrap", default=BOOTSTRAP)
    parser.add_argument("--group", help="the queue; default: the topic's name")
    parser.add_argument("topic", nargs="?", help="default: the queue's topics")
    args = parser.parse_args()
    if not (args.topic or args.group):
        parser.error("name a topic or a --group")
    with Worker(Cluster(args.bootstrap), args.topic, args.group) as worker:
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: worker.stop())
        for job in worker.jobs():
            try:
                value = job.record.value.decode()
            except UnicodeDecodeError as error:
                worker.reject(job, str(error))
                continue
            print(json.dumps({"value": value, "deliveries": job.deliveries}), flush=True)
            worker.accept(job)


if __name__ == "__main__":
    main()
