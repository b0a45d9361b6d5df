"""Reads by key and conditional appends."""

import asyncio
from collections.abc import Iterable, Mapping
from typing import NamedTuple, TypeVar

from ._clock import monotonic
from ._cluster import Cluster
from ._errors import ConflictError, OffsetOutOfRangeError, OttlaError
from ._partitioner import partition_for_key
from ._promise import log
from ._sender import MAX_EPOCH
from ._topic_writer import METADATA_MAX_AGE
from ._types import Appended, ProducerRecord, Record, encode, encode_headers
from .v1.key_service_pb2 import AppendRequest, AppendResponse, ReadKeyRequest, ReadKeyResponse
from .v1.log_service_pb2 import ProducerPlace
from .v1.producer_service_pb2 import InitProducerIdRequest, InitProducerIdResponse

Key = bytes | str
# Mappings are invariant in their keys.
K = TypeVar("K", bound=Key)

MAX_PAGE_RECORDS = 1_000


class Page(NamedTuple):
    records: list[Record]
    version: int | None
    next_offset: int | None
    cleaned_offset: int
    is_complete: bool

    def incomplete_error(self) -> OffsetOutOfRangeError:
        return OffsetOutOfRangeError(
            f"the key's history may lack records below offset {self.cleaned_offset}: "
            "start after that, or pass allow_incomplete=True",
            metadata={"cleaned_offset": str(self.cleaned_offset)},
        )


def encode_key(key: Key) -> bytes:
    if (encoded := encode(key)) is None:
        raise TypeError("a key must be bytes or str, not None")
    return encoded


def encode_append(
    records: Iterable[ProducerRecord],
    versions: Mapping[K, int | None] | None,
    end: int | None = None,
    partition: int | None = None,
    default_key: bytes | None = None,
) -> AppendRequest:
    """Runs in the caller's thread, because `records` may be the application's generator."""
    request = AppendRequest(expected_end=end, partition=partition)
    for record in records:
        if not isinstance(record, ProducerRecord):
            raise TypeError(f"expected a ProducerRecord, not {type(record).__name__}")
        request.records.add(
            key=default_key if record.key is None else encode(record.key),
            value=encode(record.value),
            headers=encode_headers(record.headers or ()),
            timestamp_ms=record.timestamp_ms,
        )
    for key, version in (versions or {}).items():
        request.conditions.add(key=encode_key(key), version=version)
    return request


class ProducerPool:
    """Each append has its own epoch, so no sequence depends on the outcome of another append."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._idle: list[ProducerPlace] = []

    async def acquire(self, deadline: float) -> ProducerPlace:
        if self._idle:
            return self._idle.pop()
        try:
            new = await self._cluster.call(
                InitProducerIdRequest(), InitProducerIdResponse, deadline=deadline
            )
        except OttlaError as error:
            error.indefinite = False
            raise
        return ProducerPlace(producer_id=new.producer_id, producer_epoch=new.producer_epoch)

    def release(self, producer: ProducerPlace) -> None:
        if producer.producer_epoch < MAX_EPOCH:
            producer.producer_epoch += 1
            self._idle.append(producer)


class KeysCore:
    def __init__(self, cluster: Cluster, producers: ProducerPool, topic: str) -> None:
        self.cluster, self._producers, self._topic = cluster, producers, topic
        self._topic_id = b""
        self._has_warned = False

    def check_history(self, page: Page, allow_incomplete: bool | None) -> None:
        if page.is_complete or allow_incomplete:
            return
        if allow_incomplete is not None:
            raise page.incomplete_error()
        if not self._has_warned:
            self._has_warned = True
            log.warning("topic %s: %s", self._topic, page.incomplete_error())

    async def get(self, key: Key) -> Record | None:
        page = await self.read(key, None, reverse=True, limit=1)
        return page.records[0] if page.records else None

    async def read(
        self, key: Key, start: int | None, reverse: bool = False, limit: int = MAX_PAGE_RECORDS
    ) -> Page:
        request = ReadKeyRequest(
            topic=self._topic,
            topic_id=self._topic_id,
            key=encode_key(key),
            oldest_first=not reverse,
            from_offset=start,
            max_records=limit,
        )
        route = self.cluster.leader(self._topic, request.key, self._topic_id)
        try:
            page = await self.cluster.call(request, ReadKeyResponse, route)
        except OttlaError as error:
            # An update that fails here has written nothing.
            error.indefinite = False
            raise
        await self._on_response(page)
        return Page(
            [Record(self._topic, page.partition, it) for it in page.records],
            page.version if page.HasField("version") else None,
            page.next_offset if page.HasField("next_offset") else None,
            page.cleaned_offset,
            (0 if reverse else start or 0) >= page.cleaned_offset,
        )

    async def append(self, request: AppendRequest) -> Appended:
        request.topic, request.topic_id = self._topic, self._topic_id
        keys = [it.key for it in request.conditions]
        keys += [it.key for it in request.records if it.HasField("key")]
        if not (request.conditions or request.HasField("partition")):
            await self._pin_partition(request, keys)
        target = request.partition if request.HasField("partition") or not keys else keys[0]
        route = self.cluster.leader(self._topic, target, self._topic_id)
        deadline = monotonic() + self.cluster.timeout
        producer = await self._producers.acquire(deadline)
        request.producer.CopyFrom(producer)
        try:
            response = await self.cluster.call(request, AppendResponse, route, deadline=deadline)
        except ConflictError as conflict:
            current, expected = conflict.metadata.get("current_end", -1), request.expected_end
            if "condition" in conflict.metadata:
                failed = request.conditions[int(conflict.metadata["condition"])]
                conflict.key, current = failed.key, conflict.metadata.get("current_version", -1)
                expected = failed.version if failed.HasField("version") else -1
            # The leader detects an attempt that was written. A delayed one fails too, unless the log
            # has yet to reach what it expects.
            if conflict.indefinite and int(current) < expected:
                raise OttlaError(
                    "an earlier attempt may still be written",
                    reason=conflict.reason,
                    indefinite=True,
                ) from conflict
            conflict.indefinite = False
            raise
        finally:
            self._producers.release(producer)
        await self._on_response(response)
        last_offset = response.base_offset + len(request.records) - 1
        return Appended(response.partition, response.base_offset, last_offset)

    async def _pin_partition(self, request: AppendRequest, keys: list[bytes]) -> None:
        """Without an index the topic may grow, and a retry must not go to another partition."""
        try:
            topic = await self.cluster.topics.get(self._topic, monotonic() - METADATA_MAX_AGE)
        except OttlaError as error:
            error.indefinite = False
            raise
        count = len(topic.partitions)
        # The node rejects an append with several.
        hashed = {partition_for_key(it, count, topic.partitioner) for it in keys}
        if len(partitions := hashed or set(range(count))) == 1:
            request.partition = partitions.pop()

    async def _on_response(self, response: AppendResponse | ReadKeyResponse) -> None:
        self._topic_id = self._topic_id or response.topic_id
        if response.throttle_ms:
            await asyncio.sleep(response.throttle_ms / 1000)
