#!/usr/bin/env python3
"""Kafka's clients log in to a secured node by each mechanism: each writes a record. A user
without rights is refused until Kafka's own tool has given it some, and a wrong password always.

A client that cannot be installed or compiled is a failure. Builds `ottla` unless OTTLA names a
binary.
"""

from __future__ import annotations

import concurrent.futures
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

from run_in_ci import (
    CLIENTS,
    HERE,
    PATIENCE,
    TARGET,
    Client,
    Java,
    Kcat,
    binary,
    install_clients,
    run,
)

MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]
TOPIC = "logins"


class Provider:
    """An identity provider that knows the administrator and a stranger."""

    def __init__(self) -> None:
        python = TARGET / "provider" / "bin" / "python"
        if not python.exists():
            run([sys.executable, "-m", "venv", TARGET / "provider"])
        run([python, "-m", "pip", "install", "--quiet", "pyjwt[crypto]==2.10.1"])
        command = [str(python), str(HERE / "provider.py"), "ottla", "admin", "stranger"]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert self.process.stdout
        told = json.loads(self.process.stdout.readline())
        self.address, self.tokens = told["address"], told["tokens"]

    def stop(self) -> None:
        self.process.communicate()


class Secured:
    """`ottla dev --secure`, with one node."""

    def __init__(self, ottla: str, directory: pathlib.Path, provider: Provider) -> None:
        self.ottla, self.directory, self.provider = ottla, directory, provider
        more = ["--secure", "--nodes", "1", "--any-port", "--format", "json"]
        command = [ottla, "dev", "--dir", str(directory), *more]
        tokens = {"OTTLA_OAUTH_JWKS": f"{provider.address}/keys", "OTTLA_OAUTH_AUDIENCE": "ottla"}
        self.process = subprocess.Popen(
            command, env=os.environ | tokens, stdout=subprocess.PIPE, text=True
        )
        assert self.process.stdout
        for line in self.process.stdout:
            event = json.loads(line)
            if event["event"] == "node":
                # As it is in the certificate of a name, which clients check.
                self.kafka = event["kafka"].replace("127.0.0.1", "localhost")
            elif event["event"] == "administrator":
                self.profiles = event["profiles"]
                self.password = pathlib.Path(event["password_file"]).read_text().strip()
            elif event["event"] == "ready":
                break
        self.ca = directory / "certs" / "ca.pem"

    def command(self, *arguments: str, text: str | None = None) -> str:
        environment = os.environ | {"OTTLA_PROFILES": self.profiles}
        done = subprocess.run(
            [self.ottla, *arguments],
            env=environment,
            input=text,
            check=True,
            stdout=subprocess.PIPE,
            text=True,
        )
        return done.stdout

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()


def java_config(secured: Secured, mechanism: str, user: str, password: str) -> str:
    """The file with which Kafka's own tools log in."""
    names = {"PLAIN": "plain.PlainLoginModule", "OAUTHBEARER": "oauthbearer.OAuthBearerLoginModule"}
    package = "org.apache.kafka.common.security"
    module = f"{package}.{names.get(mechanism, 'scram.ScramLoginModule')}"
    login = f'username="{user}" password="{password}"'
    more = ""
    if mechanism == "OAUTHBEARER":
        login = f'clientId="{user}" clientSecret="secret"'
        handler = f"{package}.oauthbearer.OAuthBearerLoginCallbackHandler"
        more = (
            f"sasl.login.callback.handler.class={handler}\n"
            f"sasl.oauthbearer.token.endpoint.url={secured.provider.address}/token\n"
        )
    path = secured.directory / f"{mechanism}-{user}.properties"
    path.write_text(
        f"security.protocol=SASL_SSL\nsasl.mechanism={mechanism}\n"
        f"sasl.jaas.config={module} required {login};\n{more}"
        f"ssl.truststore.type=PEM\nssl.truststore.location={secured.ca}\n"
    )
    return str(path)


def kcat_options(secured: Secured, mechanism: str, user: str, password: str) -> list[str]:
    options = {
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": mechanism,
        "sasl.username": user,
        "sasl.password": password,
        "ssl.ca.location": secured.ca,
        "message.timeout.ms": 10_000,
    }
    return [word for name, value in options.items() for word in ["-X", f"{name}={value}"]]


def write(
    secured: Secured, client: Client, mechanism: str, user: str, password: str
) -> subprocess.CompletedProcess[str]:
    """Has a client write one record."""
    command = [str(word) for word in client.producer(secured.kafka, TOPIC)]
    if isinstance(client, Kcat):
        command += kcat_options(secured, mechanism, user, password)
    elif isinstance(client, Java):
        command += ["--producer.config", java_config(secured, mechanism, user, password)]
    login = {"KAFKA_LOGIN": f"{mechanism} {user} {password} {secured.ca}"}
    # Otherwise Kafka's client asks no provider.
    allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={secured.provider.address}/token"
    return subprocess.run(
        command,
        check=False,
        env=os.environ | login | {"JAVA_TOOL_OPTIONS": allowed},
        input=f"key:{client.name} by {mechanism} as {user}\n",
        capture_output=True,
        text=True,
        timeout=PATIENCE,
    )


def by_each_mechanism(secured: Secured) -> list[str]:
    """Returns what is wrong."""
    # Debian's kcat is built without what asks a provider.
    knows = lambda client, mechanism: mechanism != "OAUTHBEARER" or not isinstance(client, Kcat)
    tries = [(one, how) for one in CLIENTS for how in MECHANISMS if knows(one, how)]

    def attempt(one: tuple[Client, str]) -> subprocess.CompletedProcess[str]:
        client, mechanism = one
        token = secured.provider.tokens["admin"]
        secret = token if mechanism == "OAUTHBEARER" else secured.password
        return write(secured, client, mechanism, "admin", secret)

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        written = pool.map(attempt, tries)
        outcomes = list(zip(tries, written))
    found = secured.command("consume", TOPIC, "--from", "start", "--until", "end")
    wrong = []
    for (client, mechanism), outcome in outcomes:
        if f"{client.name} by {mechanism} as admin" not in found.splitlines():
            said = (outcome.stdout + outcome.stderr)[-1_000:]
            wrong.append(f"{client.name} by {mechanism} wrote nothing:\n{said}")
    return wrong


def by_rights(secured: Secured) -> list[str]:
    """A user without rights, then with the right that Kafka's own tool gives it."""
    kcat = next(client for client in CLIENTS if isinstance(client, Kcat))
    java = next(client for client in CLIENTS if isinstance(client, Java))
    secured.command("user", "create", "bob", "--new-password-file", "-", text="secret\n")
    mechanism, wrong = MECHANISMS[1], []
    if write(secured, kcat, mechanism, "bob", "secret").returncode == 0:
        wrong.append("bob may write without a right")
    config = ["--command-config", java_config(secured, mechanism, "admin", secured.password)]
    right = ["--add", "--allow-principal", "User:bob", "--operation", "Write", "--topic", TOPIC]
    tool = java.tool("AclCommand", secured.kafka, *config, *right)
    given = subprocess.run(tool, check=False, capture_output=True, text=True, timeout=PATIENCE)
    if "bob" not in secured.command("acl", "list"):
        wrong.append(f"Kafka's tool gave no right: {given.stdout}{given.stderr}")
    allowed = write(secured, kcat, mechanism, "bob", "secret")
    if allowed.returncode != 0:
        wrong.append(f"bob may not write: {allowed.stderr}")
    if write(secured, kcat, mechanism, "bob", "Secret").returncode == 0:
        wrong.append("a wrong password is as good")
    return wrong


def by_token(secured: Secured) -> list[str]:
    """Tokens count for what their users may do, and only as they were signed."""
    wrong, tokens = [], secured.provider.tokens
    client = next(client for client in CLIENTS if client.name == "confluent-kafka")
    for user, token in [("stranger", tokens["stranger"]), ("admin", f"{tokens['admin']}x")]:
        if write(secured, client, "OAUTHBEARER", user, token).returncode == 0:
            wrong.append(f"one may write with a token of {user}")
    # The same at the gRPC port.
    file = secured.directory / "token"
    for user, is_allowed in [("admin", True), ("stranger", False)]:
        file.write_text(tokens[user])
        command = [secured.ottla, "user", "list", "--token-file", str(file)]
        environment = os.environ | {"OTTLA_PROFILES": secured.profiles}
        done = subprocess.run(command, env=environment, check=False, capture_output=True)
        if (done.returncode == 0) != is_allowed:
            wrong.append(f"users are listed for {user}: {done}")
    return wrong


def main() -> None:
    begun = time.monotonic()
    install_clients()
    directory = pathlib.Path(tempfile.mkdtemp(prefix="ottla-logins-"))
    provider = Provider()
    secured = Secured(binary(), directory, provider)
    try:
        secured.command("topic", "create", TOPIC)
        wrong = by_each_mechanism(secured) + by_rights(secured) + by_token(secured)
    finally:
        secured.stop()
        provider.stop()
    if wrong:
        sys.exit("\n".join(wrong) + f"\nwhat the node said is in {directory}")
    shutil.rmtree(directory)
    took = time.monotonic() - begun
    print(f"{len(CLIENTS)} clients by {', '.join(MECHANISMS)}: all right, {took:.0f} s")


if __name__ == "__main__":
    main()
