"""The client of Ottla. Start with `Client` or `AsyncClient`."""

from ._admin import QueueOptions
from ._asyncio import AsyncClient, AsyncConsumer, AsyncJob, AsyncProducer, AsyncWorker
from ._asyncio_keys import AsyncKeyedTopic
from ._base import reload_environment
from ._delivery import Delivery, SendOptions
from ._errors import (
    AccessDeniedError,
    AlreadyExistsError,
    AuthenticationError,
    ClosedError,
    ConflictError,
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
from ._job import Postpone, Reject
from ._partitioner import partition_for_key
from ._serializers import JsonSerializer, PydanticSerializer, Serializer
from ._sync import Client, Consumer, Job, Producer, Worker
from ._sync_keys import KeyedTopic
from ._transport import Credentials
from ._types import (
    Appended,
    Data,
    Filter,
    Headers,
    Position,
    ProducerRecord,
    Record,
    TopicPartition,
)

__all__ = [
    "AccessDeniedError",
    "AlreadyExistsError",
    "Appended",
    "AsyncClient",
    "AsyncConsumer",
    "AsyncJob",
    "AsyncKeyedTopic",
    "AsyncProducer",
    "AsyncWorker",
    "AuthenticationError",
    "Client",
    "ClosedError",
    "ConflictError",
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
    "JsonSerializer",
    "KeyedTopic",
    "LeaseLostError",
    "NotFoundError",
    "OffsetOutOfRangeError",
    "OttlaError",
    "PartitionsLostError",
    "Position",
    "Postpone",
    "Producer",
    "ProducerRecord",
    "PydanticSerializer",
    "QueueOptions",
    "Record",
    "RecordTooLargeError",
    "Reject",
    "SendOptions",
    "Serializer",
    "TopicPartition",
    "UnavailableError",
    "Worker",
    "partition_for_key",
    "reload_environment",
]
