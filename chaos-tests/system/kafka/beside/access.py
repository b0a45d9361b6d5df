"""Users, ACLs and resources for the ACL cases.

A case has five names for each kind of resource. For topics, `topic` and `topic-2` exist and
`topic-missing` does not; a permission such as "Read topic" is a prefixed ACL that covers all three.
`hidden-topic` exists and `hidden-topic-missing` does not; that permission covers neither.
"""

import base64
import hashlib
import struct
import uuid
from dataclasses import dataclass, field
from typing import Any

from . import scram
from .batches import Batch
from .peer import HIGHEST, Peer, errors
from .protocol import Message

RESOURCE_TYPES = {"topic": 2, "group": 3, "cluster": 4, "txn": 5}
OPERATIONS = {
    "All": 2,
    "Read": 3,
    "Write": 4,
    "Create": 5,
    "Delete": 6,
    "Alter": 7,
    "Describe": 8,
    "ClusterAction": 9,
    "DescribeConfigs": 10,
    "AlterConfigs": 11,
    "IdempotentWrite": 12,
}
ANY = 1
DENY, ALLOW = 2, 3
LITERAL, PREFIXED = 3, 4

TIMEOUT = 60_000

# Fields that do not depend on ACLs and differ between the servers or between runs.
UNRELATED = {
    "AcquisitionLockTimeoutMs",
    "ApiKeys",
    "AssignmentEpoch",
    "AssignorName",
    "AuthBytes",
    "CurrentLeader",
    "FinalizedFeatures",
    "GroupEpoch",
    "HeartbeatIntervalMs",
    "Leader",
    "LogAppendTimeMs",
    "LogDir",
    "LogStartOffset",
    "MemberEpoch",
    "MemberId",
    "PartitionSize",
    "SessionLifetimeMs",
    "SupportedFeatures",
    "TotalBytes",
    "TransactionStartTimeMs",
    "UsableBytes",
}


def existing(kind: str) -> list[str]:
    return [kind, f"{kind}-2", f"hidden-{kind}"]


def acl_filter(principal: str) -> Message:
    """Matches all ACLs of a principal."""
    kinds = ["ResourceTypeFilter", "PatternTypeFilter", "Operation", "PermissionType"]
    names = {"ResourceNameFilter": None, "HostFilter": None, "PrincipalFilter": principal}
    return dict.fromkeys(kinds, ANY) | names


def member_id(group: str) -> str:
    """A member id in the format that Kafka's clients generate."""
    return base64.urlsafe_b64encode(hashlib.sha256(group.encode()).digest()[:16]).decode()[:22]


@dataclass
class Fixture:
    """What the administrator has set up for one case on one server."""

    admin: Peer
    topic_ids: dict[str, uuid.UUID] = field(default_factory=dict)
    # By group and by transactional id, as request fields.
    members: dict[str, Message] = field(default_factory=dict)
    producers: dict[str, Message] = field(default_factory=dict)

    def call(self, api: str, version: int = HIGHEST, **request: Any) -> Message:
        response = self.admin.quietly(api, version, **request)
        if any(errors(response)):
            raise RuntimeError(f"{api} failed during setup: {response}")
        return response

    def names(self, kind: str) -> list[str]:
        return [self.admin.named(name) for name in existing(kind)]

    def acl(self, user: str, permission: str) -> Message:
        """Parses `[Deny] OPERATION KIND [LITERAL-NAME]`."""
        operation, kind, *literal = permission.removeprefix("Deny ").split()
        name = "*" if literal == ["*"] else self.admin.named(literal[0] if literal else kind)
        return {
            "ResourceType": RESOURCE_TYPES[kind],
            "ResourceName": "kafka-cluster" if kind == "cluster" else name,
            "ResourcePatternType": LITERAL if literal or kind == "cluster" else PREFIXED,
            "Principal": f"User:{user}",
            "Host": "*",
            "Operation": OPERATIONS[operation],
            "PermissionType": DENY if permission.startswith("Deny ") else ALLOW,
        }

    def users(self, *permissions: list[str]) -> list[Peer]:
        """Creates one user for each list of permissions."""
        # Kafka creates the topics of its coordinators on the first lookup.
        for key_type in (0, 1):
            self.call("FindCoordinator", 3, Key=self.admin.prefix, KeyType=key_type)
        names = [self.admin.named(f"user-{index}") for index in range(len(permissions))]
        self.call("AlterUserScramCredentials", Upsertions=list(map(scram.credential, names)))
        pairs = zip(names, permissions, strict=True)
        self.create_acls([self.acl(name, one) for name, granted in pairs for one in granted])
        return [self.admin.as_user(name) for name in names]

    def create_acls(self, acls: list[Message]) -> None:
        """Returns once the broker has applied these ACLs and all earlier changes."""
        marker = self.acl(self.admin.named(uuid.uuid4().hex[:8]), "Describe group marker")
        if acls:
            self.call("CreateAcls", Creations=acls)
        self.call("CreateAcls", Creations=[marker])
        self.admin.until("the ACLs", lambda: self.count_acls(marker["Principal"]) > 0)

    def count_acls(self, principal: str) -> int:
        resources = self.call("DescribeAcls", **acl_filter(principal))["Resources"]
        return sum(len(resource["Acls"]) for resource in resources)

    def topic_id(self, topic: str) -> uuid.UUID:
        """The id of a topic, or an unknown id if the topic does not exist."""
        return self.topic_ids.setdefault(topic, uuid.uuid5(uuid.NAMESPACE_OID, topic))

    def produce(self, topic: str) -> None:
        data = [{"Name": topic, "PartitionData": [{"Records": Batch([b"record"]).encode()}]}]
        self.call("Produce", Acks=-1, TimeoutMs=TIMEOUT, TopicData=data)

    def topics(self) -> None:
        """Creates the topics, with one record each."""
        for name in existing("topic"):
            topic = self.admin.topic(name)
            self.topic_ids[topic] = self.admin.topic_id(topic)
            self.produce(topic)

    def offsets(self) -> None:
        """Creates empty groups with offsets for all topics."""
        self.topics()
        topics = [{"Name": t, "Partitions": [{"CommittedOffset": 1}]} for t in self.names("topic")]
        for group in self.names("group"):
            self.call("OffsetCommit", GroupId=group, Topics=topics)

    def classic_groups(self) -> None:
        """Creates stable classic groups whose member subscribes to the hidden topic."""
        topic = self.admin.named("hidden-topic").encode()
        subscription = struct.pack(">hih", 0, 1, len(topic)) + topic + struct.pack(">i", -1)
        assignment = subscription[:-4] + struct.pack(">iii", 1, 0, -1)
        for group in self.names("group"):
            # Version 3 is the last that assigns a member id without a second request.
            joined = self.call("JoinGroup", 3, **join_group(group, subscription))
            member = self.members[group] = {k: joined[k] for k in ("MemberId", "GenerationId")}
            assignments = [{"MemberId": member["MemberId"], "Assignment": assignment}]
            self.call("SyncGroup", 3, GroupId=group, Assignments=assignments, **member)

    def consumer_groups(self, api: str = "ConsumerGroupHeartbeat") -> None:
        """Creates groups with one member. Only `group-2` subscribes to the hidden topic."""
        self.topics()
        topic, _, hidden = self.names("topic")
        subscriptions = [[topic], [topic, hidden], [topic]]
        for group, topics in zip(self.names("group"), subscriptions, strict=True):
            join(self.admin, api, heartbeat(api, group, topics), len(topics))

    def share_groups(self) -> None:
        self.consumer_groups("ShareGroupHeartbeat")

    def share_offsets(self) -> None:
        """Creates empty share groups with offsets for all topics."""
        self.topics()
        topics = [{"TopicName": t, "Partitions": [{"StartOffset": 1}]} for t in self.names("topic")]
        for group in self.names("group"):
            self.call("AlterShareGroupOffsets", GroupId=group, Topics=topics)

    def transactional_ids(self) -> None:
        self.offsets()
        for txn in self.names("txn"):
            response = self.call(
                "InitProducerId", TransactionalId=txn, TransactionTimeoutMs=TIMEOUT
            )
            self.producers[txn] = {k: response[k] for k in ("ProducerId", "ProducerEpoch")}

    def transactions(self) -> None:
        """Starts transactions that include all topics and the offsets of all groups."""
        self.transactional_ids()
        topics = [{"Name": topic, "Partitions": [0]} for topic in self.names("topic")]
        for txn, producer in self.producers.items():
            ids = {"TransactionalId": txn, **producer}
            self.call("AddPartitionsToTxn", 3, **add_partitions(ids, topics))
            for group in [*self.names("group"), self.admin.named("group-missing")]:
                self.call("AddOffsetsToTxn", GroupId=group, **ids)

    def compare(self, step: str, response: Message) -> Message:
        """Records the parts of a response that ACLs can affect."""
        self.admin.note(step, self.relevant(response))
        return response

    def relevant(self, value: Any) -> Any:
        if isinstance(value, list):
            return [self.relevant(one) for one in value if not self.is_foreign(one)]
        if not isinstance(value, dict):
            return value
        kept: Message = {}
        for key, one in value.items():
            if key == "TopicId":
                names = (name for name, id_ in self.topic_ids.items() if id_ == one)
                kept["TopicIdOf"] = next(names, "(new)" if one.int else None)
            elif key == "ProducerId":
                kept["HasProducerId"] = one >= 0
            elif key == "Configs":
                # The servers have different configs, so only their presence is compared.
                kept[key] = bool(one)
            elif key.endswith("AuthorizedOperations") and one >= 0:
                kept[key] = " ".join(name for name, bit in OPERATIONS.items() if one >> bit & 1)
            elif key not in UNRELATED and not key.endswith("ErrorMessage"):
                kept[key] = self.relevant(one)
        return kept

    def is_foreign(self, entry: Any) -> bool:
        """Whether a list entry is an internal topic or belongs to a concurrent case."""
        names = [v for v in entry.values() if isinstance(v, str)] if isinstance(entry, dict) else []
        others = (name for name in names if not name.startswith(self.admin.prefix))
        return any(name.startswith(("acl-", "__")) for name in others)


def join_group(group: str, subscription: bytes = b"") -> Message:
    timeouts = {"SessionTimeoutMs": TIMEOUT, "RebalanceTimeoutMs": TIMEOUT}
    protocols = [{"Name": "range", "Metadata": subscription}]
    return {"GroupId": group, "ProtocolType": "consumer", "Protocols": protocols, **timeouts}


def add_partitions(ids: Message, topics: list[Message]) -> Message:
    return {f"V3AndBelow{key}": value for key, value in (ids | {"Topics": topics}).items()}


def heartbeat(api: str, group: str, topics: list[str]) -> Message:
    """The first heartbeat of a consumer group or share group member."""
    request = {"GroupId": group, "MemberId": member_id(group), "SubscribedTopicNames": topics}
    consumer = {"RebalanceTimeoutMs": TIMEOUT, "TopicPartitions": []}
    return request | (consumer if api == "ConsumerGroupHeartbeat" else {})


def join(peer: Peer, api: str, request: Message, topics: int) -> Message:
    """Sends heartbeats until at least `topics` topics are assigned, or one fails."""
    response: Message = {}

    def is_assigned() -> bool:
        nonlocal request
        response.update(peer.quietly(api, HIGHEST, **request))
        request = {key: request[key] for key in ("GroupId", "MemberId")}
        request["MemberEpoch"] = response["MemberEpoch"]
        assigned = (response["Assignment"] or {}).get("TopicPartitions", [])
        return bool(response["ErrorCode"]) or len(assigned) >= topics

    peer.until("an assignment", is_assigned)
    return response
