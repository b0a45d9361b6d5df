"""Mirrors log in with each mechanism, copy ACLs, explain failures, and reveal no secret."""

import pytest
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from system.harness.dev import DevCluster
from system.harness.http import HttpServer
from system.harness.java import SMALL_JVM
from system.harness.kafka import PASSWORD, SECURITY, Kafka
from system.harness.ports import reserve_ports
from system.harness.wait import wait_until
from system.kafka.beside import scram
from system.kafka.provider import Provider, token

from .checks import assert_rejected, mirror_health
from .clients import Client, admin_login

pytestmark = pytest.mark.mirror

# Each has a mirror and a topic of its name.
USERS = ["scram", "plain", "mutual", "oauth"]

PASSWORDS = {user: f"hidden-{user}-4f7c" for user in ["scram", "plain", "oauth", "wrong"]}


def test_a_secured_source_is_mirrored(stack, tmp_path):
    """The last step searches the output of all earlier ones for secrets."""
    node = stack.enter_context(DevCluster(tmp_path / "ottla", "--secure", "--nodes=1"))
    cli = node.cli
    source = Source(stack, tmp_path, cli)
    login = admin_login(node.password) | {"security.protocol": "SASL_SSL"}
    ottla = Client(node.kafka, login | {"ssl.ca.location": str(node.ca)})

    failures_are_explained(cli, source)
    each_mechanism_copies(cli, source, ottla)
    acls_follow(cli, source.client, ottla)
    a_revoked_permission_is_reported(cli, source.client, ottla)
    no_secret_is_revealed(cli, source, node)


def acl(user, operation, kind, name, pattern="LITERAL", permission="ALLOW"):
    return AclBinding(kind, name, pattern, f"User:{user}", "*", operation, permission)


def acls_of(user, operation="ANY"):
    return AclBindingFilter("ANY", None, "ANY", f"User:{user}", None, operation, "ANY")


def results(futures):
    return [future.result() for future in futures.values()]


class Source:
    """A Kafka broker with a SASL_SSL and an SSL listener, besides the administrator's."""

    def __init__(self, stack, directory, cli):
        self.directory, self.provider = directory, stack.enter_context(HttpServer(Provider))
        certs = self.certs = directory / "certs"
        cli("certs", "node", "kafka", "--host", "localhost", "--create-ca", "--dir", certs)
        cli("certs", "client", "mutual", "--dir", certs)
        key_store = certs / "kafka-store.pem"
        key_store.write_text((certs / "kafka.key").read_text() + (certs / "kafka.pem").read_text())
        self.sasl_port, self.ssl_port = reserve_ports(2)
        keys, sasl = f"{self.provider.url}/keys", "listener.name.sasl_ssl"
        overrides = f"""
listeners=SASL_PLAINTEXT://127.0.0.1:{{port}},PLAINTEXT://127.0.0.1:{{internal}},\
CONTROLLER://127.0.0.1:{{controller}},SASL_SSL://127.0.0.1:{self.sasl_port},\
SSL://127.0.0.1:{self.ssl_port}
listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,\
CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL
ssl.keystore.type=PEM
ssl.keystore.location={key_store}
ssl.truststore.type=PEM
ssl.truststore.location={certs}/ca.pem
ssl.client.auth=required
ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/
{sasl}.sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN,OAUTHBEARER
{sasl}.scram-sha-512.sasl.jaas.config={SECURITY}.scram.ScramLoginModule required;
{sasl}.plain.sasl.jaas.config={SECURITY}.plain.PlainLoginModule required \
user_plain="{PASSWORDS["plain"]}";
{sasl}.oauthbearer.sasl.jaas.config={SECURITY}.oauthbearer.OAuthBearerLoginModule required;
{sasl}.oauthbearer.sasl.server.callback.handler.class=\
{SECURITY}.oauthbearer.OAuthBearerValidatorCallbackHandler
sasl.oauthbearer.jwks.endpoint.url={keys}
sasl.oauthbearer.expected.audience=ottla
sasl.oauthbearer.allow.unverified.issuer=true
# Mirrors must log in again during the test.
{sasl}.connections.max.reauth.ms=3000
"""
        jvm = [*SMALL_JVM, f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={keys}"]
        broker = Kafka(directory / "kafka", secured=True, overrides=overrides, jvm=jvm)
        self.client = Client(stack.enter_context(broker).bootstrap, admin_login(PASSWORD))
        self.add_users()

    def add_users(self):
        """Grants only the permissions that the error messages ask for."""
        admin, mechanism = self.client.admin, ScramMechanism.SCRAM_SHA_512
        credential = ScramCredentialInfo(mechanism, scram.ITERATIONS)
        upsertion = UserScramCredentialUpsertion("scram", credential, PASSWORDS["scram"].encode())
        self.client.create_topic("unreadable")
        results(admin.alter_user_scram_credentials([upsertion]))
        grants = [acl("scram", "DESCRIBE", "TOPIC", "unreadable")]
        for user in USERS:
            grants += [acl(user, right, "TOPIC", user) for right in ["READ", "DESCRIBE_CONFIGS"]]
            grants += [acl(user, "DESCRIBE", "GROUP", "*")]
            grants += [acl(user, "DESCRIBE", "BROKER", "kafka-cluster")]
        results(admin.create_acls(grants))
        # The broker applies changes in order, so these writes also wait for the ones above.
        for user in USERS:
            self.client.create_topic(user)
            self.client.write(user, [f"for {user}"])

    def properties(self, user, password):
        """Uses Java's names for some users, and librdkafka's for the others."""
        java = f"ssl.truststore.type=PEM\nssl.truststore.location={self.certs}/ca.pem\n"
        librdkafka = f"ssl.ca.location={self.certs}/ca.pem\n"
        return {
            "scram": f"""{java}security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config={SECURITY}.scram.ScramLoginModule required username="scram" password="{password}";
""",
            "plain": f"""{librdkafka}security.protocol=SASL_SSL
sasl.mechanism=PLAIN
sasl.username=plain
sasl.password={password}
""",
            "mutual": f"""{librdkafka}security.protocol=SSL
ssl.certificate.location={self.certs}/mutual.pem
ssl.key.location={self.certs}/mutual.key
""",
            "oauth": f"""{java}security.protocol=SASL_SSL
sasl.mechanism=OAUTHBEARER
sasl.login.callback.handler.class={SECURITY}.oauthbearer.OAuthBearerLoginCallbackHandler
sasl.oauthbearer.token.endpoint.url={self.provider.url}/token
sasl.jaas.config={SECURITY}.oauthbearer.OAuthBearerLoginModule required \
clientId="oauth" clientSecret="{password}";
""",
        }[user]

    def flags(self, user, password=None):
        path = self.directory / "client.properties"
        path.write_text(self.properties(user, password or PASSWORDS.get(user)))
        port = self.ssl_port if user == "mutual" else self.sasl_port
        return ["--source", f"127.0.0.1:{port}", "--source-config", path]


def failures_are_explained(cli, source):
    for user in ["scram", "plain"]:
        flags = source.flags(user, PASSWORDS["wrong"])
        assert_rejected(
            cli, "mirror", "create", user, *flags, "--timeout", "10s", cause="login failed"
        )
    assert cli.json("mirror", "list")["mirrors"] == []
    check = cli.json("mirror", "check", *source.flags("scram"), status=1)
    [problem] = check["problems"]
    assert "`unreadable`" in problem and "needs Read" in problem, problem


def wait_for_records(kafka, ottla, topic):
    wait_until(f"topic {topic}", lambda: (topic, 0) in ottla.ranges(), True)
    wait_until(f"the records of {topic}", lambda: ottla.read(topic), kafka.read(topic))


def each_mechanism_copies(cli, source, ottla):
    for user in USERS:
        check = cli.json("mirror", "create", user, *source.flags(user), "--topics", user)
        assert not check["problems"], check
    for user in USERS:
        wait_for_records(source.client, ottla, user)
    security = {one["name"]: one["security"] for one in cli.json("mirror", "list")["mirrors"]}
    assert security == {
        "scram": "SASL_SSL (SCRAM-SHA-512)",
        "plain": "SASL_SSL (PLAIN)",
        "mutual": "SSL",
        "oauth": "SASL_SSL (OAUTHBEARER)",
    }, security


def acls_follow(cli, kafka, ottla):
    def copied():
        return sorted(ottla.admin.describe_acls(acls_of("alice")).result())

    write = acl("alice", "WRITE", "TOPIC", "orders.", "PREFIXED")
    denial = acl("alice", "ALL", "TOPIC", "orders.private", permission="DENY")
    read = acl("alice", "READ", "GROUP", "billing")
    results(kafka.admin.create_acls([write, denial]))
    cli("mirror", "alter", "scram", "--acls", "true")
    wait_until("the copied ACLs", copied, sorted([write, denial]))
    results(kafka.admin.create_acls([read]))
    results(kafka.admin.delete_acls([acls_of("alice", "WRITE")]))
    wait_until("the changed ACLs", copied, sorted([denial, read]))


def a_revoked_permission_is_reported(cli, kafka, ottla):
    def health():
        state, errors = mirror_health(cli, "plain")
        return state, any("needs Read" in error for error in errors)

    results(kafka.admin.delete_acls([acls_of("plain", "READ")]))
    wait_until("the state, and whether an error names the permission", health, ("retrying", True))
    results(kafka.admin.create_acls([acl("plain", "READ", "TOPIC", "plain")]))
    for user in USERS:
        kafka.write(user, ["later"])
        wait_for_records(kafka, ottla, user)
        wait_until(
            f"the health of {user}", lambda user=user: mirror_health(cli, user), ("copying", [])
        )


def no_secret_is_revealed(cli, source, node):
    for user in USERS:
        cli("mirror", "alter", user, *source.flags(user), "--verbose")
        cli("mirror", "describe", user, "--partitions")
    cli("mirror", "list")
    cli("mirror", "promote", "oauth")

    def audited():
        audit = cli("consume", "__ottla_audit", "--until", "end")
        return [f"{action}MirrorRequest" in audit for action in ["Create", "Alter", "Promote"]]

    wait_until("the audit records", audited, [True] * 3)
    # All tokens of the provider start with the same header.
    header = token("admin").partition(".")[0]
    key = (source.certs / "mutual.key").read_text().splitlines()[2]
    logs = list(node.directory.glob("*/*.log"))
    assert "CreateMirrorRequest" in "".join(log.read_text() for log in logs), f"not logged: {logs}"
    for path in [cli.log, *logs]:
        text = path.read_text()
        for secret in [*PASSWORDS.values(), header, key]:
            assert secret not in text, f"{path} contains the secret {secret}"
