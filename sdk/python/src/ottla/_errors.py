"""Errors, and their decoding from gRPC."""

from collections.abc import Mapping
from typing import ClassVar

import grpc
from google.rpc import error_details_pb2, status_pb2  # type: ignore[import-untyped]

from .v1 import error_pb2


class OttlaError(Exception):
    """The base class of all errors of the cluster and the network.

    Attributes:
        reason: A stable name, such as `NOT_ENOUGH_REPLICAS`.
        retriable: The same call may succeed later. The client has already retried it.
        indefinite: The operation may have taken effect. If false, it certainly has not.
        metadata: Details that depend on the reason.
    """

    _reasons: ClassVar[tuple[str, ...]] = ("INTERNAL",)

    def __init__(
        self,
        message: str,
        *,
        reason: str = "",
        retriable: bool = False,
        indefinite: bool = False,
        metadata: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(message)
        self.reason = reason or self._reasons[0]
        self.retriable = retriable
        self.indefinite = indefinite
        self.metadata = dict(metadata or {})
        self.retry_after = 0.0

    def __str__(self) -> str:
        return f"{self.reason}: {self.args[0]}"


class UnavailableError(OttlaError):
    """No response arrived: the connection failed or timed out."""

    _reasons = ("UNAVAILABLE",)


class DeadlineExceededError(OttlaError):
    """Retries did not succeed in time. `__cause__` is the last error."""

    _reasons = ("DEADLINE_EXCEEDED",)


class ClosedError(OttlaError):
    """The client, producer, consumer or worker was closed."""

    _reasons = ("CLOSED",)


class AuthenticationError(OttlaError):
    """The password, token or certificate was rejected."""

    _reasons = ("AUTHENTICATION_FAILED",)


class AccessDeniedError(OttlaError):
    """No ACL allows the operation."""

    _reasons = ("ACCESS_DENIED",)


class InvalidRequestError(OttlaError):
    """An argument or a record is invalid."""

    _reasons = (
        "INVALID_REQUEST",
        "INVALID_CONFIG",
        "INVALID_PARTITIONS",
        "INVALID_RECORD",
        "INVALID_REPLICATION_FACTOR",
        "INVALID_SUBSCRIPTION",
        "INVALID_TIMESTAMP",
        "INVALID_TOPIC_NAME",
        "INVALID_TRANSACTION_TIMEOUT",
    )


class NotFoundError(OttlaError):
    """The topic, partition, group or queue does not exist."""

    _reasons = ("UNKNOWN_TOPIC", "UNKNOWN_PARTITION", "UNKNOWN_GROUP")


class AlreadyExistsError(OttlaError):
    """A topic has this name."""

    _reasons = ("TOPIC_ALREADY_EXISTS",)


class ConflictError(OttlaError):
    """A condition of an append did not hold, so nothing was written.

    Attributes:
        key: The first key with another version, or None if the partition has another end.
    """

    _reasons = ("CONDITION_FAILED",)
    key: bytes | None = None

    @property
    def current_version(self) -> int | None:
        """The version of `key`, or None if it has no record."""
        return int(text) if (text := self.metadata.get("current_version")) else None

    @property
    def current_end(self) -> int | None:
        """The end of the partition, if `expected_end` did not hold."""
        return int(text) if (text := self.metadata.get("current_end")) else None


class RecordTooLargeError(OttlaError):
    """The record exceeds the topic's `max.message.bytes`."""

    _reasons = ("RECORD_TOO_LARGE",)


class OffsetOutOfRangeError(OttlaError):
    """The offset was deleted or never existed. `metadata` has the valid range."""

    _reasons = ("OFFSET_OUT_OF_RANGE",)


class PartitionsLostError(OttlaError):
    """Partitions moved to another member, which gets their uncommitted records again."""

    _reasons = ("UNKNOWN_MEMBER", "FENCED_MEMBER_EPOCH")


class FencedError(OttlaError):
    """Another client has taken over the transactional id or the instance id."""

    _reasons = ("PRODUCER_FENCED", "FENCED_INSTANCE")


class LeaseLostError(OttlaError):
    """The job's lease has ended, so the job may run again."""

    _reasons = ("JOB_NOT_LEASED",)


_BY_REASON = {reason: kind for kind in OttlaError.__subclasses__() for reason in kind._reasons}

_TRANSIENT_CODES = ("UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "UNKNOWN", "INTERNAL")


def from_status(failure: grpc.RpcError) -> OttlaError:
    info, retry = error_details_pb2.ErrorInfo(), error_details_pb2.RetryInfo()
    for trailer in failure.trailing_metadata() or ():
        if trailer.key == "grpc-status-details-bin":
            for detail in status_pb2.Status.FromString(trailer.value).details:
                _ = detail.Unpack(info) or detail.Unpack(retry)
    code, message = failure.code().name, failure.details() or ""
    if info.domain != "ottla.v1":
        if code in _TRANSIENT_CODES:
            return UnavailableError(message, retriable=True, indefinite=True)
        return OttlaError(message, reason=code, indefinite=True)
    metadata = dict(info.metadata)
    error = _BY_REASON.get(info.reason, OttlaError)(
        message.removeprefix(f"{info.reason}: "),
        reason=info.reason,
        retriable=metadata.pop("retriable", "") == "true",
        indefinite=metadata.pop("indefinite", "") != "false",
        metadata=metadata,
    )
    error.retry_after = retry.retry_delay.ToMilliseconds() / 1000
    return error


def from_message(error: error_pb2.Error) -> OttlaError:
    known = error_pb2.ErrorReason.DESCRIPTOR.values_by_number.get(error.reason)
    reason = known.name.removeprefix("ERROR_REASON_") if known else "UNSPECIFIED"
    return _BY_REASON.get(reason, OttlaError)(
        error.message,
        reason=reason,
        retriable=error.retriable,
        indefinite=error.indefinite,
        metadata=error.metadata,
    )
