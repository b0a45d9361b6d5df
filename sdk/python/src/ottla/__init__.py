"""The client of Ottla. Start with `Client` or `AsyncClient`."""

from ._admin import QueueOptions
from ._asyncio import AsyncClient, AsyncConsumer, AsyncJob, AsyncProducer, AsyncWorker
from ._batch import Delivery
from ._errors import (
    AccessDeniedError,
    AlreadyExistsError,
    AuthenticationError,
    ClosedError,
    DeadlineExceededError,
    FencedError,
    InvalidRequestError,
    LeaseLostError,
    NotFoundError,
    OffsetOutOfRangeError,
    OttlaError,
    PartitionsLostError,
    RecordTooLargeError,
    UnavailableError,
)
from ._partitioner import partition_for_key
from ._sync import Client, Consumer, Job, Producer, Worker
from ._transport import Credentials
from ._types import Data, Filter, Headers, Position, Record, TopicPartition
from ._worker import Postpone, Reject

__all__ = [
    "AccessDeniedError",
    "AlreadyExistsError",
    "AsyncClient",
    "AsyncConsumer",
    "AsyncJob",
    "AsyncProducer",
    "AsyncWorker",
    "AuthenticationError",
    "Client",
    "ClosedError",
    "Consumer",
    "Credentials",
    "Data",
    "DeadlineExceededError",
    "Delivery",
    "FencedError",
    "Filter",
    "Headers",
    "InvalidRequestError",
    "Job",
    "LeaseLostError",
    "NotFoundError",
    "OffsetOutOfRangeError",
    "OttlaError",
    "PartitionsLostError",
    "Position",
    "Postpone",
    "Producer",
    "QueueOptions",
    "Record",
    "RecordTooLargeError",
    "Reject",
    "TopicPartition",
    "UnavailableError",
    "Worker",
    "partition_for_key",
]
