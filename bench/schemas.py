#!/usr/bin/env python3
"""Measures what the schema registry costs.

  writes  the write rate of 1 KiB records in each format, with validation none, id and full
  start   the start time and memory of one node, without schemas and with many

Uses the binary that OTTLA names, or builds a release binary.
"""

import argparse
import base64
import json
import re
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from statistics import median
from typing import Any

from harness.dev import DevCluster
from harness.tools import binary
from harness.wait import wait_until
from raw_client import Partition
from servers import cpu_seconds

FORMATS, MODES = ["AVRO", "PROTOBUF", "JSON"], ["none", "id", "full"]
RECORD_BYTES, RECORDS_PER_BATCH = 1024, 256
# The cost of validation grows with the number of fields. A last field pads the record.
FIELDS: dict[str, int | str] = {
    f"field_{number}": "x" * 32 if number % 2 else 1000 * number for number in range(1, 25)
}


def call(address: str, path: str, **body: object) -> Any:
    """Returns None while the registry is unavailable."""
    with closing(HTTPConnection(address, timeout=60)) as connection:
        method, text = ("POST", json.dumps(body)) if body else ("GET", None)
        connection.request(method, path, text, {"content-type": "application/json"})
        response = connection.getresponse()
        if response.status == 503 and not body:
            return None
        assert response.status == 200, response.read()
        return json.load(response)


def schema(kind: str, name: str) -> str:
    integer = {"AVRO": "long", "PROTOBUF": "int64", "JSON": "integer"}[kind]
    types = [(field, integer if isinstance(it, int) else "string") for field, it in FIELDS.items()]
    types.append(("padding", "string"))
    if kind == "PROTOBUF":
        lines = "".join(f"  {it} {field} = {tag};\n" for tag, (field, it) in enumerate(types, 1))
        return f'syntax = "proto3";\n\nmessage {name} {{\n{lines}}}\n'
    if kind == "AVRO":
        fields = [{"name": field, "type": it} for field, it in types]
        return compact({"type": "record", "name": name, "fields": fields})
    properties = {field: {"type": it} for field, it in types}
    return compact({"title": name, "type": "object", "properties": properties})


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def register(address: str, subject: str, kind: str, text: str) -> int:
    return int(call(address, f"/subjects/{subject}/versions", schemaType=kind, schema=text)["id"])


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def encode(kind: str, values: dict[str, int | str]) -> bytes:
    if kind == "JSON":
        return compact(values).encode()
    # Protobuf starts with the message index.
    data = b"\0" if kind == "PROTOBUF" else b""
    for tag, value in enumerate(values.values(), 1):
        number, text, wire = (value, "", 0) if isinstance(value, int) else (len(value), value, 2)
        data += varint(2 * number) if kind == "AVRO" else varint(tag << 3 | wire) + varint(number)
        data += text.encode()
    return data


def record(kind: str, schema_id: int) -> bytes:
    prefix = b"\0" + schema_id.to_bytes(4)
    padded = (prefix + encode(kind, FIELDS | {"padding": "x" * it}) for it in range(RECORD_BYTES))
    return next(it for it in padded if len(it) >= RECORD_BYTES)


def write(cluster: DevCluster, kind: str, mode: str, mebibytes: int) -> tuple[float, float]:
    """Writes to a new topic. Returns MB/s, and the nodes' CPU seconds per GB."""
    topic, address = f"{kind}-{mode}-{time.monotonic_ns()}", cluster.nodes[1].rest
    value = record(kind, register(address, f"{topic}-value", kind, schema(kind, "Event")))
    cluster.cli("topic", "create", topic, f"--config=schema.value.validation={mode}")
    # The node encodes the batch, which the raw client then repeats.
    records = [{"value": {"base64": base64.b64encode(value).decode()}}] * RECORDS_PER_BATCH
    call(address, f"/v1/topics/{topic}/records", records=records)
    leader = cluster.cli.json("topic", "describe", topic)["partitions"][0]["leader"]
    host, port = cluster.nodes[leader].kafka.split(":")
    partition = Partition((host, int(port)), topic, 0)
    (request,) = map(partition.request, partition.batches())
    count = mebibytes * 2**20 // (RECORDS_PER_BATCH * RECORD_BYTES)

    started, cpu = time.monotonic(), cpu_seconds(cluster.pids)
    partition.produce([request] * count)
    seconds, cpu = time.monotonic() - started, cpu_seconds(cluster.pids) - cpu
    cluster.cli("topic", "delete", topic, "--now")
    megabytes = mebibytes * 2**20 / 1e6
    return megabytes / seconds, 1000 * cpu / megabytes


def interleaved(rounds: int) -> Iterator[str]:
    """Rotates the order, so that drift affects all modes alike."""
    for number in range(rounds):
        first = number % len(MODES)
        yield from MODES[first:] + MODES[:first]


def writes(folder: Path, args: argparse.Namespace) -> None:
    with DevCluster(folder, f"--nodes={args.nodes}", binary=binary(release=True)) as cluster:
        for kind in FORMATS:
            # A warm-up.
            write(cluster, kind, "full", args.mebibytes)
            results: dict[str, list[tuple[float, float]]] = {mode: [] for mode in MODES}
            for mode in interleaved(args.rounds):
                results[mode].append(write(cluster, kind, mode, args.mebibytes))
            baseline = median(rate for rate, _ in results["none"])
            for mode in MODES:
                rates, cpu = zip(*results[mode], strict=True)
                print(
                    f"{kind} {mode}: {median(rates):.0f} MB/s "
                    f"({min(rates):.0f} to {max(rates):.0f}), "
                    f"{median(rates) / baseline:.0%} of none, {median(cpu):.2f} CPU s/GB",
                    flush=True,
                )


def resident_megabytes(cluster: DevCluster) -> float:
    status = Path(f"/proc/{cluster.pids[0]}/status").read_text()
    return int(re.findall(r"VmRSS:\s*(\d+)", status)[0]) * 1024 / 1e6


def start(folder: Path, args: argparse.Namespace) -> None:
    program = binary(release=True)

    def restart(path: str) -> tuple[float, float]:
        """Returns the seconds until a new process serves `path`, and its memory then."""
        started = time.monotonic()
        with DevCluster(folder, "--nodes=1", binary=program) as node:
            wait_until(path, lambda: call(node.nodes[1].rest, path) is not None, interval=0.01)
            return time.monotonic() - started, resident_megabytes(node)

    # The first start also creates the cluster.
    restart("/subjects")
    seconds, empty = restart("/subjects")
    print(f"no schemas: served after {seconds:.2f} s, {empty:.0f} MB", flush=True)
    text_megabytes = 0.0
    with DevCluster(folder, "--nodes=1", binary=program) as node:
        address = node.nodes[1].rest
        for number in range(args.schemas):
            kind = FORMATS[number % len(FORMATS)]
            text = schema(kind, f"Event{number}")
            last = register(address, f"topic-{number}-value", kind, text)
            text_megabytes += len(text) / 1e6
        print(f"after registering: {resident_megabytes(node):.0f} MB", flush=True)
    seconds, full = restart(f"/schemas/ids/{last}")
    print(
        f"{args.schemas} schemas: served after {seconds:.2f} s, {full:.0f} MB, "
        f"{full - empty - text_megabytes:.0f} MB beyond their {text_megabytes:.0f} MB of text"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["writes", "start"], help="run only this part")
    parser.add_argument("--nodes", type=int, default=3, help="for the writes")
    parser.add_argument("--rounds", type=int, default=6, help="measurements of each mode")
    parser.add_argument("--mebibytes", type=int, default=512, help="written in each measurement")
    parser.add_argument("--schemas", type=int, default=20_000, help="registered before the start")
    args = parser.parse_args()
    for part in writes, start:
        if args.only in (None, part.__name__):
            with tempfile.TemporaryDirectory(prefix="ottla-schemas-") as folder:
                part(Path(folder), args)


if __name__ == "__main__":
    main()
