"""The values that applications pass and receive."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import KW_ONLY, dataclass
from typing import Any, NamedTuple

from ._serializers import Serializer, T
from ._tracing import process_span
from .v1 import types_pb2

Data = bytes | str | None
Headers = Mapping[str, Data] | Sequence[tuple[str, Data]]


class TopicPartition(NamedTuple):
    topic: str
    partition: int


class Position(NamedTuple):
    """Where a record was written."""

    topic: str
    partition: int
    offset: int


class Appended(NamedTuple):
    """Where an append was written. `last_offset` is the new version of its last record's key."""

    partition: int
    base_offset: int
    last_offset: int


@dataclass(frozen=True)
class ProducerRecord:
    """A record to append. A value of `None` is a tombstone."""

    value: Data
    _: KW_ONLY
    key: Data = None
    headers: Headers | None = None
    timestamp_ms: int | None = None


class Record:
    """A record that was read. A null key or value is `None`, which differs from `b""`."""

    __slots__ = ("headers", "key", "offset", "partition", "timestamp_ms", "topic", "value")

    def __init__(self, topic: str, partition: int, record: types_pb2.ConsumedRecord) -> None:
        self.topic = topic
        self.partition = partition
        self.offset = record.offset
        self.timestamp_ms = record.timestamp_ms
        self.key = record.key or (b"" if record.HasField("key") else None)
        self.value = record.value or (b"" if record.HasField("value") else None)
        self.headers: list[tuple[str, bytes | None]] = []
        for header in record.headers or ():
            value = header.value if header.HasField("value") else None
            self.headers.append((header.name.decode(errors="surrogateescape"), value))

    def header(self, name: str) -> bytes | None:
        """Returns the value of the last header with this name."""
        return dict(self.headers).get(name)

    def text(self) -> str:
        """Decodes the value as UTF-8. A null value is empty."""
        return (self.value or b"").decode()

    def json(self) -> Any:
        """Parses the value as JSON."""
        return json.loads(self.text())

    def decode(self, serializer: Serializer[T]) -> T:
        """Deserializes the value, which must not be null."""
        if self.value is None:
            raise ValueError(f"{self!r} has no value")
        return serializer.decode(self.value)

    @contextmanager
    def span(self) -> Iterator[None]:
        """Runs a block in an OpenTelemetry span that continues the producer's trace."""
        with process_span(self.topic, self.partition, self.offset, self.headers):
            yield

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.topic}-{self.partition} at {self.offset}>"


@dataclass(frozen=True, kw_only=True)
class Filter:
    """Selects the records that match every part that is set.

    Attributes:
        key: The exact routing key.
        pattern: An AMQP topic pattern, such as `orders.*.paid`.
        headers: An SNS filter policy on the headers.
        value: An SNS filter policy on the JSON value.
    """

    key: str | None = None
    pattern: str | None = None
    headers: Mapping[str, Any] | None = None
    value: Mapping[str, Any] | None = None


def encode(data: object) -> bytes | None:
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, bytes | bytearray | memoryview):
        return bytes(data)
    if data is not None:
        raise TypeError(f"expected bytes, str or None, not {type(data).__name__}")
    return None


def encode_headers(headers: Headers) -> list[dict[str, bytes | None]]:
    # Slicing rejects an iterator, which a repeated update would find empty.
    pairs = headers.items() if isinstance(headers, Mapping) else headers[:]
    return [
        {"name": it.encode(errors="surrogateescape"), "value": encode(data)} for it, data in pairs
    ]


def encode_filters(filters: Iterable[Filter]) -> list[types_pb2.RecordFilter]:
    """No filter stands for all records."""

    def policy(rules: Mapping[str, Any] | None) -> str:
        return "" if rules is None else json.dumps(rules)

    return [
        types_pb2.RecordFilter(
            key=it.key, pattern=it.pattern, headers=policy(it.headers), value=policy(it.value)
        )
        for it in list(filters) or [Filter()]
    ]


def milliseconds(seconds: float | None) -> int | None:
    return None if seconds is None else max(0, round(seconds * 1000))


def require_positive(**options: float) -> None:
    for name, value in options.items():
        if not value > 0:
            raise ValueError(f"{name} must be positive, not {value}")
