# mypy: ignore-errors
from ottla.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class MirrorState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MIRROR_STATE_UNSPECIFIED: _ClassVar[MirrorState]
    MIRROR_STATE_PROMOTED: _ClassVar[MirrorState]
    MIRROR_STATE_COPYING: _ClassVar[MirrorState]
    MIRROR_STATE_PAUSED: _ClassVar[MirrorState]
    MIRROR_STATE_WAITING: _ClassVar[MirrorState]
    MIRROR_STATE_RETRYING: _ClassVar[MirrorState]
    MIRROR_STATE_STOPPED: _ClassVar[MirrorState]

class RecordComparison(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RECORD_COMPARISON_UNSPECIFIED: _ClassVar[RecordComparison]
    RECORD_COMPARISON_EQUAL: _ClassVar[RecordComparison]
    RECORD_COMPARISON_DIFFERENT: _ClassVar[RecordComparison]
    RECORD_COMPARISON_ONLY_AT_SOURCE: _ClassVar[RecordComparison]
    RECORD_COMPARISON_ONLY_HERE: _ClassVar[RecordComparison]
    RECORD_COMPARISON_PENDING: _ClassVar[RecordComparison]
MIRROR_STATE_UNSPECIFIED: MirrorState
MIRROR_STATE_PROMOTED: MirrorState
MIRROR_STATE_COPYING: MirrorState
MIRROR_STATE_PAUSED: MirrorState
MIRROR_STATE_WAITING: MirrorState
MIRROR_STATE_RETRYING: MirrorState
MIRROR_STATE_STOPPED: MirrorState
RECORD_COMPARISON_UNSPECIFIED: RecordComparison
RECORD_COMPARISON_EQUAL: RecordComparison
RECORD_COMPARISON_DIFFERENT: RecordComparison
RECORD_COMPARISON_ONLY_AT_SOURCE: RecordComparison
RECORD_COMPARISON_ONLY_HERE: RecordComparison
RECORD_COMPARISON_PENDING: RecordComparison

class MirrorSource(_message.Message):
    __slots__ = ("bootstrap_servers", "tls", "tls_ca", "tls_certificate", "tls_key", "sasl_mechanism", "sasl_username", "sasl_password", "oauth_token_url", "oauth_scope")
    BOOTSTRAP_SERVERS_FIELD_NUMBER: _ClassVar[int]
    TLS_FIELD_NUMBER: _ClassVar[int]
    TLS_CA_FIELD_NUMBER: _ClassVar[int]
    TLS_CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    TLS_KEY_FIELD_NUMBER: _ClassVar[int]
    SASL_MECHANISM_FIELD_NUMBER: _ClassVar[int]
    SASL_USERNAME_FIELD_NUMBER: _ClassVar[int]
    SASL_PASSWORD_FIELD_NUMBER: _ClassVar[int]
    OAUTH_TOKEN_URL_FIELD_NUMBER: _ClassVar[int]
    OAUTH_SCOPE_FIELD_NUMBER: _ClassVar[int]
    bootstrap_servers: _containers.RepeatedScalarFieldContainer[str]
    tls: bool
    tls_ca: str
    tls_certificate: str
    tls_key: str
    sasl_mechanism: str
    sasl_username: str
    sasl_password: str
    oauth_token_url: str
    oauth_scope: str
    def __init__(self, bootstrap_servers: _Optional[_Iterable[str]] = ..., tls: bool = ..., tls_ca: _Optional[str] = ..., tls_certificate: _Optional[str] = ..., tls_key: _Optional[str] = ..., sasl_mechanism: _Optional[str] = ..., sasl_username: _Optional[str] = ..., sasl_password: _Optional[str] = ..., oauth_token_url: _Optional[str] = ..., oauth_scope: _Optional[str] = ...) -> None: ...

class MirrorOptions(_message.Message):
    __slots__ = ("topics", "exclude_topics", "groups", "exclude_groups", "bytes_per_second", "acls", "follow_deletes")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    EXCLUDE_TOPICS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    EXCLUDE_GROUPS_FIELD_NUMBER: _ClassVar[int]
    BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    ACLS_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_DELETES_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    exclude_topics: _containers.RepeatedScalarFieldContainer[str]
    groups: _containers.RepeatedScalarFieldContainer[str]
    exclude_groups: _containers.RepeatedScalarFieldContainer[str]
    bytes_per_second: int
    acls: bool
    follow_deletes: bool
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., exclude_topics: _Optional[_Iterable[str]] = ..., groups: _Optional[_Iterable[str]] = ..., exclude_groups: _Optional[_Iterable[str]] = ..., bytes_per_second: _Optional[int] = ..., acls: bool = ..., follow_deletes: bool = ...) -> None: ...

class CreateMirrorRequest(_message.Message):
    __slots__ = ("name", "source", "options", "validate_only", "adopt_topic_ids")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    ADOPT_TOPIC_IDS_FIELD_NUMBER: _ClassVar[int]
    name: str
    source: MirrorSource
    options: MirrorOptions
    validate_only: bool
    adopt_topic_ids: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, name: _Optional[str] = ..., source: _Optional[_Union[MirrorSource, _Mapping]] = ..., options: _Optional[_Union[MirrorOptions, _Mapping]] = ..., validate_only: bool = ..., adopt_topic_ids: _Optional[_Iterable[bytes]] = ...) -> None: ...

class CreateMirrorResponse(_message.Message):
    __slots__ = ("header", "check")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    check: MirrorCheck
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., check: _Optional[_Union[MirrorCheck, _Mapping]] = ...) -> None: ...

class MirrorCheck(_message.Message):
    __slots__ = ("source_cluster_id", "topics", "groups", "missing_users", "problems", "warnings", "required_bytes", "free_bytes", "local_topics")
    SOURCE_CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    MISSING_USERS_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_BYTES_FIELD_NUMBER: _ClassVar[int]
    FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    LOCAL_TOPICS_FIELD_NUMBER: _ClassVar[int]
    source_cluster_id: str
    topics: _containers.RepeatedCompositeFieldContainer[CheckedTopic]
    groups: int
    missing_users: _containers.RepeatedScalarFieldContainer[str]
    problems: _containers.RepeatedScalarFieldContainer[str]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    required_bytes: int
    free_bytes: int
    local_topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, source_cluster_id: _Optional[str] = ..., topics: _Optional[_Iterable[_Union[CheckedTopic, _Mapping]]] = ..., groups: _Optional[int] = ..., missing_users: _Optional[_Iterable[str]] = ..., problems: _Optional[_Iterable[str]] = ..., warnings: _Optional[_Iterable[str]] = ..., required_bytes: _Optional[int] = ..., free_bytes: _Optional[int] = ..., local_topics: _Optional[_Iterable[str]] = ...) -> None: ...

class CheckedTopic(_message.Message):
    __slots__ = ("name", "partitions", "bytes")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    name: str
    partitions: int
    bytes: int
    def __init__(self, name: _Optional[str] = ..., partitions: _Optional[int] = ..., bytes: _Optional[int] = ...) -> None: ...

class AlterMirrorRequest(_message.Message):
    __slots__ = ("name", "source", "options", "paused", "accept_loss", "reversed")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_LOSS_FIELD_NUMBER: _ClassVar[int]
    REVERSED_FIELD_NUMBER: _ClassVar[int]
    name: str
    source: MirrorSource
    options: MirrorOptions
    paused: bool
    accept_loss: _containers.RepeatedScalarFieldContainer[str]
    reversed: _containers.RepeatedCompositeFieldContainer[ReversedTopic]
    def __init__(self, name: _Optional[str] = ..., source: _Optional[_Union[MirrorSource, _Mapping]] = ..., options: _Optional[_Union[MirrorOptions, _Mapping]] = ..., paused: bool = ..., accept_loss: _Optional[_Iterable[str]] = ..., reversed: _Optional[_Iterable[_Union[ReversedTopic, _Mapping]]] = ...) -> None: ...

class ReversedTopic(_message.Message):
    __slots__ = ("name", "promoted_epochs", "is_verified")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PROMOTED_EPOCHS_FIELD_NUMBER: _ClassVar[int]
    IS_VERIFIED_FIELD_NUMBER: _ClassVar[int]
    name: str
    promoted_epochs: _containers.RepeatedScalarFieldContainer[int]
    is_verified: bool
    def __init__(self, name: _Optional[str] = ..., promoted_epochs: _Optional[_Iterable[int]] = ..., is_verified: bool = ...) -> None: ...

class AlterMirrorResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class DescribeMirrorsRequest(_message.Message):
    __slots__ = ("name", "all_partitions")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ALL_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    name: str
    all_partitions: bool
    def __init__(self, name: _Optional[str] = ..., all_partitions: bool = ...) -> None: ...

class DescribeMirrorsResponse(_message.Message):
    __slots__ = ("header", "mirrors")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MIRRORS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    mirrors: _containers.RepeatedCompositeFieldContainer[Mirror]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., mirrors: _Optional[_Iterable[_Union[Mirror, _Mapping]]] = ...) -> None: ...

class Mirror(_message.Message):
    __slots__ = ("name", "bootstrap_servers", "security", "source_cluster_id", "options", "state", "topics", "problems", "lag", "bytes_per_second", "remaining_ms", "offsets_age_ms", "warnings", "promoted_at_ms")
    NAME_FIELD_NUMBER: _ClassVar[int]
    BOOTSTRAP_SERVERS_FIELD_NUMBER: _ClassVar[int]
    SECURITY_FIELD_NUMBER: _ClassVar[int]
    SOURCE_CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    PROMOTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    name: str
    bootstrap_servers: _containers.RepeatedScalarFieldContainer[str]
    security: str
    source_cluster_id: str
    options: MirrorOptions
    state: MirrorState
    topics: _containers.RepeatedCompositeFieldContainer[MirrorTopic]
    problems: _containers.RepeatedScalarFieldContainer[str]
    lag: MirrorLag
    bytes_per_second: int
    remaining_ms: int
    offsets_age_ms: int
    warnings: _containers.RepeatedScalarFieldContainer[str]
    promoted_at_ms: int
    def __init__(self, name: _Optional[str] = ..., bootstrap_servers: _Optional[_Iterable[str]] = ..., security: _Optional[str] = ..., source_cluster_id: _Optional[str] = ..., options: _Optional[_Union[MirrorOptions, _Mapping]] = ..., state: _Optional[_Union[MirrorState, str]] = ..., topics: _Optional[_Iterable[_Union[MirrorTopic, _Mapping]]] = ..., problems: _Optional[_Iterable[str]] = ..., lag: _Optional[_Union[MirrorLag, _Mapping]] = ..., bytes_per_second: _Optional[int] = ..., remaining_ms: _Optional[int] = ..., offsets_age_ms: _Optional[int] = ..., warnings: _Optional[_Iterable[str]] = ..., promoted_at_ms: _Optional[int] = ...) -> None: ...

class MirrorLag(_message.Message):
    __slots__ = ("records", "ms")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    MS_FIELD_NUMBER: _ClassVar[int]
    records: int
    ms: int
    def __init__(self, records: _Optional[int] = ..., ms: _Optional[int] = ...) -> None: ...

class MirrorTopic(_message.Message):
    __slots__ = ("name", "source_topic_id", "state", "partition_count", "lag", "records", "partitions", "promoted_epochs")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOURCE_TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    PROMOTED_EPOCHS_FIELD_NUMBER: _ClassVar[int]
    name: str
    source_topic_id: bytes
    state: MirrorState
    partition_count: int
    lag: MirrorLag
    records: int
    partitions: _containers.RepeatedCompositeFieldContainer[MirrorPartition]
    promoted_epochs: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, name: _Optional[str] = ..., source_topic_id: _Optional[bytes] = ..., state: _Optional[_Union[MirrorState, str]] = ..., partition_count: _Optional[int] = ..., lag: _Optional[_Union[MirrorLag, _Mapping]] = ..., records: _Optional[int] = ..., partitions: _Optional[_Iterable[_Union[MirrorPartition, _Mapping]]] = ..., promoted_epochs: _Optional[_Iterable[int]] = ...) -> None: ...

class MirrorPartition(_message.Message):
    __slots__ = ("partition", "state", "end_offset", "source_end_offset", "lag", "error")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    SOURCE_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    partition: int
    state: MirrorState
    end_offset: int
    source_end_offset: int
    lag: MirrorLag
    error: str
    def __init__(self, partition: _Optional[int] = ..., state: _Optional[_Union[MirrorState, str]] = ..., end_offset: _Optional[int] = ..., source_end_offset: _Optional[int] = ..., lag: _Optional[_Union[MirrorLag, _Mapping]] = ..., error: _Optional[str] = ...) -> None: ...

class PromoteMirrorRequest(_message.Message):
    __slots__ = ("name", "topics", "force")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    name: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    force: bool
    def __init__(self, name: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., force: bool = ...) -> None: ...

class PromoteMirrorResponse(_message.Message):
    __slots__ = ("header", "topics", "warnings")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topics: _containers.RepeatedCompositeFieldContainer[MirrorTopic]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topics: _Optional[_Iterable[_Union[MirrorTopic, _Mapping]]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteMirrorRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class DeleteMirrorResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class VerifyMirrorRequest(_message.Message):
    __slots__ = ("name", "topic", "partition", "offset")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic: str
    partition: int
    offset: int
    def __init__(self, name: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class VerifyMirrorResponse(_message.Message):
    __slots__ = ("header", "equal_records", "records", "is_compacted", "deleted_offsets", "pending_offsets", "resume_offset", "retained_offsets", "log_start_offset")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    EQUAL_RECORDS_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    IS_COMPACTED_FIELD_NUMBER: _ClassVar[int]
    DELETED_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    PENDING_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    RESUME_OFFSET_FIELD_NUMBER: _ClassVar[int]
    RETAINED_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    equal_records: int
    records: _containers.RepeatedCompositeFieldContainer[ComparedRecord]
    is_compacted: bool
    deleted_offsets: int
    pending_offsets: int
    resume_offset: int
    retained_offsets: int
    log_start_offset: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., equal_records: _Optional[int] = ..., records: _Optional[_Iterable[_Union[ComparedRecord, _Mapping]]] = ..., is_compacted: bool = ..., deleted_offsets: _Optional[int] = ..., pending_offsets: _Optional[int] = ..., resume_offset: _Optional[int] = ..., retained_offsets: _Optional[int] = ..., log_start_offset: _Optional[int] = ...) -> None: ...

class ComparedRecord(_message.Message):
    __slots__ = ("offset", "result", "key_hash", "is_tombstone")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    KEY_HASH_FIELD_NUMBER: _ClassVar[int]
    IS_TOMBSTONE_FIELD_NUMBER: _ClassVar[int]
    offset: int
    result: RecordComparison
    key_hash: int
    is_tombstone: bool
    def __init__(self, offset: _Optional[int] = ..., result: _Optional[_Union[RecordComparison, str]] = ..., key_hash: _Optional[int] = ..., is_tombstone: bool = ...) -> None: ...

class RollBackMirrorRequest(_message.Message):
    __slots__ = ("name", "topic", "partition", "cursor", "offsets", "force")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic: str
    partition: int
    cursor: RollbackCursor
    offsets: _containers.RepeatedCompositeFieldContainer[RollbackOffset]
    force: bool
    def __init__(self, name: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., cursor: _Optional[_Union[RollbackCursor, _Mapping]] = ..., offsets: _Optional[_Iterable[_Union[RollbackOffset, _Mapping]]] = ..., force: bool = ...) -> None: ...

class RollbackCursor(_message.Message):
    __slots__ = ("offset", "source_offset")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    SOURCE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    offset: int
    source_offset: int
    def __init__(self, offset: _Optional[int] = ..., source_offset: _Optional[int] = ...) -> None: ...

class RollbackOffset(_message.Message):
    __slots__ = ("group", "offset", "metadata")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    group: str
    offset: int
    metadata: str
    def __init__(self, group: _Optional[str] = ..., offset: _Optional[int] = ..., metadata: _Optional[str] = ...) -> None: ...

class RollBackMirrorResponse(_message.Message):
    __slots__ = ("header", "appended_records", "cursor", "is_complete")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    APPENDED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    IS_COMPLETE_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    appended_records: int
    cursor: RollbackCursor
    is_complete: bool
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., appended_records: _Optional[int] = ..., cursor: _Optional[_Union[RollbackCursor, _Mapping]] = ..., is_complete: bool = ...) -> None: ...
