"""`ottla schema`, and records that the CLI encodes and decodes."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import ottla
import pytest

from system.harness.dev import DevCluster

from .orders import ORDER, PAYLOADS, SCHEMAS, framed
from .rest import Rest

pytestmark = pytest.mark.quick

EXTENSIONS = {"AVRO": "avsc", "PROTOBUF": "proto", "JSON": "json"}


@pytest.mark.parametrize("kind", SCHEMAS)
def test_registers_and_checks_files(shared: DevCluster, tmp_path: Path, kind: str) -> None:
    subject, file = f"files-{kind}", tmp_path / f"order.{EXTENSIONS[kind]}"
    file.write_text(SCHEMAS[kind])
    shared.cli("schema", "register", subject, file)
    shared.cli("schema", "check", subject, file)
    assert subject in shared.cli("schema", "list")
    assert "quantity" in shared.cli("schema", "show", subject, "--version=1")

    file.write_text(SCHEMAS[kind].replace("string", "bool" if kind == "PROTOBUF" else "boolean"))
    for command in "check", "register":
        done = shared.cli.run("schema", command, subject, file, status=None)
        assert done.returncode and b"item" in done.stdout + done.stderr, done
    assert Rest(shared)("GET", f"/subjects/{subject}/versions") == [1]


@pytest.mark.parametrize("kind", SCHEMAS)
def test_encodes_and_decodes(shared: DevCluster, kind: str) -> None:
    topic = f"encoded-{kind}"
    shared.cli("topic", "create", topic)
    schema_id = Rest(shared).register(f"{topic}-value", SCHEMAS[kind], kind)
    produce = "produce", topic, "--encode=value"
    shared.cli(*produce, stdin=json.dumps(ORDER))
    done = shared.cli.run(*produce, stdin=json.dumps(ORDER | {"item": []}), status=None)
    assert done.returncode and b"item" in done.stderr, done

    assert json.loads(shared.cli("consume", topic, "--until=end")) == ORDER
    with ottla.Client(shared.bootstrap) as client, client.consumer(topic) as consumer:
        assert next(iter(consumer)).value == framed(schema_id, PAYLOADS[kind])


@pytest.fixture
def clusters(tmp_path: Path) -> Iterator[tuple[DevCluster, DevCluster]]:
    with (
        DevCluster(tmp_path / "source", "--nodes=1") as source,
        DevCluster(tmp_path / "target", "--nodes=1") as target,
    ):
        yield source, target


def contents(rest: Rest) -> dict[str, Any]:
    paths = ["/subjects", "/config", "/mode"]
    for subject in rest("GET", "/subjects?deleted=true"):
        versions = f"/subjects/{subject}/versions"
        paths += [versions, f"/config/{subject}?defaultToGlobal=true"]
        paths += [f"{versions}/{it}?deleted=true" for it in rest("GET", f"{versions}?deleted=true")]
    found = {path: rest.request("GET", path)[1] for path in paths}
    for response in found.values():
        if isinstance(response, dict):
            # The time of registration is not copied.
            response.pop("ts", None)
    return found


def test_copy_keeps_ids_and_can_be_repeated(clusters: tuple[DevCluster, DevCluster]) -> None:
    source, target = map(Rest, clusters)
    source("PUT", "/config", compatibility="FULL")
    source("PUT", "/config/gaps", compatibility="NONE")
    for schema in '"int"', '"string"', '"boolean"':
        source.register("gaps", schema)
    for version in "1", "1?permanent=true", "2":
        source("DELETE", f"/subjects/gaps/versions/{version}")
    for kind, schema in SCHEMAS.items():
        source.register(f"order-{kind}", schema, kind)
    source.register("deleted", SCHEMAS["AVRO"])
    source("DELETE", "/subjects/deleted")
    # This subject sorts before the one that it references.
    references = [{"name": "Order", "subject": "order-AVRO", "version": 1}]
    source.register("basket", '{"type": "array", "items": "Order"}', references=references)

    for schema in '"float"', '"double"':
        highest = source.register("gaps", schema, metadata={"properties": {"owner": "shop"}})
        clusters[1].cli("schema", "copy", "--from", source.url)
        assert contents(target) == contents(source)
    assert target.register("new", '"bytes"') > highest


def test_copy_changes_nothing_if_ids_conflict(clusters: tuple[DevCluster, DevCluster]) -> None:
    source, target = map(Rest, clusters)
    shared_id = source.register("theirs", '"int"')
    target("PUT", "/mode", mode="IMPORT")
    target.register("ours", '"string"', id=shared_id, version=1)
    target("PUT", "/mode", mode="READWRITE")
    source.register("harmless", '"long"')
    before = contents(target)
    done = clusters[1].cli.run("schema", "copy", "--from", source.url, status=None)
    assert done.returncode and f"id {shared_id}".encode() in done.stderr, done
    assert contents(target) == before
