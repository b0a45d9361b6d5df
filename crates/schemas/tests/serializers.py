#!/usr/bin/env python3
"""Writes records with Confluent's Avro, Protobuf and JSON Schema serializers, and checks the
JSON that `ottla consume` and the console decode from them.

Runs in its own virtual environment in the target directory, created on first use (needs PyPI).
Builds `ottla` unless OTTLA names a binary. Always stops what it started.
"""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import traceback

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
REQUIREMENTS = HERE / "requirements.txt"

# Timeout of each step in seconds: many times what it takes on a slow machine.
TIMEOUT = 60

# The caller's profile, registry or proxy must not redirect the test.
ENV = {
    name: value
    for name, value in os.environ.items()
    if not name.startswith("OTTLA_") and not name.lower().endswith("_proxy")
}

FIELDS = ["key", "value"]
UNKNOWN_ID = 987654


def binary():
    if "OTTLA" in os.environ:
        return os.environ["OTTLA"]
    subprocess.run(["cargo", "build", "--quiet", "--locked", "-p", "ottla"], cwd=ROOT, check=True)
    return str(TARGET / "debug" / "ottla")


class Node:
    """`ottla dev` with one node, whose console uses the registry."""

    def __init__(self, ottla, directory, url, credentials):
        self.ottla, self.credentials = ottla, credentials
        self.with_registry = ["--schema-registry", url]
        self.with_registry += ["--schema-registry-credentials", credentials]
        options = {
            "OTTLA_SCHEMA_REGISTRY_URL": url,
            "OTTLA_SCHEMA_REGISTRY_CREDENTIALS": str(credentials),
        }
        dev = [ottla, "dev", "--nodes", "1", "--any-port", "--dir", directory, "--format", "json"]
        self.process = subprocess.Popen(dev, env=ENV | options, stdout=subprocess.PIPE)

    def wait_until_ready(self):
        watchdog = threading.Timer(TIMEOUT, self.process.terminate)
        watchdog.start()
        try:
            for event in map(json.loads, self.process.stdout):
                if event["event"] == "node":
                    self.http, self.kafka = event["http"], event["kafka"]
                elif event["event"] == "ready":
                    self.bootstrap = event["bootstrap"]
                    return
        finally:
            watchdog.cancel()
        sys.exit("`ottla dev` exited before it was ready")

    def close(self):
        self.process.terminate()
        try:
            self.process.wait(timeout=30)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()

    def run(self, *arguments, stdin=b"", env=None, succeeds=True):
        command = [self.ottla, *arguments, "--bootstrap", self.bootstrap]
        env = ENV | (env or {})
        done = subprocess.run(
            command, input=stdin, env=env, capture_output=True, timeout=TIMEOUT, check=False
        )
        assert (done.returncode == 0) == succeeds, done
        return done

    def consume(self, topic, *arguments, **options):
        return self.run("consume", topic, "--until", "end", *arguments, **options)

    def records(self, topic, *arguments, **options):
        output = self.consume(topic, "--format", "json", *arguments, **options).stdout
        return [json.loads(line) for line in output.splitlines()]

    def produce(self, topic, cases):
        from confluent_kafka import Producer

        self.run("topic", "create", topic)
        producer, results = Producer({"bootstrap.servers": self.kafka}), []
        for case in cases:
            headers = {f"__{field}_schema_id": getattr(case, field).header for field in FIELDS}
            producer.produce(
                topic,
                key=case.key.data,
                value=case.value.data,
                headers={name: value for name, value in headers.items() if value},
                on_delivery=lambda error, _: results.append(error),
            )
        producer.flush(TIMEOUT)
        assert results == [None] * len(cases), results

    def decode(self, topic, parts):
        """Calls the console's route."""

        def encode(data):
            return None if data is None else base64.b64encode(data).decode()

        items = [{"data": encode(part.data), "header": encode(part.header)} for part in parts]
        body = json.dumps({"topic": topic, "items": items})
        connection = http.client.HTTPConnection(self.http, timeout=TIMEOUT)
        with contextlib.closing(connection):
            connection.request(
                "POST", "/console/decode", body, {"content-type": "application/json"}
            )
            response = connection.getresponse()
            text = response.read()
        assert response.status == 200, (response.status, text)
        return json.loads(text)


def normalized(text):
    """JSON text in the form of `Part.json`."""
    return json.dumps(json.loads(text), sort_keys=True)


def raw(field):
    """The bytes of a key or value in the output of `--format json`."""
    if isinstance(field, dict):
        return base64.b64decode(field["base64"])
    return None if field is None else field.encode()


def compare_records(records, cases):
    for record, case in zip(records, cases, strict=True):
        for field in FIELDS:
            part = getattr(case, field)
            assert raw(record[field]) == part.data, (case, record)
            assert f"{field}_error" not in record, (case.name, record)
            if part.json is None:
                assert f"decoded_{field}" not in record, (case.name, record)
            else:
                decoded = json.dumps(record[f"decoded_{field}"], sort_keys=True)
                assert decoded == part.json, (case.name, decoded, part.json)


def compare_text(text, part, null):
    if part.json is None:
        assert text == (null if part.data is None else part.data), (text, part)
    else:
        assert normalized(text) == part.json, (text, part)


def json_format_adds_decoded_fields(node, registry, cases):
    compare_records(node.records("good", *node.with_registry), cases)


def protobuf_descriptors_are_accepted(node, registry, cases):
    registry.protobuf_as_text = False
    try:
        compare_records(node.records("good", *node.with_registry), cases)
    finally:
        registry.protobuf_as_text = True


def text_format_replaces_values(node, registry, cases):
    done = node.consume("good", *node.with_registry)
    assert done.stderr == b"", done.stderr
    for line, case in zip(done.stdout.splitlines(), cases, strict=True):
        compare_text(line, case.value, null=b"")


def template_replaces_keys_and_values(node, registry, cases):
    done = node.consume("good", *node.with_registry, "--output", r"%k\t%v\n", "--null", "NULL")
    for line, case in zip(done.stdout.splitlines(), cases, strict=True):
        for text, part in zip(line.split(b"\t"), [case.key, case.value], strict=True):
            compare_text(text, part, null=b"NULL")


def variables_configure_the_registry(node, registry, cases):
    env = {
        "OTTLA_SCHEMA_REGISTRY": registry.url,
        "OTTLA_SCHEMA_REGISTRY_CREDENTIALS": str(node.credentials),
    }
    compare_records(node.records("good", env=env), cases)


def console_decodes(node, registry, cases):
    parts = [part for case in cases for part in [case.key, case.value] if part.data is not None]
    for item, part in zip(node.decode("good", parts), parts, strict=True):
        if part.json is None:
            assert item is None, (item, part)
        else:
            assert list(item) == ["json"] and normalized(item["json"]) == part.json, (item, part)


def copy_keeps_the_bytes(node, registry, cases):
    def contents(topic):
        names = [*FIELDS, "headers", "timestamp"]
        return [[record[name] for name in names] for record in node.records(topic)]

    for topic in ["good", "bad"]:
        node.run("topic", "create", f"{topic}-copy")
        decoded = node.consume(topic, "--format", "json", *node.with_registry).stdout
        node.run("produce", f"{topic}-copy", "--input", "json", stdin=decoded)
        assert contents(f"{topic}-copy") == contents(topic)


def bad_cases(cases):
    """Undecodable keys and values, then a valid record."""
    from cases import Case, Part

    named = {case.name: case for case in cases}
    unknown = Part(b"\x00" + UNKNOWN_ID.to_bytes(4) + b"\x02")
    bad = [
        Case("unknown-id", unknown, unknown),
        Case("unknown-guid", Part(), Part(b"\x02", header=b"\x01" + bytes(range(16)))),
    ]
    for name in ["avro-references", "protobuf-order", "json-references"]:
        bad.append(Case(f"truncated-{name}", Part(), Part(named[name].value.data[:-1])))
    return [*bad, named["avro-types"]]


def bad_records_are_reported(node, registry, cases):
    *bad, good = bad_cases(cases)
    registry.requests.clear()
    *records, last = node.records("bad", *node.with_registry)
    for record, case in zip(records, bad, strict=True):
        assert record["value_error"] and "decoded_value" not in record, (case.name, record)
        assert raw(record["value"]) == case.value.data, (case.name, record)
    assert str(UNKNOWN_ID) in records[0]["key_error"], records[0]
    assert registry.requests.count(f"/schemas/ids/{UNKNOWN_ID}") == 1, "the failure is not cached"
    compare_records([last], [good])

    done = node.consume("bad", *node.with_registry)
    unchanged = b"".join(case.value.data + b"\n" for case in bad)
    assert done.stdout.startswith(unchanged), done.stdout
    assert normalized(done.stdout.removeprefix(unchanged)) == good.value.json, done.stdout
    assert str(UNKNOWN_ID).encode() in done.stderr, done.stderr


def console_reports_bad_records(node, registry, cases):
    *bad, good = bad_cases(cases)
    *items, last = node.decode("bad", [case.value for case in [*bad, good]])
    for item, case in zip(items, bad, strict=True):
        assert list(item) == ["error"] and item["error"], (case.name, item)
    assert normalized(last["json"]) == good.value.json, last


def assert_nothing_is_decoded(node, cases, *arguments):
    """Returns the reason given for the first record."""
    records = node.records("good", *arguments)
    for record, case in zip(records, cases, strict=True):
        for field in FIELDS:
            framed = getattr(case, field).json is not None
            assert (f"{field}_error" in record) == framed, (case.name, record)
            assert f"decoded_{field}" not in record, (case.name, record)
    done = node.consume("good", *arguments)
    assert done.stdout == b"".join((case.value.data or b"") + b"\n" for case in cases)
    assert done.stderr, "no reason on standard error"
    return records[0]["value_error"]


def credentials_are_required(node, registry, cases):
    wrong = node.credentials.with_name("wrong")
    wrong.write_text("reader:s3cret\n")
    for login in [[], ["--schema-registry-credentials", wrong]]:
        reason = assert_nothing_is_decoded(node, cases, "--schema-registry", registry.url, *login)
        assert "401" in reason and "s3cret" not in reason, reason


def credentials_in_the_url_are_rejected(node, registry, cases):
    registry.requests.clear()
    url = registry.url.replace("//", "//reader:s3cret@")
    done = node.consume("good", "--schema-registry", url, succeeds=False)
    assert not done.stdout and not registry.requests, done
    assert b"s3cret" not in done.stderr, done.stderr


def unreachable_registry_is_reported(node, registry, cases):
    # Bound but not listening: connections are rejected, and no other process can take the port.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        assert_nothing_is_decoded(node, cases, "--schema-registry", url)


CHECKS = [
    json_format_adds_decoded_fields,
    protobuf_descriptors_are_accepted,
    text_format_replaces_values,
    template_replaces_keys_and_values,
    variables_configure_the_registry,
    console_decodes,
    copy_keeps_the_bytes,
    bad_records_are_reported,
    console_reports_bad_records,
    credentials_are_required,
    credentials_in_the_url_are_rejected,
    unreachable_registry_is_reported,
]


def main():
    from cases import all_cases
    from confluent_kafka.schema_registry import SchemaRegistryClient
    from registry import CREDENTIALS, Registry

    # SIGTERM must unwind the stack, so that the node is stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    ottla, failed = binary(), []
    with tempfile.TemporaryDirectory() as temporary, Registry() as registry:
        directory = pathlib.Path(temporary)
        credentials = directory / "credentials"
        credentials.write_text(CREDENTIALS + "\n")
        node = Node(ottla, directory / "cluster", registry.url, credentials)
        with contextlib.closing(node):
            conf = {"url": registry.url, "basic.auth.user.info": CREDENTIALS}
            cases = all_cases(SchemaRegistryClient(conf), directory)
            registry.protobuf_as_text = True
            node.wait_until_ready()
            node.produce("good", cases)
            node.produce("bad", bad_cases(cases))
            for check in CHECKS:
                try:
                    check(node, registry, cases)
                except (AssertionError, KeyError):
                    traceback.print_exc()
                    failed.append(check.__name__)
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")
    print(f"{len(CHECKS)} checks passed on {len(cases)} records")


if __name__ == "__main__":
    sys.path.append(str(ROOT / ".ci"))
    from bootstrap import enter_venv

    enter_venv(TARGET / "schema-serializers-venv", REQUIREMENTS, ENV)
    main()
