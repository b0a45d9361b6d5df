# mypy: ignore-errors
from ottla.v1 import group_service_pb2 as _group_service_pb2
from ottla.v1 import metadata_service_pb2 as _metadata_service_pb2
from ottla.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ElectionType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ELECTION_TYPE_UNSPECIFIED: _ClassVar[ElectionType]
    ELECTION_TYPE_PREFERRED: _ClassVar[ElectionType]
    ELECTION_TYPE_UNCLEAN: _ClassVar[ElectionType]
ELECTION_TYPE_UNSPECIFIED: ElectionType
ELECTION_TYPE_PREFERRED: ElectionType
ELECTION_TYPE_UNCLEAN: ElectionType

class CreateTopicRequest(_message.Message):
    __slots__ = ("name", "partitions", "replication_factor", "configs", "validate_only", "request_id", "assignments")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    name: str
    partitions: int
    replication_factor: int
    configs: _containers.ScalarMap[str, str]
    validate_only: bool
    request_id: bytes
    assignments: _containers.RepeatedCompositeFieldContainer[PartitionReplicas]
    def __init__(self, name: _Optional[str] = ..., partitions: _Optional[int] = ..., replication_factor: _Optional[int] = ..., configs: _Optional[_Mapping[str, str]] = ..., validate_only: bool = ..., request_id: _Optional[bytes] = ..., assignments: _Optional[_Iterable[_Union[PartitionReplicas, _Mapping]]] = ...) -> None: ...

class CreateTopicResponse(_message.Message):
    __slots__ = ("header", "topic")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topic: _metadata_service_pb2.TopicMetadata
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topic: _Optional[_Union[_metadata_service_pb2.TopicMetadata, _Mapping]] = ...) -> None: ...

class DeleteTopicRequest(_message.Message):
    __slots__ = ("name", "request_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    request_id: bytes
    def __init__(self, name: _Optional[str] = ..., request_id: _Optional[bytes] = ...) -> None: ...

class DeleteTopicResponse(_message.Message):
    __slots__ = ("header", "topic_id")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topic_id: bytes
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topic_id: _Optional[bytes] = ...) -> None: ...

class PurgeTopicRequest(_message.Message):
    __slots__ = ("name", "topic_id", "request_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: bytes
    request_id: bytes
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., request_id: _Optional[bytes] = ...) -> None: ...

class PurgeTopicResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class RestoreTopicRequest(_message.Message):
    __slots__ = ("name", "topic_id", "new_name", "accept_loss", "request_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    NEW_NAME_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_LOSS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: bytes
    new_name: str
    accept_loss: bool
    request_id: bytes
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., new_name: _Optional[str] = ..., accept_loss: bool = ..., request_id: _Optional[bytes] = ...) -> None: ...

class RestoreTopicResponse(_message.Message):
    __slots__ = ("header", "topic")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topic: _metadata_service_pb2.TopicMetadata
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topic: _Optional[_Union[_metadata_service_pb2.TopicMetadata, _Mapping]] = ...) -> None: ...

class ListDeletedTopicsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListDeletedTopicsResponse(_message.Message):
    __slots__ = ("header", "topics")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topics: _containers.RepeatedCompositeFieldContainer[DeletedTopic]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topics: _Optional[_Iterable[_Union[DeletedTopic, _Mapping]]] = ...) -> None: ...

class DeletedTopic(_message.Message):
    __slots__ = ("name", "topic_id", "partitions", "deleted_at_ms", "expires_at_ms", "lost_partitions")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    DELETED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    LOST_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: bytes
    partitions: int
    deleted_at_ms: int
    expires_at_ms: int
    lost_partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., partitions: _Optional[int] = ..., deleted_at_ms: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., lost_partitions: _Optional[_Iterable[int]] = ...) -> None: ...

class AlterTopicConfigRequest(_message.Message):
    __slots__ = ("name", "set", "unset", "validate_only", "request_id", "consent")
    class SetEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    UNSET_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    CONSENT_FIELD_NUMBER: _ClassVar[int]
    name: str
    set: _containers.ScalarMap[str, str]
    unset: _containers.RepeatedScalarFieldContainer[str]
    validate_only: bool
    request_id: bytes
    consent: bool
    def __init__(self, name: _Optional[str] = ..., set: _Optional[_Mapping[str, str]] = ..., unset: _Optional[_Iterable[str]] = ..., validate_only: bool = ..., request_id: _Optional[bytes] = ..., consent: bool = ...) -> None: ...

class AlterTopicConfigResponse(_message.Message):
    __slots__ = ("header", "topic")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topic: _metadata_service_pb2.TopicMetadata
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topic: _Optional[_Union[_metadata_service_pb2.TopicMetadata, _Mapping]] = ...) -> None: ...

class CreatePartitionsRequest(_message.Message):
    __slots__ = ("name", "partitions", "validate_only", "request_id", "assignments", "consent")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    CONSENT_FIELD_NUMBER: _ClassVar[int]
    name: str
    partitions: int
    validate_only: bool
    request_id: bytes
    assignments: _containers.RepeatedCompositeFieldContainer[PartitionReplicas]
    consent: bool
    def __init__(self, name: _Optional[str] = ..., partitions: _Optional[int] = ..., validate_only: bool = ..., request_id: _Optional[bytes] = ..., assignments: _Optional[_Iterable[_Union[PartitionReplicas, _Mapping]]] = ..., consent: bool = ...) -> None: ...

class CreatePartitionsResponse(_message.Message):
    __slots__ = ("header", "topic", "added")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    ADDED_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topic: _metadata_service_pb2.TopicMetadata
    added: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topic: _Optional[_Union[_metadata_service_pb2.TopicMetadata, _Mapping]] = ..., added: _Optional[int] = ...) -> None: ...

class ReassignPartitionsRequest(_message.Message):
    __slots__ = ("topic", "partitions", "validate_only", "request_id", "consent")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    CONSENT_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partitions: _containers.RepeatedCompositeFieldContainer[PartitionReplicas]
    validate_only: bool
    request_id: bytes
    consent: bool
    def __init__(self, topic: _Optional[str] = ..., partitions: _Optional[_Iterable[_Union[PartitionReplicas, _Mapping]]] = ..., validate_only: bool = ..., request_id: _Optional[bytes] = ..., consent: bool = ...) -> None: ...

class PartitionReplicas(_message.Message):
    __slots__ = ("partition", "replicas")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    partition: int
    replicas: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, partition: _Optional[int] = ..., replicas: _Optional[_Iterable[int]] = ...) -> None: ...

class ReassignPartitionsResponse(_message.Message):
    __slots__ = ("header", "topic", "changed")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topic: _metadata_service_pb2.TopicMetadata
    changed: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topic: _Optional[_Union[_metadata_service_pb2.TopicMetadata, _Mapping]] = ..., changed: _Optional[_Iterable[int]] = ...) -> None: ...

class CancelReassignmentsRequest(_message.Message):
    __slots__ = ("topic", "partitions", "request_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partitions: _containers.RepeatedScalarFieldContainer[int]
    request_id: bytes
    def __init__(self, topic: _Optional[str] = ..., partitions: _Optional[_Iterable[int]] = ..., request_id: _Optional[bytes] = ...) -> None: ...

class CancelReassignmentsResponse(_message.Message):
    __slots__ = ("header", "topic", "cancelled")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topic: _metadata_service_pb2.TopicMetadata
    cancelled: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topic: _Optional[_Union[_metadata_service_pb2.TopicMetadata, _Mapping]] = ..., cancelled: _Optional[_Iterable[int]] = ...) -> None: ...

class ListReassignmentsRequest(_message.Message):
    __slots__ = ("topic",)
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: str
    def __init__(self, topic: _Optional[str] = ...) -> None: ...

class ListReassignmentsResponse(_message.Message):
    __slots__ = ("header", "reassignments")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    REASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    reassignments: _containers.RepeatedCompositeFieldContainer[Reassignment]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., reassignments: _Optional[_Iterable[_Union[Reassignment, _Mapping]]] = ...) -> None: ...

class Reassignment(_message.Message):
    __slots__ = ("topic", "partition", "to", "isr", "leader_id", "progress", "limit_bytes_per_second")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    ISR_FIELD_NUMBER: _ClassVar[int]
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    LIMIT_BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    to: _containers.RepeatedScalarFieldContainer[int]
    isr: _containers.RepeatedScalarFieldContainer[int]
    leader_id: int
    progress: _containers.RepeatedCompositeFieldContainer[ReplicaProgress]
    limit_bytes_per_second: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., to: _Optional[_Iterable[int]] = ..., isr: _Optional[_Iterable[int]] = ..., leader_id: _Optional[int] = ..., progress: _Optional[_Iterable[_Union[ReplicaProgress, _Mapping]]] = ..., limit_bytes_per_second: _Optional[int] = ..., **kwargs) -> None: ...

class ReplicaProgress(_message.Message):
    __slots__ = ("node_id", "log_end_offset", "leader_start_offset", "leader_end_offset")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    LOG_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LEADER_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LEADER_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    log_end_offset: int
    leader_start_offset: int
    leader_end_offset: int
    def __init__(self, node_id: _Optional[int] = ..., log_end_offset: _Optional[int] = ..., leader_start_offset: _Optional[int] = ..., leader_end_offset: _Optional[int] = ...) -> None: ...

class ElectLeaderRequest(_message.Message):
    __slots__ = ("topic", "partition", "election", "request_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ELECTION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    election: ElectionType
    request_id: bytes
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., election: _Optional[_Union[ElectionType, str]] = ..., request_id: _Optional[bytes] = ...) -> None: ...

class ElectLeaderResponse(_message.Message):
    __slots__ = ("header", "partition", "changed")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    partition: _metadata_service_pb2.PartitionMetadata
    changed: bool
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., partition: _Optional[_Union[_metadata_service_pb2.PartitionMetadata, _Mapping]] = ..., changed: bool = ...) -> None: ...

class ListTopicsRequest(_message.Message):
    __slots__ = ("local", "with_configs")
    LOCAL_FIELD_NUMBER: _ClassVar[int]
    WITH_CONFIGS_FIELD_NUMBER: _ClassVar[int]
    local: bool
    with_configs: bool
    def __init__(self, local: bool = ..., with_configs: bool = ...) -> None: ...

class ListTopicsResponse(_message.Message):
    __slots__ = ("header", "topics", "default_configs")
    class DefaultConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_CONFIGS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topics: _containers.RepeatedCompositeFieldContainer[TopicSummary]
    default_configs: _containers.ScalarMap[str, str]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topics: _Optional[_Iterable[_Union[TopicSummary, _Mapping]]] = ..., default_configs: _Optional[_Mapping[str, str]] = ...) -> None: ...

class TopicSummary(_message.Message):
    __slots__ = ("name", "topic_id", "partitions", "replication_factor", "target_replication_factor", "restore", "configs", "is_mirrored")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    TARGET_REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    RESTORE_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    IS_MIRRORED_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: bytes
    partitions: int
    replication_factor: int
    target_replication_factor: int
    restore: _metadata_service_pb2.TopicRestore
    configs: _containers.ScalarMap[str, str]
    is_mirrored: bool
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., partitions: _Optional[int] = ..., replication_factor: _Optional[int] = ..., target_replication_factor: _Optional[int] = ..., restore: _Optional[_Union[_metadata_service_pb2.TopicRestore, _Mapping]] = ..., configs: _Optional[_Mapping[str, str]] = ..., is_mirrored: bool = ...) -> None: ...

class DescribeTopicRequest(_message.Message):
    __slots__ = ("name", "local")
    NAME_FIELD_NUMBER: _ClassVar[int]
    LOCAL_FIELD_NUMBER: _ClassVar[int]
    name: str
    local: bool
    def __init__(self, name: _Optional[str] = ..., local: bool = ...) -> None: ...

class DescribeTopicResponse(_message.Message):
    __slots__ = ("header", "topic", "options")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topic: _metadata_service_pb2.TopicMetadata
    options: _containers.RepeatedCompositeFieldContainer[TopicOption]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topic: _Optional[_Union[_metadata_service_pb2.TopicMetadata, _Mapping]] = ..., options: _Optional[_Iterable[_Union[TopicOption, _Mapping]]] = ...) -> None: ...

class TopicOption(_message.Message):
    __slots__ = ("name", "value", "source", "about", "takes", "no_effect")
    class Source(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        SOURCE_UNSPECIFIED: _ClassVar[TopicOption.Source]
        SOURCE_DEFAULT: _ClassVar[TopicOption.Source]
        SOURCE_TOPIC: _ClassVar[TopicOption.Source]
        SOURCE_CLUSTER: _ClassVar[TopicOption.Source]
    SOURCE_UNSPECIFIED: TopicOption.Source
    SOURCE_DEFAULT: TopicOption.Source
    SOURCE_TOPIC: TopicOption.Source
    SOURCE_CLUSTER: TopicOption.Source
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    ABOUT_FIELD_NUMBER: _ClassVar[int]
    TAKES_FIELD_NUMBER: _ClassVar[int]
    NO_EFFECT_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: str
    source: TopicOption.Source
    about: str
    takes: str
    no_effect: bool
    def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ..., source: _Optional[_Union[TopicOption.Source, str]] = ..., about: _Optional[str] = ..., takes: _Optional[str] = ..., no_effect: bool = ...) -> None: ...

class AcceptLossRequest(_message.Message):
    __slots__ = ("accept",)
    ACCEPT_FIELD_NUMBER: _ClassVar[int]
    accept: _containers.RepeatedCompositeFieldContainer[PartitionLoss]
    def __init__(self, accept: _Optional[_Iterable[_Union[PartitionLoss, _Mapping]]] = ...) -> None: ...

class AcceptLossResponse(_message.Message):
    __slots__ = ("header", "accepted", "pending", "earlier")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    EARLIER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    accepted: _containers.RepeatedCompositeFieldContainer[PartitionLoss]
    pending: _containers.RepeatedCompositeFieldContainer[PartitionLoss]
    earlier: _containers.RepeatedCompositeFieldContainer[PartitionLoss]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., accepted: _Optional[_Iterable[_Union[PartitionLoss, _Mapping]]] = ..., pending: _Optional[_Iterable[_Union[PartitionLoss, _Mapping]]] = ..., earlier: _Optional[_Iterable[_Union[PartitionLoss, _Mapping]]] = ...) -> None: ...

class PartitionLoss(_message.Message):
    __slots__ = ("topic", "partition", "leader_epoch", "start_offset", "end_offset", "is_tail", "absent_nodes")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    IS_TAIL_FIELD_NUMBER: _ClassVar[int]
    ABSENT_NODES_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    leader_epoch: int
    start_offset: int
    end_offset: int
    is_tail: bool
    absent_nodes: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., start_offset: _Optional[int] = ..., end_offset: _Optional[int] = ..., is_tail: bool = ..., absent_nodes: _Optional[_Iterable[int]] = ...) -> None: ...

class BeginRestoreRequest(_message.Message):
    __slots__ = ("restore", "topics", "validate_only")
    class Topic(_message.Message):
        __slots__ = ("name", "replication_factor", "configs", "partition_bytes")
        class ConfigsEntry(_message.Message):
            __slots__ = ("key", "value")
            KEY_FIELD_NUMBER: _ClassVar[int]
            VALUE_FIELD_NUMBER: _ClassVar[int]
            key: str
            value: str
            def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
        NAME_FIELD_NUMBER: _ClassVar[int]
        REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
        CONFIGS_FIELD_NUMBER: _ClassVar[int]
        PARTITION_BYTES_FIELD_NUMBER: _ClassVar[int]
        name: str
        replication_factor: int
        configs: _containers.ScalarMap[str, str]
        partition_bytes: _containers.RepeatedScalarFieldContainer[int]
        def __init__(self, name: _Optional[str] = ..., replication_factor: _Optional[int] = ..., configs: _Optional[_Mapping[str, str]] = ..., partition_bytes: _Optional[_Iterable[int]] = ...) -> None: ...
    RESTORE_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    restore: _metadata_service_pb2.TopicRestore
    topics: _containers.RepeatedCompositeFieldContainer[BeginRestoreRequest.Topic]
    validate_only: bool
    def __init__(self, restore: _Optional[_Union[_metadata_service_pb2.TopicRestore, _Mapping]] = ..., topics: _Optional[_Iterable[_Union[BeginRestoreRequest.Topic, _Mapping]]] = ..., validate_only: bool = ...) -> None: ...

class BeginRestoreResponse(_message.Message):
    __slots__ = ("header", "topic_ids")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_IDS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    topic_ids: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., topic_ids: _Optional[_Iterable[bytes]] = ...) -> None: ...

class RestoreOffsetsRequest(_message.Message):
    __slots__ = ("group", "offsets")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    group: str
    offsets: _containers.RepeatedCompositeFieldContainer[_group_service_pb2.OffsetCommit]
    def __init__(self, group: _Optional[str] = ..., offsets: _Optional[_Iterable[_Union[_group_service_pb2.OffsetCommit, _Mapping]]] = ...) -> None: ...

class RestoreOffsetsResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class FinishRestoreRequest(_message.Message):
    __slots__ = ("topic_ids",)
    TOPIC_IDS_FIELD_NUMBER: _ClassVar[int]
    topic_ids: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, topic_ids: _Optional[_Iterable[bytes]] = ...) -> None: ...

class FinishRestoreResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...
