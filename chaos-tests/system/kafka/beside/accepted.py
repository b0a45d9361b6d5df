"""Differences from Kafka that are decisions, each with its reason. Users read the same reasons in
docs/differences-from-kafka.md."""

from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, Protocol

from .comparison import ABSENT


class Difference(Protocol):
    case: str
    field: str
    kafka: Any
    ours: Any


@dataclass(frozen=True)
class Accepted:
    """`case` and `field` may have wildcards. Without values, any are accepted."""

    case: str
    field: str
    reason: str
    kafka: Any = ...
    ours: Any = ...

    def has(self, found: Difference) -> bool:
        return (
            fnmatchcase(found.case, self.case)
            and fnmatchcase(found.field, self.field)
            and self.kafka in (..., found.kafka)
            and self.ours in (..., found.ours)
        )


SERVED = "not every request is served, nor in its newest versions"
FEATURES = "features of the cluster are not named"
LIMITS = "every partition gives a whole batch, however low its limit is"
DETAILS = "some answers have fewer details"
CLEARER = "some errors have a clearer number"
LENIENT = "what is clear is taken, though a field is missing or superfluous"
ONCE = "who asks for the same twice is answered once"
TOPIC_OPTIONS = "topics have additional options and a lower size limit, and unknown options fail"
BROKER_OPTIONS = "brokers have options and defaults of their own"
REPLICAS = "two replicas have an acknowledged record, if there are two"
NAMES = "names of topics that differ in `.` and `_` alone are different names"
REPEATED = "a topic may be grown to as many partitions as it has"
NAMELESS = "a group has a name"
HASTY = "a session may be shorter than six seconds"
OFFSETS = "no offset is negative"
HEARTBEATS = "members are heard more often"
REJOINS = "a member of a group that is gone may join again"
BOTH_KINDS = "who asks for classic groups is shown the others as well"
SOURCES = "only the value in force is told, and beside a topic's own that of the cluster"
POLICY = "both policies are written as `compact,delete`"
COMPACTED = "records of compacted topics may be deleted, too"
FOLLOWERS = "nodes do not replicate over the Kafka port, so ClusterAction does not apply to reads"
MARKERS = "nodes do not write markers over the Kafka port, so ClusterAction does not allow that"
CLUSTER_DELETE = "deleting a topic requires Delete on the topic, not on the cluster"
EXISTENCE = "Delete is checked before whether the topic exists"
SAME_MESSAGE = "the error message does not show whether a hidden topic exists"
NO_HANDSHAKE = "SaslAuthenticate without a handshake gets ILLEGAL_SASL_STATE; Kafka disconnects"
TOPIC_ID = "the id of a topic is not revealed to a user who may not read it"
SHARE_START = "a new share group starts at the earliest offset"
SHARE_TOPICS = "a member without Read on a topic creates no offsets for it"
SHARE_MISSING = "offsets of a missing share group are an error, and topics without any are omitted"
CONFIG_ERROR = "CreateTopics withholds configs without setting the tagged TopicConfigErrorCode"
SHARE_RECHECK = "every share heartbeat is authorized for the member's topics, even if it omits them"
NO_ENTRIES = "a request that is rejected as a whole has no per-item results"
UNMATCHABLE = "an ACL that can never match is rejected, so that a Deny is not silently ineffective"

# Case, field, reason; Kafka's value and ours.
ALL = [
    Accepted("api versions", "*.ApiKeys.*", SERVED, ours=ABSENT),
    Accepted("api versions", "*.ApiKeys.*.MaxVersion", SERVED),
    Accepted("api versions", "*Features*", FEATURES, ours=ABSENT),
    Accepted("fetch within limits", "one byte of each.*.Records", LIMITS, ""),
    Accepted("produce*", "*.PartitionResponses.*.LogStartOffset", DETAILS, 0, -1),
    Accepted("produce refused", "*compress*.ErrorCode", CLEARER, -1),
    Accepted("change options", "unknown operation.*.ErrorCode", CLEARER, -1),
    Accepted("client quotas", "empty name.*.ErrorCode", CLEARER, 42, 40),
    Accepted("change broker options", "invalid value.*.ErrorCode", CLEARER, 42, 40),
    Accepted("change broker options", "fixed at the start.*.ErrorCode", CLEARER, 42, 40),
    Accepted("api versions", "invalid name of a client.*", LENIENT),
    Accepted("produce refused", "with an offset.*", LENIENT),
    Accepted("list offsets", "a partition twice.*", LENIENT),
    Accepted("find coordinator", "the same twice.*", ONCE, ours=ABSENT),
    Accepted("describe topic options", "twice.*", ONCE, ours=ABSENT),
    Accepted("change options", "a topic twice.Responses.t again", ONCE, ours=ABSENT),
    Accepted("sync group", "assigned, without a protocol.*", LENIENT),
    Accepted("members refused", "no time to rebalance.*", LENIENT),
    Accepted("members refused", "partitions at the start.*", LENIENT),
    Accepted("members refused", "no id.*", LENIENT),
    Accepted("describe topic options", "all.*.Configs.durability", TOPIC_OPTIONS, ABSENT),
    Accepted("describe topic options", "all.*.Configs.deletion.protection", TOPIC_OPTIONS, ABSENT),
    Accepted("describe topic options", "all.*.Configs.key.expiry.enable", TOPIC_OPTIONS, ABSENT),
    Accepted("describe topic options", "all.*.Configs.key.index", TOPIC_OPTIONS, ABSENT),
    Accepted("* options", "*.Configs.max.message.bytes.Value", TOPIC_OPTIONS, "1048588"),
    Accepted("describe broker options", "*.min.insync.replicas.Value", REPLICAS, "1", "2"),
    Accepted("* options", "*.Configs.min.insync.replicas.ConfigSource", REPLICAS, 3),
    Accepted("change options", "delete an unknown option.*", TOPIC_OPTIONS),
    Accepted("change options", "unknown option of a broker.*", TOPIC_OPTIONS, 0, 40),
    Accepted("describe broker options", "*.log.retention.ms.Value", BROKER_OPTIONS, None),
    Accepted("describe broker options", "*.message.max.bytes.Value", BROKER_OPTIONS, "1048588"),
    Accepted("describe broker options", "*.num.partitions.ReadOnly", BROKER_OPTIONS, True),
    Accepted("describe broker options", "of all*.min.insync.replicas", REPLICAS, ours=ABSENT),
    Accepted("create topics refused", "the same with an underscore.*", NAMES),
    Accepted("create partitions", "as many.*", REPEATED),
    Accepted("find coordinator", "without a name.*", NAMELESS),
    Accepted("fetch offsets", "no name of the group.*", NAMELESS),
    Accepted("d* groups", "no name.*", NAMELESS),
    Accepted("join group refused", "session of a second.*", HASTY),
    Accepted("commit offsets", "*negative.*.ErrorCode", OFFSETS, 0, 1),
    Accepted("*members*", "*.HeartbeatIntervalMs", HEARTBEATS),
    Accepted("members refused", "unknown group.ErrorCode", REJOINS, 69, 25),
    Accepted("members", "described, as a classic group.*", BOTH_KINDS),
    Accepted("* options", "*.Synonyms.*", SOURCES),
    Accepted("change options", "after that.*.cleanup.policy.Value", POLICY, "delete,compact"),
    Accepted("describe broker options", "*.default.replication.factor.Value", BROKER_OPTIONS, "1"),
    Accepted("create topics", "validate only.*.Configs.*", DETAILS, ours=ABSENT),
    Accepted("delete records", "of a compacted topic.*.ErrorCode", COMPACTED, 44, 0),
    Accepted("acl Fetch as a follower", "required*.ErrorCode", FOLLOWERS, 29),
    Accepted("acl Fetch as a follower", "all[.,]*.ErrorCode", FOLLOWERS, 29),
    Accepted("acl Fetch as a follower", "mixed topics.*.topic-2.*.ErrorCode", FOLLOWERS, 29, 0),
    Accepted("acl Fetch as a follower", "cluster admin*.ErrorCode", FOLLOWERS, ours=29),
    Accepted("acl OffsetForLeaderEpoch", "cluster admin*.ErrorCode", FOLLOWERS, ours=29),
    Accepted("acl WriteTxnMarkers", "all but Alter cluster*.ErrorCode", MARKERS, ours=31),
    Accepted("acl AlterShareGroupOffsets", "*.TopicIdOf", TOPIC_ID),
    Accepted("acl DeleteTopics*", "cluster admin*.ErrorCode", CLUSTER_DELETE, 3, 29),
    Accepted("acl DeleteTopics by cluster ACL", "required*.ErrorCode", CLUSTER_DELETE, 3, 29),
    Accepted("acl DeleteTopics by cluster ACL", "hidden *.ErrorCode", CLUSTER_DELETE, ours=29),
    Accepted("acl DeleteTopics by cluster ACL", "mixed *.ErrorCode", CLUSTER_DELETE, ours=29),
    Accepted("acl DeleteTopics", "*, missing topic.*.ErrorCode", EXISTENCE, 3, 29),
    Accepted("acl DeleteTopics by *", "*.MessageLeaksExistence", SAME_MESSAGE, True, False),
    Accepted("acl DescribeGroups of the consumer *", "*.GroupState", BOTH_KINDS, "Dead", "Stable"),
    Accepted("acl DescribeGroups of the consumer *", "*.Protocol*", BOTH_KINDS, ""),
    Accepted("acl DescribeGroups of the consumer *", "*.Members", BOTH_KINDS, {}),
    Accepted("acl DescribeGroups of the consumer *", "*.ErrorCode", BOTH_KINDS, 69, 0),
    Accepted("acl before authentication", "SaslAuthenticate.*", NO_HANDSHAKE, ABSENT, 34),
    Accepted("acl DescribeShareGroupOffsets*", "*.topic.*.StartOffset", SHARE_START, -1, 0),
    Accepted("acl DescribeShareGroupOffsets*", "*.topic.*.Lag", SHARE_START, -1, 1),
    Accepted("acl DescribeShareGroupOffsets*", "*.group-missing.ErrorCode", SHARE_MISSING, 0, 69),
    Accepted("acl DescribeShareGroupOffsets", "*.Topics.topic-2", SHARE_MISSING, ours=ABSENT),
    Accepted("acl DescribeShareGroupOffsets", "*.Topics.topic-missing", SHARE_MISSING, ours=ABSENT),
    Accepted("acl CreateTopics*", "*.TopicConfigErrorCode", CONFIG_ERROR, 29, ABSENT),
    Accepted("acl share member without read", "offsets.*.Topics.topic", SHARE_TOPICS, ours=ABSENT),
    Accepted("acl revoked from a share member", "same subscription.*", SHARE_RECHECK, 0, 29),
    Accepted("acl ShareFetch", "*missing topic.ErrorCode", CLEARER, -1, 0),
    Accepted("acl DescribeUserScramCredentials", "*.Results.", NO_ENTRIES, ours=ABSENT),
    Accepted("acl DescribeUserScramCredentials", "*.Results. again", NO_ENTRIES, ours=ABSENT),
    Accepted("acl ListPartitionReassignments", "*.Topics.topic*", NO_ENTRIES, ours=ABSENT),
    Accepted("acl validation", "host name.Changed.ErrorCode", UNMATCHABLE, 0, 42),
    Accepted("acl validation", "principal type twice.Changed.ErrorCode", UNMATCHABLE, 0, 42),
    Accepted("acl validation", "other principal type.Changed.ErrorCode", UNMATCHABLE, 0, 42),
    Accepted("acl validation", "illegal topic *.Changed.ErrorCode", UNMATCHABLE, 0, 42),
]
