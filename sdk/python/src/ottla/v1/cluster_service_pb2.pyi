# mypy: ignore-errors
from ottla.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ConfigSource(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CONFIG_SOURCE_UNSPECIFIED: _ClassVar[ConfigSource]
    CONFIG_SOURCE_DEFAULT: _ClassVar[ConfigSource]
    CONFIG_SOURCE_FILE: _ClassVar[ConfigSource]
    CONFIG_SOURCE_ENVIRONMENT: _ClassVar[ConfigSource]
    CONFIG_SOURCE_FLAG: _ClassVar[ConfigSource]
    CONFIG_SOURCE_CLUSTER: _ClassVar[ConfigSource]
    CONFIG_SOURCE_NODE: _ClassVar[ConfigSource]

class DiskRoom(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DISK_ROOM_UNSPECIFIED: _ClassVar[DiskRoom]
    DISK_ROOM_ENOUGH: _ClassVar[DiskRoom]
    DISK_ROOM_LOW: _ClassVar[DiskRoom]
    DISK_ROOM_NO_WRITES: _ClassVar[DiskRoom]
    DISK_ROOM_NO_COPIES: _ClassVar[DiskRoom]

class DataDirectoryState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DATA_DIRECTORY_STATE_UNSPECIFIED: _ClassVar[DataDirectoryState]
    DATA_DIRECTORY_STATE_ONLINE: _ClassVar[DataDirectoryState]
    DATA_DIRECTORY_STATE_SUSPECT: _ClassVar[DataDirectoryState]
    DATA_DIRECTORY_STATE_OFFLINE: _ClassVar[DataDirectoryState]

class AutopilotMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    AUTOPILOT_MODE_UNSPECIFIED: _ClassVar[AutopilotMode]
    AUTOPILOT_MODE_OFF: _ClassVar[AutopilotMode]
    AUTOPILOT_MODE_ADVISE: _ClassVar[AutopilotMode]
    AUTOPILOT_MODE_ON: _ClassVar[AutopilotMode]
CONFIG_SOURCE_UNSPECIFIED: ConfigSource
CONFIG_SOURCE_DEFAULT: ConfigSource
CONFIG_SOURCE_FILE: ConfigSource
CONFIG_SOURCE_ENVIRONMENT: ConfigSource
CONFIG_SOURCE_FLAG: ConfigSource
CONFIG_SOURCE_CLUSTER: ConfigSource
CONFIG_SOURCE_NODE: ConfigSource
DISK_ROOM_UNSPECIFIED: DiskRoom
DISK_ROOM_ENOUGH: DiskRoom
DISK_ROOM_LOW: DiskRoom
DISK_ROOM_NO_WRITES: DiskRoom
DISK_ROOM_NO_COPIES: DiskRoom
DATA_DIRECTORY_STATE_UNSPECIFIED: DataDirectoryState
DATA_DIRECTORY_STATE_ONLINE: DataDirectoryState
DATA_DIRECTORY_STATE_SUSPECT: DataDirectoryState
DATA_DIRECTORY_STATE_OFFLINE: DataDirectoryState
AUTOPILOT_MODE_UNSPECIFIED: AutopilotMode
AUTOPILOT_MODE_OFF: AutopilotMode
AUTOPILOT_MODE_ADVISE: AutopilotMode
AUTOPILOT_MODE_ON: AutopilotMode

class DescribeConfigRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class DescribeConfigResponse(_message.Message):
    __slots__ = ("header", "options")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    options: _containers.RepeatedCompositeFieldContainer[ConfigOption]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., options: _Optional[_Iterable[_Union[ConfigOption, _Mapping]]] = ...) -> None: ...

class ConfigOption(_message.Message):
    __slots__ = ("name", "value", "source", "dynamic", "unit", "takes", "no_effect", "topic_default")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    DYNAMIC_FIELD_NUMBER: _ClassVar[int]
    UNIT_FIELD_NUMBER: _ClassVar[int]
    TAKES_FIELD_NUMBER: _ClassVar[int]
    NO_EFFECT_FIELD_NUMBER: _ClassVar[int]
    TOPIC_DEFAULT_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: str
    source: ConfigSource
    dynamic: bool
    unit: str
    takes: str
    no_effect: bool
    topic_default: str
    def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ..., source: _Optional[_Union[ConfigSource, str]] = ..., dynamic: bool = ..., unit: _Optional[str] = ..., takes: _Optional[str] = ..., no_effect: bool = ..., topic_default: _Optional[str] = ...) -> None: ...

class AlterConfigRequest(_message.Message):
    __slots__ = ("node_id", "set", "unset", "validate_only", "request_id")
    class SetEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    UNSET_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    set: _containers.ScalarMap[str, str]
    unset: _containers.RepeatedScalarFieldContainer[str]
    validate_only: bool
    request_id: bytes
    def __init__(self, node_id: _Optional[int] = ..., set: _Optional[_Mapping[str, str]] = ..., unset: _Optional[_Iterable[str]] = ..., validate_only: bool = ..., request_id: _Optional[bytes] = ...) -> None: ...

class AlterConfigResponse(_message.Message):
    __slots__ = ("header", "options")
    class OptionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    options: _containers.ScalarMap[str, str]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., options: _Optional[_Mapping[str, str]] = ...) -> None: ...

class GetClusterInfoRequest(_message.Message):
    __slots__ = ("local",)
    LOCAL_FIELD_NUMBER: _ClassVar[int]
    local: bool
    def __init__(self, local: bool = ...) -> None: ...

class GetClusterInfoResponse(_message.Message):
    __slots__ = ("header", "controller_id", "controller_term", "nodes", "voters", "version", "data_directories", "learners", "local_replicas", "feature_level", "open_ports", "warnings", "produced_bytes", "fetched_bytes", "stuck_coordinators", "cluster_identity", "integrity", "conditions")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CONTROLLER_ID_FIELD_NUMBER: _ClassVar[int]
    CONTROLLER_TERM_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    DATA_DIRECTORIES_FIELD_NUMBER: _ClassVar[int]
    LEARNERS_FIELD_NUMBER: _ClassVar[int]
    LOCAL_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    OPEN_PORTS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    PRODUCED_BYTES_FIELD_NUMBER: _ClassVar[int]
    FETCHED_BYTES_FIELD_NUMBER: _ClassVar[int]
    STUCK_COORDINATORS_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_IDENTITY_FIELD_NUMBER: _ClassVar[int]
    INTEGRITY_FIELD_NUMBER: _ClassVar[int]
    CONDITIONS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    controller_id: int
    controller_term: int
    nodes: _containers.RepeatedCompositeFieldContainer[ClusterNode]
    voters: _containers.RepeatedScalarFieldContainer[int]
    version: str
    data_directories: _containers.RepeatedCompositeFieldContainer[DataDirectory]
    learners: _containers.RepeatedScalarFieldContainer[int]
    local_replicas: LocalReplicas
    feature_level: int
    open_ports: _containers.RepeatedScalarFieldContainer[str]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    produced_bytes: int
    fetched_bytes: int
    stuck_coordinators: _containers.RepeatedScalarFieldContainer[str]
    cluster_identity: str
    integrity: NodeIntegrity
    conditions: _containers.RepeatedCompositeFieldContainer[HealthCondition]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., controller_id: _Optional[int] = ..., controller_term: _Optional[int] = ..., nodes: _Optional[_Iterable[_Union[ClusterNode, _Mapping]]] = ..., voters: _Optional[_Iterable[int]] = ..., version: _Optional[str] = ..., data_directories: _Optional[_Iterable[_Union[DataDirectory, _Mapping]]] = ..., learners: _Optional[_Iterable[int]] = ..., local_replicas: _Optional[_Union[LocalReplicas, _Mapping]] = ..., feature_level: _Optional[int] = ..., open_ports: _Optional[_Iterable[str]] = ..., warnings: _Optional[_Iterable[str]] = ..., produced_bytes: _Optional[int] = ..., fetched_bytes: _Optional[int] = ..., stuck_coordinators: _Optional[_Iterable[str]] = ..., cluster_identity: _Optional[str] = ..., integrity: _Optional[_Union[NodeIntegrity, _Mapping]] = ..., conditions: _Optional[_Iterable[_Union[HealthCondition, _Mapping]]] = ...) -> None: ...

class NodeIntegrity(_message.Message):
    __slots__ = ("node_id", "problems", "scrubbed_bytes", "scrub_total_bytes", "scrub_passes", "repairs")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    SCRUBBED_BYTES_FIELD_NUMBER: _ClassVar[int]
    SCRUB_TOTAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    SCRUB_PASSES_FIELD_NUMBER: _ClassVar[int]
    REPAIRS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    problems: _containers.RepeatedScalarFieldContainer[str]
    scrubbed_bytes: int
    scrub_total_bytes: int
    scrub_passes: int
    repairs: int
    def __init__(self, node_id: _Optional[int] = ..., problems: _Optional[_Iterable[str]] = ..., scrubbed_bytes: _Optional[int] = ..., scrub_total_bytes: _Optional[int] = ..., scrub_passes: _Optional[int] = ..., repairs: _Optional[int] = ...) -> None: ...

class LocalReplicas(_message.Message):
    __slots__ = ("opening", "leading", "accepting", "following", "leaderless", "offline")
    OPENING_FIELD_NUMBER: _ClassVar[int]
    LEADING_FIELD_NUMBER: _ClassVar[int]
    ACCEPTING_FIELD_NUMBER: _ClassVar[int]
    FOLLOWING_FIELD_NUMBER: _ClassVar[int]
    LEADERLESS_FIELD_NUMBER: _ClassVar[int]
    OFFLINE_FIELD_NUMBER: _ClassVar[int]
    opening: int
    leading: int
    accepting: int
    following: int
    leaderless: int
    offline: int
    def __init__(self, opening: _Optional[int] = ..., leading: _Optional[int] = ..., accepting: _Optional[int] = ..., following: _Optional[int] = ..., leaderless: _Optional[int] = ..., offline: _Optional[int] = ...) -> None: ...

class DataDirectory(_message.Message):
    __slots__ = ("path", "partitions", "state", "reason", "free_bytes", "total_bytes", "room", "alert_free_bytes", "refuse_free_bytes", "refuse_copies_free_bytes", "log_bytes")
    PATH_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    TOTAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    ROOM_FIELD_NUMBER: _ClassVar[int]
    ALERT_FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    REFUSE_FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    REFUSE_COPIES_FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    path: str
    partitions: int
    state: DataDirectoryState
    reason: str
    free_bytes: int
    total_bytes: int
    room: DiskRoom
    alert_free_bytes: int
    refuse_free_bytes: int
    refuse_copies_free_bytes: int
    log_bytes: int
    def __init__(self, path: _Optional[str] = ..., partitions: _Optional[int] = ..., state: _Optional[_Union[DataDirectoryState, str]] = ..., reason: _Optional[str] = ..., free_bytes: _Optional[int] = ..., total_bytes: _Optional[int] = ..., room: _Optional[_Union[DiskRoom, str]] = ..., alert_free_bytes: _Optional[int] = ..., refuse_free_bytes: _Optional[int] = ..., refuse_copies_free_bytes: _Optional[int] = ..., log_bytes: _Optional[int] = ...) -> None: ...

class ClusterNode(_message.Message):
    __slots__ = ("node_id", "endpoint", "rack", "registered", "fenced", "broker_epoch", "leaders", "replicas", "min_feature_level", "max_feature_level", "draining", "leaving_replicas", "listeners")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    RACK_FIELD_NUMBER: _ClassVar[int]
    REGISTERED_FIELD_NUMBER: _ClassVar[int]
    FENCED_FIELD_NUMBER: _ClassVar[int]
    BROKER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    LEADERS_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    MIN_FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    MAX_FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    LEAVING_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    LISTENERS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    endpoint: _types_pb2.Endpoint
    rack: str
    registered: bool
    fenced: bool
    broker_epoch: int
    leaders: int
    replicas: int
    min_feature_level: int
    max_feature_level: int
    draining: bool
    leaving_replicas: int
    listeners: _containers.RepeatedCompositeFieldContainer[_types_pb2.Listener]
    def __init__(self, node_id: _Optional[int] = ..., endpoint: _Optional[_Union[_types_pb2.Endpoint, _Mapping]] = ..., rack: _Optional[str] = ..., registered: bool = ..., fenced: bool = ..., broker_epoch: _Optional[int] = ..., leaders: _Optional[int] = ..., replicas: _Optional[int] = ..., min_feature_level: _Optional[int] = ..., max_feature_level: _Optional[int] = ..., draining: bool = ..., leaving_replicas: _Optional[int] = ..., listeners: _Optional[_Iterable[_Union[_types_pb2.Listener, _Mapping]]] = ...) -> None: ...

class DescribeQuorumRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeQuorumResponse(_message.Message):
    __slots__ = ("header", "leader_id", "term", "last_index", "changing", "members", "brokers_heard")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    CHANGING_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    BROKERS_HEARD_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    leader_id: int
    term: int
    last_index: int
    changing: bool
    members: _containers.RepeatedCompositeFieldContainer[QuorumMember]
    brokers_heard: BrokersHeard
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., leader_id: _Optional[int] = ..., term: _Optional[int] = ..., last_index: _Optional[int] = ..., changing: bool = ..., members: _Optional[_Iterable[_Union[QuorumMember, _Mapping]]] = ..., brokers_heard: _Optional[_Union[BrokersHeard, _Mapping]] = ...) -> None: ...

class BrokersHeard(_message.Message):
    __slots__ = ("brokers",)
    BROKERS_FIELD_NUMBER: _ClassVar[int]
    brokers: _containers.RepeatedCompositeFieldContainer[BrokerHeard]
    def __init__(self, brokers: _Optional[_Iterable[_Union[BrokerHeard, _Mapping]]] = ...) -> None: ...

class BrokerHeard(_message.Message):
    __slots__ = ("node_id", "starting")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    STARTING_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    starting: bool
    def __init__(self, node_id: _Optional[int] = ..., starting: bool = ...) -> None: ...

class QuorumMember(_message.Message):
    __slots__ = ("node_id", "voter", "up", "lag")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    VOTER_FIELD_NUMBER: _ClassVar[int]
    UP_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    voter: bool
    up: bool
    lag: int
    def __init__(self, node_id: _Optional[int] = ..., voter: bool = ..., up: bool = ..., lag: _Optional[int] = ...) -> None: ...

class AddVoterRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class AddVoterResponse(_message.Message):
    __slots__ = ("header", "changed", "voters")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    changed: bool
    voters: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., changed: bool = ..., voters: _Optional[_Iterable[int]] = ...) -> None: ...

class RemoveNodeRequest(_message.Message):
    __slots__ = ("node_id", "force")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    force: bool
    def __init__(self, node_id: _Optional[int] = ..., force: bool = ...) -> None: ...

class RemoveNodeResponse(_message.Message):
    __slots__ = ("header", "remaining_replicas", "voters")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    REMAINING_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    remaining_replicas: int
    voters: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., remaining_replicas: _Optional[int] = ..., voters: _Optional[_Iterable[int]] = ...) -> None: ...

class ReplaceDiskRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class ReplaceDiskResponse(_message.Message):
    __slots__ = ("header", "replicas", "voters")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    replicas: int
    voters: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., replicas: _Optional[int] = ..., voters: _Optional[_Iterable[int]] = ...) -> None: ...

class DrainNodeRequest(_message.Message):
    __slots__ = ("node_id", "cancel", "request_id")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    cancel: bool
    request_id: bytes
    def __init__(self, node_id: _Optional[int] = ..., cancel: bool = ..., request_id: _Optional[bytes] = ...) -> None: ...

class DrainNodeResponse(_message.Message):
    __slots__ = ("header", "changed", "replicas", "taken_back")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    TAKEN_BACK_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    changed: bool
    replicas: int
    taken_back: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., changed: bool = ..., replicas: _Optional[int] = ..., taken_back: _Optional[int] = ...) -> None: ...

class DescribeAutopilotRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeAutopilotResponse(_message.Message):
    __slots__ = ("header", "mode", "heal_after_ms", "balance_after_ms", "moves", "balance_obstacle", "is_rebalancing", "target_factors", "pinned_partitions", "maintenance_until_ms")
    class TargetFactorsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class PinnedPartitionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class MaintenanceUntilMsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: int
        def __init__(self, key: _Optional[int] = ..., value: _Optional[int] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    HEAL_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    BALANCE_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    MOVES_FIELD_NUMBER: _ClassVar[int]
    BALANCE_OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    IS_REBALANCING_FIELD_NUMBER: _ClassVar[int]
    TARGET_FACTORS_FIELD_NUMBER: _ClassVar[int]
    PINNED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    MAINTENANCE_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    mode: AutopilotMode
    heal_after_ms: int
    balance_after_ms: int
    moves: _containers.RepeatedCompositeFieldContainer[PlannedMove]
    balance_obstacle: str
    is_rebalancing: bool
    target_factors: _containers.ScalarMap[str, int]
    pinned_partitions: _containers.ScalarMap[str, int]
    maintenance_until_ms: _containers.ScalarMap[int, int]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., mode: _Optional[_Union[AutopilotMode, str]] = ..., heal_after_ms: _Optional[int] = ..., balance_after_ms: _Optional[int] = ..., moves: _Optional[_Iterable[_Union[PlannedMove, _Mapping]]] = ..., balance_obstacle: _Optional[str] = ..., is_rebalancing: bool = ..., target_factors: _Optional[_Mapping[str, int]] = ..., pinned_partitions: _Optional[_Mapping[str, int]] = ..., maintenance_until_ms: _Optional[_Mapping[int, int]] = ...) -> None: ...

class PlannedMove(_message.Message):
    __slots__ = ("topic", "partition", "to", "reason", "bytes", "is_running", "obstacle")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    IS_RUNNING_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    to: _containers.RepeatedScalarFieldContainer[int]
    reason: str
    bytes: int
    is_running: bool
    obstacle: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., to: _Optional[_Iterable[int]] = ..., reason: _Optional[str] = ..., bytes: _Optional[int] = ..., is_running: bool = ..., obstacle: _Optional[str] = ..., **kwargs) -> None: ...

class AlterAutopilotRequest(_message.Message):
    __slots__ = ("mode", "heal_after_ms", "balance_after_ms", "maintenance_node_id", "maintenance_ms", "unpin_topic", "cancel_rebalance", "request_id")
    MODE_FIELD_NUMBER: _ClassVar[int]
    HEAL_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    BALANCE_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    MAINTENANCE_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    MAINTENANCE_MS_FIELD_NUMBER: _ClassVar[int]
    UNPIN_TOPIC_FIELD_NUMBER: _ClassVar[int]
    CANCEL_REBALANCE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    mode: AutopilotMode
    heal_after_ms: int
    balance_after_ms: int
    maintenance_node_id: int
    maintenance_ms: int
    unpin_topic: str
    cancel_rebalance: bool
    request_id: bytes
    def __init__(self, mode: _Optional[_Union[AutopilotMode, str]] = ..., heal_after_ms: _Optional[int] = ..., balance_after_ms: _Optional[int] = ..., maintenance_node_id: _Optional[int] = ..., maintenance_ms: _Optional[int] = ..., unpin_topic: _Optional[str] = ..., cancel_rebalance: bool = ..., request_id: _Optional[bytes] = ...) -> None: ...

class AlterAutopilotResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class StartMovesRequest(_message.Message):
    __slots__ = ("rebalance", "replication_factor", "validate_only", "request_id", "consent")
    class Rebalance(_message.Message):
        __slots__ = ("without",)
        WITHOUT_FIELD_NUMBER: _ClassVar[int]
        without: _containers.RepeatedScalarFieldContainer[int]
        def __init__(self, without: _Optional[_Iterable[int]] = ...) -> None: ...
    class ReplicationFactor(_message.Message):
        __slots__ = ("topic", "factor")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        FACTOR_FIELD_NUMBER: _ClassVar[int]
        topic: str
        factor: int
        def __init__(self, topic: _Optional[str] = ..., factor: _Optional[int] = ...) -> None: ...
    REBALANCE_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    CONSENT_FIELD_NUMBER: _ClassVar[int]
    rebalance: StartMovesRequest.Rebalance
    replication_factor: StartMovesRequest.ReplicationFactor
    validate_only: bool
    request_id: bytes
    consent: bool
    def __init__(self, rebalance: _Optional[_Union[StartMovesRequest.Rebalance, _Mapping]] = ..., replication_factor: _Optional[_Union[StartMovesRequest.ReplicationFactor, _Mapping]] = ..., validate_only: bool = ..., request_id: _Optional[bytes] = ..., consent: bool = ...) -> None: ...

class StartMovesResponse(_message.Message):
    __slots__ = ("header", "moves", "needs_repeating")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MOVES_FIELD_NUMBER: _ClassVar[int]
    NEEDS_REPEATING_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    moves: _containers.RepeatedCompositeFieldContainer[PlannedMove]
    needs_repeating: bool
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., moves: _Optional[_Iterable[_Union[PlannedMove, _Mapping]]] = ..., needs_repeating: bool = ...) -> None: ...

class UpgradeFeaturesRequest(_message.Message):
    __slots__ = ("level", "request_id")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    level: int
    request_id: bytes
    def __init__(self, level: _Optional[int] = ..., request_id: _Optional[bytes] = ...) -> None: ...

class UpgradeFeaturesResponse(_message.Message):
    __slots__ = ("header", "level", "changed")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    level: int
    changed: bool
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., level: _Optional[int] = ..., changed: bool = ...) -> None: ...

class GetClusterHealthRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetClusterHealthResponse(_message.Message):
    __slots__ = ("header", "healthy", "controller_id", "fenced_nodes", "unregistered_nodes", "leaderless_partitions", "under_replicated_partitions", "under_min_isr_partitions", "silent_voters", "learners_behind", "starting_nodes", "address_problems", "stuck_coordinators", "integrity", "conditions")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    HEALTHY_FIELD_NUMBER: _ClassVar[int]
    CONTROLLER_ID_FIELD_NUMBER: _ClassVar[int]
    FENCED_NODES_FIELD_NUMBER: _ClassVar[int]
    UNREGISTERED_NODES_FIELD_NUMBER: _ClassVar[int]
    LEADERLESS_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    UNDER_REPLICATED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    UNDER_MIN_ISR_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    SILENT_VOTERS_FIELD_NUMBER: _ClassVar[int]
    LEARNERS_BEHIND_FIELD_NUMBER: _ClassVar[int]
    STARTING_NODES_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    STUCK_COORDINATORS_FIELD_NUMBER: _ClassVar[int]
    INTEGRITY_FIELD_NUMBER: _ClassVar[int]
    CONDITIONS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    healthy: bool
    controller_id: int
    fenced_nodes: _containers.RepeatedScalarFieldContainer[int]
    unregistered_nodes: _containers.RepeatedScalarFieldContainer[int]
    leaderless_partitions: _containers.RepeatedCompositeFieldContainer[PartitionRef]
    under_replicated_partitions: _containers.RepeatedCompositeFieldContainer[PartitionRef]
    under_min_isr_partitions: _containers.RepeatedCompositeFieldContainer[PartitionRef]
    silent_voters: _containers.RepeatedScalarFieldContainer[int]
    learners_behind: _containers.RepeatedScalarFieldContainer[int]
    starting_nodes: _containers.RepeatedScalarFieldContainer[int]
    address_problems: _containers.RepeatedScalarFieldContainer[str]
    stuck_coordinators: _containers.RepeatedScalarFieldContainer[str]
    integrity: _containers.RepeatedCompositeFieldContainer[NodeIntegrity]
    conditions: _containers.RepeatedCompositeFieldContainer[HealthCondition]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., healthy: bool = ..., controller_id: _Optional[int] = ..., fenced_nodes: _Optional[_Iterable[int]] = ..., unregistered_nodes: _Optional[_Iterable[int]] = ..., leaderless_partitions: _Optional[_Iterable[_Union[PartitionRef, _Mapping]]] = ..., under_replicated_partitions: _Optional[_Iterable[_Union[PartitionRef, _Mapping]]] = ..., under_min_isr_partitions: _Optional[_Iterable[_Union[PartitionRef, _Mapping]]] = ..., silent_voters: _Optional[_Iterable[int]] = ..., learners_behind: _Optional[_Iterable[int]] = ..., starting_nodes: _Optional[_Iterable[int]] = ..., address_problems: _Optional[_Iterable[str]] = ..., stuck_coordinators: _Optional[_Iterable[str]] = ..., integrity: _Optional[_Iterable[_Union[NodeIntegrity, _Mapping]]] = ..., conditions: _Optional[_Iterable[_Union[HealthCondition, _Mapping]]] = ...) -> None: ...

class CheckRestartRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class CheckRestartResponse(_message.Message):
    __slots__ = ("header", "node_id", "safe", "without_leader", "without_min_isr", "without_quorum", "may_pass", "recovered", "active", "serves", "in_quorum", "replicas", "behind")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SAFE_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_LEADER_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_MIN_ISR_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_QUORUM_FIELD_NUMBER: _ClassVar[int]
    MAY_PASS_FIELD_NUMBER: _ClassVar[int]
    RECOVERED_FIELD_NUMBER: _ClassVar[int]
    ACTIVE_FIELD_NUMBER: _ClassVar[int]
    SERVES_FIELD_NUMBER: _ClassVar[int]
    IN_QUORUM_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    BEHIND_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    node_id: int
    safe: bool
    without_leader: _containers.RepeatedCompositeFieldContainer[PartitionRef]
    without_min_isr: _containers.RepeatedCompositeFieldContainer[PartitionRef]
    without_quorum: bool
    may_pass: bool
    recovered: bool
    active: bool
    serves: bool
    in_quorum: bool
    replicas: int
    behind: _containers.RepeatedCompositeFieldContainer[PartitionRef]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., node_id: _Optional[int] = ..., safe: bool = ..., without_leader: _Optional[_Iterable[_Union[PartitionRef, _Mapping]]] = ..., without_min_isr: _Optional[_Iterable[_Union[PartitionRef, _Mapping]]] = ..., without_quorum: bool = ..., may_pass: bool = ..., recovered: bool = ..., active: bool = ..., serves: bool = ..., in_quorum: bool = ..., replicas: _Optional[int] = ..., behind: _Optional[_Iterable[_Union[PartitionRef, _Mapping]]] = ...) -> None: ...

class PartitionRef(_message.Message):
    __slots__ = ("topic", "partition")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ...) -> None: ...

class HealthCondition(_message.Message):
    __slots__ = ("name", "is_error", "node_id", "message", "remedy", "alert")
    NAME_FIELD_NUMBER: _ClassVar[int]
    IS_ERROR_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    ALERT_FIELD_NUMBER: _ClassVar[int]
    name: str
    is_error: bool
    node_id: int
    message: str
    remedy: str
    alert: str
    def __init__(self, name: _Optional[str] = ..., is_error: bool = ..., node_id: _Optional[int] = ..., message: _Optional[str] = ..., remedy: _Optional[str] = ..., alert: _Optional[str] = ...) -> None: ...

class ListClientsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListClientsResponse(_message.Message):
    __slots__ = ("header", "clients")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CLIENTS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    clients: _containers.RepeatedCompositeFieldContainer[ConnectedClient]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., clients: _Optional[_Iterable[_Union[ConnectedClient, _Mapping]]] = ...) -> None: ...

class ConnectedClient(_message.Message):
    __slots__ = ("client_id", "user", "host", "protocol", "software", "software_version", "connections", "rejections", "acks")
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    SOFTWARE_FIELD_NUMBER: _ClassVar[int]
    SOFTWARE_VERSION_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    REJECTIONS_FIELD_NUMBER: _ClassVar[int]
    ACKS_FIELD_NUMBER: _ClassVar[int]
    client_id: str
    user: str
    host: str
    protocol: str
    software: str
    software_version: str
    connections: int
    rejections: _containers.RepeatedCompositeFieldContainer[ClientRejection]
    acks: str
    def __init__(self, client_id: _Optional[str] = ..., user: _Optional[str] = ..., host: _Optional[str] = ..., protocol: _Optional[str] = ..., software: _Optional[str] = ..., software_version: _Optional[str] = ..., connections: _Optional[int] = ..., rejections: _Optional[_Iterable[_Union[ClientRejection, _Mapping]]] = ..., acks: _Optional[str] = ...) -> None: ...

class ClientRejection(_message.Message):
    __slots__ = ("reason", "message", "remedy", "count", "last_at_ms")
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    LAST_AT_MS_FIELD_NUMBER: _ClassVar[int]
    reason: str
    message: str
    remedy: str
    count: int
    last_at_ms: int
    def __init__(self, reason: _Optional[str] = ..., message: _Optional[str] = ..., remedy: _Optional[str] = ..., count: _Optional[int] = ..., last_at_ms: _Optional[int] = ...) -> None: ...

class CallRegistryRequest(_message.Message):
    __slots__ = ("method", "path", "body")
    METHOD_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    method: str
    path: str
    body: str
    def __init__(self, method: _Optional[str] = ..., path: _Optional[str] = ..., body: _Optional[str] = ...) -> None: ...

class CallRegistryResponse(_message.Message):
    __slots__ = ("header", "status", "body")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    status: int
    body: str
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., status: _Optional[int] = ..., body: _Optional[str] = ...) -> None: ...

class ReadRegistryRequest(_message.Message):
    __slots__ = ("path",)
    PATH_FIELD_NUMBER: _ClassVar[int]
    path: str
    def __init__(self, path: _Optional[str] = ...) -> None: ...

class ReadRegistryResponse(_message.Message):
    __slots__ = ("header", "status", "body")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    status: int
    body: str
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., status: _Optional[int] = ..., body: _Optional[str] = ...) -> None: ...

class ClientQuota(_message.Message):
    __slots__ = ("id", "rates")
    class RatesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    RATES_FIELD_NUMBER: _ClassVar[int]
    id: str
    rates: _containers.ScalarMap[str, int]
    def __init__(self, id: _Optional[str] = ..., rates: _Optional[_Mapping[str, int]] = ...) -> None: ...

class ListQuotasRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListQuotasResponse(_message.Message):
    __slots__ = ("header", "quotas")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    QUOTAS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    quotas: _containers.RepeatedCompositeFieldContainer[ClientQuota]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., quotas: _Optional[_Iterable[_Union[ClientQuota, _Mapping]]] = ...) -> None: ...

class SetQuotaRequest(_message.Message):
    __slots__ = ("quota",)
    QUOTA_FIELD_NUMBER: _ClassVar[int]
    quota: ClientQuota
    def __init__(self, quota: _Optional[_Union[ClientQuota, _Mapping]] = ...) -> None: ...

class SetQuotaResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...
