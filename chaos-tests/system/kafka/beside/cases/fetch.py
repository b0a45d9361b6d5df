"""Cases of Fetch, ListOffsets, DeleteRecords and OffsetForLeaderEpoch."""

from typing import Any

from ..batches import Batch
from ..peer import HIGHEST, Peer, case
from .produce import TWO, log, produced


def read(topic: str, offset: int, partition: int = 0, **more: Any) -> dict[str, Any]:
    """The fields of a Fetch request. `more`: of its partition."""
    asked = {"Partition": partition, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20, **more}
    return {"MaxWaitMs": 0, "MinBytes": 0, "Topics": [{"Topic": topic, "Partitions": [asked]}]}


@case("Fetch")
def fetch(peer: Peer, version: int) -> None:
    topic = peer.topic(partitions=2)
    produced(peer, topic, TWO, Batch([b"three"]))
    for offset in [0, 1, 2, 3]:
        peer.ask(f"from {offset}", "Fetch", version, **read(topic, offset))
    peer.ask("empty partition", "Fetch", version, **read(topic, 0, partition=1))
    peer.ask("committed", "Fetch", version, IsolationLevel=1, **read(topic, 0))
    peer.ask("nothing", "Fetch", version, MaxWaitMs=0, MinBytes=0, Topics=[])


@case("Fetch")
def fetch_refused(peer: Peer, version: int) -> None:
    topic = peer.topic()
    produced(peer, topic, TWO)
    peer.ask("beyond the end", "Fetch", version, **read(topic, 3))
    peer.ask("negative offset", "Fetch", version, **read(topic, -1))
    peer.ask("unknown partition", "Fetch", version, **read(topic, 0, partition=5))
    peer.ask("negative partition", "Fetch", version, **read(topic, 0, partition=-1))
    peer.ask("unknown topic", "Fetch", version, **read(peer.named("none"), 0))
    some = read(topic, 0)
    some["Topics"] += read(peer.named("none"), 0)["Topics"]
    peer.ask("one of two topics is unknown", "Fetch", version, **some)
    asked = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Offset": 2}]}]
    peer.quietly("DeleteRecords", HIGHEST, Topics=asked, TimeoutMs=10_000)
    peer.ask("before the start", "Fetch", version, **read(topic, 0))
    peer.ask("at the start", "Fetch", version, **read(topic, 2))


@case("Fetch")
def fetch_within_limits(peer: Peer, version: int) -> None:
    topic = peer.topic(partitions=2)
    for partition in [0, 1]:
        produced(peer, topic, TWO, TWO, partition=partition)
    size = len(TWO.encode())

    def ask(step: str, most: int, most_of_each: int) -> None:
        asked = [
            {"Partition": index, "FetchOffset": 0, "PartitionMaxBytes": most_of_each}
            for index in [0, 1]
        ]
        topics = [{"Topic": topic, "Partitions": asked}]
        limits = {"MaxWaitMs": 0, "MinBytes": 0, "MaxBytes": most}
        peer.ask(step, "Fetch", version, **limits, Topics=topics)

    ask("one byte", 1, 1 << 20)
    ask("one byte of each", 1 << 20, 1)
    ask("nothing", 0, 0)
    ask("one batch of each", 1 << 20, size)
    ask("one batch and a half of each", 1 << 20, size * 3 // 2)
    ask("three batches", size * 3, 1 << 20)


@case("Fetch")
def fetch_that_waits(peer: Peer, version: int) -> None:
    topic = peer.topic()
    asked = read(topic, 0) | {"MaxWaitMs": 20_000, "MinBytes": 1}
    waiting = peer.begin("Fetch", version, **asked)
    produced(peer, topic, TWO)
    waiting.answer("written meanwhile")
    asked = read(topic, 2) | {"MaxWaitMs": 50, "MinBytes": 1}
    peer.ask("nothing comes", "Fetch", version, **asked)


@case("Fetch", lowest=7)
def fetch_in_a_session(peer: Peer, version: int) -> None:
    topic = peer.topic(partitions=2)
    produced(peer, topic, TWO)
    begun = peer.ask("begin", "Fetch", version, SessionId=0, SessionEpoch=0, **read(topic, 0))
    nothing = {"MaxWaitMs": 0, "MinBytes": 0, "Topics": []}

    def then(step: str, epoch: int, fields: dict[str, Any]) -> None:
        peer.ask(step, "Fetch", version, SessionId=begun["SessionId"], SessionEpoch=epoch, **fields)

    def forget(*partitions: int) -> dict[str, Any]:
        return nothing | {"ForgottenTopicsData": [{"Topic": topic, "Partitions": [*partitions]}]}

    then("same position", 1, nothing)
    then("moved to the end", 2, read(topic, 2))
    then("wrong epoch", 2, nothing)
    then("added", 3, read(topic, 0, partition=1))
    then("idle", 4, nothing)
    produced(peer, topic, TWO, partition=1)
    then("grown", 5, nothing)
    then("forgotten", 6, forget(1))
    then("out of range", 7, read(topic, 9))
    then("emptied", 8, forget(0))
    then("after its end", 9, nothing)
    peer.ask("unknown", "Fetch", version, SessionId=123, SessionEpoch=5, **nothing)
    peer.ask("end of an unknown one", "Fetch", version, SessionId=123, SessionEpoch=-1, **nothing)
    whole = read(topic, 0)
    peer.ask("unknown, with topics", "Fetch", version, SessionId=123, SessionEpoch=5, **whole)


@case("Fetch", lowest=9)
def fetch_with_epochs(peer: Peer, version: int) -> None:
    topic = peer.topic()
    produced(peer, topic, TWO)
    for epoch in [0, 7]:
        step = f"leader's epoch {epoch}"
        peer.ask(step, "Fetch", version, **read(topic, 0, CurrentLeaderEpoch=epoch))


@case("Fetch")
def fetch_in_an_unknown_version(peer: Peer, version: int) -> None:
    topic = peer.topic()
    peer.ask("too new", "Fetch", 99, **read(topic, 0))
    peer.ask("too old", "Fetch", 0, **read(topic, 0))
    peer.ask("and then", "Fetch", version, **read(topic, 0))


@case("ListOffsets")
def list_offsets(peer: Peer, version: int) -> None:
    topic = peer.topic()

    def ask(step: str, timestamp: int, partition: int = 0, name: str = topic, **more: Any) -> None:
        asked = {"PartitionIndex": partition, "Timestamp": timestamp, **more}
        topics = [{"Name": name, "Partitions": [asked]}]
        peer.ask(step, "ListOffsets", version, ReplicaId=-1, Topics=topics)

    for place in ["latest", "earliest", "by time"]:
        ask(f"{place}, empty", {"latest": -1, "earliest": -2, "by time": 0}[place])
    produced(peer, topic, Batch([b"a", b"b"], timestamp=5_000), Batch([b"c"], timestamp=9_000))
    ask("latest", -1)
    ask("earliest", -2)
    for time in [0, 5_000, 5_001, 6_000, 9_000, 9_001]:
        ask(f"at {time}", time)
    ask("negative time", -77)
    ask("unknown partition", -1, partition=4)
    ask("negative partition", -1, partition=-4)
    ask("unknown topic", -1, name=peer.named("none"))
    if version >= 4:
        ask("leader's epoch", -1, CurrentLeaderEpoch=0)
        ask("unknown epoch of a leader", -1, CurrentLeaderEpoch=9)
    same = {"PartitionIndex": 0, "Timestamp": -1}
    topics = [{"Name": topic, "Partitions": [same, same]}]
    peer.ask("a partition twice", "ListOffsets", version, ReplicaId=-1, Topics=topics)
    committed = {"IsolationLevel": 1, "Topics": [{"Name": topic, "Partitions": [same]}]}
    peer.ask("committed", "ListOffsets", version, ReplicaId=-1, **committed)
    peer.quietly("DeleteRecords", HIGHEST, Topics=deleted(topic, 2), TimeoutMs=10_000)
    ask("earliest, after records were deleted", -2)
    ask("by time, after records were deleted", 0)


@case("ListOffsets", lowest=7)
def list_the_offset_of_the_youngest(peer: Peer, version: int) -> None:
    topic = peer.topic()
    asked = {"PartitionIndex": 0, "Timestamp": -3}
    topics = [{"Name": topic, "Partitions": [asked]}]
    peer.ask("empty", "ListOffsets", version, ReplicaId=-1, Topics=topics)
    produced(peer, topic, Batch([b"a", b"b"], timestamp=9_000), Batch([b"c"], timestamp=5_000))
    peer.ask("youngest", "ListOffsets", version, ReplicaId=-1, Topics=topics)
    asked["Timestamp"] = -4
    peer.ask("the first on this node", "ListOffsets", version, ReplicaId=-1, Topics=topics)


def deleted(topic: str, offset: int, partition: int = 0) -> list[dict[str, Any]]:
    partitions = [{"PartitionIndex": partition, "Offset": offset}]
    return [{"Name": topic, "Partitions": partitions}]


@case("DeleteRecords")
def delete_records(peer: Peer, version: int) -> None:
    topic = peer.topic()
    produced(peer, topic, TWO, TWO, TWO)

    def ask(step: str, offset: int, partition: int = 0, name: str = topic) -> None:
        asked = deleted(name, offset, partition)
        peer.ask(step, "DeleteRecords", version, Topics=asked, TimeoutMs=10_000)

    ask("none", 0)
    ask("in a batch", 1)
    ask("before the start", 0)
    ask("beyond the end", 7)
    ask("negative offset", -2)
    ask("unknown partition", 1, partition=3)
    ask("negative partition", 1, partition=-1)
    ask("unknown topic", 1, name=peer.named("none"))
    log(peer, "what is left", topic)
    ask("all", -1)
    ask("all again", -1)
    compacted = peer.topic("compacted", cleanup_policy="compact")
    ask("of a compacted topic", 0, name=compacted)


@case("OffsetForLeaderEpoch")
def offset_for_leader_epoch(peer: Peer, version: int) -> None:
    topic = peer.topic()
    produced(peer, topic, TWO)

    def ask(
        step: str, epoch: int, current: int = -1, partition: int = 0, name: str = topic
    ) -> None:
        known = {"CurrentLeaderEpoch": current, "LeaderEpoch": epoch}
        topics = [{"Topic": name, "Partitions": [{"Partition": partition, **known}]}]
        peer.ask(step, "OffsetForLeaderEpoch", version, ReplicaId=-1, Topics=topics)

    ask("the only one", 0)
    ask("one that is to come", 5)
    ask("none", -1)
    ask("as the leader knows it", 0, current=0)
    ask("the leader is of another", 0, current=5)
    ask("unknown partition", 0, partition=4)
    ask("unknown topic", 0, name=peer.named("none"))
