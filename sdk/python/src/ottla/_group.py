"""The requests of a group member: heartbeats and offsets."""

import asyncio
import math
import uuid
from collections.abc import Callable, Iterable
from typing import NamedTuple

from ._clock import monotonic, now_ms
from ._cluster import Cluster, backoff
from ._errors import NotFoundError, OttlaError, PartitionsLostError
from ._membership import Heartbeat, Membership, Rejection
from ._promise import log, wait_for_event
from ._types import TopicPartition
from .v1 import group_service_pb2 as wire

MAX_OFFSETS_PER_COMMIT = 2_000

# Milliseconds.
SESSION_TIMEOUTS = range(4_000, 1_800_001)


class Partition(NamedTuple):
    topic: str
    topic_id: bytes
    number: int

    @property
    def name(self) -> TopicPartition:
        return TopicPartition(self.topic, self.number)

    def __str__(self) -> str:
        return f"{self.topic}-{self.number}"


def _encode(partitions: Iterable[Partition]) -> list[wire.TopicPartitions]:
    by_topic: dict[bytes, list[int]] = {}
    for it in partitions:
        by_topic.setdefault(it.topic_id, []).append(it.number)
    return [wire.TopicPartitions(topic_id=id_, partitions=it) for id_, it in by_topic.items()]


class Group:
    def __init__(
        self, cluster: Cluster, join: wire.HeartbeatRequest, on_change: Callable[[], None]
    ) -> None:
        self.state: Membership[Partition] = Membership()
        self.join = join
        self._cluster, self._on_change = cluster, on_change
        self._route = cluster.coordinator(join.group)
        self._wake = asyncio.Event()
        self._lease_ms = math.inf
        # From the last commit. It saves the next one a round trip.
        self._commit_token = 0

    def changed(self) -> None:
        """Must follow each event of `state`."""
        self._on_change()
        self._wake.set()

    async def run(self) -> None:
        """Sends heartbeats until the member has left. Fails if it is rejected permanently."""
        self.join.member_id = str(uuid.uuid4())
        state, pauses, failed_at = self.state, backoff(), 0.0
        while state.phase != "ended":
            if not (heartbeat := state.poll(now_ms())):
                await wait_for_event(
                    self._wake, state.deadline and (state.deadline - now_ms()) / 1000
                )
                continue
            try:
                await self._send(heartbeat, failed_at)
                pauses = backoff()
            except OttlaError as error:
                log.info("a heartbeat in group %s failed: %s", self.join.group, error)
                self._cluster.last_error = str(error)
                pause, failed_at = 1000 * max(next(pauses), error.retry_after), monotonic()
                if rejection := _rejection(error):
                    state.on_rejected(now_ms(), rejection, pause)
                else:
                    state.on_no_response(now_ms(), pause)
                if state.is_rejected:
                    raise
            finally:
                self.changed()

    async def watch_session(self) -> None:
        """Reports why the session has expired, and extends a default one that is too short."""
        join, state, cluster = self.join, self.state, self._cluster
        is_default, warn_at = not join.session_timeout_ms, monotonic() + cluster.timeout
        while True:
            before = now_ms()
            await asyncio.sleep(1)
            if (blocked := now_ms() - before) > self._lease_ms:
                log.warning(
                    "the process was blocked for %.0f s, so its session in group %s may have expired: "
                    "avoid calls that hold the GIL, or raise session_timeout",
                    blocked / 1000,
                    join.group,
                )
                # Otherwise the member would get the same record again, indefinitely.
                if is_default and blocked < join.rebalance_timeout_ms:
                    needed = min(
                        round(2 * blocked), join.rebalance_timeout_ms, SESSION_TIMEOUTS[-1]
                    )
                    join.session_timeout_ms = max(
                        needed, join.session_timeout_ms, SESSION_TIMEOUTS[0]
                    )
            elif now_ms() > state.lease and state.phase not in ("idle", "ended"):
                if monotonic() < warn_at:
                    continue
                log.warning("no session in group %s: %s", join.group, cluster.last_error)
            warn_at = monotonic() + cluster.timeout

    async def _send(self, heartbeat: Heartbeat[Partition], since: float) -> None:
        join = self.join
        join.sequence += 1
        request = wire.HeartbeatRequest(
            group=join.group,
            member_id=join.member_id,
            member_epoch=heartbeat.epoch,
            sequence=join.sequence,
            session_timeout_ms=join.session_timeout_ms,
        )
        if not heartbeat.epoch:
            request.CopyFrom(join)
        if heartbeat.has_subscription:
            request.subscription.CopyFrom(join.subscription)
        if heartbeat.owned is not None:
            request.owned.CopyFrom(wire.OwnedPartitions(topics=_encode(heartbeat.owned)))
        if heartbeat.is_leaving:
            setattr(request, "pause" if join.instance_id else "leave", True)
        elif not heartbeat.epoch:
            request.fencing_token = 0
        response = await self._attempt(request, await self._route(since))
        assigned = {
            Partition(it.topic, it.topic_id, number)
            for it in response.assignment.topics
            for number in it.partitions
        }
        self._lease_ms = response.session_timeout_ms
        self.state.on_response(
            now_ms(),
            response.member_epoch,
            response.heartbeat_interval_ms,
            response.session_timeout_ms,
            assigned if response.HasField("assignment") else None,
        )

    async def _attempt(
        self, request: wire.HeartbeatRequest, address: str
    ) -> wire.HeartbeatResponse:
        """Repeats a heartbeat only for a fencing token, because a retry has other contents."""
        deadline = monotonic() + self._cluster.timeout
        while True:
            try:
                return await self._cluster.send_routed(
                    address, request, wire.HeartbeatResponse, self._route, deadline
                )
            except OttlaError as error:
                if "fencing_token" not in error.metadata:
                    raise
                request.fencing_token = int(error.metadata["fencing_token"])

    async def committed(self, partition: Partition) -> wire.FetchOffsetsResponse:
        """Waits until no open transaction can change the offset."""
        request = wire.FetchOffsetsRequest(group=self.join.group, partitions=_encode([partition]))
        pauses = backoff()
        while (
            found := await self._cluster.call(request, wire.FetchOffsetsResponse, self._route)
        ).unstable:
            await asyncio.sleep(next(pauses))
        return found

    async def commit(
        self,
        offsets: dict[Partition, int],
        is_owner: Callable[[], bool],
        transaction: wire.TransactionOfProducer | None,
        metadata: str = "",
    ) -> None:
        left, pauses = list(offsets), backoff()
        deadline = monotonic() + self._cluster.timeout
        while left:
            # The coordinator checks the epoch, but not who owns a partition.
            if not is_owner():
                raise PartitionsLostError("the member lost its partitions during a commit")
            request = wire.CommitOffsetsRequest(
                group=self.join.group,
                member_id=self.join.member_id or None,
                member_epoch=self.state.epoch,
                transaction=transaction,
            )
            for it in left[:MAX_OFFSETS_PER_COMMIT]:
                request.offsets.add(
                    topic=it.topic,
                    topic_id=it.topic_id,
                    partition=it.number,
                    offset=offsets[it],
                    metadata=metadata,
                )
            try:
                response = await self._cluster.call_fenced(
                    request,
                    wire.CommitOffsetsResponse,
                    self._route,
                    token=self._commit_token,
                    deadline=deadline,
                    final=["UNKNOWN_PARTITION"],
                )
                self._commit_token = response.fencing_token
                del left[:MAX_OFFSETS_PER_COMMIT]
            except OttlaError as error:
                if error.reason == "UNKNOWN_PARTITION":
                    existing = [await self._topic_id(name) for name in {it.topic for it in left}]
                    left = [it for it in left if it.topic_id in existing]
                elif error.reason != "STALE_MEMBER_EPOCH":
                    raise
                await asyncio.sleep(next(pauses))

    async def _topic_id(self, name: str) -> bytes | None:
        try:
            return (await self._cluster.describe_topic(name)).topic.topic_id
        except NotFoundError:
            return None


def _rejection(error: OttlaError) -> Rejection | None:
    if isinstance(error, PartitionsLostError):
        return "fenced"
    if error.reason == "UNRELEASED_INSTANCE":
        return "instance_in_use"
    return None if error.retriable else "fatal"
