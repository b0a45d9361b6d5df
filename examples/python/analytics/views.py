"""Writes or counts page views, with the schema in the given file."""

import argparse
import json
import signal
import time
from collections import Counter
from pathlib import Path
from typing import Any

import ottla
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

# Every node serves the registry. If one is down, the client tries the next.
REGISTRY = SchemaRegistryClient(
    {"url": "http://localhost:7601,http://localhost:7602,http://localhost:7603"}
)
CONTEXT = SerializationContext("views", MessageField.VALUE)


def track(client: ottla.Client, schema: str, view: dict[str, str], times: int) -> None:
    encode = AvroSerializer(REGISTRY, schema, conf={"auto.register.schemas": False})
    with client.producer() as producer:
        for visitor in range(times):
            producer.send("views", encode(view, CONTEXT), key=str(visitor))
            time.sleep(0.005)


def report(client: ottla.Client, schema: str) -> None:
    # Converts each record from the schema that wrote it to this one.
    decode = AvroDeserializer(REGISTRY, schema)
    counts: Counter[str] = Counter()
    with client.consumer("views") as consumer:
        signal.signal(signal.SIGINT, lambda *_: consumer.stop())
        while records := consumer.poll():
            for record in records:
                view: Any = decode(record.value, CONTEXT)
                counts[" from ".join(view.values())] += 1
            print(dict(sorted(counts.items())), flush=True)
            time.sleep(0.5)


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("command", choices=["track", "report"])
parser.add_argument("schema", type=Path)
parser.add_argument("--view", type=json.loads, default={"page": "/home"})
parser.add_argument("--times", type=int, default=1)
args = parser.parse_args()

with ottla.Client() as client:
    if args.command == "track":
        track(client, args.schema.read_text(), args.view, args.times)
    else:
        report(client, args.schema.read_text())
