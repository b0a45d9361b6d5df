"""The differences from Kafka, as in docs/reference/differences-from-kafka.md.

Ottla may reject, omit or limit more than Kafka only for an unsupported feature, or if accepting the
request would lose data or weaken security. Being tidier is no reason.
"""

from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, Protocol

from .comparison import ABSENT


class Difference(Protocol):
    release: str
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
    release: str = "*"

    def has(self, found: Difference) -> bool:
        return (
            fnmatchcase(found.case, self.case)
            and fnmatchcase(found.field, self.field)
            and fnmatchcase(found.release, self.release)
            and self.kafka in (..., found.kafka)
            and self.ours in (..., found.ours)
        )


SERVED = "unsupported features and requests between brokers; test_definitions.py checks the rest"
FEATURES = "features that Ottla lacks are not named, and the metadata version cannot be lowered"
OLD_KAFKA = "Kafka 3.9 accepts it"
NEW_KAFKA = "as in Kafka 4"
FUTURE = "a timestamp in the future blocks retention, and Kafka 4 rejects it too"
UNENFORCED = "a quota that is not enforced would only seem to protect the cluster"
UNKNOWN_OPTION = "an unknown broker option may be meant to keep or protect data"
NOT_QUEUED = "a batch that is rejected before it reaches its log gets no log start offset"
IS_DEFAULT = "Kafka never sets IsDefault"
EXACT = "ListOffsets 0 searches the records, not the modification times of segments"
EMPTY_HOST = "an empty host could be taken for any host, and Kafka 4 rejects it too"
PRINCIPALS = "the only principal type is User"
LIMITS = "every partition gives a whole batch, however low its limit is"
CLEARER = "some errors have a clearer number"
LENIENT = "what is clear is taken, though a field is missing or superfluous"
ONCE = "a repeated item gets one result, so that a small request cannot exhaust memory"
TOPIC_OPTIONS = "topics have additional options"
BROKER_OPTIONS = "brokers have options and defaults of their own"
REPLICAS = "two replicas have an acknowledged record, if there are two"
NAMES = "names of topics that differ in `.` and `_` alone are different names"
REPEATED = "a topic may be grown to as many partitions as it has"
HASTY = "a session may be shorter than six seconds"
HEARTBEATS = "members are heard more often"
REJOINS = "a member of a group that is gone may join again"
BOTH_KINDS = "who asks for classic groups is shown the others as well"
SOURCES = "only the value in force is told, and beside a topic's own that of the cluster"
POLICY = "both policies are written as `compact,delete`"
COMPACTED = "records of compacted topics may be deleted, too"
FOLLOWERS = "nodes do not replicate over the Kafka port, so ClusterAction does not apply to reads"
MARKERS = "nodes do not write markers over the Kafka port, so ClusterAction does not allow that"
CLUSTER_DELETE = "existing ACLs on the cluster must not start to allow deleting every topic"
EXISTENCE = "Delete is checked before whether the topic exists"
SAME_MESSAGE = "the error message does not show whether a hidden topic exists"
NO_HANDSHAKE = "SaslAuthenticate without a handshake gets ILLEGAL_SASL_STATE; Kafka disconnects"
TOPIC_ID = "the id of a topic is not revealed to a user who may not read it"
SHARE_START = "a new share group starts at the earliest offset"
SHARE_TOPICS = "a member without Read on a topic creates no offsets for it"
SHARE_RECHECK = "every share heartbeat is authorized for the member's topics, even if it omits them"
NO_ENTRIES = "a request that is rejected as a whole has no per-item results"
UNMATCHABLE = "a Deny that can never match would silently protect nothing"

# Case, field, reason; Kafka's value and ours.
ALL = [
    Accepted("api versions", "*.ApiKeys.*", SERVED, ours=ABSENT),
    Accepted("api versions", "*.ApiKeys.24.MaxVersion", SERVED, 5, 3),
    Accepted("api versions", "*.ApiKeys.*.MinVersion", OLD_KAFKA, ours=0),
    Accepted("api versions", "*.metadata.version.MinVersion", FEATURES),
    Accepted("api versions", "*Features*", FEATURES, ours=ABSENT),
    Accepted("fetch within limits", "one byte of each.*.Records", LIMITS, ""),
    Accepted("produce refused", "*compress*.ErrorCode", CLEARER, -1),
    Accepted("change options", "unknown operation.*.ErrorCode", CLEARER, -1),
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
    Accepted("describe topic options", "all.*.Configs.key.partitioner", TOPIC_OPTIONS, ABSENT),
    Accepted("describe topic options", "all.*.Configs.key.index", TOPIC_OPTIONS, ABSENT),
    Accepted("describe topic options", "all.*.Configs.schema.*", TOPIC_OPTIONS, ABSENT),
    Accepted("describe broker options", "*.min.insync.replicas.Value", REPLICAS, "1", "2"),
    Accepted("* options", "*.Configs.min.insync.replicas.ConfigSource", REPLICAS, 3),
    Accepted("change options", "unknown option of a broker.*", UNKNOWN_OPTION, 0, 40),
    Accepted("describe broker options", "*.log.retention.ms.Value", BROKER_OPTIONS, None),
    Accepted("describe broker options", "*.num.partitions.ReadOnly", BROKER_OPTIONS, True),
    Accepted("describe broker options", "of all*.min.insync.replicas", REPLICAS, ours=ABSENT),
    Accepted("create topics refused", "the same with an underscore.*", NAMES),
    Accepted("create partitions", "as many.*", REPEATED),
    Accepted("join group refused", "session of a second.*", HASTY),
    Accepted("*members*", "*.HeartbeatIntervalMs", HEARTBEATS),
    Accepted("members refused", "unknown group.ErrorCode", REJOINS, 69, 25),
    Accepted("members", "described, as a classic group.*", BOTH_KINDS),
    Accepted("* options", "*.Synonyms.*", SOURCES),
    Accepted("change options", "after that.*.cleanup.policy.Value", POLICY, "delete,compact"),
    Accepted("describe broker options", "*.default.replication.factor.Value", BROKER_OPTIONS, "1"),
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
    Accepted("acl share member without read", "offsets.*.Topics.topic", SHARE_TOPICS, ours=ABSENT),
    Accepted("acl revoked from a share member", "same subscription.*", SHARE_RECHECK, 0, 29),
    Accepted("acl ShareFetch", "*missing topic.ErrorCode", CLEARER, -1, 0),
    Accepted("acl DescribeUserScramCredentials", "*.Results.", NO_ENTRIES, ours=ABSENT),
    Accepted("acl DescribeUserScramCredentials", "*.Results. again", NO_ENTRIES, ours=ABSENT),
    Accepted("acl ListPartitionReassignments", "*.Topics.topic*", NO_ENTRIES, ours=ABSENT),
    Accepted("acl validation", "denied host name.Changed.ErrorCode", UNMATCHABLE, 0, 42),
    Accepted("acl validation", "other principal type.Changed.ErrorCode", PRINCIPALS, 0, 42),
    Accepted("acl validation", "wrong cluster name.Changed.ErrorCode", LENIENT, 42, 0),
    Accepted("acl validation", "empty host.*.ErrorCode", EMPTY_HOST, 0, 42, "3.*"),
    Accepted("acl Produce transactional", "*, missing topic.*.ErrorCode", CLEARER, 53, 100),
    Accepted("client quotas", "set request_percentage.*.ErrorCode", UNENFORCED, 0, 42),
    Accepted("change options", "tiny segments.*.ErrorCode", OLD_KAFKA, 40, 0, "4.*"),
    Accepted("change options", "a deprecated option.*.ErrorCode", OLD_KAFKA, 40, 0, "4.*"),
    Accepted("describe broker options", "*.auto.create.*.ReadOnly", BROKER_OPTIONS, True),
    Accepted("describe * options", "*.IsDefault", IS_DEFAULT, False, True),
    Accepted("describe topic options", "all.*.Configs.*", NEW_KAFKA, ABSENT, release="3.*"),
    Accepted("describe topic options", "all.*.Configs.message.*", NEW_KAFKA, release="3.*"),
    Accepted("commit offsets", "twice.* again", NEW_KAFKA, ABSENT, release="3.*"),
    Accepted("list offsets", "*by time*.OldStyleOffsets", EXACT, {}),
    Accepted("list offsets", "at *.OldStyleOffsets", EXACT, {}),
    Accepted("produce as old clients do", "compressed unnumbered*.ErrorCode", LENIENT, -1, 0),
    Accepted("produce by time", "in two hours.*.ErrorCode", FUTURE, 0, 32, "3.*"),
    Accepted("produce by time", "in two hours.*.LogStartOffset", NOT_QUEUED, 0, -1),
    Accepted("produce refused", "*.LogStartOffset", NOT_QUEUED, 0, -1),
    Accepted("produce to a compacted topic", "without a key.*.LogStartOffset", NOT_QUEUED, 0, -1),
    Accepted("produce idempotently", "negative sequence.*.LogStartOffset", NOT_QUEUED, 0, -1),
]
