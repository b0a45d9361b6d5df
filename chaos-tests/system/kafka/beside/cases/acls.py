"""The permissions that each API requires, as a table.

Each row's request is sent by users with too few permissions and by one with exactly the required
ones. The latter also sends it for missing resources, hidden ones, and a mix of visible and hidden.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from .. import scram
from ..access import (
    TIMEOUT,
    Fixture,
    acl_filter,
    add_partitions,
    heartbeat,
    join_group,
    member_id,
)
from ..batches import Batch
from ..peer import CASES, Case, Peer, errors
from ..protocol import Message

KINDS = ["topic", "group", "txn"]
TRANSACTIONAL = 0x10
TOPIC, BROKER, GROUP = 2, 4, 32
TOPIC_AUTHORIZATION_FAILED = 29
SET, APPEND = 0, 2
# A low id could belong to a concurrent case.
UNKNOWN_PRODUCER = {"ProducerId": 1 << 40, "ProducerEpoch": 0}
SOFTWARE = {"ClientSoftwareName": "beside-kafka", "ClientSoftwareVersion": "1"}


class Target:
    """The resources that a request names, and fragments of requests for them."""

    def __init__(self, fixture: Fixture, version: int, names: dict[str, list[str]]) -> None:
        self.fixture, self.version = fixture, version
        self.topics, self.groups, self.txns = (
            [fixture.admin.named(name) for name in names.get(kind, [kind])] for kind in KINDS
        )
        self.group, self.txn = self.groups[0], self.txns[0]
        self.ids = [fixture.topic_id(topic) for topic in self.topics]
        self.user = fixture.admin.named("other-user")
        self.member = {"GroupId": self.group, "MemberId": "unknown", "GenerationId": 1}
        self.member |= fixture.members.get(self.group, {})
        producer = fixture.producers.get(self.txn, UNKNOWN_PRODUCER)
        self.producer: Message = {"TransactionalId": self.txn, **producer}

    def each(self, key: str = "Name", **fields: Any) -> list[Message]:
        return [{key: topic, **fields} for topic in self.topics]

    def partitions(self, key: str = "Name", **fields: Any) -> list[Message]:
        """Partition 0 of each topic."""
        return self.each(key, Partitions=[fields])

    def resources(self, kind: int, **fields: Any) -> list[Message]:
        names = {TOPIC: self.topics, GROUP: self.groups}.get(kind, ["1"])
        return [{"ResourceType": kind, "ResourceName": name, **fields} for name in names]


def produce(t: Target, transactional: bool = False) -> Message:
    producer = t.producer["ProducerId"], t.producer["ProducerEpoch"], 0
    batch = Batch([b"record"])
    if transactional:
        batch = Batch([b"record"], producer=producer, attributes=TRANSACTIONAL)
    data = t.each(PartitionData=[{"Records": batch.encode()}])
    txn = t.txn if transactional else None
    return {"TransactionalId": txn, "Acks": -1, "TimeoutMs": TIMEOUT, "TopicData": data}


def fetch(t: Target, **fields: Any) -> Message:
    return {"Topics": t.partitions("Topic", PartitionMaxBytes=1024, CurrentLeaderEpoch=0), **fields}


def metadata(topics: list[Message] | None, create: bool = False) -> Message:
    operations = {f"Include{kind}AuthorizedOperations": True for kind in ("Cluster", "Topic")}
    return {"Topics": topics, "AllowAutoTopicCreation": create, **operations}


def create_topics(t: Target) -> Message:
    return {"Topics": t.each(NumPartitions=1, ReplicationFactor=1)}


def delete_topics(t: Target, topics: list[Message]) -> Message:
    return {"TopicNames": t.topics, "Topics": topics, "TimeoutMs": TIMEOUT}


def alter_configs(t: Target, kind: int, name: str, value: str, **operation: int) -> Message:
    return {"Resources": t.resources(kind, Configs=[{"Name": name, "Value": value, **operation}])}


def alter_broker(t: Target) -> Message:
    """Changes nothing, because concurrent cases share the broker."""
    return {"Resources": t.resources(BROKER), "ValidateOnly": True}


def describe_configs(t: Target, kind: int) -> Message:
    return {"Resources": t.resources(kind, ConfigurationKeys=None)}


def find_coordinator(key_type: int, keys: list[str], version: int) -> Message:
    return {"KeyType": key_type} | ({"CoordinatorKeys": keys} if version >= 4 else {"Key": keys[0]})


def fetch_offsets(t: Target, topics: list[Message] | None) -> Message:
    if t.version < 8:
        return {"GroupId": t.group, "Topics": topics}
    return {"Groups": [{"GroupId": group, "Topics": topics} for group in t.groups]}


def commit_offsets(t: Target) -> Message:
    return {"GroupId": t.group, "Topics": t.partitions(CommittedOffset=1)}


def leave_group(t: Target) -> Message:
    member = {"MemberId": t.member["MemberId"]}
    return {"GroupId": t.group, "Members": [member], **member}


def describe_groups(t: Target, key: str = "GroupIds") -> Message:
    return {key: t.groups, "IncludeAuthorizedOperations": True}


def share_offsets(t: Target, topics: list[Message] | None) -> Message:
    return {"Groups": [{"GroupId": group, "Topics": topics} for group in t.groups]}


def share_fetch(t: Target) -> Message:
    topics = [{"TopicId": id_, "Partitions": [{}]} for id_ in t.ids]
    member = {"GroupId": t.group, "MemberId": member_id(t.group)}
    return {"Topics": topics, "MaxRecords": 1, "BatchSize": 1, **member}


def share_acknowledge(t: Target) -> Message:
    """Without a share session; `acl_scenarios` acknowledges within one."""
    return {"GroupId": t.group, "MemberId": member_id(t.group), "ShareSessionEpoch": 1}


def write_markers(t: Target) -> Message:
    """Aborts nothing, because the producer is unknown."""
    return {"Markers": [{"Topics": t.each(PartitionIndexes=[0]), **UNKNOWN_PRODUCER}]}


def alter_quotas(t: Target) -> Message:
    entity = [{"EntityType": "user", "EntityName": t.user}]
    return {"Entries": [{"Entity": entity, "Ops": [{"Key": "producer_byte_rate", "Value": 1e6}]}]}


@dataclass
class Row:
    # The API, and what distinguishes the row from others for that API.
    name: str
    required: str
    setup: Callable[[Fixture], None] | None
    request: Callable[[Target], Message]
    lowest: int = 0
    # Set if the content of a successful response depends on timing.
    errors_only: bool = False

    @property
    def api(self) -> str:
        return self.name.split()[0]

    def roles(self) -> dict[str, list[str]]:
        """Permissions by role. Roles that may succeed come last, as they change the fixture."""
        required = self.required.split(", ") if self.required else []
        describe = {one: f"Describe {one.split()[1]}" for one in required}
        # Some cluster permissions replace those on topics and groups, so they have their own role.
        kinds = [*KINDS, "cluster"] if "cluster" in self.required else KINDS
        everything = [f"All {kind}" for kind in kinds]
        roles = {"no ACL": [], "only Describe": list(describe.values())}
        for one in required:
            others = [other for other in required if other != one]
            roles[f"without {one}"] = others
            roles[f"Describe for {one}"] = [*others, describe[one]]
            roles[f"all but {one}"] = [*everything, f"Deny {one}"]
        distinct: dict[str, list[str]] = {}
        for role, permissions in roles.items():
            if (granted := sorted(set(permissions))) not in [*distinct.values(), sorted(required)]:
                distinct[role] = granted
        return distinct | {
            "required": required,
            "all": everything,
            "cluster admin": ["All cluster"],
        }

    def requests(self, fixture: Fixture, version: int, role: str) -> Iterator[tuple[str, Message]]:
        """The requests of a role, by step."""

        def request(**names: list[str]) -> Message:
            return self.request(Target(fixture, version, names))

        yield role, request()
        for kind in KINDS:
            second, hidden = f"{kind}-2", f"hidden-{kind}"
            if request(**{kind: [second]}) == request():
                continue
            yield f"{role}, missing {kind}", request(**{kind: [f"{kind}-missing"]})
            if role == "required":
                yield f"hidden {kind}", request(**{kind: [hidden]})
                yield f"hidden missing {kind}", request(**{kind: [f"{hidden}-missing"]})
                yield f"mixed {kind}s", request(**{kind: [second, hidden]})

    def run(self, admin: Peer, version: int) -> None:
        fixture, roles = Fixture(admin), self.roles()
        users = fixture.users(*roles.values())
        if self.setup:
            self.setup(fixture)
        # The servers word error messages differently, so those are only checked for leaks.
        texts: dict[str, str] = {}
        hidden_names = [admin.named(f"hidden-{kind}") for kind in KINDS]
        for role, user in zip(roles, users, strict=True):
            for step, request in self.requests(fixture, version, role):
                response = user.quietly(self.api, version, **request)
                texts[step] = messages(response)
                unnamed = [name for name in hidden_names if name not in repr(request)]
                leaks = {"HiddenNames": " ".join(n for n in unnamed if n in repr(response))}
                fixture.compare(
                    step, (failures(response) if self.errors_only else response) | leaks
                )
        for kind in KINDS:
            if (hidden := texts.get(f"hidden {kind}")) is not None:
                missing = texts[f"hidden missing {kind}"].replace("-missing", "")
                admin.note(f"{kind} messages", {"MessageLeaksExistence": hidden != missing})


def failures(response: Message) -> Message:
    """The top-level error, and the topics that failed authorization."""
    topics = response.get("Responses", [])
    failed = [topic for topic in topics if TOPIC_AUTHORIZATION_FAILED in errors(topic)]
    return {"ErrorCode": response.get("ErrorCode"), "Responses": failed}


def messages(value: Any) -> str:
    """All error messages in a response."""
    if isinstance(value, list):
        return "".join(map(messages, value))
    items = value.items() if isinstance(value, dict) else []
    return "".join((v or "") if k.endswith("ErrorMessage") else messages(v) for k, v in items)


F = Fixture

# fmt: off
TABLE = [
    Row("ApiVersions", "", None, lambda t: SOFTWARE),

    Row("Produce", "Write topic", F.topics, produce, lowest=3),
    Row("Produce transactional", "Write txn, Write topic", F.transactions,
        lambda t: produce(t, transactional=True), lowest=3),
    Row("Fetch", "Read topic", F.topics, fetch),
    Row("Fetch as a follower", "Read topic", F.topics, lambda t: fetch(t, ReplicaId=2), lowest=12),
    Row("ListOffsets", "Describe topic", F.topics,
        lambda t: {"ReplicaId": -1, "Topics": t.partitions(Timestamp=-1)}),
    Row("OffsetForLeaderEpoch", "Describe topic", F.topics,
        lambda t: {"Topics": t.partitions("Topic")}),
    Row("DeleteRecords", "Delete topic", F.topics,
        lambda t: {"Topics": t.partitions(Offset=1), "TimeoutMs": TIMEOUT}),

    Row("Metadata", "Describe topic", F.topics, lambda t: metadata(t.each()), lowest=4),
    Row("Metadata by id", "Describe topic", F.topics,
        lambda t: metadata([{"Name": None, "TopicId": id_} for id_ in t.ids]), lowest=12),
    Row("Metadata of all topics", "Describe topic", F.topics,
        lambda t: metadata(None if t.version else [])),
    Row("Metadata of the cluster", "Describe cluster", None, lambda t: metadata([]), lowest=8),
    Row("DescribeTopicPartitions", "Describe topic", F.topics, lambda t: {"Topics": t.each()}),
    Row("DescribeTopicPartitions of all topics", "Describe topic", F.topics, lambda t: {}),
    Row("CreateTopics", "Create topic", F.topics, create_topics),
    Row("CreateTopics by cluster ACL", "Create cluster", F.topics, create_topics),
    Row("CreateTopics with configs", "Create topic, DescribeConfigs topic", None, create_topics,
        lowest=7),
    Row("DeleteTopics", "Delete topic", F.topics, lambda t: delete_topics(t, t.each())),
    Row("DeleteTopics by cluster ACL", "Delete cluster", F.topics,
        lambda t: delete_topics(t, t.each()), lowest=6),
    Row("DeleteTopics by id", "Delete topic", F.topics,
        lambda t: delete_topics(t, [{"TopicId": id_} for id_ in t.ids]), lowest=6),
    Row("CreatePartitions", "Alter topic", F.topics,
        lambda t: {"Topics": t.each(Count=2, Assignments=None), "TimeoutMs": TIMEOUT,
                   "ValidateOnly": True}),

    Row("DescribeConfigs", "DescribeConfigs topic", F.topics, lambda t: describe_configs(t, TOPIC)),
    Row("DescribeConfigs of a broker", "DescribeConfigs cluster", None,
        lambda t: describe_configs(t, BROKER)),
    Row("DescribeConfigs of a group", "DescribeConfigs group", F.offsets,
        lambda t: describe_configs(t, GROUP), lowest=4),
    Row("ListConfigResources", "DescribeConfigs cluster", None,
        lambda t: {"ResourceTypes": [BROKER]}, lowest=1),
    Row("AlterConfigs", "AlterConfigs topic", F.topics,
        lambda t: alter_configs(t, TOPIC, "retention.ms", "-1")),
    Row("AlterConfigs of a broker", "AlterConfigs cluster", None, alter_broker),
    Row("IncrementalAlterConfigs", "AlterConfigs topic", F.topics,
        lambda t: alter_configs(t, TOPIC, "retention.ms", "-1", ConfigOperation=SET)),
    Row("IncrementalAlterConfigs append", "AlterConfigs topic", F.topics,
        lambda t: alter_configs(t, TOPIC, "cleanup.policy", "compact", ConfigOperation=APPEND)),
    Row("IncrementalAlterConfigs of a broker", "AlterConfigs cluster", None, alter_broker),
    Row("IncrementalAlterConfigs of a group", "AlterConfigs group", F.offsets,
        lambda t: alter_configs(t, GROUP, "share.auto.offset.reset", "earliest"), lowest=1),

    Row("FindCoordinator", "Describe group", F.offsets,
        lambda t: find_coordinator(0, t.groups, t.version)),
    Row("FindCoordinator of a transaction", "Describe txn", F.transactional_ids,
        lambda t: find_coordinator(1, t.txns, t.version), lowest=1),
    Row("OffsetCommit", "Read group, Read topic", F.offsets, commit_offsets),
    Row("OffsetFetch", "Describe group, Describe topic", F.offsets,
        lambda t: fetch_offsets(t, t.each(PartitionIndexes=[0]))),
    Row("OffsetFetch of all topics", "Describe group, Describe topic", F.offsets,
        lambda t: fetch_offsets(t, None), lowest=2),
    Row("OffsetDelete", "Delete group, Read topic", F.offsets,
        lambda t: {"GroupId": t.group, "Topics": t.partitions()}),
    # From version 4, the first request does not start a rebalance.
    Row("JoinGroup", "Read group", F.offsets, lambda t: join_group(t.group), lowest=4),
    Row("SyncGroup", "Read group", F.classic_groups,
        lambda t: t.member | {"ProtocolType": "consumer", "ProtocolName": "range"}),
    Row("Heartbeat", "Read group", F.classic_groups, lambda t: t.member),
    Row("LeaveGroup", "Read group", F.classic_groups, leave_group),
    Row("DescribeGroups", "Describe group", F.classic_groups,
        lambda t: describe_groups(t, "Groups")),
    Row("DescribeGroups of the consumer protocol", "Describe group, Describe topic",
        F.consumer_groups, lambda t: describe_groups(t, "Groups"), lowest=5),
    Row("ListGroups", "Describe group", F.classic_groups, lambda t: {}),
    Row("ListGroups by cluster ACL", "Describe cluster", F.classic_groups, lambda t: {}),
    Row("ListGroups of share groups", "Describe group", F.share_groups, lambda t: {}, lowest=5),
    Row("DeleteGroups", "Delete group", F.offsets, lambda t: {"GroupsNames": t.groups}),
    Row("ConsumerGroupHeartbeat", "Read group, Describe topic", F.offsets,
        lambda t: heartbeat("ConsumerGroupHeartbeat", t.group, t.topics), errors_only=True),
    Row("ConsumerGroupDescribe", "Describe group, Describe topic", F.consumer_groups,
        describe_groups),

    Row("ShareGroupHeartbeat", "Read group, Describe topic", F.topics,
        lambda t: heartbeat("ShareGroupHeartbeat", t.group, t.topics), errors_only=True),
    Row("ShareGroupDescribe", "Describe group, Describe topic", F.share_groups, describe_groups),
    Row("ShareFetch", "Read group, Read topic", F.share_groups, share_fetch, errors_only=True),
    Row("ShareAcknowledge", "Read group", F.share_groups, share_acknowledge),
    Row("DescribeShareGroupOffsets", "Describe group, Describe topic", F.share_groups,
        lambda t: share_offsets(t, t.each("TopicName", Partitions=[0]))),
    Row("DescribeShareGroupOffsets of all topics", "Describe group, Describe topic",
        F.share_groups, lambda t: share_offsets(t, None)),
    Row("AlterShareGroupOffsets", "Read group, Read topic", F.topics,
        lambda t: {"GroupId": t.group, "Topics": t.partitions("TopicName", StartOffset=1)}),
    Row("DeleteShareGroupOffsets", "Delete group, Read topic", F.share_offsets,
        lambda t: {"GroupId": t.group, "Topics": t.each("TopicName")}),

    Row("InitProducerId", "Write txn", F.transactional_ids,
        lambda t: {"TransactionalId": t.txn, "TransactionTimeoutMs": TIMEOUT}),
    Row("InitProducerId by topic ACL", "Write topic", None, lambda t: {"TransactionalId": None}),
    Row("InitProducerId by cluster ACL", "IdempotentWrite cluster", None,
        lambda t: {"TransactionalId": None}),
    Row("AddPartitionsToTxn", "Write txn, Write topic", F.transactional_ids,
        lambda t: add_partitions(t.producer, t.each(Partitions=[0]))),
    Row("AddOffsetsToTxn", "Write txn, Read group", F.transactional_ids,
        lambda t: t.producer | {"GroupId": t.group}),
    Row("TxnOffsetCommit", "Write txn, Read group, Read topic", F.transactions,
        lambda t: t.producer | commit_offsets(t)),
    Row("EndTxn", "Write txn", F.transactions, lambda t: t.producer | {"Committed": True}),
    Row("DescribeTransactions", "Describe txn, Describe topic", F.transactions,
        lambda t: {"TransactionalIds": t.txns}),
    Row("ListTransactions", "Describe txn", F.transactions, lambda t: {}),
    Row("ListTransactions by cluster ACL", "Describe cluster", F.transactions, lambda t: {}),
    Row("DescribeProducers", "Read topic", F.topics,
        lambda t: {"Topics": t.each(PartitionIndexes=[0])}),
    Row("WriteTxnMarkers", "Alter cluster", F.topics, write_markers),

    Row("DescribeCluster", "Describe cluster", None,
        lambda t: {"IncludeClusterAuthorizedOperations": True}),
    Row("DescribeQuorum", "Describe cluster", None,
        lambda t: {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{}]}]},
        errors_only=True),
    Row("DescribeLogDirs", "Describe cluster", F.topics,
        lambda t: {"Topics": t.each("Topic", Partitions=[0])}),
    Row("DescribeLogDirs of all topics", "Describe cluster", F.topics, lambda t: {"Topics": None}),
    Row("ElectLeaders", "Alter cluster", F.topics,
        lambda t: {"TopicPartitions": t.each("Topic", Partitions=[0])}),
    Row("ElectLeaders of all topics", "Alter cluster", None, lambda t: {"TopicPartitions": None}),
    Row("AlterPartitionReassignments", "Alter cluster", F.topics,
        lambda t: {"Topics": t.partitions(Replicas=[1])}),
    Row("ListPartitionReassignments", "Describe cluster", F.topics,
        lambda t: {"Topics": t.each(PartitionIndexes=[0])}),
    Row("DescribeClientQuotas", "DescribeConfigs cluster", None,
        lambda t: {"Components": [{"EntityType": "user", "Match": t.user}]}),
    Row("AlterClientQuotas", "AlterConfigs cluster", None, alter_quotas),
    Row("DescribeUserScramCredentials", "Describe cluster", None,
        lambda t: {"Users": [{"Name": t.fixture.admin.named("user-0")}, {"Name": t.user}]}),
    Row("AlterUserScramCredentials", "Alter cluster", None,
        lambda t: {"Upsertions": [scram.credential(t.user)]}),
    Row("DescribeAcls", "Describe cluster", None,
        lambda t: acl_filter(f"User:{t.fixture.admin.named('user-1')}")),
    Row("CreateAcls", "Alter cluster", None,
        lambda t: {"Creations": [t.fixture.acl(t.user, "Read topic")]}),
    Row("DeleteAcls", "Alter cluster", None,
        lambda t: {"Filters": [acl_filter(f"User:{t.fixture.admin.named('user-1')}")]}),
]
# fmt: on

CASES += [Case(f"acl {row.name}", row.api, row.run, row.lowest, secured=True) for row in TABLE]
