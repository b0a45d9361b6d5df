# mypy: ignore-errors
from ottla.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class VerifyBucketRequest(_message.Message):
    __slots__ = ("topic", "partition", "offset", "deep")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    DEEP_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    deep: bool
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., deep: bool = ...) -> None: ...

class VerifyBucketResponse(_message.Message):
    __slots__ = ("header", "objects", "bytes", "problems", "resume_offset")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    RESUME_OFFSET_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    objects: int
    bytes: int
    problems: _containers.RepeatedScalarFieldContainer[str]
    resume_offset: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., objects: _Optional[int] = ..., bytes: _Optional[int] = ..., problems: _Optional[_Iterable[str]] = ..., resume_offset: _Optional[int] = ...) -> None: ...

class RestoreClusterRequest(_message.Message):
    __slots__ = ("validate_only", "force", "as_of_ms", "skip_pending")
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    AS_OF_MS_FIELD_NUMBER: _ClassVar[int]
    SKIP_PENDING_FIELD_NUMBER: _ClassVar[int]
    validate_only: bool
    force: bool
    as_of_ms: int
    skip_pending: bool
    def __init__(self, validate_only: bool = ..., force: bool = ..., as_of_ms: _Optional[int] = ..., skip_pending: bool = ...) -> None: ...

class RestoreClusterResponse(_message.Message):
    __slots__ = ("header", "source_cluster_id", "catalog_time_ms", "topics", "record_bytes", "users", "acls", "groups", "queues", "not_restored", "pending_partitions")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    SOURCE_CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    CATALOG_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    RECORD_BYTES_FIELD_NUMBER: _ClassVar[int]
    USERS_FIELD_NUMBER: _ClassVar[int]
    ACLS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    NOT_RESTORED_FIELD_NUMBER: _ClassVar[int]
    PENDING_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    source_cluster_id: str
    catalog_time_ms: int
    topics: int
    record_bytes: int
    users: int
    acls: int
    groups: int
    queues: int
    not_restored: _containers.RepeatedScalarFieldContainer[str]
    pending_partitions: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., source_cluster_id: _Optional[str] = ..., catalog_time_ms: _Optional[int] = ..., topics: _Optional[int] = ..., record_bytes: _Optional[int] = ..., users: _Optional[int] = ..., acls: _Optional[int] = ..., groups: _Optional[int] = ..., queues: _Optional[int] = ..., not_restored: _Optional[_Iterable[str]] = ..., pending_partitions: _Optional[int] = ...) -> None: ...

class RestoreBucketTopicRequest(_message.Message):
    __slots__ = ("topic", "new_name", "as_of_ms", "validate_only", "partition")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NEW_NAME_FIELD_NUMBER: _ClassVar[int]
    AS_OF_MS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    new_name: str
    as_of_ms: int
    validate_only: bool
    partition: int
    def __init__(self, topic: _Optional[str] = ..., new_name: _Optional[str] = ..., as_of_ms: _Optional[int] = ..., validate_only: bool = ..., partition: _Optional[int] = ...) -> None: ...

class RestoreBucketTopicResponse(_message.Message):
    __slots__ = ("header", "catalog_time_ms", "record_bytes", "not_restored", "resume_partition")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CATALOG_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    RECORD_BYTES_FIELD_NUMBER: _ClassVar[int]
    NOT_RESTORED_FIELD_NUMBER: _ClassVar[int]
    RESUME_PARTITION_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    catalog_time_ms: int
    record_bytes: int
    not_restored: _containers.RepeatedScalarFieldContainer[str]
    resume_partition: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., catalog_time_ms: _Optional[int] = ..., record_bytes: _Optional[int] = ..., not_restored: _Optional[_Iterable[str]] = ..., resume_partition: _Optional[int] = ...) -> None: ...

class FlushBucketRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class FlushBucketResponse(_message.Message):
    __slots__ = ("header", "incomplete")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    incomplete: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., incomplete: _Optional[_Iterable[str]] = ...) -> None: ...

class DescribeRecoveryPointRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeRecoveryPointResponse(_message.Message):
    __slots__ = ("header", "catalog_time_ms", "earliest_time_ms", "partitions", "queues", "positions_time_ms", "problems")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CATALOG_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    EARLIEST_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    catalog_time_ms: int
    earliest_time_ms: int
    partitions: _containers.RepeatedCompositeFieldContainer[RestorablePartition]
    queues: int
    positions_time_ms: int
    problems: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., catalog_time_ms: _Optional[int] = ..., earliest_time_ms: _Optional[int] = ..., partitions: _Optional[_Iterable[_Union[RestorablePartition, _Mapping]]] = ..., queues: _Optional[int] = ..., positions_time_ms: _Optional[int] = ..., problems: _Optional[_Iterable[str]] = ...) -> None: ...

class RestorablePartition(_message.Message):
    __slots__ = ("topic", "partition", "end_offset", "group_offsets")
    class GroupOffsetsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    GROUP_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    end_offset: int
    group_offsets: _containers.ScalarMap[str, int]
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., end_offset: _Optional[int] = ..., group_offsets: _Optional[_Mapping[str, int]] = ...) -> None: ...
