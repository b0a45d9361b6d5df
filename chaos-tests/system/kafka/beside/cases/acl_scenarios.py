"""ACL and SASL cases that take more than one request."""

from collections.abc import Callable

from system.harness.kafka import PASSWORD

from .. import scram
from ..access import Fixture, acl_filter, heartbeat, join, member_id
from ..peer import CASES, HIGHEST, Case, Peer
from ..protocol import Message
from .acls import SOFTWARE, Target, fetch, metadata, produce, share_fetch, share_offsets

Scenario = Callable[[Fixture, int], None]

ACCEPT = 1


def scenario(api: str, lowest: int = 0) -> Callable[[Scenario], Scenario]:
    def register(steps: Scenario) -> Scenario:
        def run(admin: Peer, version: int) -> None:
            steps(Fixture(admin), version)

        CASES.append(Case(f"acl {steps.__name__.replace('_', ' ')}", api, run, lowest, True))
        return steps

    return register


def deny(f: Fixture, user: Peer, permission: str) -> None:
    f.create_acls([f.acl(str(user.connection.user), f"Deny {permission}")])


@scenario("Metadata", lowest=12)
def rule_evaluation(f: Fixture, version: int) -> None:
    """Implied operations, wildcards and precedence, as the authorized operations show them."""
    operations = ["Read", "Write", "Create", "Delete", "Alter", "AlterConfigs", "All"]
    roles = [[f"{operation} topic"] for operation in operations] + [
        ["AlterConfigs topic", "Describe topic"],
        ["Read topic topic"],
        ["Read topic *"],
        ["Read topic *", "Deny Read topic"],
        ["Read topic *", "Deny Describe topic topic"],
        ["Read topic topic", "Deny All topic *"],
        ["All group", "All txn", "All cluster"],
    ]
    users = f.users(*roles)
    f.topics()
    request = metadata([{"Name": topic} for topic in f.names("topic")])
    for role, user in zip(roles, users, strict=True):
        f.compare(", ".join(role), user.quietly("Metadata", version, **request))


@scenario("Metadata")
def automatic_topic_creation(f: Fixture, version: int) -> None:
    allowed = [["Describe topic", f"Create {kind}"] for kind in ("topic", "cluster")]
    roles = [[], ["Describe topic"], ["Create topic"], ["Create cluster"], *allowed]
    topics = [f.admin.named(f"topic-{index}") for index in range(len(roles))]
    for role, user, topic in zip(roles, f.users(*roles), topics, strict=True):
        request = metadata([{"Name": topic}], create=True)
        if role in allowed:
            # Kafka creates the topic in the background.
            def exists(user: Peer = user, request: Message = request) -> bool:
                return not user.quietly("Metadata", version, **request)["Topics"][0]["ErrorCode"]

            user.until("the new topic", exists)
        f.compare(", ".join(role) or "no ACL", user.quietly("Metadata", version, **request))
    f.admin.settle()
    request = metadata([{"Name": topic} for topic in topics])
    f.compare("created", f.admin.quietly("Metadata", HIGHEST, **request))


@scenario("CreateAcls", lowest=3)
def hosts_and_wildcard_user(f: Fixture, version: int) -> None:
    changes = [{"Host": host} for host in ("127.0.0.1", "127.0.0.2", "127.0.0.0/8", "localhost")]
    changes.append({"Principal": "User:*"})
    users = f.users(*[[] for _ in changes])
    f.topics()
    for change, user in zip(changes, users, strict=True):
        acl = f.acl(str(user.connection.user), "Read topic") | change
        # `validation` compares whether the ACL is accepted.
        f.admin.quietly("CreateAcls", version, Creations=[acl])
        f.create_acls([])
        (step,) = change.values()
        f.compare(step, user.quietly("Fetch", HIGHEST, **fetch(Target(f, version, {}))))


@scenario("CreateAcls", lowest=3)
def validation(f: Fixture, version: int) -> None:
    user = f.admin.named("user")
    changes: dict[str, Message] = {
        "IPv6 address": {"Host": "::1"},
        "IPv6 address in full": {"Host": "0:0:0:0:0:0:0:1"},
        "host name": {"Host": "localhost"},
        "denied host name": {"Host": "localhost", "PermissionType": 2},
        "CIDR range": {"Host": "10.0.0.0/8"},
        "empty host": {"Host": ""},
        "principal type twice": {"Principal": f"User:User:{user}"},
        "no principal type": {"Principal": user},
        "other principal type": {"Principal": f"Group:{user}"},
        "user with colons": {"Principal": f"User:system:serviceaccount:{user}"},
        "distinguished name": {"Principal": f"User:CN={user},O=Example"},
        "illegal topic name": {"ResourceName": f.admin.named("a b"), "ResourcePatternType": 3},
        "illegal topic prefix": {"ResourceName": f.admin.named("*")},
        "group with a space": {"ResourceType": 3, "ResourceName": f.admin.named("a b")},
        "empty resource name": {"ResourceName": ""},
        "wrong cluster name": {"ResourceType": 4, "ResourcePatternType": 3},
        "operation of another resource type": {"Operation": 9},
    }
    for step, change in changes.items():
        # With a valid ACL, which shows whether the whole request fails.
        acls = [f.acl(user, "Read topic") | change, f.acl(user, "Read group")]
        changed, valid = f.admin.quietly("CreateAcls", version, Creations=acls)["Results"]
        f.compare(step, {"Changed": changed, "Valid": valid})


@scenario("DeleteAcls", lowest=3)
def delete_many(f: Fixture, version: int) -> None:
    user = f.admin.named("user")
    for start in range(0, 1200, 400):
        f.create_acls([f.acl(user, f"Read topic t{n}") for n in range(start, start + 400)])
    filters = [acl_filter(f"User:{user}")]
    (result,) = f.admin.quietly("DeleteAcls", version, Filters=filters)["FilterResults"]
    f.compare("deleted", result | {"MatchingAcls": len(result["MatchingAcls"])})
    f.create_acls([])
    f.compare("remaining", {"Count": f.count_acls(f"User:{user}")})


@scenario("Fetch", lowest=12)
def revoked_in_a_fetch_session(f: Fixture, version: int) -> None:
    (user,) = f.users(["Read topic", "Write topic"])
    f.topics()
    target = Target(f, version, {"topic": ["topic", "topic-2"]})
    opened = f.compare("allowed", user.quietly("Fetch", version, **fetch(target, SessionEpoch=0)))
    deny(f, user, "All topic topic")
    f.compare("produce", user.quietly("Produce", HIGHEST, **produce(target)))
    session = {"SessionId": opened["SessionId"], "SessionEpoch": 1}
    f.compare("incremental fetch", user.quietly("Fetch", version, **session))


@scenario("ConsumerGroupHeartbeat", lowest=1)
def regex_subscription(f: Fixture, version: int) -> None:
    api, group = "ConsumerGroupHeartbeat", f.admin.named("group")
    (user,) = f.users(["Read group", "Read topic topic", "Describe topic topic-2"])
    f.topics()
    request = heartbeat(api, group, []) | {"SubscribedTopicRegex": f.admin.named(".*")}
    f.compare("assigned", join(user, api, request, 1))
    f.compare("described", user.quietly("ConsumerGroupDescribe", HIGHEST, GroupIds=[group]))


def revoked_from_a_member(f: Fixture, api: str) -> None:
    group, topic = f.admin.named("group"), f.admin.named("topic")
    (user,) = f.users(["Read group", "Describe topic"])
    f.topics()
    joined = f.compare("only Describe", join(user, api, heartbeat(api, group, [topic]), 1))
    member = {"GroupId": group, "MemberId": member_id(group), "MemberEpoch": joined["MemberEpoch"]}
    deny(f, user, "Describe topic")
    f.compare("same subscription", user.quietly(api, HIGHEST, **member))
    f.compare("subscribes", user.quietly(api, HIGHEST, SubscribedTopicNames=[topic], **member))
    deny(f, user, "Read group")
    f.compare("leaves", user.quietly(api, HIGHEST, **member | {"MemberEpoch": -1}))


@scenario("ConsumerGroupHeartbeat", lowest=1)
def revoked_from_a_consumer(f: Fixture, version: int) -> None:
    revoked_from_a_member(f, "ConsumerGroupHeartbeat")


@scenario("ShareGroupHeartbeat")
def revoked_from_a_share_member(f: Fixture, version: int) -> None:
    revoked_from_a_member(f, "ShareGroupHeartbeat")


@scenario("ShareGroupHeartbeat")
def share_member_without_read(f: Fixture, version: int) -> None:
    """A member that cannot read a topic must not get a start offset, which would hold records."""
    api = "ShareGroupHeartbeat"
    (user,) = f.users(["Read group", "Describe topic"])
    f.topics()
    t = Target(f, version, {})
    f.compare("joins", join(user, api, heartbeat(api, t.group, t.topics), 1))
    f.compare("fetches", user.quietly("ShareFetch", HIGHEST, **share_fetch(t)))
    offsets = f.admin.quietly("DescribeShareGroupOffsets", HIGHEST, **share_offsets(t, None))
    f.compare("offsets", offsets)


@scenario("ShareFetch")
def revoked_in_a_share_session(f: Fixture, version: int) -> None:
    api = "ShareGroupHeartbeat"
    (user,) = f.users(["Read group", "Read topic"])
    f.topics()
    t = Target(f, version, {})
    join(user, api, heartbeat(api, t.group, t.topics), 1)
    member = {"GroupId": t.group, "MemberId": member_id(t.group)}
    epochs = iter(range(1_000_000))

    def call(api: str, topics: list[Message], wait: int = 100) -> Message:
        request: Message = member | {"ShareSessionEpoch": next(epochs), "Topics": topics}
        if api == "ShareFetch":
            request |= {"MaxWaitMs": wait, "MinBytes": 1, "MaxRecords": 1, "BatchSize": 1}
        return user.connection.call(api, version, **request)

    acquired: list[Message] = []

    def has_acquired() -> bool:
        # The group starts at the end of the log, once the share partition is initialized.
        f.produce(t.topics[0])
        for topic in call("ShareFetch", share_fetch(t)["Topics"])["Responses"]:
            acquired.extend(topic["Partitions"][0]["AcquiredRecords"])
        return bool(acquired)

    user.until("a record", has_acquired)
    batch = {key: acquired[0][key] for key in ("FirstOffset", "LastOffset")}
    partition = {"AcknowledgementBatches": [batch | {"AcknowledgeTypes": [ACCEPT]}]}
    acknowledged = [{"TopicId": t.ids[0], "Partitions": [partition]}]
    for permission in ("Read topic", "Describe topic", "Read group"):
        deny(f, user, permission)
        f.produce(t.topics[0])
        f.compare(f"without {permission}, fetch", call("ShareFetch", []))
        f.compare(f"without {permission}, fetch and accept", call("ShareFetch", acknowledged))
        f.compare(f"without {permission}, accept", call("ShareAcknowledge", acknowledged))


@scenario("SaslHandshake", lowest=1)
def before_authentication(f: Fixture, version: int) -> None:
    # Produce has no response with Acks=0.
    requests: dict[str, Message] = {"Produce": {"Acks": 1}, "ApiVersions": SOFTWARE}
    for api in sorted(f.admin.highest.keys() - {"SaslHandshake"}):
        request = requests.get(api, {})
        connection = f.admin.as_user(None).connection
        response = connection.call(api, f.admin.highest[api], **request)
        f.compare(
            api, {key: response[key] for key in response.keys() & {"connection", "ErrorCode"}}
        )
        connection.close()
    for mechanism in (scram.MECHANISM, "GSSAPI"):
        connection = f.admin.as_user(None).connection
        response = connection.call("SaslHandshake", version, Mechanism=mechanism)
        f.compare(mechanism, response | {"Mechanisms": sorted(response["Mechanisms"])})
        brokers = connection.call("Metadata", 12).get("Brokers", [])
        f.compare(f"Metadata after {mechanism}", {"Brokers": brokers})


@scenario("SaslAuthenticate")
def authentication(f: Fixture, version: int) -> None:
    first, second = (str(user.connection.user) for user in f.users([], ["Describe cluster"]))
    good, wrong = PASSWORD, "wrong"
    attempts = {
        "correct password": [(second, good)],
        "wrong password": [(second, wrong)],
        "unknown user": [(f.admin.named("unknown"), good)],
        "again as the same user": [(second, good), (second, good)],
        "again with a wrong password": [(second, good), (second, wrong)],
        "again as another user": [(first, good), (second, good)],
    }
    for step, logins in attempts.items():
        connection = f.admin.as_user(None).connection
        responses = [connection.authenticate(*login, version) for login in logins]
        f.compare(step, responses[-1])
        f.compare(
            f"{step}, next request", connection.call("DescribeAcls", 3, **acl_filter("User:a"))
        )
    for step, identity, password in [
        ("PLAIN", "", good),
        ("PLAIN, wrong password", "", wrong),
        ("PLAIN, on behalf of another user", first, good),
    ]:
        connection = f.admin.as_user(None).connection
        connection.call("SaslHandshake", 1, Mechanism="PLAIN")
        token = f"{identity}\0{f.admin.connection.user}\0{password}".encode()
        f.compare(step, connection.call("SaslAuthenticate", version, AuthBytes=token))
