"""Whether our messages have the fields, types and nulls of Kafka's own definitions."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from system.harness.tools import ROOT

from .beside.protocol import Field, Layout, includes, load_protocol

SOURCES = ROOT / "crates/kafka/src"

TYPES = {
    "int8": "i8",
    "int16": "i16",
    "uint16": "u16",
    "int32": "i32",
    "int64": "i64",
    "bool": "bool",
    "string": "String",
    "bytes": "Bytes",
    "records": "Bytes",
    "uuid": "[u8; 16]",
    "float64": "Double",
}

# Our type has one meaning in all versions. These are null only where that is allowed.
NULL_IN_SOME_VERSIONS = {
    "JoinGroupResponse.ProtocolName",
    "MetadataResponse.Topics.Name",
    "DeleteTopicsResponse.Responses.Name",
}

NOT_SERVED = {
    # They return message formats 0 and 1.
    "Fetch": [0, 1, 2, 3],
    # Only brokers send them.
    "AddPartitionsToTxn": [4, 5],
}

STRUCTURE = re.compile(r"(?ms)^ {4}(\w+) \{$(.*?)^ {4}\}$")
FIELD = re.compile(r" {8}\w+: (\[u8; 16\]|\S+?(?:\[u8; 16\]>+)?)(?: \[(.*?)\])?(?: = .*)?,")
API = re.compile(r'(?m)^ {4}\d+ "(\w+)" (\d+)\.\.=(\d+), \w+ =>\s*(\w+), (\w+);')


@dataclass
class Ours:
    """A field as `structures!` has it."""

    type: str
    versions: str

    def is_in(self, version: int) -> bool:
        first, _, last = self.versions.partition("..")
        return int(first or 0) <= version <= int(last.strip("=") or version)


def structures() -> dict[str, list[Ours]]:
    found: dict[str, list[Ours]] = {}
    for file in (SOURCES / "messages").glob("*.rs"):
        for name, lines in STRUCTURE.findall(file.read_text()):
            fields = found[name] = []
            for line in lines.splitlines():
                if field := FIELD.fullmatch(line):
                    fields.append(Ours(field[1], field[2] or ""))
                elif line.strip() and not line.lstrip().startswith(("///", "@")):
                    raise ValueError(f"{name} has a line of another form: {line}")
    return found


class Comparison:
    """Of one message in one version."""

    def __init__(self, ours: dict[str, list[Ours]], layout: Layout, is_response: bool) -> None:
        self.ours, self.layout, self.is_response = ours, layout, is_response

    def structure(self, where: str, name: str, fields: list[Field]) -> Iterator[str]:
        here = [field for field in self.ours[name] if field.is_in(self.layout.version)]
        there = list(self.layout.fields(fields))
        if len(here) != len(there):
            yield f"{where} has {len(here)} fields, and Kafka's has {len(there)}"
            return
        for mine, field in zip(here, there):
            yield from self.field(f"{where}.{field['name']}", mine.type, field)

    def field(self, where: str, mine: str, field: Field) -> Iterator[str]:
        if nullable := re.fullmatch("(?:Option|OrNull)<(.*)>", mine):
            mine = nullable[1]
        may_be_null = self.layout.is_nullable(field) or where in NULL_IN_SOME_VERSIONS
        if self.is_response and nullable and not may_be_null:
            yield f"{where} could be null, and must not be"
        if not self.is_response and may_be_null and not nullable:
            yield f"{where} can be null, and that is refused"
        kind = field["type"]
        if kind.startswith("[]") and mine.startswith("Vec<"):
            kind, mine = kind[2:], mine[4:-1]
        if kind not in TYPES and mine in self.ours:
            yield from self.structure(where, mine, self.layout.members(field, kind))
        elif TYPES.get(kind) != mine and (kind, mine) != ("int16", "ErrorCode"):
            yield f"{where} is of type {mine}, and Kafka's of type {kind}"


@pytest.mark.quick
def test_messages_match_the_definitions_in_kafkas_jar() -> None:
    protocol, ours, found = load_protocol(), structures(), []
    offered = API.findall((SOURCES / "api.rs").read_text())
    assert offered
    for api, first, last, *names in offered:
        for version in range(int(first), int(last) + 1):
            theirs = [protocol.api(api, version).request, protocol.api(api, version).response]
            for name, described in zip(names, theirs):
                layout = protocol.layout(described, version)
                compared = Comparison(ours, layout, described is theirs[1])
                for one in compared.structure(name, name, described["fields"]):
                    found.append(f"{one} (version {version})")
    assert not found, "\n".join(found)


@pytest.mark.quick
def test_the_request_versions_of_both_kafka_releases_are_served() -> None:
    protocol = load_protocol()
    missing: dict[str, list[int]] = {}
    for api, first, last, *_ in API.findall((SOURCES / "api.rs").read_text()):
        for version in range(100):
            request = protocol.api(api, version).request
            newest = version + bool(request.get("latestVersionUnstable"))
            is_stable = all(includes(request["validVersions"], one) for one in (version, newest))
            if is_stable and not int(first) <= version <= int(last):
                missing.setdefault(api, []).append(version)
    assert missing == NOT_SERVED
