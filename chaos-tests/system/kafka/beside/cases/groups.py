"""Cases of classic groups: joining, assigning, leaving, and what tools are shown."""

import struct
from typing import Any

from ..peer import HIGHEST, Peer, case
from ..protocol import Message


def subscription(*topics: str) -> bytes:
    """What a consumer says about itself."""
    names = b"".join(struct.pack(">h", len(name)) + name.encode() for name in topics)
    return struct.pack(">hi", 0, len(topics)) + names + struct.pack(">i", -1)


def protocols(*names: str, topic: str = "t") -> list[dict[str, Any]]:
    return [{"Name": name, "Metadata": subscription(topic)} for name in names]


class Group:
    """A classic group in a case."""

    def __init__(self, peer: Peer, name: str = "group") -> None:
        self.peer, self.name = peer, peer.named(name)
        # Kafka creates the topic of its groups for the first of them.
        peer.quietly("FindCoordinator", HIGHEST, CoordinatorKeys=[self.name])

    def joining(self, member: str = "", **more: Any) -> Message:
        """The fields of a JoinGroup request."""
        timeouts = {"SessionTimeoutMs": 30_000, "RebalanceTimeoutMs": 30_000}
        of_type = {"ProtocolType": "consumer", "Protocols": protocols("range", "roundrobin")}
        return {"GroupId": self.name, "MemberId": member, **timeouts, **of_type, **more}

    def member(self, member: str, generation: int, **more: Any) -> Message:
        """The fields of most requests of members."""
        return {"GroupId": self.name, "MemberId": member, "GenerationId": generation, **more}

    def id(self, version: int = HIGHEST, **more: Any) -> str:
        """The id that a new member is to join with. Empty: it joins without one."""
        if self.peer.version("JoinGroup", version) < 4 or "GroupInstanceId" in more:
            return ""
        asked = self.peer.quietly("JoinGroup", version, **self.joining(**more))
        return str(asked["MemberId"])

    def enter(self, step: str, version: int = HIGHEST, **more: Any) -> Message:
        """A member joins an empty group, and is its leader."""
        member = self.id(version, **more)
        return self.peer.ask(step, "JoinGroup", version, **self.joining(member, **more))

    def assign(self, step: str, leader: Message, version: int = HIGHEST, **more: Any) -> Message:
        """The leader tells each member whether it is the leader."""
        own = {leader["MemberId"]: b"leads"}
        assigned = [
            {"MemberId": one["MemberId"], "Assignment": own.get(one["MemberId"], b"follows")}
            for one in leader["Members"]
        ]
        known = self.member(leader["MemberId"], leader["GenerationId"], Assignments=assigned)
        known |= {"ProtocolType": "consumer", "ProtocolName": leader["ProtocolName"], **more}
        return self.peer.ask(f"assigned, {step}", "SyncGroup", version, **known)

    def heartbeat(self, step: str, member: Message, version: int = HIGHEST, **more: Any) -> None:
        known = self.member(member["MemberId"], member["GenerationId"], **more)
        self.peer.ask(f"heartbeat, {step}", "Heartbeat", version, **known)

    def describe(self, step: str, version: int = HIGHEST) -> None:
        self.peer.ask(f"described, {step}", "DescribeGroups", version, Groups=[self.name])

    def until_state(self, state: str) -> None:
        def has_it() -> bool:
            described = self.peer.quietly("DescribeGroups", HIGHEST, Groups=[self.name])
            return bool(described["Groups"][0]["GroupState"] == state)

        self.peer.until(f"{self.name} is {state}", has_it)

    def list(self, step: str, version: int = HIGHEST, **filters: Any) -> None:
        """Only this group: there are those of other cases."""
        answer = self.peer.quietly("ListGroups", version, **filters)
        answer["Groups"] = [one for one in answer["Groups"] if one["GroupId"] == self.name]
        self.peer.note(f"listed, {step}", answer)


@case("JoinGroup")
def join_group(peer: Peer, version: int) -> None:
    group = Group(peer)
    peer.ask("without an id", "JoinGroup", version, **group.joining())
    if version >= 4:
        group.enter("first", version)
    group.describe("nothing is assigned")


@case("JoinGroup")
def live_in_a_group(peer: Peer, version: int) -> None:
    group = Group(peer)
    first = group.enter("first", version)
    group.heartbeat("before the assignment", first)
    group.describe("before the assignment")
    group.assign("at first", first)
    group.assign("again", first)
    group.heartbeat("after it", first)
    group.describe("after it")
    group.list("after it")
    # A leader that joins again wants partitions assigned anew.
    again = group.joining(first["MemberId"])
    second = peer.ask("the leader again", "JoinGroup", version, **again)
    group.heartbeat("of the generation before", first)
    group.assign("of the generation before", first)
    group.assign("anew", second)
    changed = group.joining(first["MemberId"], Protocols=protocols("sticky"))
    peer.ask("with another protocol", "JoinGroup", version, **changed)
    leaving = {"MemberId": first["MemberId"], "Members": [{"MemberId": first["MemberId"]}]}
    peer.ask("leaves", "LeaveGroup", HIGHEST, GroupId=group.name, **leaving)
    group.heartbeat("after it left", second)
    group.describe("empty")
    group.list("empty")


@case("JoinGroup")
def join_group_refused(peer: Peer, version: int) -> None:
    group = Group(peer)

    def ask(step: str, member: str = "", **more: Any) -> None:
        peer.ask(step, "JoinGroup", version, **group.joining(member, **more))

    ask("no name of the group", GroupId="")
    ask("session of no time", SessionTimeoutMs=0)
    ask("negative session", SessionTimeoutMs=-1)
    # Of another group: it may be taken.
    ask("session of a second", SessionTimeoutMs=1_000, GroupId=peer.named("hasty"))
    ask("session of an hour", SessionTimeoutMs=3_600_000)
    ask("unknown member", "stranger")
    ask("no protocols", Protocols=[])
    ask("no type", ProtocolType="")
    first = group.enter("first", version)
    group.assign("at first", first)
    ask("other protocols", Protocols=protocols("sticky"))
    ask("another type", ProtocolType="connect")
    ask("unknown member of a group with members", "stranger")
    ask("no protocols in a group with members", Protocols=[])


@case("JoinGroup")
def two_members(peer: Peer, version: int) -> None:
    topic, group = peer.topic(), Group(peer)
    first = group.enter("first", version)
    group.assign("alone", first)
    second_id = group.id(version)
    group.heartbeat("while the second knows its id", first)
    waiting = peer.begin("JoinGroup", version, **group.joining(second_id))
    group.until_state("PreparingRebalance")
    group.heartbeat("while the second joins", first)
    group.assign("while the second joins", first)
    commit(group, topic, "while the second joins", first)
    group.describe("while the second joins")
    group.list("while the second joins")
    group.list("by state", StatesFilter=["PreparingRebalance"])
    group.list("by another state", StatesFilter=["Stable"])
    again = peer.ask("first again", "JoinGroup", version, **group.joining(first["MemberId"]))
    second = waiting.answer("second")
    leader, other = (again, second) if again["Members"] else (second, again)
    group.heartbeat("before the assignment", other)
    commit(group, topic, "before the assignment", other)
    group.describe("before the assignment")
    right = {"ProtocolType": "consumer", "ProtocolName": other["ProtocolName"]}
    known = group.member(other["MemberId"], other["GenerationId"], **right)
    synced = peer.begin("SyncGroup", HIGHEST, **known)
    # The leader's own assignment comes at the same time.
    group.assign("by the leader", leader)
    synced.answer("the other's assignment")
    commit(group, topic, "with the assignment", other)
    group.describe("with the assignment")
    unchanged = group.joining(other["MemberId"])
    # Like a real client, a member never returns to an older connection, where its join may be late.
    peer.begin("JoinGroup", version, **unchanged).answer("the other again, unchanged")
    changed = group.joining(other["MemberId"], Protocols=protocols("range", topic="another"))
    waiting = peer.begin("JoinGroup", version, **changed)
    group.until_state("PreparingRebalance")
    joining = group.joining(leader["MemberId"])
    leader = peer.begin("JoinGroup", version, **joining).answer("leader again")
    other = waiting.answer("the other again, with another topic")
    synced = peer.begin("SyncGroup", HIGHEST, **known | {"GenerationId": other["GenerationId"]})
    group.assign("once more", leader)
    synced.answer("the other's new assignment")
    leaving = {"MemberId": leader["MemberId"], "Members": [{"MemberId": leader["MemberId"]}]}
    peer.ask("leader leaves", "LeaveGroup", HIGHEST, GroupId=group.name, **leaving)
    group.heartbeat("after the leader left", other)
    joining = group.joining(other["MemberId"])
    alone = peer.begin("JoinGroup", version, **joining).answer("other again")
    group.assign("by the other", alone)


def commit(group: Group, topic: str, step: str, member: Message) -> None:
    place = {"PartitionIndex": 0, "CommittedOffset": 1, "CommittedMetadata": ""}
    topics = [{"Name": topic, "Partitions": [place]}]
    known = {"MemberId": member["MemberId"], "GenerationIdOrMemberEpoch": member["GenerationId"]}
    group.peer.ask(f"commit {step}", "OffsetCommit", 9, GroupId=group.name, Topics=topics, **known)


@case("JoinGroup")
def members_that_are_late(peer: Peer, version: int) -> None:
    group = Group(peer)
    # Kafka takes the longest of all members; the first version has only that of the session.
    hasty = {"SessionTimeoutMs": 6_000, "RebalanceTimeoutMs": 1_000}
    first = group.enter("first", version, **hasty)
    group.assign("at first", first)
    joining = group.joining(group.id(version, **hasty), **hasty)
    second = peer.ask("second, without the first", "JoinGroup", version, **joining)
    group.heartbeat("of the first", first)
    group.assign("to the second", second)
    if version == 0:
        return

    def is_gone() -> bool:
        described = peer.quietly("DescribeGroups", HIGHEST, Groups=[group.name])
        return not described["Groups"][0]["Members"]

    peer.until("the end of the session", is_gone)
    group.heartbeat("of the second", second)


@case("JoinGroup", lowest=5)
def late_static_members(peer: Peer, version: int) -> None:
    group = Group(peer)
    hasty: Message = {"RebalanceTimeoutMs": 1_000}
    first = group.enter("first", version, GroupInstanceId="a", **hasty)
    group.assign("at first", first, GroupInstanceId="a")
    joining = group.joining(GroupInstanceId="b", **hasty)
    second = peer.ask("second, without the first", "JoinGroup", version, **joining)
    group.heartbeat("of the first", first, GroupInstanceId="a")
    group.assign("to the second", second, GroupInstanceId="b")
    group.describe("with both")


@case("JoinGroup", lowest=5)
def static_members(peer: Peer, version: int) -> None:
    group = Group(peer)
    static: Message = {"GroupInstanceId": "a"}
    first = group.enter("first", version, **static)
    group.assign("at first", first, **static)
    group.heartbeat("with its instance", first, **static)
    group.heartbeat("without its instance", first)
    group.heartbeat("of another instance", first, GroupInstanceId="b")
    restarted = peer.ask("restarted", "JoinGroup", version, **group.joining(**static))
    group.heartbeat("of the run before", first, **static)
    group.assign("of the run before", first, **static)
    peer.ask("run before joins", "JoinGroup", version, **group.joining(first["MemberId"], **static))
    group.heartbeat("of the new run", restarted, **static)
    group.describe("after the restart")
    known = group.member(restarted["MemberId"], restarted["GenerationId"], **static)
    known |= {"ProtocolType": "consumer", "ProtocolName": "range"}
    peer.ask("assignment after the restart", "SyncGroup", HIGHEST, **known)
    changed = group.joining(**static, Protocols=protocols("roundrobin"))
    last = peer.ask("restarted with other protocols", "JoinGroup", version, **changed)
    group.assign("again", last, **static)

    def leave(step: str, member: str, instance: str | None) -> None:
        leaving = [{"MemberId": member, "GroupInstanceId": instance}]
        peer.ask(step, "LeaveGroup", HIGHEST, GroupId=group.name, Members=leaving)

    leave("run before leaves", first["MemberId"], "a")
    leave("unknown instance leaves", "", "b")
    leave("removed by its instance", "", "a")
    group.describe("all are gone")


@case("SyncGroup")
def sync_group(peer: Peer, version: int) -> None:
    group = Group(peer)
    first = group.enter("first")
    id_, generation = first["MemberId"], first["GenerationId"]

    def ask(step: str, member: str, generation: int, **more: Any) -> None:
        known = {"ProtocolType": "consumer", "ProtocolName": "range", **more}
        peer.ask(step, "SyncGroup", version, **group.member(member, generation, **known))

    ask("no name of the group", id_, generation, GroupId="")
    ask("unknown group", id_, generation, GroupId=peer.named("none"))
    ask("unknown member", "stranger", generation)
    ask("another generation", id_, generation + 1)
    if version >= 5:
        ask("another protocol", id_, generation, ProtocolType="consumer", ProtocolName="sticky")
        ask("another type", id_, generation, ProtocolType="connect", ProtocolName="range")
    if version >= 5:
        group.assign("without a protocol", first, version, ProtocolType=None, ProtocolName=None)
    group.assign("at first", first, version)
    # What is left out of an assignment is an empty one.
    again = peer.ask("again", "JoinGroup", HIGHEST, **group.joining(id_))
    ask("assigns nothing", id_, again["GenerationId"])
    ask("assigns nothing, again", id_, again["GenerationId"])


@case("Heartbeat")
def heartbeat(peer: Peer, version: int) -> None:
    group = Group(peer)
    first = group.enter("first")
    group.heartbeat("before the assignment", first, version)
    group.assign("at first", first)
    group.heartbeat("after it", first, version)
    changes: dict[str, Message] = {
        "no name of the group": {"GroupId": ""},
        "unknown group": {"GroupId": peer.named("none")},
        "unknown member": {"MemberId": "stranger"},
        "no member": {"MemberId": ""},
        "older generation": {"GenerationId": 0},
        "no generation": {"GenerationId": -1},
        "later generation": {"GenerationId": 99},
    }
    for step, change in changes.items():
        known = group.member(first["MemberId"], first["GenerationId"])
        peer.ask(step, "Heartbeat", version, **known | change)


@case("LeaveGroup")
def leave_group(peer: Peer, version: int) -> None:
    group = Group(peer)

    def ask(step: str, *members: str, name: str = group.name) -> None:
        leaving = [{"MemberId": member} for member in members]
        first = members[0] if members else ""
        peer.ask(step, "LeaveGroup", version, GroupId=name, MemberId=first, Members=leaving)

    ask("unknown group", "stranger", name=peer.named("none"))
    first = group.enter("first")
    group.assign("at first", first)
    ask("no name of the group", first["MemberId"], name="")
    ask("unknown member", "stranger")
    if version >= 3:
        ask("nobody")
        ask("two, one of them unknown", "stranger", first["MemberId"])
    else:
        ask("member", first["MemberId"])
    ask("again", first["MemberId"])
    waits = group.id()
    ask("before it has joined", waits)


@case("DescribeGroups")
def describe_groups(peer: Peer, version: int) -> None:
    group = Group(peer)
    group.describe("unknown", version)
    first = group.enter("first")
    group.describe("before the assignment", version)
    group.assign("at first", first)
    group.describe("after it", version)
    both = [group.name, peer.named("none")]
    peer.ask("one of two is unknown", "DescribeGroups", version, Groups=both)
    peer.ask("no name", "DescribeGroups", version, Groups=[""])
    peer.ask("none", "DescribeGroups", version, Groups=[])
    allowed = {"IncludeAuthorizedOperations": True}
    peer.ask("with what is allowed", "DescribeGroups", version, Groups=[group.name], **allowed)


@case("ListGroups")
def list_groups(peer: Peer, version: int) -> None:
    group = Group(peer)
    first = group.enter("first")
    group.list("before the assignment", version)
    group.assign("at first", first)
    group.list("after it", version)
    if version >= 4:
        group.list("by state", version, StatesFilter=["Stable"])
        group.list("by state in small letters", version, StatesFilter=["stable"])
        group.list("by an unknown state", version, StatesFilter=["Sleeping"])
    if version >= 5:
        group.list("by type", version, TypesFilter=["classic"])
        group.list("by another type", version, TypesFilter=["consumer"])
        group.list("by an unknown type", version, TypesFilter=["flying"])


@case("DeleteGroups")
def delete_groups(peer: Peer, version: int) -> None:
    group = Group(peer)

    def ask(step: str, *names: str) -> None:
        peer.ask(step, "DeleteGroups", version, GroupsNames=list(names))

    ask("unknown", group.name)
    first = group.enter("first")
    ask("with a member", group.name)
    leaving = [{"MemberId": first["MemberId"]}]
    peer.quietly("LeaveGroup", HIGHEST, GroupId=group.name, Members=leaving)
    ask("empty, and an unknown one", group.name, peer.named("none"))
    ask("deleted before", group.name)
    ask("no name", "")
    ask("none")
    group.describe("deleted")


@case("TxnOffsetCommit", lowest=3)
def transactional_offsets_in_a_rebalance(peer: Peer, version: int) -> None:
    topic, group, name = peer.topic(), Group(peer), peer.named("producer")
    peer.quietly("FindCoordinator", HIGHEST, KeyType=1, CoordinatorKeys=[name])
    new = peer.quietly("InitProducerId", HIGHEST, TransactionalId=name, TransactionTimeoutMs=60_000)
    producer = {field: new[field] for field in ["ProducerId", "ProducerEpoch"]}
    producer |= {"TransactionalId": name, "GroupId": group.name}
    peer.ask("added", "AddOffsetsToTxn", HIGHEST, **producer)
    first = group.enter("first")
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 1}]}]

    def commit(step: str, member: str, generation: int) -> None:
        sender = {"MemberId": member, "GenerationIdOrMemberEpoch": generation}
        peer.ask(step, "TxnOffsetCommit", version, Topics=topics, **producer, **sender)

    commit("before the assignment", first["MemberId"], first["GenerationId"])
    commit("of another generation", first["MemberId"], first["GenerationId"] + 1)
    commit("of an unknown member", "stranger", first["GenerationId"])
