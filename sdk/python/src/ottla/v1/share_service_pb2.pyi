# mypy: ignore-errors
from ottla.v1 import error_pb2 as _error_pb2
from ottla.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Verdict(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VERDICT_UNSPECIFIED: _ClassVar[Verdict]
    VERDICT_ACCEPT: _ClassVar[Verdict]
    VERDICT_RELEASE: _ClassVar[Verdict]
    VERDICT_REJECT: _ClassVar[Verdict]
    VERDICT_EXTEND: _ClassVar[Verdict]
    VERDICT_RETURN: _ClassVar[Verdict]

class Overflow(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OVERFLOW_UNSPECIFIED: _ClassVar[Overflow]
    OVERFLOW_REJECT: _ClassVar[Overflow]
    OVERFLOW_DEAD_LETTER: _ClassVar[Overflow]

class JobState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    JOB_STATE_UNSPECIFIED: _ClassVar[JobState]
    JOB_STATE_WAITING: _ClassVar[JobState]
    JOB_STATE_SCHEDULED: _ClassVar[JobState]
    JOB_STATE_LEASED: _ClassVar[JobState]
    JOB_STATE_DEAD: _ClassVar[JobState]
    JOB_STATE_CANCELLED: _ClassVar[JobState]
VERDICT_UNSPECIFIED: Verdict
VERDICT_ACCEPT: Verdict
VERDICT_RELEASE: Verdict
VERDICT_REJECT: Verdict
VERDICT_EXTEND: Verdict
VERDICT_RETURN: Verdict
OVERFLOW_UNSPECIFIED: Overflow
OVERFLOW_REJECT: Overflow
OVERFLOW_DEAD_LETTER: Overflow
JOB_STATE_UNSPECIFIED: JobState
JOB_STATE_WAITING: JobState
JOB_STATE_SCHEDULED: JobState
JOB_STATE_LEASED: JobState
JOB_STATE_DEAD: JobState
JOB_STATE_CANCELLED: JobState

class WorkRequest(_message.Message):
    __slots__ = ("start", "add_credit", "settlements", "close")
    START_FIELD_NUMBER: _ClassVar[int]
    ADD_CREDIT_FIELD_NUMBER: _ClassVar[int]
    SETTLEMENTS_FIELD_NUMBER: _ClassVar[int]
    CLOSE_FIELD_NUMBER: _ClassVar[int]
    start: WorkStart
    add_credit: int
    settlements: _containers.RepeatedCompositeFieldContainer[Settlement]
    close: bool
    def __init__(self, start: _Optional[_Union[WorkStart, _Mapping]] = ..., add_credit: _Optional[int] = ..., settlements: _Optional[_Iterable[_Union[Settlement, _Mapping]]] = ..., close: bool = ...) -> None: ...

class WorkStart(_message.Message):
    __slots__ = ("group", "topics", "temporary", "lease_ms")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    TEMPORARY_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    group: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    temporary: _containers.RepeatedCompositeFieldContainer[TopicBindings]
    lease_ms: int
    def __init__(self, group: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., temporary: _Optional[_Iterable[_Union[TopicBindings, _Mapping]]] = ..., lease_ms: _Optional[int] = ...) -> None: ...

class TopicBindings(_message.Message):
    __slots__ = ("topic", "filters", "earlier")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    EARLIER_FIELD_NUMBER: _ClassVar[int]
    topic: str
    filters: _containers.RepeatedCompositeFieldContainer[_types_pb2.RecordFilter]
    earlier: _containers.RepeatedCompositeFieldContainer[EarlierBindings]
    def __init__(self, topic: _Optional[str] = ..., filters: _Optional[_Iterable[_Union[_types_pb2.RecordFilter, _Mapping]]] = ..., earlier: _Optional[_Iterable[_Union[EarlierBindings, _Mapping]]] = ...) -> None: ...

class EarlierBindings(_message.Message):
    __slots__ = ("filters", "until")
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    filters: _containers.RepeatedCompositeFieldContainer[_types_pb2.RecordFilter]
    until: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, filters: _Optional[_Iterable[_Union[_types_pb2.RecordFilter, _Mapping]]] = ..., until: _Optional[_Iterable[int]] = ...) -> None: ...

class Settlement(_message.Message):
    __slots__ = ("correlation_id", "topic", "partition", "offset", "deliveries", "verdict", "pause_ms", "cause", "lease_id", "lease_ms")
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    correlation_id: int
    topic: str
    partition: int
    offset: int
    deliveries: int
    verdict: Verdict
    pause_ms: int
    cause: str
    lease_id: int
    lease_ms: int
    def __init__(self, correlation_id: _Optional[int] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., deliveries: _Optional[int] = ..., verdict: _Optional[_Union[Verdict, str]] = ..., pause_ms: _Optional[int] = ..., cause: _Optional[str] = ..., lease_id: _Optional[int] = ..., lease_ms: _Optional[int] = ...) -> None: ...

class WorkResponse(_message.Message):
    __slots__ = ("header", "jobs", "settled", "lease_ms", "coordinator", "topics")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    jobs: _containers.RepeatedCompositeFieldContainer[SharedJob]
    settled: _containers.RepeatedCompositeFieldContainer[Settled]
    lease_ms: int
    coordinator: _types_pb2.Endpoint
    topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., jobs: _Optional[_Iterable[_Union[SharedJob, _Mapping]]] = ..., settled: _Optional[_Iterable[_Union[Settled, _Mapping]]] = ..., lease_ms: _Optional[int] = ..., coordinator: _Optional[_Union[_types_pb2.Endpoint, _Mapping]] = ..., topics: _Optional[_Iterable[str]] = ...) -> None: ...

class SharedJob(_message.Message):
    __slots__ = ("topic", "partition", "deliveries", "record", "lease_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    deliveries: int
    record: _types_pb2.ConsumedRecord
    lease_id: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., deliveries: _Optional[int] = ..., record: _Optional[_Union[_types_pb2.ConsumedRecord, _Mapping]] = ..., lease_id: _Optional[int] = ...) -> None: ...

class Settled(_message.Message):
    __slots__ = ("correlation_id", "error")
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    correlation_id: int
    error: _error_pb2.Error
    def __init__(self, correlation_id: _Optional[int] = ..., error: _Optional[_Union[_error_pb2.Error, _Mapping]] = ...) -> None: ...

class ShareGroupOptions(_message.Message):
    __slots__ = ("lease_ms", "max_deliveries", "first_pause_ms", "longest_pause_ms", "ordered", "priorities", "repeat_window_ms", "dead_letter_topic", "begins_at_end", "keep_ms", "ttl_ms", "max_length", "overflow", "idle_timeout_ms", "priority_step_ms", "begin_within_ms")
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    FIRST_PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    LONGEST_PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    ORDERED_FIELD_NUMBER: _ClassVar[int]
    PRIORITIES_FIELD_NUMBER: _ClassVar[int]
    REPEAT_WINDOW_MS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_TOPIC_FIELD_NUMBER: _ClassVar[int]
    BEGINS_AT_END_FIELD_NUMBER: _ClassVar[int]
    KEEP_MS_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_LENGTH_FIELD_NUMBER: _ClassVar[int]
    OVERFLOW_FIELD_NUMBER: _ClassVar[int]
    IDLE_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_STEP_MS_FIELD_NUMBER: _ClassVar[int]
    BEGIN_WITHIN_MS_FIELD_NUMBER: _ClassVar[int]
    lease_ms: int
    max_deliveries: int
    first_pause_ms: int
    longest_pause_ms: int
    ordered: bool
    priorities: bool
    repeat_window_ms: int
    dead_letter_topic: str
    begins_at_end: bool
    keep_ms: int
    ttl_ms: int
    max_length: int
    overflow: Overflow
    idle_timeout_ms: int
    priority_step_ms: int
    begin_within_ms: int
    def __init__(self, lease_ms: _Optional[int] = ..., max_deliveries: _Optional[int] = ..., first_pause_ms: _Optional[int] = ..., longest_pause_ms: _Optional[int] = ..., ordered: bool = ..., priorities: bool = ..., repeat_window_ms: _Optional[int] = ..., dead_letter_topic: _Optional[str] = ..., begins_at_end: bool = ..., keep_ms: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., max_length: _Optional[int] = ..., overflow: _Optional[_Union[Overflow, str]] = ..., idle_timeout_ms: _Optional[int] = ..., priority_step_ms: _Optional[int] = ..., begin_within_ms: _Optional[int] = ...) -> None: ...

class ListShareGroupsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListShareGroupsResponse(_message.Message):
    __slots__ = ("header", "groups", "coverage")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    COVERAGE_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    groups: _containers.RepeatedCompositeFieldContainer[ListedShareGroup]
    coverage: _types_pb2.Coverage
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., groups: _Optional[_Iterable[_Union[ListedShareGroup, _Mapping]]] = ..., coverage: _Optional[_Union[_types_pb2.Coverage, _Mapping]] = ...) -> None: ...

class ListedShareGroup(_message.Message):
    __slots__ = ("group", "workers", "ready", "leased", "later", "dead", "unread", "oldest_ms", "dead_letters", "skipped", "unparsable", "lost", "full", "problems", "unmeasured_partitions", "expired", "overflowed", "duplicates", "cancelled", "redriven_for_others")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    LEASED_FIELD_NUMBER: _ClassVar[int]
    LATER_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    UNREAD_FIELD_NUMBER: _ClassVar[int]
    OLDEST_MS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    UNPARSABLE_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    UNMEASURED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    OVERFLOWED_FIELD_NUMBER: _ClassVar[int]
    DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    REDRIVEN_FOR_OTHERS_FIELD_NUMBER: _ClassVar[int]
    group: str
    workers: int
    ready: int
    leased: int
    later: int
    dead: int
    unread: int
    oldest_ms: int
    dead_letters: int
    skipped: int
    unparsable: int
    lost: int
    full: bool
    problems: _containers.RepeatedScalarFieldContainer[str]
    unmeasured_partitions: int
    expired: int
    overflowed: int
    duplicates: int
    cancelled: int
    redriven_for_others: int
    def __init__(self, group: _Optional[str] = ..., workers: _Optional[int] = ..., ready: _Optional[int] = ..., leased: _Optional[int] = ..., later: _Optional[int] = ..., dead: _Optional[int] = ..., unread: _Optional[int] = ..., oldest_ms: _Optional[int] = ..., dead_letters: _Optional[int] = ..., skipped: _Optional[int] = ..., unparsable: _Optional[int] = ..., lost: _Optional[int] = ..., full: bool = ..., problems: _Optional[_Iterable[str]] = ..., unmeasured_partitions: _Optional[int] = ..., expired: _Optional[int] = ..., overflowed: _Optional[int] = ..., duplicates: _Optional[int] = ..., cancelled: _Optional[int] = ..., redriven_for_others: _Optional[int] = ...) -> None: ...

class DescribeShareGroupRequest(_message.Message):
    __slots__ = ("group",)
    GROUP_FIELD_NUMBER: _ClassVar[int]
    group: str
    def __init__(self, group: _Optional[str] = ...) -> None: ...

class DescribeShareGroupResponse(_message.Message):
    __slots__ = ("header", "group", "options", "partitions", "workers", "coordinator_id", "bindings", "push")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    PUSH_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    group: ListedShareGroup
    options: ShareGroupOptions
    partitions: _containers.RepeatedCompositeFieldContainer[SharePartition]
    workers: _containers.RepeatedCompositeFieldContainer[ShareWorker]
    coordinator_id: int
    bindings: _containers.RepeatedCompositeFieldContainer[TopicBindings]
    push: Push
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., group: _Optional[_Union[ListedShareGroup, _Mapping]] = ..., options: _Optional[_Union[ShareGroupOptions, _Mapping]] = ..., partitions: _Optional[_Iterable[_Union[SharePartition, _Mapping]]] = ..., workers: _Optional[_Iterable[_Union[ShareWorker, _Mapping]]] = ..., coordinator_id: _Optional[int] = ..., bindings: _Optional[_Iterable[_Union[TopicBindings, _Mapping]]] = ..., push: _Optional[_Union[Push, _Mapping]] = ...) -> None: ...

class SharePartition(_message.Message):
    __slots__ = ("topic", "partition", "start", "next", "ready", "leased", "later", "dead", "unread", "first_ready", "cancelled", "counted_until", "counting")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    LEASED_FIELD_NUMBER: _ClassVar[int]
    LATER_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    UNREAD_FIELD_NUMBER: _ClassVar[int]
    FIRST_READY_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    COUNTED_UNTIL_FIELD_NUMBER: _ClassVar[int]
    COUNTING_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    start: int
    next: int
    ready: int
    leased: int
    later: int
    dead: int
    unread: int
    first_ready: int
    cancelled: int
    counted_until: int
    counting: bool
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., start: _Optional[int] = ..., next: _Optional[int] = ..., ready: _Optional[int] = ..., leased: _Optional[int] = ..., later: _Optional[int] = ..., dead: _Optional[int] = ..., unread: _Optional[int] = ..., first_ready: _Optional[int] = ..., cancelled: _Optional[int] = ..., counted_until: _Optional[int] = ..., counting: bool = ...) -> None: ...

class ShareWorker(_message.Message):
    __slots__ = ("member_id", "client_id", "host", "topics")
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    member_id: str
    client_id: str
    host: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, member_id: _Optional[str] = ..., client_id: _Optional[str] = ..., host: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ...) -> None: ...

class AlterShareGroupRequest(_message.Message):
    __slots__ = ("group", "options", "replace", "topics", "fencing_token", "remove_topics")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    REPLACE_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REMOVE_TOPICS_FIELD_NUMBER: _ClassVar[int]
    group: str
    options: ShareGroupOptions
    replace: bool
    topics: _containers.RepeatedScalarFieldContainer[str]
    fencing_token: int
    remove_topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, group: _Optional[str] = ..., options: _Optional[_Union[ShareGroupOptions, _Mapping]] = ..., replace: bool = ..., topics: _Optional[_Iterable[str]] = ..., fencing_token: _Optional[int] = ..., remove_topics: _Optional[_Iterable[str]] = ...) -> None: ...

class AlterShareGroupResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class BindShareGroupRequest(_message.Message):
    __slots__ = ("group", "topic", "add", "remove", "replace", "fencing_token")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    ADD_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    REPLACE_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    group: str
    topic: str
    add: _containers.RepeatedCompositeFieldContainer[_types_pb2.RecordFilter]
    remove: _containers.RepeatedCompositeFieldContainer[_types_pb2.RecordFilter]
    replace: bool
    fencing_token: int
    def __init__(self, group: _Optional[str] = ..., topic: _Optional[str] = ..., add: _Optional[_Iterable[_Union[_types_pb2.RecordFilter, _Mapping]]] = ..., remove: _Optional[_Iterable[_Union[_types_pb2.RecordFilter, _Mapping]]] = ..., replace: bool = ..., fencing_token: _Optional[int] = ...) -> None: ...

class BindShareGroupResponse(_message.Message):
    __slots__ = ("header", "filters")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    filters: _containers.RepeatedCompositeFieldContainer[_types_pb2.RecordFilter]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., filters: _Optional[_Iterable[_Union[_types_pb2.RecordFilter, _Mapping]]] = ...) -> None: ...

class Push(_message.Message):
    __slots__ = ("url", "secrets", "paused", "max_concurrency", "ca", "headers")
    URL_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    MAX_CONCURRENCY_FIELD_NUMBER: _ClassVar[int]
    CA_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    url: str
    secrets: _containers.RepeatedScalarFieldContainer[str]
    paused: bool
    max_concurrency: int
    ca: str
    headers: str
    def __init__(self, url: _Optional[str] = ..., secrets: _Optional[_Iterable[str]] = ..., paused: bool = ..., max_concurrency: _Optional[int] = ..., ca: _Optional[str] = ..., headers: _Optional[str] = ...) -> None: ...

class AlterPushRequest(_message.Message):
    __slots__ = ("group", "push", "fencing_token")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PUSH_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    group: str
    push: Push
    fencing_token: int
    def __init__(self, group: _Optional[str] = ..., push: _Optional[_Union[Push, _Mapping]] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class AlterPushResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class ValidatePushRequest(_message.Message):
    __slots__ = ("group", "push")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PUSH_FIELD_NUMBER: _ClassVar[int]
    group: str
    push: Push
    def __init__(self, group: _Optional[str] = ..., push: _Optional[_Union[Push, _Mapping]] = ...) -> None: ...

class ValidatePushResponse(_message.Message):
    __slots__ = ("header", "changes_secrets", "changes_headers")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CHANGES_SECRETS_FIELD_NUMBER: _ClassVar[int]
    CHANGES_HEADERS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    changes_secrets: bool
    changes_headers: bool
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., changes_secrets: bool = ..., changes_headers: bool = ...) -> None: ...

class ListJobsRequest(_message.Message):
    __slots__ = ("group", "topic", "partition", "offset")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    group: str
    topic: str
    partition: int
    offset: int
    def __init__(self, group: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class ListJobsResponse(_message.Message):
    __slots__ = ("header", "jobs", "resume_offset", "topic_id")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    RESUME_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    jobs: PartitionJobs
    resume_offset: int
    topic_id: bytes
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., jobs: _Optional[_Union[PartitionJobs, _Mapping]] = ..., resume_offset: _Optional[int] = ..., topic_id: _Optional[bytes] = ...) -> None: ...

class PartitionJobs(_message.Message):
    __slots__ = ("next", "jobs", "ids", "gaps")
    NEXT_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    GAPS_FIELD_NUMBER: _ClassVar[int]
    next: int
    jobs: _containers.RepeatedCompositeFieldContainer[ListedJob]
    ids: _containers.RepeatedCompositeFieldContainer[ListedJobId]
    gaps: _containers.RepeatedCompositeFieldContainer[OffsetRange]
    def __init__(self, next: _Optional[int] = ..., jobs: _Optional[_Iterable[_Union[ListedJob, _Mapping]]] = ..., ids: _Optional[_Iterable[_Union[ListedJobId, _Mapping]]] = ..., gaps: _Optional[_Iterable[_Union[OffsetRange, _Mapping]]] = ...) -> None: ...

class OffsetRange(_message.Message):
    __slots__ = ("start", "end")
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    start: int
    end: int
    def __init__(self, start: _Optional[int] = ..., end: _Optional[int] = ...) -> None: ...

class ListedJob(_message.Message):
    __slots__ = ("offset", "state", "deliveries", "due_ms", "expires_ms", "cause", "key_hash", "rank", "timing", "letter")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    DUE_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    KEY_HASH_FIELD_NUMBER: _ClassVar[int]
    RANK_FIELD_NUMBER: _ClassVar[int]
    TIMING_FIELD_NUMBER: _ClassVar[int]
    LETTER_FIELD_NUMBER: _ClassVar[int]
    offset: int
    state: JobState
    deliveries: int
    due_ms: int
    expires_ms: int
    cause: str
    key_hash: int
    rank: int
    timing: JobTiming
    letter: DeadLetterRef
    def __init__(self, offset: _Optional[int] = ..., state: _Optional[_Union[JobState, str]] = ..., deliveries: _Optional[int] = ..., due_ms: _Optional[int] = ..., expires_ms: _Optional[int] = ..., cause: _Optional[str] = ..., key_hash: _Optional[int] = ..., rank: _Optional[int] = ..., timing: _Optional[_Union[JobTiming, _Mapping]] = ..., letter: _Optional[_Union[DeadLetterRef, _Mapping]] = ...) -> None: ...

class DeadLetterRef(_message.Message):
    __slots__ = ("topic", "topic_id", "partition", "offset", "timestamp_ms")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: bytes
    partition: int
    offset: int
    timestamp_ms: int
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., timestamp_ms: _Optional[int] = ...) -> None: ...

class JobTiming(_message.Message):
    __slots__ = ("since_ms", "priority", "expires_ms")
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    since_ms: int
    priority: int
    expires_ms: int
    def __init__(self, since_ms: _Optional[int] = ..., priority: _Optional[int] = ..., expires_ms: _Optional[int] = ...) -> None: ...

class ListedJobId(_message.Message):
    __slots__ = ("offset", "hash", "sent_ms")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    HASH_FIELD_NUMBER: _ClassVar[int]
    SENT_MS_FIELD_NUMBER: _ClassVar[int]
    offset: int
    hash: bytes
    sent_ms: int
    def __init__(self, offset: _Optional[int] = ..., hash: _Optional[bytes] = ..., sent_ms: _Optional[int] = ...) -> None: ...

class RestoreShareGroupRequest(_message.Message):
    __slots__ = ("group", "options", "bindings", "topic", "partition", "jobs", "append", "fencing_token")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    APPEND_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    group: str
    options: ShareGroupOptions
    bindings: _containers.RepeatedCompositeFieldContainer[TopicBindings]
    topic: str
    partition: int
    jobs: PartitionJobs
    append: bool
    fencing_token: int
    def __init__(self, group: _Optional[str] = ..., options: _Optional[_Union[ShareGroupOptions, _Mapping]] = ..., bindings: _Optional[_Iterable[_Union[TopicBindings, _Mapping]]] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., jobs: _Optional[_Union[PartitionJobs, _Mapping]] = ..., append: bool = ..., fencing_token: _Optional[int] = ...) -> None: ...

class RestoreShareGroupResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class CancelJobsRequest(_message.Message):
    __slots__ = ("group", "topic", "partition", "offset", "fencing_token", "request_id")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    group: str
    topic: str
    partition: int
    offset: int
    fencing_token: int
    request_id: int
    def __init__(self, group: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., fencing_token: _Optional[int] = ..., request_id: _Optional[int] = ...) -> None: ...

class CancelJobsResponse(_message.Message):
    __slots__ = ("header", "cancelled")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    cancelled: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., cancelled: _Optional[int] = ...) -> None: ...

class RedriveDeadLettersRequest(_message.Message):
    __slots__ = ("group", "topic", "cause", "cursor")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    group: str
    topic: str
    cause: str
    cursor: RedriveCursor
    def __init__(self, group: _Optional[str] = ..., topic: _Optional[str] = ..., cause: _Optional[str] = ..., cursor: _Optional[_Union[RedriveCursor, _Mapping]] = ...) -> None: ...

class RedriveDeadLettersResponse(_message.Message):
    __slots__ = ("header", "sent", "cursor", "skipped")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    SENT_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    sent: int
    cursor: RedriveCursor
    skipped: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., sent: _Optional[int] = ..., cursor: _Optional[_Union[RedriveCursor, _Mapping]] = ..., skipped: _Optional[_Iterable[str]] = ...) -> None: ...

class RedriveCursor(_message.Message):
    __slots__ = ("partition", "end_offset")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    partition: int
    end_offset: int
    def __init__(self, partition: _Optional[int] = ..., end_offset: _Optional[int] = ...) -> None: ...

class DeleteShareGroupRequest(_message.Message):
    __slots__ = ("group", "fencing_token")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    group: str
    fencing_token: int
    def __init__(self, group: _Optional[str] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class DeleteShareGroupResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...
