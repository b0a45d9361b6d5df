"""The same record type in each format."""

import json

FIELDS = [{"name": "quantity", "type": "int"}, {"name": "item", "type": "string"}]
PROPERTIES = {"quantity": {"type": "integer"}, "item": {"type": "string"}}

SCHEMAS = {
    "AVRO": json.dumps({"type": "record", "name": "Order", "fields": FIELDS}),
    "PROTOBUF": 'syntax = "proto3"; message Order { int32 quantity = 1; string item = 2; }',
    "JSON": json.dumps({"title": "Order", "type": "object", "properties": PROPERTIES}),
}

ORDER = {"quantity": 2, "item": "lamp"}

# `ORDER` as it follows the schema id. Protobuf starts with the message index.
PAYLOADS = {
    "AVRO": b"\x04\x08lamp",
    "PROTOBUF": b"\x00\x08\x02\x12\x04lamp",
    "JSON": json.dumps(ORDER).encode(),
}


def framed(schema_id: int, payload: bytes) -> bytes:
    return b"\x00" + schema_id.to_bytes(4) + payload
