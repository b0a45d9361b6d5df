"""A record from `send` until its result."""

import time
from collections.abc import Callable, Generator
from operator import index
from typing import Any, TypedDict

from ._errors import OttlaError, RecordTooLargeError
from ._promise import Promise
from ._serializers import Serializer
from ._tracing import context_headers
from ._types import Data, Headers, Position, encode, encode_headers

# Upper bounds of the bytes that framing adds.
RECORD_OVERHEAD = 96
HEADER_OVERHEAD = 64

MAX_RECORD_BYTES = 65 * 1024 * 1024


class SendOptions(TypedDict, total=False):
    """The options of `send`. Durations are in seconds.

    Attributes:
        delay: How long a queue withholds the job.
        priority: 0 to 9, for a queue with priorities.
        job_id: Deduplicates jobs within a queue's repeat window. It is also the default key.
        timeout: How long the call may wait.
    """

    key: Data
    headers: Headers | None
    partition: int | None
    timestamp_ms: int | None
    delay: float | None
    priority: int | None
    job_id: Data
    timeout: float | None


class PendingRecord(Promise[int]):
    """Its result is its offset. Validation happens here, in the caller's thread."""

    __slots__ = (
        "admission",
        "admitted_at",
        "headers",
        "is_awaited",
        "is_reported",
        "key",
        "partition",
        "requested_partition",
        "sequence",
        "size",
        "timeout",
        "timestamp_ms",
        "topic",
        "value",
    )

    # The producer sets these.
    admitted_at: float
    sequence: int
    partition: int

    def __init__(
        self,
        topic: str,
        value: object,
        *,
        serializer: Serializer[Any] | None = None,
        key: Data = None,
        headers: Headers | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        delay: float | None = None,
        priority: int | None = None,
        job_id: Data = None,
        timeout: float | None = None,
    ) -> None:
        Promise.__init__(self)
        if not isinstance(topic, str):
            raise TypeError(f"a topic must be str, not {type(topic).__name__}")
        if serializer and value is not None:
            value = serializer.encode(value)
        self.topic, self.timeout = topic, timeout
        self.is_awaited = self.is_reported = False
        self.value = value if type(value) is bytes else encode(value)
        self.key = key if type(key) is bytes else encode(job_id if key is None else key)
        self.requested_partition = None if partition is None else index(partition)
        self.timestamp_ms = int(time.time() * 1000) if timestamp_ms is None else index(timestamp_ms)
        if not -(2**62) < self.timestamp_ms < 2**62:
            raise ValueError(f"{timestamp_ms} is not a timestamp in milliseconds")
        # Set if the record has to wait for buffer space.
        self.admission: Promise[None] | None = None
        self.size = RECORD_OVERHEAD + len(self.value or b"") + len(self.key or b"")
        self.headers = None
        context = context_headers()
        if headers or context or delay is not None or priority is not None or job_id is not None:
            listed = encode_headers(headers or ()) + encode_headers(
                _job_headers(delay, priority, job_id)
            )
            names = {it["name"] for it in listed}
            self.headers = listed + [
                it for it in encode_headers(context) if it["name"] not in names
            ]
            for header in self.headers:
                self.size += sum(HEADER_OVERHEAD + len(it or b"") for it in header.values())
        if self.size > MAX_RECORD_BYTES:
            raise RecordTooLargeError(f"no topic accepts a record of {self.size} bytes")


def _job_headers(delay: float | None, priority: int | None, job_id: Data) -> dict[str, Data]:
    headers: dict[str, Data] = {}
    if delay is not None:
        headers["ottla-deliver-at"] = str(round((time.time() + max(float(delay), 0)) * 1000))
    if priority is not None:
        if not 0 <= index(priority) <= 9:
            raise ValueError(f"priority must be 0 to 9, not {priority}")
        headers["ottla-priority"] = str(int(priority))
    if job_id is not None:
        headers["ottla-job-id"] = job_id
    return headers


class Delivery:
    """The result of a send: call `result`, or await it.

    A timeout or a cancellation ends only the wait. The record may still be written.
    """

    __slots__ = ("_record",)

    def __init__(self, record: PendingRecord) -> None:
        self._record = record

    def result(self, timeout: float | None = None) -> Position:
        """Waits until all in-sync replicas have the record."""
        record = self._record
        record.is_awaited = True
        try:
            offset = record.result(timeout)
        except OttlaError as error:
            record.is_reported = True
            raise error.with_traceback(None) from error.__cause__
        return Position(record.topic, record.partition, offset)

    def done(self) -> bool:
        return self._record.is_done

    def add_done_callback(self, callback: Callable[["Delivery"], object]) -> None:
        """The callback runs in the client's I/O thread. It may send, but must not wait."""
        self._record.on_done(lambda: callback(self))

    def __await__(self) -> Generator[Any, None, Position]:
        self._record.is_awaited = True
        yield from self._record.wait_async().__await__()
        return self.result()
