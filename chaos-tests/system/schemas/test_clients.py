"""Packaged clients register schemas in the built-in registry, and read each other's records.

Each format has a topic of its name. A client program takes its task as a JSON argument. It
registers each schema, writes an order whose item is its own name, and prints `written`. Then it
prints `TOPIC QUANTITY ITEM` for every record, decoded with the schema that the registry returns.
"""

import json
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import ottla
import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory
from grpc_tools import protoc

from system.harness.dev import DevCluster
from system.harness.process import LineProcess
from system.harness.wait import TIMEOUT

from .cases import all_cases
from .orders import SCHEMAS
from .programs import go_client, node_project
from .rest import Rest
from .test_serializers import compare_records

pytestmark = pytest.mark.quick

FORMATS = {
    "python": list(SCHEMAS),
    "javascript": list(SCHEMAS),
    "go": list(SCHEMAS),
    # Its Protobuf records lack the message index of Confluent's wire format.
    "kafkajs": ["AVRO", "JSON"],
}


def expected_lines(reader: str) -> list[str]:
    written = [(topic, writer) for writer, topics in FORMATS.items() for topic in topics]
    return sorted(f"{topic} 2 {writer}" for topic, writer in written if topic in FORMATS[reader])


def compile_order(directory: Path) -> bytes:
    (directory / "order.proto").write_text(SCHEMAS["PROTOBUF"])
    output = directory / "order.pb"
    assert protoc.main(["protoc", f"-I{directory}", f"-o{output}", "order.proto"]) == 0
    return output.read_bytes()


def write_with_python(cluster: DevCluster, message: Any) -> None:
    registry = SchemaRegistryClient({"url": Rest(cluster).url})
    order = {"quantity": 2, "item": "python"}
    writers: list[tuple[str, Any, object]] = [
        ("AVRO", AvroSerializer(registry, SCHEMAS["AVRO"]), order),
        ("PROTOBUF", ProtobufSerializer(message, registry), message(**order)),
        ("JSON", JSONSerializer(SCHEMAS["JSON"], registry), order),
    ]
    producer, errors = Producer({"bootstrap.servers": cluster.kafka}), []
    for topic, serialize, value in writers:
        data = serialize(value, SerializationContext(topic, MessageField.VALUE))
        producer.produce(topic, data, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT)
    assert errors == [None] * len(writers)


def read_with_python(cluster: DevCluster, message: Any, count: int) -> list[str]:
    registry = SchemaRegistryClient({"url": Rest(cluster, 2).url})
    protobuf: Any = ProtobufDeserializer(message, None, registry)
    readers: dict[str, Any] = {
        "AVRO": AvroDeserializer(registry),
        "PROTOBUF": lambda *arguments: json_format.MessageToDict(protobuf(*arguments)),
        "JSON": JSONDeserializer(None, schema_registry_client=registry),
    }
    lines = []
    with closing(Consumer({"bootstrap.servers": cluster.kafka, "group.id": "python"})) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING) for topic in readers])
        for record in consumer.consume(count, TIMEOUT):
            topic = str(record.topic())
            order = readers[topic](record.value(), SerializationContext(topic, MessageField.VALUE))
            lines.append(f"{topic} {order['quantity']} {order['item']}")
    return lines


def test_clients_read_each_other(shared: DevCluster, stack: ExitStack, tmp_path: Path) -> None:
    for topic in SCHEMAS:
        shared.cli("topic", "create", topic, "--config=schema.value.validation=full")
    descriptors = compile_order(tmp_path)
    files = descriptor_pb2.FileDescriptorSet.FromString(descriptors).file
    # As in generated Python code. An explicit `json_name` makes a different schema.
    for field in files[0].message_type[0].field:
        field.ClearField("json_name")
    message = message_factory.GetMessages(files)["Order"]
    # Go then has to compile the text that the registry prints for Python's descriptor.
    write_with_python(shared, message)

    script = ["node", str(node_project() / "client.mjs")]
    commands = {"javascript": script, "kafkajs": script, "go": [str(go_client())]}
    programs = {}
    for node, (name, command) in enumerate(commands.items(), 1):
        task = {
            "name": name,
            "kafka": shared.kafka,
            "url": Rest(shared, node).url,
            "schemas": {topic: SCHEMAS[topic] for topic in FORMATS[name]},
            "descriptors": descriptors.hex(),
        }
        programs[name] = stack.enter_context(LineProcess([*command, json.dumps(task)]))
    for program in programs.values():
        assert program.next() == "written"
    for name, program in programs.items():
        expected = expected_lines(name)
        assert sorted(program.take(len(expected))) == expected, name
    expected = expected_lines("python")
    assert sorted(read_with_python(shared, message, len(expected))) == expected
    for topic in SCHEMAS:
        assert Rest(shared)("GET", f"/subjects/{topic}-value/versions") == [1], topic


def test_serialized_records_are_valid_and_decoded(shared: DevCluster, tmp_path: Path) -> None:
    """Covers references, logical and well-known types, nested messages, keys and GUIDs."""
    cases = all_cases(SchemaRegistryClient({"url": Rest(shared).url}), tmp_path)
    with ottla.Client(shared.bootstrap) as client:
        for case in cases:
            parts = {"key": case.key, "value": case.value}.items()
            options = {f"schema.{name}.validation": "full" for name, it in parts if it.json}
            headers = {f"__{name}_schema_id": it.header for name, it in parts if it.header}
            client.create_topic(case.name, partitions=1, config=options)
            client.send(case.name, case.value.data, key=case.key.data, headers=headers)
    compare_records([it for case in cases for it in shared.cli.records(case.name)], cases)
