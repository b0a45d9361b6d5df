"""Cases of committed offsets."""

from typing import Any

from ..peer import HIGHEST, Peer, case
from ..protocol import Message
from .groups import Group, protocols
from .produce import TWO, produced


def place(offset: int, partition: int = 0, **more: Any) -> dict[str, Any]:
    return {"PartitionIndex": partition, "CommittedOffset": offset, "CommittedMetadata": ""} | more


def committed(group: Group, step: str, version: int = HIGHEST, **asked: list[int]) -> None:
    """Notes the offsets of these partitions of topics; all for none."""
    topics: Any = [
        {"Name": group.peer.named(name), "PartitionIndexes": partitions}
        for name, partitions in asked.items()
    ] or None
    fetched = {"GroupId": group.name, "Topics": topics}
    group.peer.ask(step, "OffsetFetch", version, Groups=[fetched], **fetched)


@case("OffsetCommit")
def commit_offsets(peer: Peer, version: int) -> None:
    topic, group = peer.topic(partitions=2), Group(peer)
    produced(peer, topic, TWO)

    def ask(step: str, *places: dict[str, Any], name: str = topic, **more: Any) -> None:
        topics = [{"Name": name, "Partitions": list(places)}]
        peer.ask(step, "OffsetCommit", version, GroupId=group.name, Topics=topics, **more)

    ask("of a tool", place(1, CommittedMetadata="by hand", CommittedLeaderEpoch=0))
    committed(group, "committed", t=[0, 1])
    ask("beyond the end", place(100))
    ask("back", place(0, CommittedMetadata=None))
    ask("negative", place(-1))
    committed(group, "after a negative offset", t=[0])
    ask("more negative", place(-2, CommittedMetadata="earliest"))
    committed(group, "all after a negative offset")
    ask("unknown partition", place(1, partition=7), place(1))
    ask("unknown topic", place(1), name=peer.named("none"))
    ask("long metadata", place(1, CommittedMetadata="x" * 4_097), place(2, partition=1))
    ask("longest metadata", place(2, CommittedMetadata="x" * 4_096))
    ask("twice", place(1), place(2))
    committed(group, "committed in the end", t=[0, 1])
    stranger = {"MemberId": "stranger"}
    ask("of a stranger", place(1), GenerationIdOrMemberEpoch=3, **stranger)
    ask("of a stranger without a generation", place(1), **stranger)
    ask("of a generation without a member", place(1), GenerationIdOrMemberEpoch=3)
    peer.ask(
        "no name of the group",
        "OffsetCommit",
        version,
        GroupId="",
        Topics=[{"Name": topic, "Partitions": [place(2)]}],
    )
    unnamed = {"GroupId": "", "Topics": [{"Name": topic, "PartitionIndexes": [0]}]}
    peer.ask("of the unnamed group", "OffsetFetch", HIGHEST, Groups=[unnamed])
    first = group.enter("first")
    group.assign("at first", first)
    known: Message = {
        "MemberId": first["MemberId"],
        "GenerationIdOrMemberEpoch": first["GenerationId"],
    }
    ask("of a member", place(1), **known)
    ask("of a tool, while there are members", place(1))
    for step, generation in [("an older", 0), ("a later", 9)]:
        known["GenerationIdOrMemberEpoch"] = generation
        ask(f"of {step} generation", place(1), **known)
    ask("of a stranger, while there are members", place(1), **known | stranger)


@case("OffsetFetch")
def fetch_offsets(peer: Peer, version: int) -> None:
    topic, group = peer.topic(partitions=2), Group(peer)
    committed(group, "unknown group", version, t=[0])
    if version >= 2:
        committed(group, "all of an unknown group", version)
    topics = [{"Name": topic, "Partitions": [place(1, CommittedLeaderEpoch=0)]}]
    peer.quietly("OffsetCommit", HIGHEST, GroupId=group.name, Topics=topics)
    committed(group, "one of two", version, t=[0, 1])
    committed(group, "unknown partition", version, t=[9])
    committed(group, "unknown topic", version, none=[0])
    if version >= 2:
        committed(group, "all", version)
    empty = {"GroupId": "", "Topics": [{"Name": topic, "PartitionIndexes": [0]}]}
    peer.ask("no name of the group", "OffsetFetch", version, Groups=[empty], **empty)
    if version >= 8:
        peer.ask("no groups", "OffsetFetch", version, Groups=[])
        other = {"GroupId": peer.named("other"), "Topics": None}
        both = [{"GroupId": group.name, "Topics": None}, other]
        peer.ask("two groups", "OffsetFetch", version, Groups=both)
    if version >= 9:
        stranger = {"MemberId": "stranger", "MemberEpoch": 3, "Topics": None}
        peer.ask("stranger", "OffsetFetch", version, Groups=[{"GroupId": group.name, **stranger}])


@case("OffsetDelete")
def delete_offsets(peer: Peer, version: int) -> None:
    topic, group = peer.topic(partitions=2), Group(peer)

    def ask(step: str, name: str, *partitions: int) -> None:
        places = [{"PartitionIndex": partition} for partition in partitions]
        topics = [{"Name": name, "Partitions": places}]
        peer.ask(step, "OffsetDelete", version, GroupId=group.name, Topics=topics)

    ask("unknown group", topic, 0)
    topics = [{"Name": topic, "Partitions": [place(1), place(2, partition=1)]}]
    peer.quietly("OffsetCommit", HIGHEST, GroupId=group.name, Topics=topics)
    ask("one", topic, 0)
    ask("the same again", topic, 0)
    committed(group, "what is left", t=[0, 1])
    ask("unknown partition", topic, 9)
    ask("unknown topic", peer.named("none"), 0)
    subscribed = group.enter("first", Protocols=protocols("range", topic=topic))
    group.assign("at first", subscribed)
    ask("while there are members", topic, 1)
