"""Cases of the APIs and versions that only admin tools use."""

from ..access import add_partitions
from ..batches import Batch
from ..peer import CASES, HIGHEST, Case, Peer, case
from ..protocol import Message
from .produce import TWO, produced, write

TRANSACTIONAL = 0x10


@case("DescribeTopicPartitions")
def describe_topic_partitions(peer: Peer, version: int) -> None:
    first, second = peer.topic("a", partitions=3), peer.topic("b", partitions=2)

    def ask(step: str, *names: str, limit: int = 2_000, at: tuple[str, int] | None = None) -> None:
        cursor = {"TopicName": at[0], "PartitionIndex": at[1]} if at else None
        page = {"ResponsePartitionLimit": limit, "Cursor": cursor}
        topics = [{"Name": name} for name in names]
        peer.ask(step, "DescribeTopicPartitions", version, Topics=topics, **page)

    ask("both", second, first)
    ask("twice", first, first)
    ask("unknown", first, peer.named("none"))
    ask("invalid name", "a b")
    for limit in [0, 2, 3, 4, 5]:
        ask(f"limit {limit}", first, second, limit=limit)
    ask("within a topic", first, second, limit=2, at=(first, 2))
    ask("from the second topic", first, second, at=(second, 0))
    ask("cursor beyond the end", first, second, at=(first, 9))
    ask("cursor of another topic", first, at=(second, 0))
    ask("negative cursor", first, at=(first, -1))


@case("DescribeQuorum")
def describe_quorum(peer: Peer, version: int) -> None:
    def ask(name: str) -> Message:
        topics = [{"TopicName": name, "Partitions": [{"PartitionIndex": 0}]}]
        return peer.quietly("DescribeQuorum", version, Topics=topics)

    response = ask("__cluster_metadata")
    quorum = response["Topics"][0]["Partitions"][0]
    # Offsets, terms, times and addresses are each server's own.
    summary = {key: quorum[key] for key in ("ErrorCode", "LeaderId", "Observers")}
    summary["Voters"] = [voter["ReplicaId"] for voter in quorum["CurrentVoters"]]
    summary["Nodes"] = [node["NodeId"] for node in response.get("Nodes", [])]
    end = quorum["CurrentVoters"][0]["LogEndOffset"]
    peer.note("metadata log", summary | {"IsCommitted": 0 < quorum["HighWatermark"] <= end})
    peer.note("another topic", ask(peer.named("none")))


@case("DescribeCluster", lowest=2)
def describe_fenced_brokers(peer: Peer, version: int) -> None:
    peer.ask("all", "DescribeCluster", version, IncludeFencedBrokers=True)


@case("ListOffsets", lowest=8)
def list_tiered_offsets(peer: Peer, version: int) -> None:
    topic = peer.topic(retention_ms="-1")
    produced(peer, topic, TWO)
    for step, timestamp in [("earliest local", -4), ("latest tiered", -5), ("pending upload", -6)]:
        topics = [{"Name": topic, "Partitions": [{"Timestamp": timestamp}]}]
        peer.ask(step, "ListOffsets", version, ReplicaId=-1, Topics=topics, TimeoutMs=10_000)


@case("AlterPartitionReassignments", lowest=1)
def keep_the_replication_factor(peer: Peer, version: int) -> None:
    topics = [{"Name": peer.topic(), "Partitions": [{"Replicas": [1]}]}]
    keep = {"AllowReplicationFactorChange": False}
    peer.ask("unchanged", "AlterPartitionReassignments", version, Topics=topics, **keep)


def open_transaction(peer: Peer, topic: str) -> Message:
    """Writes two records in a new transaction, and returns its producer."""
    name = peer.named("producer")
    peer.quietly("FindCoordinator", HIGHEST, KeyType=1, CoordinatorKeys=[name])
    new = peer.quietly("InitProducerId", HIGHEST, TransactionalId=name, TransactionTimeoutMs=60_000)
    sequence = new["ProducerId"], new["ProducerEpoch"], 0
    batch = Batch([b"one", b"two"], producer=sequence, attributes=TRANSACTIONAL)
    producer = {key: new[key] for key in ("ProducerId", "ProducerEpoch")}
    # Before Produce 12, a write does not add its partition.
    added = add_partitions(
        {"TransactionalId": name, **producer}, [{"Name": topic, "Partitions": [0]}]
    )
    peer.quietly("AddPartitionsToTxn", 3, **added)
    peer.quietly("Produce", HIGHEST, **write(topic, batch.encode(), TransactionalId=name))
    return producer


@case("DescribeProducers")
def describe_producers(peer: Peer, version: int) -> None:
    topic = peer.topic(retention_ms="-1")

    def ask(step: str, name: str = topic, partition: int = 0) -> None:
        topics = [{"Name": name, "PartitionIndexes": [partition]}]
        peer.ask(step, "DescribeProducers", version, Topics=topics)

    produced(peer, topic, TWO)
    ask("no producer")
    open_transaction(peer, topic)
    ask("open transaction")
    ask("unknown partition", partition=7)
    ask("unknown topic", peer.named("none"))


@case("ListTransactions", lowest=2)
def list_transactions_by_pattern(peer: Peer, version: int) -> None:
    open_transaction(peer, peer.topic())
    for step, pattern in [("match", "prod.*"), ("prefix", "prod"), ("invalid", "(")]:
        peer.ask(step, "ListTransactions", version, TransactionalIdPattern=peer.named(pattern))


@case("WriteTxnMarkers")
def abort_a_transaction(peer: Peer, version: int) -> None:
    topic = peer.topic(retention_ms="-1")
    producer = open_transaction(peer, topic)

    def abort(step: str, name: str) -> None:
        marker = {"Topics": [{"Name": name, "PartitionIndexes": [0]}], **producer}
        peer.ask(step, "WriteTxnMarkers", version, Markers=[marker])

    def stable_offset() -> int:
        topics = [{"Name": topic, "Partitions": [{"Timestamp": -1}]}]
        found = peer.quietly("ListOffsets", HIGHEST, ReplicaId=-1, IsolationLevel=1, Topics=topics)
        return int(found["Topics"][0]["Partitions"][0]["Offset"])

    abort("unknown topic", peer.named("none"))
    abort("open", topic)
    peer.until("the marker", lambda: stable_offset() > 0)
    peer.note("afterwards", {"StableOffset": stable_offset()})


@case("Fetch", lowest=11)
def fetch_from_another_rack(peer: Peer, version: int) -> None:
    topic = peer.topic(retention_ms="-1")
    produced(peer, topic, TWO)
    topics = [{"Topic": topic, "Partitions": [{"PartitionMaxBytes": 1 << 20}]}]
    peer.ask("no replica there", "Fetch", version, RackId="elsewhere", Topics=topics)


def share_group_offsets(peer: Peer, version: int) -> None:
    topic, other = peer.topic(retention_ms="-1"), peer.topic("other")
    group = peer.named("group")
    produced(peer, topic, TWO, TWO)
    peer.quietly("FindCoordinator", HIGHEST, CoordinatorKeys=[group])

    def alter(step: str, offset: int, name: str = topic, partition: int = 0) -> None:
        partitions = [{"PartitionIndex": partition, "StartOffset": offset}]
        topics = [{"TopicName": name, "Partitions": partitions}]
        peer.ask(step, "AlterShareGroupOffsets", version, GroupId=group, Topics=topics)

    def delete(step: str, name: str = topic) -> None:
        topics = [{"TopicName": name}]
        peer.ask(step, "DeleteShareGroupOffsets", HIGHEST, GroupId=group, Topics=topics)

    def describe(step: str) -> None:
        groups = [{"GroupId": group, "Topics": [{"TopicName": topic, "Partitions": [0]}]}]
        found = peer.quietly("DescribeShareGroupOffsets", HIGHEST, Groups=groups)["Groups"][0]
        peer.note(step, {"StartOffset": found["Topics"][0]["Partitions"][0]["StartOffset"]})

    delete("delete from an unknown group")
    alter("new group", 3)
    describe("after creation")
    alter("backwards", 1)
    describe("after the reset")
    alter("unknown partition", 0, partition=7)
    alter("unknown topic", 0, peer.named("none"))
    delete("delete an unknown topic", peer.named("none"))
    delete("delete a topic without offsets", other)
    delete("delete")


# Only the secured Kafka broker is configured for share groups.
CASES.append(
    Case("acl share group offsets", "AlterShareGroupOffsets", share_group_offsets, 0, secured=True)
)
