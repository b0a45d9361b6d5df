"""Cases of ApiVersions, Metadata, DescribeCluster, FindCoordinator, DescribeLogDirs and quotas."""

import struct
import uuid
from typing import Any

from ..peer import Peer, case
from ..protocol import Message


@case("ApiVersions")
def api_versions(peer: Peer, version: int) -> None:
    known = {"ClientSoftwareName": "beside-kafka", "ClientSoftwareVersion": "1"}
    peer.ask("versions", "ApiVersions", version, **known)
    peer.ask("too new", "ApiVersions", 99, **known)
    peer.ask("and then", "ApiVersions", version, **known)
    if version >= 5:
        cluster = peer.quietly("DescribeCluster", 0)["ClusterId"]
        peer.ask("this node", "ApiVersions", version, ClusterId=cluster, NodeId=1, **known)
        peer.ask("another node", "ApiVersions", version, ClusterId=cluster, NodeId=2, **known)
        peer.ask("another cluster", "ApiVersions", version, ClusterId="x", NodeId=1, **known)
    if version >= 3:
        strange = {"ClientSoftwareName": "a b", "ClientSoftwareVersion": "1"}
        peer.ask("invalid name of a client", "ApiVersions", version, **strange)


@case("ApiVersions", lowest=4)
def unknown_requests(peer: Peer, _: int) -> None:
    for api in peer.highest:
        # This one is answered, so that clients can find out.
        if api != "ApiVersions":
            peer.ask(f"{api} 99", api, 99)

    def ask(step: str, request: bytes) -> None:
        peer.connection.asked = ("Metadata", 4)
        peer.connection.send_bytes(request)
        peer.note(step, peer.connection.receive())

    # Kind, version, the number that answers repeat, and no name of the client.
    ask("no such request", struct.pack(">hhih", 999, 0, 7, -1))
    header = struct.pack(">hhih", 3, 4, 7, -1)
    ask("half a header", header[:5])
    ask("nothing", b"")
    ask("no body", header)
    ask("more topics than bytes", header + struct.pack(">i", 1_000))
    ask("a name that is cut off", header + struct.pack(">ih", 1, 10) + b"abc")
    ask("bytes after it", header + struct.pack(">i?", 0, False) + b"more")


@case("Metadata")
def metadata(peer: Peer, version: int) -> None:
    topic = peer.topic(partitions=2)
    # Older versions cannot say so.
    creation = {"AllowAutoTopicCreation": False}

    def ask(step: str, *names: str, **more: Any) -> None:
        topics = [{"Name": name} for name in names]
        peer.ask(step, "Metadata", version, Topics=topics, **creation, **more)

    ask("one", topic)
    if version >= 4:
        ask("unknown", peer.named("none"))
        ask("one of two is unknown", topic, peer.named("none"))
    ask("twice", topic, topic)
    for name in ["", "a b", ".", "x" * 250]:
        ask(f"invalid name {name[:5]!r}", name)
    if version >= 1:
        ask("none")
    everything: list[Message] | None = [] if version == 0 else None
    answer = peer.quietly("Metadata", version, Topics=everything, **creation)
    # There are those of other cases.
    answer["Topics"] = [one for one in answer["Topics"] if one["Name"] == topic]
    peer.note("all", answer)
    if version >= 8:
        ask("with what is allowed", topic, IncludeTopicAuthorizedOperations=True)
    if version >= 12:
        known = {"TopicId": peer.topic_id(topic), "Name": None}
        peer.ask("by id", "Metadata", version, Topics=[known], **creation)
        as_java = {**known, "Name": ""}
        peer.ask("by id with an empty name", "Metadata", version, Topics=[as_java], **creation)
        unknown = {"TopicId": uuid.UUID(int=12345), "Name": None}
        peer.ask("unknown id", "Metadata", version, Topics=[unknown], **creation)
        both = {"TopicId": peer.topic_id(topic), "Name": topic}
        peer.ask("by id and name", "Metadata", version, Topics=[both], **creation)


@case("Metadata")
def create_a_topic_by_its_use(peer: Peer, version: int) -> None:
    topic = peer.named("new")
    answer: Message = {}

    def is_there() -> bool:
        answer.update(peer.quietly("Metadata", version, Topics=[{"Name": topic}]))
        return not answer["Topics"][0]["ErrorCode"]

    # It may be said to be on its way at first.
    peer.until("the topic", is_there)
    peer.note("created", answer)


@case("DescribeCluster")
def describe_cluster(peer: Peer, version: int) -> None:
    peer.ask("brokers", "DescribeCluster", version)
    allowed = {"IncludeClusterAuthorizedOperations": True}
    peer.ask("with what is allowed", "DescribeCluster", version, **allowed)
    if version >= 1:
        peer.ask("controllers", "DescribeCluster", version, EndpointType=2)
        peer.ask("something else", "DescribeCluster", version, EndpointType=7)


@case("FindCoordinator")
def find_coordinator(peer: Peer, version: int) -> None:
    def ask(step: str, *keys: str, kind: int = 0) -> None:
        named = {"CoordinatorKeys": list(keys)} if version >= 4 else {"Key": keys[0]}
        peer.ask(step, "FindCoordinator", version, **named, KeyType=kind)

    group = peer.named("group")
    ask("of a group", group)
    ask("without a name", "")
    if version >= 1:
        ask("of an unknown kind", group, kind=9)
    if version >= 4:
        ask("several", group, peer.named("other"), peer.named("third"))
        ask("the same twice", group, group)
        peer.ask("none", "FindCoordinator", version, CoordinatorKeys=[])


@case("DescribeLogDirs")
def describe_log_dirs(peer: Peer, version: int) -> None:
    topic = peer.topic()

    def ask(step: str, topics: Any) -> None:
        answer = peer.quietly("DescribeLogDirs", version, Topics=topics)
        for found in answer["Results"]:
            found["LogDir"] = "a directory" if found["LogDir"] else ""
            for size in ["TotalBytes", "UsableBytes"]:
                if size in found:
                    found[size] = "some bytes" if found[size] > 0 else found[size]
        peer.note(step, answer)

    ask("one topic", [{"Topic": topic, "Partitions": [0]}])
    ask("unknown partition", [{"Topic": topic, "Partitions": [7]}])
    ask("unknown topic", [{"Topic": peer.named("none"), "Partitions": [0]}])
    ask("no topic", [])


def entity(kind: str, name: str | None) -> list[dict[str, Any]]:
    return [{"EntityType": kind, "EntityName": name}]


@case("AlterClientQuotas")
def client_quotas(peer: Peer, version: int) -> None:
    client = peer.named("client")

    def alter(step: str, of: list[dict[str, Any]], key: str, value: float, **more: Any) -> None:
        entry = {"Entity": of, "Ops": [{"Key": key, "Value": value, "Remove": False} | more]}
        peer.ask(step, "AlterClientQuotas", version, Entries=[entry], ValidateOnly=False)

    def describe(step: str, match: int = 0, name: str | None = client, strict: bool = True) -> None:
        wanted = {"EntityType": "client-id", "MatchType": match, "Match": name}
        asked = {"Components": [wanted], "Strict": strict}
        peer.settle()
        peer.ask(step, "DescribeClientQuotas", min(version, 1), **asked)

    describe("none")
    alter("set", entity("client-id", client), "producer_byte_rate", 1_000_000.0)
    alter("set another", entity("client-id", client), "consumer_byte_rate", 2_000_000.0)
    describe("two")
    alter("remove", entity("client-id", client), "producer_byte_rate", 0.0, Remove=True)
    alter("remove again", entity("client-id", client), "producer_byte_rate", 0.0, Remove=True)
    describe("one")
    alter("unknown quota", entity("client-id", client), "no_such_rate", 1.0)
    alter("negative", entity("client-id", client), "producer_byte_rate", -1.0)
    alter("zero", entity("client-id", client), "producer_byte_rate", 0.0)
    alter("unknown kind", entity("planet", client), "producer_byte_rate", 1.0)
    alter("of nobody", [], "producer_byte_rate", 1.0)
    alter("empty name", entity("client-id", ""), "producer_byte_rate", 1.0)
    describe("unknown way to match", match=7)
    alter("remove the last", entity("client-id", client), "consumer_byte_rate", 0.0, Remove=True)
    describe("none again")
    user = entity("user", peer.named("CN=a,O=b"))
    for key in ["request_percentage", "controller_mutation_rate"]:
        alter(f"remove {key}", user, key, 0.0, Remove=True)
    alter(
        "remove of an address",
        entity("ip", "10.0.0.1"),
        "connection_creation_rate",
        0.0,
        Remove=True,
    )
    alter("set request_percentage", user, "request_percentage", 50.0)
    alter("of the default user", entity("user", None), "consumer_byte_rate", 1e12)
    alter("of a user's client", user + entity("client-id", client), "producer_byte_rate", 1e6)
    describe("strictly")
    describe("with its user", strict=False)
