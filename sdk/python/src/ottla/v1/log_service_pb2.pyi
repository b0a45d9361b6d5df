# mypy: ignore-errors
from ottla.v1 import error_pb2 as _error_pb2
from ottla.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Acks(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACKS_UNSPECIFIED: _ClassVar[Acks]
    ACKS_NONE: _ClassVar[Acks]
    ACKS_LEADER: _ClassVar[Acks]
    ACKS_ALL: _ClassVar[Acks]

class IsolationLevel(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ISOLATION_LEVEL_UNSPECIFIED: _ClassVar[IsolationLevel]
    ISOLATION_LEVEL_READ_UNCOMMITTED: _ClassVar[IsolationLevel]
    ISOLATION_LEVEL_READ_COMMITTED: _ClassVar[IsolationLevel]

class OffsetPosition(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OFFSET_POSITION_UNSPECIFIED: _ClassVar[OffsetPosition]
    OFFSET_POSITION_EARLIEST: _ClassVar[OffsetPosition]
    OFFSET_POSITION_LATEST: _ClassVar[OffsetPosition]
    OFFSET_POSITION_TIMESTAMP: _ClassVar[OffsetPosition]
    OFFSET_POSITION_OFFSET: _ClassVar[OffsetPosition]
ACKS_UNSPECIFIED: Acks
ACKS_NONE: Acks
ACKS_LEADER: Acks
ACKS_ALL: Acks
ISOLATION_LEVEL_UNSPECIFIED: IsolationLevel
ISOLATION_LEVEL_READ_UNCOMMITTED: IsolationLevel
ISOLATION_LEVEL_READ_COMMITTED: IsolationLevel
OFFSET_POSITION_UNSPECIFIED: OffsetPosition
OFFSET_POSITION_EARLIEST: OffsetPosition
OFFSET_POSITION_LATEST: OffsetPosition
OFFSET_POSITION_TIMESTAMP: OffsetPosition
OFFSET_POSITION_OFFSET: OffsetPosition

class ProduceRequest(_message.Message):
    __slots__ = ("topic", "partition", "acks", "timeout_ms", "records", "record_batch", "trace_parent", "transactional_id", "producer", "topic_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ACKS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    RECORD_BATCH_FIELD_NUMBER: _ClassVar[int]
    TRACE_PARENT_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    acks: Acks
    timeout_ms: int
    records: _types_pb2.RecordSet
    record_batch: bytes
    trace_parent: str
    transactional_id: str
    producer: ProducerPlace
    topic_id: bytes
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., acks: _Optional[_Union[Acks, str]] = ..., timeout_ms: _Optional[int] = ..., records: _Optional[_Union[_types_pb2.RecordSet, _Mapping]] = ..., record_batch: _Optional[bytes] = ..., trace_parent: _Optional[str] = ..., transactional_id: _Optional[str] = ..., producer: _Optional[_Union[ProducerPlace, _Mapping]] = ..., topic_id: _Optional[bytes] = ...) -> None: ...

class ProducerPlace(_message.Message):
    __slots__ = ("producer_id", "producer_epoch", "base_sequence")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    BASE_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    producer_id: int
    producer_epoch: int
    base_sequence: int
    def __init__(self, producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ..., base_sequence: _Optional[int] = ...) -> None: ...

class ProduceResponse(_message.Message):
    __slots__ = ("header", "base_offset", "record_count", "log_end_offset", "leader_epoch", "throttle_ms", "log_append_time_ms")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    BASE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    RECORD_COUNT_FIELD_NUMBER: _ClassVar[int]
    LOG_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    THROTTLE_MS_FIELD_NUMBER: _ClassVar[int]
    LOG_APPEND_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    base_offset: int
    record_count: int
    log_end_offset: int
    leader_epoch: int
    throttle_ms: int
    log_append_time_ms: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., base_offset: _Optional[int] = ..., record_count: _Optional[int] = ..., log_end_offset: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., throttle_ms: _Optional[int] = ..., log_append_time_ms: _Optional[int] = ...) -> None: ...

class ProduceStreamRequest(_message.Message):
    __slots__ = ("correlation_id", "request")
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    correlation_id: int
    request: ProduceRequest
    def __init__(self, correlation_id: _Optional[int] = ..., request: _Optional[_Union[ProduceRequest, _Mapping]] = ...) -> None: ...

class ProduceStreamResponse(_message.Message):
    __slots__ = ("correlation_id", "response", "error")
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    correlation_id: int
    response: ProduceResponse
    error: _error_pb2.Error
    def __init__(self, correlation_id: _Optional[int] = ..., response: _Optional[_Union[ProduceResponse, _Mapping]] = ..., error: _Optional[_Union[_error_pb2.Error, _Mapping]] = ...) -> None: ...

class FetchRequest(_message.Message):
    __slots__ = ("topic", "partition", "offset", "max_bytes", "max_wait_ms", "format", "allow_follower", "topic_id", "isolation", "filter", "max_decoded_bytes", "last_leader_epoch")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    ALLOW_FOLLOWER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    MAX_DECODED_BYTES_FIELD_NUMBER: _ClassVar[int]
    LAST_LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    max_bytes: int
    max_wait_ms: int
    format: _types_pb2.PayloadFormat
    allow_follower: bool
    topic_id: bytes
    isolation: IsolationLevel
    filter: _types_pb2.RecordFilter
    max_decoded_bytes: int
    last_leader_epoch: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., max_bytes: _Optional[int] = ..., max_wait_ms: _Optional[int] = ..., format: _Optional[_Union[_types_pb2.PayloadFormat, str]] = ..., allow_follower: bool = ..., topic_id: _Optional[bytes] = ..., isolation: _Optional[_Union[IsolationLevel, str]] = ..., filter: _Optional[_Union[_types_pb2.RecordFilter, _Mapping]] = ..., max_decoded_bytes: _Optional[int] = ..., last_leader_epoch: _Optional[int] = ...) -> None: ...

class AbortedTransaction(_message.Message):
    __slots__ = ("producer_id", "first_offset", "last_offset")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    producer_id: int
    first_offset: int
    last_offset: int
    def __init__(self, producer_id: _Optional[int] = ..., first_offset: _Optional[int] = ..., last_offset: _Optional[int] = ...) -> None: ...

class FetchResponse(_message.Message):
    __slots__ = ("header", "high_watermark", "log_start_offset", "leader_epoch", "next_offset", "records", "record_batches", "throttle_ms", "last_stable_offset", "aborted", "filtered")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    RECORD_BATCHES_FIELD_NUMBER: _ClassVar[int]
    THROTTLE_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_STABLE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    ABORTED_FIELD_NUMBER: _ClassVar[int]
    FILTERED_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    high_watermark: int
    log_start_offset: int
    leader_epoch: int
    next_offset: int
    records: _types_pb2.ConsumedRecordSet
    record_batches: bytes
    throttle_ms: int
    last_stable_offset: int
    aborted: _containers.RepeatedCompositeFieldContainer[AbortedTransaction]
    filtered: bool
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., high_watermark: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., next_offset: _Optional[int] = ..., records: _Optional[_Union[_types_pb2.ConsumedRecordSet, _Mapping]] = ..., record_batches: _Optional[bytes] = ..., throttle_ms: _Optional[int] = ..., last_stable_offset: _Optional[int] = ..., aborted: _Optional[_Iterable[_Union[AbortedTransaction, _Mapping]]] = ..., filtered: bool = ...) -> None: ...

class ConsumeRequest(_message.Message):
    __slots__ = ("start", "add_credit_records", "add_credit_bytes")
    START_FIELD_NUMBER: _ClassVar[int]
    ADD_CREDIT_RECORDS_FIELD_NUMBER: _ClassVar[int]
    ADD_CREDIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    start: ConsumeStart
    add_credit_records: int
    add_credit_bytes: int
    def __init__(self, start: _Optional[_Union[ConsumeStart, _Mapping]] = ..., add_credit_records: _Optional[int] = ..., add_credit_bytes: _Optional[int] = ...) -> None: ...

class ConsumeStart(_message.Message):
    __slots__ = ("topic", "partition", "offset", "format", "allow_follower", "topic_id", "isolation", "filter", "last_leader_epoch")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    ALLOW_FOLLOWER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    LAST_LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    format: _types_pb2.PayloadFormat
    allow_follower: bool
    topic_id: bytes
    isolation: IsolationLevel
    filter: _types_pb2.RecordFilter
    last_leader_epoch: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., format: _Optional[_Union[_types_pb2.PayloadFormat, str]] = ..., allow_follower: bool = ..., topic_id: _Optional[bytes] = ..., isolation: _Optional[_Union[IsolationLevel, str]] = ..., filter: _Optional[_Union[_types_pb2.RecordFilter, _Mapping]] = ..., last_leader_epoch: _Optional[int] = ...) -> None: ...

class ConsumeResponse(_message.Message):
    __slots__ = ("header", "high_watermark", "log_start_offset", "leader_epoch", "next_offset", "records", "record_batches", "throttle_ms", "last_stable_offset", "aborted", "filtered")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    RECORD_BATCHES_FIELD_NUMBER: _ClassVar[int]
    THROTTLE_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_STABLE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    ABORTED_FIELD_NUMBER: _ClassVar[int]
    FILTERED_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    high_watermark: int
    log_start_offset: int
    leader_epoch: int
    next_offset: int
    records: _types_pb2.ConsumedRecordSet
    record_batches: bytes
    throttle_ms: int
    last_stable_offset: int
    aborted: _containers.RepeatedCompositeFieldContainer[AbortedTransaction]
    filtered: bool
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., high_watermark: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., next_offset: _Optional[int] = ..., records: _Optional[_Union[_types_pb2.ConsumedRecordSet, _Mapping]] = ..., record_batches: _Optional[bytes] = ..., throttle_ms: _Optional[int] = ..., last_stable_offset: _Optional[int] = ..., aborted: _Optional[_Iterable[_Union[AbortedTransaction, _Mapping]]] = ..., filtered: bool = ...) -> None: ...

class SearchRequest(_message.Message):
    __slots__ = ("topic", "partition", "offset", "until", "text", "ignore_case", "most")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    IGNORE_CASE_FIELD_NUMBER: _ClassVar[int]
    MOST_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    until: int
    text: bytes
    ignore_case: bool
    most: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., until: _Optional[int] = ..., text: _Optional[bytes] = ..., ignore_case: bool = ..., most: _Optional[int] = ...) -> None: ...

class SearchResponse(_message.Message):
    __slots__ = ("header", "records", "next_offset", "log_start_offset")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    records: _containers.RepeatedCompositeFieldContainer[_types_pb2.ConsumedRecord]
    next_offset: int
    log_start_offset: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., records: _Optional[_Iterable[_Union[_types_pb2.ConsumedRecord, _Mapping]]] = ..., next_offset: _Optional[int] = ..., log_start_offset: _Optional[int] = ...) -> None: ...

class ListOffsetsRequest(_message.Message):
    __slots__ = ("topic", "partition", "position", "timestamp_ms", "offset", "isolation", "topic_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    position: OffsetPosition
    timestamp_ms: int
    offset: int
    isolation: IsolationLevel
    topic_id: bytes
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., position: _Optional[_Union[OffsetPosition, str]] = ..., timestamp_ms: _Optional[int] = ..., offset: _Optional[int] = ..., isolation: _Optional[_Union[IsolationLevel, str]] = ..., topic_id: _Optional[bytes] = ...) -> None: ...

class ListOffsetsResponse(_message.Message):
    __slots__ = ("header", "offset", "leader_epoch", "timestamp_ms", "high_watermark", "log_bytes")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    offset: int
    leader_epoch: int
    timestamp_ms: int
    high_watermark: int
    log_bytes: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., offset: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., timestamp_ms: _Optional[int] = ..., high_watermark: _Optional[int] = ..., log_bytes: _Optional[int] = ...) -> None: ...

class DescribeLogsRequest(_message.Message):
    __slots__ = ("topics", "since_ms")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    since_ms: int
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., since_ms: _Optional[int] = ...) -> None: ...

class DescribeLogsResponse(_message.Message):
    __slots__ = ("header", "partitions")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    partitions: _containers.RepeatedCompositeFieldContainer[PartitionLog]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., partitions: _Optional[_Iterable[_Union[PartitionLog, _Mapping]]] = ...) -> None: ...

class PartitionLog(_message.Message):
    __slots__ = ("topic", "partition", "log_start_offset", "high_watermark", "log_bytes", "records_since", "tiering", "write_obstacle", "last_stable_offset", "tail_timestamp_ms")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    RECORDS_SINCE_FIELD_NUMBER: _ClassVar[int]
    TIERING_FIELD_NUMBER: _ClassVar[int]
    WRITE_OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    LAST_STABLE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TAIL_TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    log_start_offset: int
    high_watermark: int
    log_bytes: int
    records_since: int
    tiering: PartitionTiering
    write_obstacle: str
    last_stable_offset: int
    tail_timestamp_ms: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., high_watermark: _Optional[int] = ..., log_bytes: _Optional[int] = ..., records_since: _Optional[int] = ..., tiering: _Optional[_Union[PartitionTiering, _Mapping]] = ..., write_obstacle: _Optional[str] = ..., last_stable_offset: _Optional[int] = ..., tail_timestamp_ms: _Optional[int] = ...) -> None: ...

class PartitionTiering(_message.Message):
    __slots__ = ("local_start_offset", "remote_end_offset", "remote_bytes", "remote_objects", "upload_lag_bytes", "upload_lag_ms", "error", "key_id")
    LOCAL_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    REMOTE_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    REMOTE_BYTES_FIELD_NUMBER: _ClassVar[int]
    REMOTE_OBJECTS_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_LAG_BYTES_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_LAG_MS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    local_start_offset: int
    remote_end_offset: int
    remote_bytes: int
    remote_objects: int
    upload_lag_bytes: int
    upload_lag_ms: int
    error: str
    key_id: str
    def __init__(self, local_start_offset: _Optional[int] = ..., remote_end_offset: _Optional[int] = ..., remote_bytes: _Optional[int] = ..., remote_objects: _Optional[int] = ..., upload_lag_bytes: _Optional[int] = ..., upload_lag_ms: _Optional[int] = ..., error: _Optional[str] = ..., key_id: _Optional[str] = ...) -> None: ...

class DeleteRecordsRequest(_message.Message):
    __slots__ = ("topic", "partition", "before_offset", "timeout_ms")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    BEFORE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    before_offset: int
    timeout_ms: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., before_offset: _Optional[int] = ..., timeout_ms: _Optional[int] = ...) -> None: ...

class DeleteRecordsResponse(_message.Message):
    __slots__ = ("header", "low_watermark")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LOW_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    low_watermark: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., low_watermark: _Optional[int] = ...) -> None: ...

class ImportBatchesRequest(_message.Message):
    __slots__ = ("topic", "topic_id", "partition", "log_start_offset", "from_offset", "until_offset", "record_batches")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    FROM_OFFSET_FIELD_NUMBER: _ClassVar[int]
    UNTIL_OFFSET_FIELD_NUMBER: _ClassVar[int]
    RECORD_BATCHES_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: bytes
    partition: int
    log_start_offset: int
    from_offset: int
    until_offset: int
    record_batches: bytes
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., from_offset: _Optional[int] = ..., until_offset: _Optional[int] = ..., record_batches: _Optional[bytes] = ...) -> None: ...

class ImportBatchesResponse(_message.Message):
    __slots__ = ("header", "end_offset")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    end_offset: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., end_offset: _Optional[int] = ...) -> None: ...
