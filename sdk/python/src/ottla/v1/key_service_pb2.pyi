# mypy: ignore-errors
from ottla.v1 import error_pb2 as _error_pb2
from ottla.v1 import log_service_pb2 as _log_service_pb2
from ottla.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AppendRequest(_message.Message):
    __slots__ = ("topic", "topic_id", "partition", "records", "conditions", "expected_end", "producer", "any_node")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    CONDITIONS_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_END_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_FIELD_NUMBER: _ClassVar[int]
    ANY_NODE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: bytes
    partition: int
    records: _containers.RepeatedCompositeFieldContainer[_types_pb2.Record]
    conditions: _containers.RepeatedCompositeFieldContainer[KeyCondition]
    expected_end: int
    producer: _log_service_pb2.ProducerPlace
    any_node: bool
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., records: _Optional[_Iterable[_Union[_types_pb2.Record, _Mapping]]] = ..., conditions: _Optional[_Iterable[_Union[KeyCondition, _Mapping]]] = ..., expected_end: _Optional[int] = ..., producer: _Optional[_Union[_log_service_pb2.ProducerPlace, _Mapping]] = ..., any_node: bool = ...) -> None: ...

class KeyCondition(_message.Message):
    __slots__ = ("key", "version")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    version: int
    def __init__(self, key: _Optional[bytes] = ..., version: _Optional[int] = ...) -> None: ...

class AppendResponse(_message.Message):
    __slots__ = ("header", "partition", "base_offset", "throttle_ms", "topic_id")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    BASE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    THROTTLE_MS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    partition: int
    base_offset: int
    throttle_ms: int
    topic_id: bytes
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., partition: _Optional[int] = ..., base_offset: _Optional[int] = ..., throttle_ms: _Optional[int] = ..., topic_id: _Optional[bytes] = ...) -> None: ...

class AppendManyRequest(_message.Message):
    __slots__ = ("appends",)
    APPENDS_FIELD_NUMBER: _ClassVar[int]
    appends: _containers.RepeatedCompositeFieldContainer[AppendRequest]
    def __init__(self, appends: _Optional[_Iterable[_Union[AppendRequest, _Mapping]]] = ...) -> None: ...

class AppendManyResponse(_message.Message):
    __slots__ = ("header", "results")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    results: _containers.RepeatedCompositeFieldContainer[AppendResult]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., results: _Optional[_Iterable[_Union[AppendResult, _Mapping]]] = ...) -> None: ...

class AppendResult(_message.Message):
    __slots__ = ("response", "error")
    RESPONSE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    response: AppendResponse
    error: _error_pb2.Error
    def __init__(self, response: _Optional[_Union[AppendResponse, _Mapping]] = ..., error: _Optional[_Union[_error_pb2.Error, _Mapping]] = ...) -> None: ...

class ReadKeyRequest(_message.Message):
    __slots__ = ("topic", "topic_id", "key", "oldest_first", "from_offset", "max_records", "any_node")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    OLDEST_FIRST_FIELD_NUMBER: _ClassVar[int]
    FROM_OFFSET_FIELD_NUMBER: _ClassVar[int]
    MAX_RECORDS_FIELD_NUMBER: _ClassVar[int]
    ANY_NODE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: bytes
    key: bytes
    oldest_first: bool
    from_offset: int
    max_records: int
    any_node: bool
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., key: _Optional[bytes] = ..., oldest_first: bool = ..., from_offset: _Optional[int] = ..., max_records: _Optional[int] = ..., any_node: bool = ...) -> None: ...

class ReadKeyResponse(_message.Message):
    __slots__ = ("header", "topic_id", "partition", "version", "records", "next_offset", "throttle_ms", "cleaned_offset")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    THROTTLE_MS_FIELD_NUMBER: _ClassVar[int]
    CLEANED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topic_id: bytes
    partition: int
    version: int
    records: _containers.RepeatedCompositeFieldContainer[_types_pb2.ConsumedRecord]
    next_offset: int
    throttle_ms: int
    cleaned_offset: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., version: _Optional[int] = ..., records: _Optional[_Iterable[_Union[_types_pb2.ConsumedRecord, _Mapping]]] = ..., next_offset: _Optional[int] = ..., throttle_ms: _Optional[int] = ..., cleaned_offset: _Optional[int] = ...) -> None: ...

class DescribeKeyIndexRequest(_message.Message):
    __slots__ = ("topic", "topic_id", "partition", "transactions_only")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONS_ONLY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: bytes
    partition: int
    transactions_only: bool
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., transactions_only: bool = ...) -> None: ...

class DescribeKeyIndexResponse(_message.Message):
    __slots__ = ("header", "disk_bytes", "misplaced_offset", "last_transaction_ms")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    MISPLACED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_TRANSACTION_MS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    disk_bytes: int
    misplaced_offset: int
    last_transaction_ms: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., disk_bytes: _Optional[int] = ..., misplaced_offset: _Optional[int] = ..., last_transaction_ms: _Optional[int] = ...) -> None: ...
