"""Writes records with Confluent's Avro, Protobuf and JSON Schema serializers, and checks the
JSON that `ottla consume` and the console decode from them."""

import base64
import contextlib
import http.client
import json
import socket

import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient

from system.harness.dev import DevCluster
from system.harness.wait import TIMEOUT

from .cases import Case, Part, all_cases
from .registry import CREDENTIALS, Registry

pytestmark = pytest.mark.quick

FIELDS = ["key", "value"]
UNKNOWN_ID = 987654


class Node(DevCluster):
    """`ottla dev` with one node, whose console uses the registry."""

    def __init__(self, directory, url, credentials):
        self.credentials = credentials
        self.with_registry = ["--schema-registry", url]
        self.with_registry += ["--schema-registry-credentials", credentials]
        options = {
            "OTTLA_SCHEMA_REGISTRY_URL": url,
            "OTTLA_SCHEMA_REGISTRY_CREDENTIALS": str(credentials),
        }
        super().__init__(directory, "--nodes=1", env=options)

    def consume(self, topic, *arguments, **options):
        return self.cli.run("consume", topic, "--until", "end", *arguments, **options)

    def produce(self, topic, cases):
        self.cli.run("topic", "create", topic)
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
        connection = http.client.HTTPConnection(self.nodes[1].http, timeout=TIMEOUT)
        with contextlib.closing(connection):
            connection.request(
                "POST", "/console/decode", body, {"content-type": "application/json"}
            )
            response = connection.getresponse()
            text = response.read()
        assert response.status == 200, (response.status, text)
        return json.loads(text)


@pytest.fixture(scope="module")
def registry():
    with Registry() as registry:
        yield registry


@pytest.fixture(scope="module")
def cases(registry, tmp_path_factory):
    client = SchemaRegistryClient({"url": registry.url, "basic.auth.user.info": CREDENTIALS})
    cases = all_cases(client, tmp_path_factory.mktemp("descriptors"))
    registry.protobuf_as_text = True
    return cases


@pytest.fixture(scope="module")
def node(registry, cases, tmp_path_factory):
    credentials = tmp_path_factory.mktemp("schemas") / "credentials"
    credentials.write_text(CREDENTIALS + "\n")
    with Node(credentials.with_name("ottla"), registry.url, credentials) as node:
        node.produce("good", cases)
        node.produce("bad", bad_cases(cases))
        yield node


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


def test_json_format_adds_decoded_fields(node, cases):
    compare_records(node.cli.records("good", *node.with_registry), cases)


def test_protobuf_descriptors_are_accepted(node, registry, cases):
    registry.protobuf_as_text = False
    try:
        compare_records(node.cli.records("good", *node.with_registry), cases)
    finally:
        registry.protobuf_as_text = True


def test_text_format_replaces_values(node, cases):
    done = node.consume("good", *node.with_registry)
    assert done.stderr == b"", done.stderr
    for line, case in zip(done.stdout.splitlines(), cases, strict=True):
        compare_text(line, case.value, null=b"")


def test_template_replaces_keys_and_values(node, cases):
    done = node.consume("good", *node.with_registry, "--output", r"%k\t%v\n", "--null", "NULL")
    for line, case in zip(done.stdout.splitlines(), cases, strict=True):
        for text, part in zip(line.split(b"\t"), [case.key, case.value], strict=True):
            compare_text(text, part, null=b"NULL")


def test_variables_configure_the_registry(node, registry, cases):
    env = {
        "OTTLA_SCHEMA_REGISTRY": registry.url,
        "OTTLA_SCHEMA_REGISTRY_CREDENTIALS": str(node.credentials),
    }
    compare_records(node.cli.records("good", env=env), cases)


def test_console_decodes(node, cases):
    parts = [part for case in cases for part in [case.key, case.value] if part.data is not None]
    for item, part in zip(node.decode("good", parts), parts, strict=True):
        if part.json is None:
            assert item is None, (item, part)
        else:
            assert list(item) == ["json"] and normalized(item["json"]) == part.json, (item, part)


def test_copy_keeps_the_bytes(node):
    def contents(topic):
        names = [*FIELDS, "headers", "timestamp"]
        return [[record[name] for name in names] for record in node.cli.records(topic)]

    for topic in ["good", "bad"]:
        node.cli("topic", "create", f"{topic}-copy")
        decoded = node.consume(topic, "--format", "json", *node.with_registry).stdout
        node.cli("produce", f"{topic}-copy", "--input", "json", stdin=decoded)
        assert contents(f"{topic}-copy") == contents(topic)


def bad_cases(cases):
    """Undecodable keys and values, then a valid record."""
    named = {case.name: case for case in cases}
    unknown = Part(b"\x00" + UNKNOWN_ID.to_bytes(4) + b"\x02")
    bad = [
        Case("unknown-id", unknown, unknown),
        Case("unknown-guid", Part(), Part(b"\x02", header=b"\x01" + bytes(range(16)))),
    ]
    for name in ["avro-references", "protobuf-order", "json-references"]:
        bad.append(Case(f"truncated-{name}", Part(), Part(named[name].value.data[:-1])))
    return [*bad, named["avro-types"]]


def test_bad_records_are_reported(node, registry, cases):
    *bad, good = bad_cases(cases)
    registry.requests.clear()
    *records, last = node.cli.records("bad", *node.with_registry)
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


def test_console_reports_bad_records(node, cases):
    *bad, good = bad_cases(cases)
    *items, last = node.decode("bad", [case.value for case in [*bad, good]])
    for item, case in zip(items, bad, strict=True):
        assert list(item) == ["error"] and item["error"], (case.name, item)
    assert normalized(last["json"]) == good.value.json, last


def assert_nothing_is_decoded(node, cases, *arguments):
    """Returns the reason given for the first record."""
    records = node.cli.records("good", *arguments)
    for record, case in zip(records, cases, strict=True):
        for field in FIELDS:
            framed = getattr(case, field).json is not None
            assert (f"{field}_error" in record) == framed, (case.name, record)
            assert f"decoded_{field}" not in record, (case.name, record)
    done = node.consume("good", *arguments)
    assert done.stdout == b"".join((case.value.data or b"") + b"\n" for case in cases)
    assert done.stderr, "no reason on standard error"
    return records[0]["value_error"]


def test_credentials_are_required(node, registry, cases):
    wrong = node.credentials.with_name("wrong")
    wrong.write_text("reader:s3cret\n")
    for login in [[], ["--schema-registry-credentials", wrong]]:
        reason = assert_nothing_is_decoded(node, cases, "--schema-registry", registry.url, *login)
        assert "401" in reason and "s3cret" not in reason, reason


def test_credentials_in_the_url_are_rejected(node, registry):
    registry.requests.clear()
    url = registry.url.replace("//", "//reader:s3cret@")
    done = node.consume("good", "--schema-registry", url, status=None)
    assert done.returncode and not done.stdout and not registry.requests, done
    assert b"s3cret" not in done.stderr, done.stderr


def test_unreachable_registry_is_reported(node, cases):
    # Bound but not listening: connections are rejected, and no other process can take the port.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        assert_nothing_is_decoded(node, cases, "--schema-registry", url)
