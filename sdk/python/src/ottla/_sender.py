"""Writes one batch idempotently."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from ._cluster import Cluster
from ._delivery import PendingRecord
from ._errors import OttlaError
from ._record_batch import BatchEncoder
from .v1.log_service_pb2 import ProduceRequest, ProduceResponse, ProducerPlace
from .v1.producer_service_pb2 import InitProducerIdRequest, InitProducerIdResponse

# One record may be the cause, so the batch is split.
RECORD_ERRORS = ("RECORD_TOO_LARGE", "INVALID_RECORD", "INVALID_TIMESTAMP")

MAX_EPOCH = 32_767


class TopicRecreated(Exception):
    """The records that have no result yet need partitions of the new topic."""


@dataclass
class SequenceState:
    """What identifies the next batch of a partition."""

    topic_id: bytes
    place: ProducerPlace | None = None
    needs_own_id: bool = False


@dataclass
class Sender:
    cluster: Cluster
    transactional_id: str
    delivery_timeout: float
    encoder: BatchEncoder | None
    # Takes records, and their first offset or their error.
    complete: Callable[[list[PendingRecord], int | OttlaError], None]
    identity: ProducerPlace | None = None
    first_error: OttlaError | None = None
    _identity_lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def write(self, state: SequenceState, records: list[PendingRecord]) -> None:
        deadline = records[0].admitted_at + self.delivery_timeout
        try:
            if self.transactional_id and self.first_error:
                raise OttlaError(
                    f"an earlier write failed: {self.first_error}", reason="TRANSACTION_ABORTED"
                )
            place = state.place = state.place or await self._first_place(state, deadline)
            request = self._request(state.topic_id, place, records)
            route = self.cluster.leader(request.topic, request.partition, state.topic_id)
            response = await self.cluster.call(request, ProduceResponse, route, deadline=deadline)
        except OttlaError as error:
            return await self._on_error(state, records, error.with_traceback(None))
        place.base_sequence = (place.base_sequence + len(records)) % 2**31
        if response.throttle_ms:
            await asyncio.sleep(response.throttle_ms / 1000)
        self.complete(records, response.base_offset)

    def _request(
        self, topic_id: bytes, place: ProducerPlace, records: list[PendingRecord]
    ) -> ProduceRequest:
        request = ProduceRequest(
            topic=records[0].topic,
            topic_id=topic_id,
            partition=records[0].partition,
            transactional_id=self.transactional_id,
        )
        if self.encoder:
            request.record_batch = self.encoder.encode(records, place)
            return request
        request.producer.CopyFrom(place)
        add = request.records.records.add
        for it in records:
            add(key=it.key, value=it.value, headers=it.headers, timestamp_ms=it.timestamp_ms)
        return request

    async def _on_error(
        self, state: SequenceState, records: list[PendingRecord], error: OttlaError
    ) -> None:
        error.indefinite &= state.place is not None
        if "topic_id_now" in error.metadata and not error.indefinite:
            raise TopicRecreated
        is_out_of_step = error.reason in ("OUT_OF_ORDER_SEQUENCE", "INVALID_PRODUCER_EPOCH")
        if state.place and not self.transactional_id and (error.indefinite or is_out_of_step):
            # A new epoch keeps the abandoned batch from being written after later ones.
            state.place.producer_epoch += 1
            state.place.base_sequence = 0
            if is_out_of_step or state.place.producer_epoch > MAX_EPOCH:
                state.place, state.needs_own_id = None, True
            if not error.indefinite:
                return await self.write(state, records)
        if error.reason not in RECORD_ERRORS or error.indefinite or len(records) == 1:
            return self.complete(records, error)
        for half in records[: len(records) // 2], records[len(records) // 2 :]:
            await self.write(state, half)

    async def _first_place(self, state: SequenceState, deadline: float) -> ProducerPlace:
        async with self._identity_lock:
            if not self.identity or state.needs_own_id:
                new = await self.cluster.call(
                    InitProducerIdRequest(), InitProducerIdResponse, deadline=deadline
                )
                self.identity = ProducerPlace(
                    producer_id=new.producer_id, producer_epoch=new.producer_epoch
                )
            return ProducerPlace(
                producer_id=self.identity.producer_id, producer_epoch=self.identity.producer_epoch
            )
