"""Cases of options: shown and changed."""

from typing import Any

from ..peer import HIGHEST, Peer, case

TOPIC, BROKER = 2, 4
BROKER_LOGGER, CLIENT_METRICS = 8, 16

SET, DELETE, APPEND, SUBTRACT = range(4)


def look(peer: Peer, topic: str, step: str) -> None:
    """What the options of a topic are once a change has reached every node."""
    peer.settle()
    keys = ["retention.ms", "cleanup.policy", "max.message.bytes"]
    wanted = {"ResourceType": TOPIC, "ResourceName": topic, "ConfigurationKeys": keys}
    peer.ask(step, "DescribeConfigs", HIGHEST, Resources=[wanted])


@case("DescribeConfigs")
def describe_topic_options(peer: Peer, version: int) -> None:
    topic = peer.topic(retention_ms="5000", cleanup_policy="compact,delete")

    def ask(step: str, keys: list[str] | None, name: str = topic, **more: Any) -> None:
        wanted = {"ResourceType": TOPIC, "ResourceName": name, "ConfigurationKeys": keys}
        peer.ask(step, "DescribeConfigs", version, Resources=[wanted], **more)

    ask("all", None)
    ask("two", ["retention.ms", "cleanup.policy"])
    ask("unknown option", ["no.such.option"])
    answer = peer.quietly(
        "DescribeConfigs",
        version,
        Resources=[{"ResourceType": TOPIC, "ResourceName": topic, "ConfigurationKeys": []}],
    )
    for found in answer["Results"]:
        found["Configs"] = [one for one in found["Configs"] if one["Name"] == "retention.ms"]
    peer.note("no names of options", answer)
    ask("with where they come from", ["retention.ms", "segment.bytes"], IncludeSynonyms=True)
    ask("unknown topic", None, peer.named("none"))
    ask("no name", None, "")
    ask("invalid name", None, "a b")
    same = {"ResourceType": TOPIC, "ResourceName": topic, "ConfigurationKeys": ["retention.ms"]}
    peer.ask("twice", "DescribeConfigs", version, Resources=[same, same])


@case("DescribeConfigs")
def describe_broker_options(peer: Peer, version: int) -> None:
    def ask(step: str, name: str, keys: list[str] | None, kind: int = BROKER) -> None:
        wanted = {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": keys}
        peer.ask(step, "DescribeConfigs", version, Resources=[wanted])

    # Those that tools and client libraries ask for.
    names = ["auto.create.topics.enable", "default.replication.factor", "num.partitions"]
    names += ["log.retention.ms", "message.max.bytes", "min.insync.replicas"]
    ask("some", "1", names)
    derived = ["broker.id", "transaction.max.timeout.ms"]
    derived += ["delete.topic.enable", "log.retention.hours", "offset.metadata.max.bytes"]
    ask("derived", "1", derived)
    ask("of all brokers", "", names)
    ask("unknown broker", "99", names)
    ask("no number", "one", names)
    ask("unknown kind", "x", None, 77)


@case("IncrementalAlterConfigs")
def change_options(peer: Peer, version: int) -> None:
    topic = peer.topic(cleanup_policy="delete")

    def ask(
        step: str,
        option: str,
        operation: int,
        value: str | None,
        name: str = topic,
        kind: int = TOPIC,
        validate: bool = False,
    ) -> None:
        change = {"Name": option, "ConfigOperation": operation, "Value": value}
        changed = {"ResourceType": kind, "ResourceName": name, "Configs": [change]}
        request = {"Resources": [changed], "ValidateOnly": validate}
        peer.ask(step, "IncrementalAlterConfigs", version, **request)

    ask("set", "retention.ms", SET, "7000")
    ask("validate only", "retention.ms", SET, "9000", validate=True)
    ask("append", "cleanup.policy", APPEND, "compact")
    look(peer, topic, "after that")
    ask("append again", "cleanup.policy", APPEND, "compact")
    ask("subtract", "cleanup.policy", SUBTRACT, "delete")
    ask("subtract what is not there", "cleanup.policy", SUBTRACT, "delete")
    ask("delete", "retention.ms", DELETE, None)
    ask("delete again", "retention.ms", DELETE, None)
    look(peer, topic, "and after that")
    ask("the largest messages", "max.message.bytes", SET, "2147483647", validate=True)
    ask("tiny segments", "segment.bytes", SET, "100", validate=True)
    ask("a negative size", "retention.bytes", SET, "-5", validate=True)
    ask("a deprecated option", "message.timestamp.difference.max.ms", SET, "9", validate=True)
    ask("spaces", "retention.ms", SET, " 5 ", validate=True)
    ask("threads", "num.io.threads", SET, "9", name="1", kind=BROKER)
    ask("root logger", "root", SET, "INFO", name="1", kind=BROKER_LOGGER, validate=True)
    ask("invalid value", "retention.ms", SET, "soon")
    ask("no value", "retention.ms", SET, None)
    ask("unknown option", "no.such.option", SET, "1")
    ask("delete an unknown option", "no.such.option", DELETE, None)
    ask("append to a number", "retention.ms", APPEND, "1")
    ask("append what is invalid", "cleanup.policy", APPEND, "burn")
    ask("unknown operation", "retention.ms", 9, "1")
    ask("unknown topic", "retention.ms", SET, "1", name=peer.named("none"))
    ask("unknown kind", "retention.ms", SET, "1", kind=77)
    ask("unknown broker", "log.retention.ms", SET, "1", name="99", kind=BROKER)
    ask("unknown option of a broker", "no.such.option", SET, "1", name="1", kind=BROKER)
    peer.ask("none", "IncrementalAlterConfigs", version, Resources=[], ValidateOnly=False)
    twice = [{"Name": "retention.ms", "ConfigOperation": SET, "Value": v} for v in ["1", "2"]]
    changed = {"ResourceType": TOPIC, "ResourceName": topic, "Configs": twice}
    request = {"Resources": [changed], "ValidateOnly": False}
    peer.ask("an option twice", "IncrementalAlterConfigs", version, **request)
    single = changed | {"Configs": twice[:1]}
    request = {"Resources": [single, single], "ValidateOnly": False}
    peer.ask("a topic twice", "IncrementalAlterConfigs", version, **request)
    look(peer, topic, "in the end")


@case("IncrementalAlterConfigs", lowest=1)
def set_and_delete_kafka_defaults(peer: Peer, version: int) -> None:
    """The requests with which MirrorMaker synchronizes a topic's options."""
    topic = peer.topic()
    resource = {"ResourceType": TOPIC, "ResourceName": topic}
    describe = {"Resources": [resource | {"ConfigurationKeys": None}]}
    described = peer.quietly("DescribeConfigs", HIGHEST, **describe)["Results"][0]["Configs"]
    own = ("deletion.protection", "durability", "key.", "schema.")
    defaults = {one["Name"]: one["Value"] for one in described if not one["Name"].startswith(own)}

    def change(step: str, operation: int) -> None:
        configs = [
            {"Name": name, "ConfigOperation": operation, "Value": value}
            for name, value in defaults.items()
        ]
        peer.ask(
            step, "IncrementalAlterConfigs", version, Resources=[resource | {"Configs": configs}]
        )
        peer.settle()
        found = peer.quietly("DescribeConfigs", HIGHEST, **describe)["Results"][0]["Configs"]
        overrides = [one for one in found if one["ConfigSource"] == 1]
        peer.note(f"overrides after {step}", {"Configs": overrides})

    change("set", SET)
    change("delete", DELETE)


@case("DescribeConfigs", lowest=4)
def tuned_topic(peer: Peer, version: int) -> None:
    options = {
        "cleanup.policy": "",
        "compression.zstd.level": "9",
        "file.delete.delay.ms": "1000",
        "leader.replication.throttled.replicas": "0:1, 1:1",
        "preallocate": "True",
        "segment.index.bytes": "1048576",
        "segment.jitter.ms": "1000",
        "unclean.leader.election.enable": "FALSE",
    }
    topic = peer.topic("t", 1, **options)
    wanted = {"ResourceType": TOPIC, "ResourceName": topic, "ConfigurationKeys": list(options)}
    peer.ask("described", "DescribeConfigs", version, Resources=[wanted])
    for name, value in [
        ("preallocate", "yes"),
        ("segment.index.bytes", "3"),
        ("leader.replication.throttled.replicas", "all"),
        ("remote.storage.enable", "maybe"),
    ]:
        configs = [{"Name": name, "ConfigOperation": SET, "Value": value}]
        changed = {"ResourceType": TOPIC, "ResourceName": topic, "Configs": configs}
        peer.ask(f"{name}={value}", "IncrementalAlterConfigs", HIGHEST, Resources=[changed])


@case("ListConfigResources")
def list_config_resources(peer: Peer, version: int) -> None:
    if version == 0:
        peer.ask("client metrics", "ListConfigResources", version)
        return
    topic = peer.topic()
    for step, kind in [
        ("brokers", BROKER),
        ("loggers", BROKER_LOGGER),
        ("client metrics", CLIENT_METRICS),
        ("unknown type", 77),
    ]:
        peer.ask(step, "ListConfigResources", version, ResourceTypes=[kind])
    for step, kinds in [("topics", [TOPIC]), ("all types", [])]:
        listed = peer.quietly("ListConfigResources", version, ResourceTypes=kinds)
        # Other cases create topics and groups concurrently.
        own = [one for one in listed["ConfigResources"] if one["ResourceName"] == topic]
        peer.note(step, listed | {"ConfigResources": own})
    wanted = {"ResourceType": CLIENT_METRICS, "ResourceName": "none", "ConfigurationKeys": None}
    described = peer.quietly("DescribeConfigs", HIGHEST, Resources=[wanted])
    peer.note("describe client metrics", {"ErrorCode": described["Results"][0]["ErrorCode"]})


@case("IncrementalAlterConfigs", lowest=1)
def change_broker_options(peer: Peer, version: int) -> None:
    # All cases have the same broker: no other looks at this option.
    backoff = "log.cleaner.backoff.ms"

    def ask(step: str, name: str, option: str, value: str | None, validate: bool = False) -> None:
        operation = DELETE if value is None else SET
        change = {"Name": option, "ConfigOperation": operation, "Value": value}
        changed = {"ResourceType": BROKER, "ResourceName": name, "Configs": [change]}
        request = {"Resources": [changed], "ValidateOnly": validate}
        peer.ask(step, "IncrementalAlterConfigs", version, **request)

    def look(step: str) -> None:
        peer.settle()
        wanted = {"ResourceType": BROKER, "ResourceName": "1", "ConfigurationKeys": [backoff]}
        asked = {"Resources": [wanted], "IncludeSynonyms": True}
        peer.ask(step, "DescribeConfigs", HIGHEST, **asked)

    look("at first")
    ask("of all brokers", "", backoff, "14000")
    look("of all brokers, described")
    ask("of one", "1", backoff, "13000")
    look("of one, described")
    ask("validate only", "1", backoff, "12000", validate=True)
    ask("invalid value", "1", backoff, "soon")
    ask("unknown broker", "99", backoff, "13000")
    ask("fixed at the start", "1", "node.id", "5")
    ask("delete", "1", backoff, None)
    ask("delete of all brokers", "", backoff, None)
    look("in the end")


@case("AlterConfigs")
def replace_options(peer: Peer, version: int) -> None:
    topic = peer.topic(retention_ms="5000", cleanup_policy="compact")

    def ask(step: str, name: str = topic, validate: bool = False, **options: str | None) -> None:
        configs = [{"Name": k.replace("_", "."), "Value": v} for k, v in options.items()]
        changed = {"ResourceType": TOPIC, "ResourceName": name, "Configs": configs}
        request = {"Resources": [changed], "ValidateOnly": validate}
        peer.ask(step, "AlterConfigs", version, **request)

    ask("one", max_message_bytes="5000")
    look(peer, topic, "the others are gone")
    ask("validate only", validate=True, retention_ms="1")
    ask("invalid value", retention_ms="soon")
    ask("no value", retention_ms=None)
    ask("unknown option", no_such_option="1")
    ask("unknown topic", name=peer.named("none"), retention_ms="1")
    ask("none")
    look(peer, topic, "in the end")
