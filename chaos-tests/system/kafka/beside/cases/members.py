"""Cases of groups whose partitions the coordinator assigns (KIP-848)."""

import uuid
from typing import Any

from ..peer import HIGHEST, Peer, case
from ..protocol import Message
from .groups import Group


class Members:
    """A group of the newer protocol in a case."""

    def __init__(self, peer: Peer, version: int) -> None:
        self.peer, self.version = peer, version
        self.topic = peer.topic(partitions=2)
        self.group = Group(peer)
        # So that its id has a name from the start.
        peer.note("topic", {"TopicId": peer.topic_id(self.topic)})

    def beat(self, step: str, member: str, epoch: int, **more: Any) -> Message:
        known = {"GroupId": self.group.name, "MemberId": member, "MemberEpoch": epoch}
        answer = self.peer.quietly("ConsumerGroupHeartbeat", self.version, **known | more)
        if answer["ErrorCode"]:
            # Clients do not look at the rest of a refusal.
            answer = {key: answer[key] for key in ["ErrorCode", "ErrorMessage"]}
        return self.peer.note(step, answer)

    def joining(self, **more: Any) -> Message:
        """What a member says when it joins."""
        subscribed = {"SubscribedTopicNames": [self.topic], "TopicPartitions": []}
        return {"RebalanceTimeoutMs": 30_000, **subscribed, **more}

    def join(self, step: str, member: str, **more: Any) -> Message:
        """Joins, and goes on until the member has partitions. Only the last answer is noted: an
        assignment may take a moment."""
        known = {"GroupId": self.group.name, "MemberId": member}
        answer: Message = {}

        def is_assigned() -> bool:
            says = {} if answer else self.joining(**more)
            asked = {**known, "MemberEpoch": answer.get("MemberEpoch", 0), **says}
            told = self.peer.quietly("ConsumerGroupHeartbeat", self.version, **asked)
            known["MemberId"] = told["MemberId"]
            answer.update(told)
            assigned = told["Assignment"]
            return bool(told["ErrorCode"] or assigned and assigned["TopicPartitions"])

        self.peer.until("an assignment", is_assigned)
        return self.peer.note(step, answer)

    def describe(self, step: str) -> None:
        if "ConsumerGroupDescribe" in self.peer.highest:
            asked = {"GroupIds": [self.group.name]}
            self.peer.ask(
                f"described as what it is, {step}", "ConsumerGroupDescribe", HIGHEST, **asked
            )


@case("ConsumerGroupHeartbeat")
def members(peer: Peer, version: int) -> None:
    group = Members(peer, version)
    first = group.join("first", str(uuid.uuid4()))
    id_, epoch = first["MemberId"], first["MemberEpoch"]
    owned = first["Assignment"]["TopicPartitions"]
    group.beat("nothing is new", id_, epoch)
    group.beat("with its partitions", id_, epoch, TopicPartitions=owned)
    group.describe("alone")
    group.group.list("alone")
    group.group.describe("as a classic group")
    known = {"GroupId": group.group.name, "MemberId": id_, "GenerationIdOrMemberEpoch": epoch}
    place = {"PartitionIndex": 0, "CommittedOffset": 1, "CommittedMetadata": ""}
    topics = [{"Name": group.topic, "Partitions": [place]}]
    peer.ask("commits", "OffsetCommit", 9, Topics=topics, **known)
    late = known | {"GenerationIdOrMemberEpoch": epoch + 5}
    peer.ask("commits with a later epoch", "OffsetCommit", 9, Topics=topics, **late)
    late = known | {"GenerationIdOrMemberEpoch": epoch - 1}
    peer.ask("commits with an older epoch", "OffsetCommit", 9, Topics=topics, **late)
    stranger = known | {"MemberId": "stranger"}
    peer.ask("a stranger commits", "OffsetCommit", 9, Topics=topics, **stranger)
    peer.ask("deleted with a member", "DeleteGroups", HIGHEST, GroupsNames=[group.group.name])
    group.beat("leaves", id_, -1)
    group.beat("after it left", id_, epoch)
    group.beat("leaves again", id_, -1)
    group.describe("empty")
    group.group.list("empty")


@case("ConsumerGroupHeartbeat")
def members_refused(peer: Peer, version: int) -> None:
    group = Members(peer, version)
    new = str(uuid.uuid4())
    group.beat("unknown group", new, 3)
    group.beat("no name of the group", new, 0, GroupId="", **group.joining())
    group.beat("unknown assignor", new, 0, **group.joining(ServerAssignor="dice"))
    # In groups of their own: they may be taken.
    other: Message = {"GroupId": peer.named("other")}
    group.beat(
        "no time to rebalance",
        str(uuid.uuid4()),
        0,
        **other,
        **group.joining(RebalanceTimeoutMs=-1),
    )
    group.beat("no subscription", new, 0, **group.joining(SubscribedTopicNames=None))
    other = {"GroupId": peer.named("third")}
    group.beat(
        "partitions at the start",
        str(uuid.uuid4()),
        0,
        **other,
        **group.joining(TopicPartitions=None),
    )
    group.beat("empty instance", new, 0, **group.joining(InstanceId=""))
    group.beat("negative epoch", new, -3)
    if version >= 1:
        other = {"GroupId": peer.named("fourth")}
        group.beat("no id", "", 0, **other, **group.joining())
        pattern = group.joining(SubscribedTopicNames=None, SubscribedTopicRegex="(")
        group.beat("invalid pattern", new, 0, **pattern)
    first = group.join("first", new)
    id_, epoch = first["MemberId"], first["MemberEpoch"]
    group.beat("later epoch", id_, epoch + 3)
    group.beat("unknown member", str(uuid.uuid4()), epoch)
    classic = group.group.joining()
    peer.ask("a classic member joins", "JoinGroup", HIGHEST, **classic)


@case("ConsumerGroupHeartbeat", lowest=1)
def members_by_pattern(peer: Peer, version: int) -> None:
    group = Members(peer, version)
    pattern = {"SubscribedTopicNames": None, "SubscribedTopicRegex": f"{peer.prefix}.*"}
    first = group.join("by pattern", str(uuid.uuid4()), **pattern)
    group.beat("nothing is new", first["MemberId"], first["MemberEpoch"])


@case("ConsumerGroupHeartbeat")
def static_members_of_the_coordinator(peer: Peer, version: int) -> None:
    group = Members(peer, version)
    first = group.join("first", str(uuid.uuid4()), InstanceId="a")
    another = group.joining(InstanceId="a")
    group.beat("another with its instance", str(uuid.uuid4()), 0, **another)
    static = {"InstanceId": "a"}
    group.beat("leaves for a moment", first["MemberId"], -2, **static)
    back = group.join("back", str(uuid.uuid4()), InstanceId="a")
    group.beat("the run before", first["MemberId"], first["MemberEpoch"], **static)
    group.beat("leaves", back["MemberId"], -1, **static)


@case("ConsumerGroupDescribe")
def describe_members(peer: Peer, version: int) -> None:
    group = Members(peer, peer.highest["ConsumerGroupHeartbeat"])

    def ask(step: str, *names: str) -> None:
        peer.ask(step, "ConsumerGroupDescribe", version, GroupIds=list(names))

    ask("unknown", group.group.name)
    group.join("first", str(uuid.uuid4()))
    ask("one", group.group.name)
    ask("no name", "")
    classic = Group(peer, "classic")
    classic.enter("first of a classic group")
    ask("classic group", classic.name)
