"""Kafka's messages as bytes, by the descriptions that Kafka itself is generated from.

They are in the jar of its client. So nothing here shares a mistake with the codec under test. A
message is a dict with the names of the description; what it leaves out has its default value.

Not its job: the bytes of records (`batches`).
"""

import json
import re
import struct
import uuid
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from system.harness.java import jars
from system.harness.kafka import OLD_VERSION, VERSION

Message = dict[str, Any]
Field = dict[str, Any]

NUMBERS = {
    "bool": ">?",
    "int8": ">b",
    "int16": ">h",
    "uint16": ">H",
    "int32": ">i",
    "uint32": ">I",
    "int64": ">q",
    "float64": ">d",
}


# What answers repeat of a request.
NUMBER = 7

# As an error code of an answer.
UNSUPPORTED_VERSION = struct.pack(">h", 35)


class Malformed(Exception):
    """An answer that is not as its description says."""


def includes(versions: str, version: int) -> bool:
    """Whether a range as descriptions write it (`3`, `3-5`, `3+`, `none`) has this version."""
    if versions == "none":
        return False
    first, _, last = versions.replace("+", "-32767").partition("-")
    return int(first) <= version <= int(last or first)


@dataclass
class Layout:
    """A request or a response in one version."""

    version: int
    flexible: bool
    structs: dict[str, list[Field]]

    def fields(self, fields: list[Field]) -> Iterator[Field]:
        """Those with a place of their own, in order."""
        for field in fields:
            if includes(field["versions"], self.version) and not self.is_tagged(field):
                yield field

    def tagged(self, fields: list[Field]) -> dict[int, Field]:
        return {field["tag"]: field for field in fields if self.is_tagged(field)}

    def is_tagged(self, field: Field) -> bool:
        return self.flexible and includes(field.get("taggedVersions", "none"), self.version)

    def members(self, field: Field, kind: str) -> list[Field]:
        """The fields of a struct."""
        return field.get("fields") or self.structs[kind]

    def is_nullable(self, field: Field) -> bool:
        return includes(field.get("nullableVersions", "none"), self.version)


def default(field: Field, layout: Layout) -> Any:
    kind, value = field["type"], field.get("default")
    if value == "null":
        return None
    if kind.startswith("[]"):
        return []
    if kind in ("bytes", "records"):
        return b""
    if kind == "string":
        return value or ""
    if kind == "uuid":
        return uuid.UUID(int=0)
    if kind == "bool":
        return str(value).lower() == "true"
    if kind == "float64":
        return float(value or 0)
    if kind in NUMBERS:
        return int(str(value or 0), 0)
    return {}


def unsigned(value: int) -> bytes:
    """A number in as few bytes as it needs."""
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*out, value])


class Writer:
    def __init__(self, layout: Layout) -> None:
        self.layout, self.out = layout, bytearray()

    def number(self, kind: str, value: float) -> None:
        self.out += struct.pack(NUMBERS[kind], value)

    def length(self, length: int, kind: str) -> None:
        """-1 stands for null."""
        if self.layout.flexible:
            self.out += unsigned(length + 1)
        else:
            self.number(kind, length)

    def message(self, fields: list[Field], message: Message) -> None:
        if unknown := message.keys() - {field["name"] for field in fields}:
            raise KeyError(f"no fields of this message: {unknown}")
        for field in self.layout.fields(fields):
            value = message.get(field["name"], default(field, self.layout))
            self.value(field, field["type"], value)
        if self.layout.flexible:
            tagged = self.layout.tagged(fields).items()
            given = [(tag, field) for tag, field in sorted(tagged) if field["name"] in message]
            self.out += unsigned(len(given))
            for tag, field in given:
                inner = Writer(self.layout)
                inner.value(field, field["type"], message[field["name"]])
                self.out += unsigned(tag) + unsigned(len(inner.out)) + inner.out

    def value(self, field: Field, kind: str, value: Any) -> None:
        if kind in NUMBERS:
            self.number(kind, value)
        elif kind == "uuid":
            self.out += value.bytes
        elif kind.startswith("[]"):
            self.length(-1 if value is None else len(value), "int32")
            for one in value or []:
                self.value(field, kind[2:], one)
        elif kind in ("string", "bytes", "records"):
            data = value.encode() if isinstance(value, str) else value
            self.length(-1 if data is None else len(data), "int16" if kind == "string" else "int32")
            self.out += data or b""
        else:
            if field["type"] == kind and self.layout.is_nullable(field):
                self.number("int8", -1 if value is None else 1)
                if value is None:
                    return
            self.message(self.layout.members(field, kind), value)


class Reader:
    def __init__(self, layout: Layout, data: bytes) -> None:
        self.layout, self.data, self.at = layout, data, 0

    def take(self, count: int) -> bytes:
        taken = self.data[self.at : self.at + count]
        if len(taken) < count:
            raise Malformed(f"it ends {count - len(taken)} bytes too early")
        self.at += count
        return taken

    def number(self, kind: str) -> Any:
        return struct.unpack(NUMBERS[kind], self.take(struct.calcsize(NUMBERS[kind])))[0]

    def unsigned(self) -> int:
        value = shift = 0
        while True:
            byte = self.take(1)[0]
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    def length(self, kind: str) -> int:
        return self.unsigned() - 1 if self.layout.flexible else int(self.number(kind))

    def message(self, fields: list[Field]) -> Message:
        message = {f["name"]: self.value(f, f["type"]) for f in self.layout.fields(fields)}
        if self.layout.flexible:
            tagged = self.layout.tagged(fields)
            for _ in range(self.unsigned()):
                tag, length = self.unsigned(), self.unsigned()
                inner = Reader(self.layout, self.take(length))
                if field := tagged.get(tag):
                    message[field["name"]] = inner.value(field, field["type"])
                else:
                    message[f"tag {tag}"] = inner.data
        return message

    def value(self, field: Field, kind: str) -> Any:
        if kind in NUMBERS:
            return self.number(kind)
        if kind == "uuid":
            return uuid.UUID(bytes=self.take(16))
        if kind.startswith("[]"):
            length = self.length("int32")
            self.check_null(field, length)
            return None if length < 0 else [self.value(field, kind[2:]) for _ in range(length)]
        if kind in ("string", "bytes", "records"):
            length = self.length("int16" if kind == "string" else "int32")
            self.check_null(field, length)
            data = None if length < 0 else self.take(length)
            return data.decode() if data is not None and kind == "string" else data
        if field["type"] == kind and self.layout.is_nullable(field) and self.number("int8") < 0:
            return None
        return self.message(self.layout.members(field, kind))

    def check_null(self, field: Field, length: int) -> None:
        if length < 0 and not self.layout.is_nullable(field):
            raise Malformed(f"{field['name']} is null, and must not be")


@dataclass
class Api:
    name: str
    key: int
    request: dict[str, Any]
    response: dict[str, Any]


class Protocol:
    """All requests that brokers answer, by name."""

    def __init__(self, jar: Path, older: "Protocol | None" = None) -> None:
        """`older` defines the versions that this release has removed."""
        self.older = older
        self.apis: dict[str, Api] = {}
        with zipfile.ZipFile(jar) as archive:

            def read(name: str) -> dict[str, Any]:
                text = archive.read(f"common/message/{name}.json").decode()
                # Some names begin with a small letter, where the others do not.
                text = re.sub(r'("name": *")(\w)', lambda found: found[1] + found[2].upper(), text)
                described: dict[str, Any] = json.loads(re.sub(r"(?m)^\s*//.*$", "", text))
                return described

            for file in archive.namelist():
                if named := re.fullmatch(r"common/message/(\w+)Request\.json", file):
                    request, response = read(f"{named[1]}Request"), read(f"{named[1]}Response")
                    if "broker" in request.get("listeners", []):
                        api = Api(named[1], request["apiKey"], request, response)
                        self.apis[named[1]] = api

    def is_removed(self, name: str, version: int) -> bool:
        return version < int(self.apis[name].request["validVersions"].partition("-")[0])

    def api(self, name: str, version: int) -> Api:
        return (self.older if self.older and self.is_removed(name, version) else self).apis[name]

    def layout(self, described: dict[str, Any], version: int) -> Layout:
        structs = {one["name"]: one["fields"] for one in described.get("commonStructs", [])}
        flexible = includes(described["flexibleVersions"], version)
        return Layout(version, flexible, structs)

    def request(self, name: str, version: int, message: Message) -> bytes:
        """With its header."""
        api = self.api(name, version)
        layout = self.layout(api.request, version)
        client = b"beside-kafka"
        header = struct.pack(">hhih", api.key, version, NUMBER, len(client)) + client
        writer = Writer(layout)
        writer.message(api.request["fields"], message)
        return header + (b"\0" if layout.flexible else b"") + bytes(writer.out)

    def response(self, name: str, version: int, data: bytes) -> Message:
        api = self.api(name, version)
        layout = self.layout(api.response, version)
        reader = Reader(layout, data)
        if (answered := reader.number("int32")) != NUMBER:
            raise Malformed(f"it answers request {answered}, not {NUMBER}")
        if name == "ApiVersions" and version > 0 and data[4:6] == UNSUPPORTED_VERSION:
            # It comes in the first version, which every client can read.
            return self.response(name, 0, data)
        # A client that does not know the version yet must be able to read the header.
        if layout.flexible and name != "ApiVersions":
            reader.take(reader.unsigned())
        message = reader.message(api.response["fields"])
        if reader.at < len(data):
            raise Malformed(f"{len(data) - reader.at} bytes follow it")
        return message


def load_protocol() -> Protocol:
    def jar(version: str) -> Path:
        return next(jars(f"org.apache.kafka:kafka-clients:{version}").glob("kafka-clients-*.jar"))

    return Protocol(jar(VERSION), Protocol(jar(OLD_VERSION)))
