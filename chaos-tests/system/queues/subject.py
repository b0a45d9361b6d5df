"""Ottla's side of a comparison, and the tally of its results."""

import queue
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import grpc
import ottla
from ottla.v1 import log_service_pb2 as log
from ottla.v1 import share_service_pb2 as shares
from ottla.v1 import types_pb2 as types

from system.harness.wait import TIMEOUT

# The minimum share of matches, and of non-matches. Agreement on one outcome alone proves little.
MIN_SHARE = 0.1

MAX_SHOWN = 10


@dataclass
class Tally:
    """The results for pairs of a filter or queue and a message."""

    matches: int = 0
    misses: int = 0
    differences: list[str] = field(default_factory=list)

    def add(
        self, subject: object, messages: Sequence[object], expected: list[int], actual: list[int]
    ) -> None:
        """`expected` and `actual` are the indexes of the messages that were delivered."""
        self.matches += len(expected)
        self.misses += len(messages) - len(expected)
        if len(set(actual)) != len(actual):
            self.differences.append(f"{subject}: Ottla delivered a message twice")
        for index in sorted(set(expected) ^ set(actual)):
            who = "Ottla" if index in actual else "the oracle"
            self.differences.append(f"{subject}: only {who} matches {messages[index]}")

    def check(self) -> None:
        assert not self.differences, "\n".join(self.differences[:MAX_SHOWN])
        assert min(self.matches, self.misses) > MIN_SHARE * (self.matches + self.misses), self


def record(headers: dict[str, str], key: str | None = None, value: str = "") -> types.Record:
    listed = [types.Header(name=name.encode(), value=it.encode()) for name, it in headers.items()]
    encoded = None if key is None else key.encode()
    return types.Record(key=encoded, value=value.encode(), headers=listed)


class Ottla:
    """A single node. Topics have one partition, so a message's offset is its index."""

    def __init__(self, address: str) -> None:
        self.client, self.channel = ottla.Client(address), grpc.insecure_channel(address)

    def rpc(self, kind: str, method: str, response: Any) -> Any:
        """For the calls that pass filters as they are, without a client in between."""
        return getattr(self.channel, kind)(
            f"/ottla.v1.{method}", lambda it: it.SerializeToString(), response.FromString
        )

    def create_topic(self, name: str) -> None:
        self.client.create_topic(name, partitions=1)

    def produce(self, topic: str, records: list[types.Record]) -> None:
        with self.client.producer() as producer:
            for it in records:
                headers = [(header.name.decode(), header.value) for header in it.headers]
                producer.send(
                    topic, it.value, key=it.key if it.HasField("key") else None, headers=headers
                )

    def fetch(self, topic: str, record_filter: types.RecordFilter, end: int) -> list[int]:
        """Returns the matching offsets below `end`."""
        offsets, position = [], 0
        while position < end:
            request = log.FetchRequest(topic=topic, offset=position, filter=record_filter)
            response = self.rpc("unary_unary", "LogService/Fetch", log.FetchResponse)(
                request, timeout=TIMEOUT
            )
            assert response.filtered and response.next_offset > position, response
            offsets += [found.offset for found in response.records.records]
            position = response.next_offset
        return offsets

    def bind(
        self,
        group: str,
        topic: str,
        add: Sequence[types.RecordFilter],
        remove: Sequence[types.RecordFilter] = (),
    ) -> None:
        request = shares.BindShareGroupRequest(group=group, topic=topic, add=add, remove=remove)
        self.rpc("unary_unary", "ShareGroupService/BindShareGroup", shares.BindShareGroupResponse)(
            request, timeout=TIMEOUT
        )

    def jobs_before(self, group: str, end: int) -> list[int]:
        """Returns the offsets that a queue delivers before the job at `end`."""
        requests: queue.SimpleQueue[shares.WorkRequest | None] = queue.SimpleQueue()
        requests.put(shares.WorkRequest(start=shares.WorkStart(group=group), add_credit=2 * end))
        stream = self.rpc("stream_stream", "ShareGroupService/Work", shares.WorkResponse)(
            iter(requests.get, None), timeout=TIMEOUT
        )
        offsets: list[int] = []
        try:
            while end not in offsets:
                offsets += [job.record.offset for job in next(stream).jobs]
        finally:
            requests.put(None)
            stream.cancel()
        offsets.remove(end)
        return offsets
