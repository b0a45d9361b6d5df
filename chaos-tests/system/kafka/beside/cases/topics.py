"""Cases of topics and partitions: created, grown, moved and deleted."""

import uuid
from typing import Any

from ..peer import HIGHEST, Peer, case
from .produce import TWO, produced

SOON = {"TimeoutMs": 10_000}


def new(name: str, partitions: int = 1, replicas: int = 1, **more: Any) -> dict[str, Any]:
    return {"Name": name, "NumPartitions": partitions, "ReplicationFactor": replicas, **more}


def placed(*replicas: list[int]) -> list[dict[str, Any]]:
    return [{"PartitionIndex": index, "BrokerIds": ids} for index, ids in enumerate(replicas)]


@case("CreateTopics")
def create_topics(peer: Peer, version: int) -> None:
    def ask(step: str, *topics: dict[str, Any], **more: Any) -> None:
        answer = peer.quietly("CreateTopics", version, Topics=list(topics), **SOON, **more)
        for topic in answer["Topics"]:
            # All others are compared where options are described.
            options = topic.get("Configs") or []
            topic["Configs"] = [one for one in options if one["Name"] == "retention.ms"]
        peer.note(step, answer)

    topic = peer.named("t")
    ask("validate only", new(topic, 3), ValidateOnly=True)
    ask("new", new(topic, 3))
    ask("existing", new(topic, 3))
    ask("existing, validate only", new(topic), ValidateOnly=True)
    if version >= 4:
        ask("as the broker likes", new(peer.named("default"), -1, -1))
    ask("none")
    ask("two, one of them exists", new(peer.named("new")), new(topic))
    ask("the same twice", new(peer.named("twice")), new(peer.named("twice"), 2))
    retention = [{"Name": "retention.ms", "Value": "5000"}]
    ask("with options", new(peer.named("options"), Configs=retention))


@case("CreateTopics")
def create_topics_refused(peer: Peer, version: int) -> None:
    def ask(step: str, topic: dict[str, Any], timeout: int = 10_000) -> None:
        answer = peer.quietly("CreateTopics", version, Topics=[topic], TimeoutMs=timeout)
        # Of one that is created, only that it is.
        for created in answer["Topics"]:
            created.pop("Configs", None)
        peer.note(step, answer)

    for name in ["", ".", "..", "a b", "a/b", "ä", "x" * 250]:
        ask(f"name {name[:5]!r}", new(name))
    ask("no partitions", new(peer.named("a"), 0))
    ask("negative partitions", new(peer.named("b"), -2))
    ask("no replicas", new(peer.named("c"), 1, 0))
    ask("negative replicas", new(peer.named("d"), 1, -2))
    ask("more replicas than brokers", new(peer.named("e"), 1, 2))
    for name, value in [
        ("no.such.option", "1"),
        ("retention.ms", "soon"),
        ("retention.ms", "-2"),
        ("retention.ms", None),
        ("cleanup.policy", "burn"),
        ("compression.type", "producer"),
        ("compression.type", "wool"),
        ("min.insync.replicas", "0"),
        ("max.message.bytes", "-1"),
    ]:
        topic = peer.named(f"{name}-{value}")
        ask(f"{name}={value}", new(topic, Configs=[{"Name": name, "Value": value}]))
    twice = [{"Name": "retention.ms", "Value": value} for value in ["5000", "6000"]]
    ask("an option twice", new(peer.named("twice"), Configs=twice))
    ask("with a dot", new(peer.named("a.b")))
    ask("the same with an underscore", new(peer.named("a_b")))


@case("CreateTopics")
def create_topics_with_places(peer: Peer, version: int) -> None:
    def ask(step: str, topic: dict[str, Any]) -> None:
        answer = peer.quietly("CreateTopics", version, Topics=[topic], **SOON)
        for created in answer["Topics"]:
            created.pop("Configs", None)
        peer.note(step, answer)

    ask("on the only broker", new(peer.named("a"), -1, -1, Assignments=placed([1], [1])))
    ask("and with numbers", new(peer.named("b"), 2, 1, Assignments=placed([1], [1])))
    ask("unknown broker", new(peer.named("c"), -1, -1, Assignments=placed([8])))
    ask("twice on a broker", new(peer.named("d"), -1, -1, Assignments=placed([1, 1])))
    ask("nowhere", new(peer.named("e"), -1, -1, Assignments=placed([])))
    gap = [{"PartitionIndex": 1, "BrokerIds": [1]}]
    ask("without the first partition", new(peer.named("f"), -1, -1, Assignments=gap))


@case("DeleteTopics")
def delete_topics(peer: Peer, version: int) -> None:
    def ask(step: str, *names: str) -> None:
        topics = [{"Name": name} for name in names]
        named = {"Topics": topics} if version >= 6 else {"TopicNames": list(names)}
        peer.ask(step, "DeleteTopics", version, **named, **SOON)

    topic = peer.topic()
    ask("one", topic)
    peer.settle()
    ask("deleted before", topic)
    peer.ask("gone", "Metadata", HIGHEST, Topics=[{"Name": topic}], AllowAutoTopicCreation=False)
    ask("one of two is unknown", peer.topic("other"), peer.named("none"))
    ask("none")
    ask("invalid name", "a b")
    third = peer.topic("third")
    ask("the same twice", third, third)
    if version >= 6:
        by_id = peer.topic("by-id")
        known = [{"Name": None, "TopicId": peer.topic_id(by_id)}]
        both = [{"Name": by_id, "TopicId": peer.topic_id(by_id)}]
        unknown = [{"Name": None, "TopicId": uuid.UUID(int=777)}]
        peer.ask("by name and id", "DeleteTopics", version, Topics=both, **SOON)
        peer.ask("by id", "DeleteTopics", version, Topics=known, **SOON)
        peer.ask("unknown id", "DeleteTopics", version, Topics=unknown, **SOON)


@case("CreatePartitions")
def create_partitions(peer: Peer, version: int) -> None:
    topic = peer.topic(partitions=2)

    def ask(step: str, count: int, name: str = topic, places: Any = None, **more: Any) -> None:
        assignments = None if places is None else [{"BrokerIds": ids} for ids in places]
        grown = [{"Name": name, "Count": count, "Assignments": assignments}]
        request = {"Topics": grown, "ValidateOnly": False, **SOON} | more
        peer.ask(step, "CreatePartitions", version, **request)

    ask("as many", 2)
    ask("fewer", 1)
    ask("none", 0)
    ask("negative", -1)
    ask("unknown topic", 3, peer.named("none"))
    ask("validate only", 3, ValidateOnly=True)
    ask("more", 3)
    same = {"Name": topic, "Count": 6, "Assignments": None}
    twice = {"Topics": [same, same], "ValidateOnly": False, **SOON}
    peer.ask("the same twice", "CreatePartitions", version, **twice)
    peer.settle()
    asked = {"Topics": [{"Name": topic}], "AllowAutoTopicCreation": False}
    peer.ask("what there is", "Metadata", HIGHEST, **asked)
    ask("on the only broker", 4, places=[[1]])
    ask("places for too many", 5, places=[[1], [1]])
    ask("unknown broker", 5, places=[[9]])


@case("ElectLeaders")
def elect_leaders(peer: Peer, version: int) -> None:
    topic = peer.topic()

    def ask(step: str, name: str, partition: int = 0, kind: int = 0) -> None:
        wanted = {"TopicPartitions": [{"Topic": name, "Partitions": [partition]}]}
        answer = peer.quietly("ElectLeaders", version, ElectionType=kind, **wanted, **SOON)
        if answer.get("ErrorCode"):
            # Of a request that is refused as a whole.
            del answer["ReplicaElectionResults"]
        peer.note(step, answer)

    ask("as it is", topic)
    ask("unknown partition", topic, 5)
    ask("unknown topic", peer.named("none"))
    if version >= 1:
        ask("unclean, not needed", topic, kind=1)
        ask("unknown kind", topic, kind=5)


@case("AlterPartitionReassignments")
def move_partitions(peer: Peer, version: int) -> None:
    topic = peer.topic()
    produced(peer, topic, TWO)

    def ask(step: str, replicas: list[int] | None, partition: int = 0, name: str = topic) -> None:
        moved = {"PartitionIndex": partition, "Replicas": replicas}
        topics = [{"Name": name, "Partitions": [moved]}]
        peer.ask(step, "AlterPartitionReassignments", version, Topics=topics, **SOON)

    ask("where it is", [1])
    ask("cancel nothing", None)
    ask("unknown broker", [9])
    ask("nowhere", [])
    ask("twice on a broker", [1, 1])
    ask("unknown partition", [1], partition=4)
    ask("unknown topic", [1], name=peer.named("none"))


@case("ListPartitionReassignments")
def list_moves(peer: Peer, version: int) -> None:
    topic = peer.topic()

    def ask(step: str, name: str, *partitions: int) -> None:
        topics = [{"Name": name, "PartitionIndexes": list(partitions)}]
        peer.ask(step, "ListPartitionReassignments", version, Topics=topics, **SOON)

    peer.ask("all", "ListPartitionReassignments", version, Topics=None, **SOON)
    ask("of one that stays", topic, 0)
    ask("unknown partition", topic, 5)
    ask("unknown topic", peer.named("none"), 0)
