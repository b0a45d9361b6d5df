"""Kafka clients log in to a secured node with each mechanism, and are subject to its ACLs."""

import pytest

from system.harness.dev import DevCluster
from system.harness.http import HttpServer
from system.harness.kafka import SECURITY
from system.harness.process import LineProcess, run
from system.harness.wait import wait_until

from .programs import CLIENTS, java_tool, producer
from .provider import AUDIENCE, Provider, token

pytestmark = pytest.mark.quick

TOPIC, SCRAM, OAUTH = "logins", "SCRAM-SHA-256", "OAUTHBEARER"

LOGINS = [
    (client, mechanism)
    for client in CLIENTS
    for mechanism in ["PLAIN", SCRAM, "SCRAM-SHA-512", OAUTH]
    # Debian's kcat cannot request tokens.
    if (client, mechanism) != ("kcat", OAUTH)
]


class SecuredNode(DevCluster):
    def __init__(self, directory, provider):
        env = {"OTTLA_OAUTH_JWKS": f"{provider.url}/keys", "OTTLA_OAUTH_AUDIENCE": AUDIENCE}
        super().__init__(directory, "--secure", "--nodes=1", env=env)
        self.token_url = f"{provider.url}/token"


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    directory = tmp_path_factory.mktemp("logins")
    with HttpServer(Provider) as provider, SecuredNode(directory, provider) as node:
        node.cli("topic", "create", TOPIC)
        yield node


def java_config(secured: SecuredNode, mechanism: str, user: str, password: str) -> str:
    """The file with which Kafka's own tools log in."""
    names = {"PLAIN": "plain.PlainLoginModule", "OAUTHBEARER": "oauthbearer.OAuthBearerLoginModule"}
    module = f"{SECURITY}.{names.get(mechanism, 'scram.ScramLoginModule')}"
    login = f'username="{user}" password="{password}"'
    more = ""
    if mechanism == "OAUTHBEARER":
        login = f'clientId="{user}" clientSecret="secret"'
        handler = f"{SECURITY}.oauthbearer.OAuthBearerLoginCallbackHandler"
        more = (
            f"sasl.login.callback.handler.class={handler}\n"
            f"sasl.oauthbearer.token.endpoint.url={secured.token_url}\n"
        )
    path = secured.directory / f"{mechanism}-{user}.properties"
    path.write_text(
        f"security.protocol=SASL_SSL\nsasl.mechanism={mechanism}\n"
        f"sasl.jaas.config={module} required {login};\n{more}"
        f"ssl.truststore.type=PEM\nssl.truststore.location={secured.ca}\n"
    )
    return str(path)


def write(secured, client, mechanism, user, password):
    """Produces one record, and returns the client's exit status."""
    command = producer(client, secured.kafka, TOPIC)
    if client == "kcat":
        command += ["-Xsecurity.protocol=SASL_SSL", f"-Xsasl.mechanism={mechanism}"]
        command += [f"-Xsasl.username={user}", f"-Xsasl.password={password}"]
        command += [f"-Xssl.ca.location={secured.ca}", "-Xmessage.timeout.ms=10000"]
    elif client == "java":
        command += ["--producer.config", java_config(secured, mechanism, user, password)]
    allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={secured.token_url}"
    login = f"{mechanism} {user} {password} {secured.ca}"
    with LineProcess(command, env={"KAFKA_LOGIN": login, "JAVA_TOOL_OPTIONS": allowed}) as process:
        process.send([f"key:{client} by {mechanism} as {user}"])
        return process.finish()


@pytest.mark.parametrize(("client", "mechanism"), LOGINS)
def test_login(secured, client, mechanism):
    secret = token("admin") if mechanism == OAUTH else secured.password
    assert write(secured, client, mechanism, "admin", secret) == 0
    values = [record["value"] for record in secured.cli.records(TOPIC)]
    assert f"{client} by {mechanism} as admin" in values


def test_a_write_needs_an_acl_and_the_right_password(secured):
    secured.cli("user", "create", "bob", "--new-password-file", "-", stdin="secret\n")
    assert write(secured, "kcat", SCRAM, "bob", "secret") != 0
    config = ["--command-config", java_config(secured, SCRAM, "admin", secured.password)]
    acl = ["--add", "--allow-principal", "User:bob", "--operation", "Write", "--topic", TOPIC]
    run(*java_tool("AclCommand", secured.kafka, *config, *acl))
    assert "bob" in secured.cli("acl", "list")
    assert write(secured, "kcat", SCRAM, "bob", "secret") == 0
    assert write(secured, "kcat", SCRAM, "bob", "Secret") != 0


@pytest.mark.parametrize(("user", "suffix"), [("stranger", ""), ("admin", "x")])
def test_a_token_needs_an_acl_and_a_valid_signature(secured, user, suffix):
    assert write(secured, "confluent-kafka", OAUTH, user, token(user) + suffix) != 0


@pytest.mark.parametrize("user", ["admin", "stranger"])
def test_tokens_are_authorized_on_the_grpc_port(secured, tmp_path, user):
    (tmp_path / "token").write_text(token(user))
    done = secured.cli.run("user", "list", "--token-file", tmp_path / "token", status=None)
    assert (done.returncode == 0) == (user == "admin"), done


def test_a_client_without_tls_is_listed(secured):
    run("kcat", "-b", secured.kafka, "-L", "-m", "1", check=False)
    wait_until("its rejection", lambda: "did not use TLS" in secured.cli("cluster", "clients"))
