"""Records written by Confluent's serializers, each with the JSON that Ottla must show."""

import dataclasses
import datetime
import decimal
import json
import uuid

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.confluent import meta_pb2
from confluent_kafka.schema_registry.confluent.type import decimal_pb2
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    any_pb2,
    descriptor_pb2,
    descriptor_pool,
    duration_pb2,
    json_format,
    message_factory,
    struct_pb2,
    timestamp_pb2,
    wrappers_pb2,
)
from google.type import date_pb2, money_pb2, timeofday_pb2
from grpc_tools import protoc

from .registry import PROTOS

IN_HEADER = {"schema.id.serializer": header_schema_id_serializer}
UUID = "0b9f4a52-7c1e-4d0a-9a35-5f1c2d3e4f60"


@dataclasses.dataclass
class Part:
    """A key or a value."""

    data: bytes | None = None
    header: bytes | None = None
    # The expected JSON with sorted keys; None if the part is not framed.
    json: str | None = None


@dataclasses.dataclass
class Case:
    name: str
    key: Part
    value: Part


def canonical(value):
    """Compared as text, because Python considers True, 1 and 1.0 equal."""
    return json.dumps(value, sort_keys=True)


def case(name, value=None, key=None):
    """`key` and `value` are (serializer, object, expected JSON), raw bytes or None."""

    def part(field, source):
        if not isinstance(source, tuple):
            return Part(source)
        serializer, written, expected = source
        headers = {}
        # One subject per case, so that no compatibility rule applies.
        data = serializer(written, SerializationContext(name, field, headers))
        return Part(data, headers.get(f"__{field.value}_schema_id"), canonical(expected))

    return Case(name, part(MessageField.KEY, key), part(MessageField.VALUE, value))


def reference(client, name, subject, schema):
    client.register_schema(subject, schema)
    return SchemaReference(name, subject, client.lookup_schema(subject, schema).version)


def avro_cases(client):
    def record(name, /, **fields):
        fields = [{"name": field, "type": kind} for field, kind in fields.items()]
        return {"type": "record", "name": name, "namespace": "shop", "fields": fields}

    def schema(definition, *references):
        return Schema(json.dumps(definition), "AVRO", list(references))

    def avro(definition, written, expected=None, references=(), conf=None):
        serializer = AvroSerializer(client, schema(definition, *references), conf=conf)
        return serializer, written, written if expected is None else expected

    def table(name, **rows):
        """A record from (type, written, expected) per field."""
        kinds, written, expected = ({f: row[n] for f, row in rows.items()} for n in range(3))
        return avro(record(name, **kinds), written, expected)

    def logical(base, name, /, **more):
        return {"type": base, "logicalType": name, **more}

    text = 'Grüße\t"世界"\n'
    types = table(
        "Types",
        nothing=("null", None, None),
        flag=("boolean", True, True),
        small=("int", -(2**31), -(2**31)),
        large=("long", 2**63 - 1, 2**63 - 1),
        single=("float", 1.5, 1.5),
        double=("double", -0.1, -0.1),
        text=("string", text, text),
        blob=("bytes", b"\x00\xff\xfe", "AP/+"),
        digest=({"type": "fixed", "name": "Digest", "size": 2}, b"\xff\x00", "/wA="),
        state=({"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, "PAID", "PAID"),
        numbers=({"type": "array", "items": "int"}, [1, -2], [1, -2]),
        counts=({"type": "map", "values": ["null", "long"]}, *[{"a": 1, "b": None}] * 2),
        present=(["null", "string"], "yes", "yes"),
        absent=(["null", "string"], None, None),
    )
    yield case("avro-types", types, key=avro({"type": "string"}, "order-1"))

    instant = datetime.datetime(2026, 1, 2, 3, 4, 5, 678000, datetime.UTC)
    money = {"precision": 30, "scale": 2}
    large = "1234567890123456789012345678.90"
    fixed = logical("fixed", "decimal", name="Amount", size=16, **money)
    logicals = table(
        "Logical",
        price=(logical("bytes", "decimal", **money), decimal.Decimal("-0.05"), "-0.05"),
        total=(fixed, decimal.Decimal(large), large),
        id=(logical("string", "uuid"), uuid.UUID(UUID), UUID),
        day=(logical("int", "date"), instant.date(), 20455),
        time=(logical("int", "time-millis"), instant.time(), 11_045_678),
        millis=(logical("long", "timestamp-millis"), instant, 1_767_323_045_678),
        micros=(logical("long", "timestamp-micros"), instant, 1_767_323_045_678_000),
    )
    yield case("avro-logical", logicals)

    node = record("Node", label="string", next=["null", "shop.Node"])
    yield case("avro-recursive", avro(node, {"label": "a", "next": {"label": "b", "next": None}}))

    country = reference(client, "shop.Country", "country", schema(record("Country", code="string")))
    address = schema(record("Address", city="string", country="shop.Country"), country)
    references = [reference(client, "shop.Address", "address", address)]
    customer = record("Customer", home="shop.Address", work=["null", "shop.Address"])
    oulu = {"city": "Oulu", "country": {"code": "FI"}}
    yield case("avro-references", avro(customer, {"home": oulu, "work": oulu}, None, references))

    # The payload starts with byte 0 and has five bytes, so it resembles a prefix.
    counter = avro(record("Counter", n="int", s="string"), {"n": 0, "s": "abc"}, conf=IN_HEADER)
    yield case("avro-header", counter, key=avro({"type": "long"}, 7, conf=IN_HEADER))
    # The serializers write a top-level `bytes` value without Avro's length prefix.
    yield case("avro-bytes", avro({"type": "bytes"}, b"\x00\xff\xfe", "AP/+"))
    events = [record("Opened", id="int"), record("Closed", reason="string")]
    yield case("avro-union", avro(events, {"reason": "paid"}))
    yield case("avro-tombstone", None, key=avro(record("Key", id="long"), {"id": 1}))


def compile_protos(directory):
    """Adds `protos/` to the default pool. Imports come as descriptors: not all ship as source."""
    imports = descriptor_pb2.FileDescriptorSet()
    google = [any_pb2, descriptor_pb2, duration_pb2, struct_pb2, timestamp_pb2, wrappers_pb2]
    for module in [*google, date_pb2, money_pb2, timeofday_pb2, meta_pb2, decimal_pb2]:
        module.DESCRIPTOR.CopyToProto(imports.file.add())
    source, output = directory / "imports.pb", directory / "shop.pb"
    source.write_bytes(imports.SerializeToString())
    files = [f"shop/{name}.proto" for name in ["country", "address", "order"]]
    options = [f"-I{PROTOS}", f"--descriptor_set_in={source}", f"--descriptor_set_out={output}"]
    assert protoc.main(["protoc", *options, *files]) == 0
    for file in descriptor_pb2.FileDescriptorSet.FromString(output.read_bytes()).file:
        descriptor_pool.Default().Add(file)


def protobuf_cases(client):
    def protobuf(name, expected, conf=None):
        descriptor = descriptor_pool.Default().FindMessageTypeByName(f"shop.{name}")
        kind = message_factory.GetMessageClass(descriptor)
        message = json_format.ParseDict(expected, kind())
        # Google's own printer confirms the expectation.
        printed = json_format.MessageToDict(
            message, always_print_fields_with_no_presence=True, preserving_proto_field_name=True
        )
        assert printed == expected, printed
        return ProtobufSerializer(kind, client, conf), message, expected

    key = {"order_id": "-9007199254740993"}
    order = {
        "stock": {"bolt": 3},
        "order_id": "18446744073709551615",
        "lines": [{"sku": "bolt", "quantity": 2}, {"sku": "", "quantity": 0}],
        "ship_to": {"city": "Oulu", "country": "COUNTRY_FI"},
        "signature": "AP/+",
        "paid": True,
        "note": "",
        "invoice": "2026-17",
    }
    yield case("protobuf-order", protobuf("Order", order), key=protobuf("OrderKey", key))
    defaults = {"stock": {}, "order_id": "0", "lines": [], "signature": "", "paid": False}
    yield case("protobuf-defaults", protobuf("Order", defaults))
    yield case("protobuf-nested", protobuf("Order.Line.Discount", {"percent": -5}))
    yield case("protobuf-after-map", protobuf("Order.Refund", {"reason": "late"}))
    well_known = {
        "placed_at": "2026-01-02T03:04:05.678Z",
        "took": "1.500s",
        "coupon": "WINTER",
        "labels": {"gift": True, "weight": 0.5, "tags": ["a", None]},
        "detail": {"@type": "type.googleapis.com/shop.OrderKey", "order_id": "7"},
        "due": {"year": 2026, "month": 2, "day": 1},
        "opens": {"hours": 9, "minutes": 30, "seconds": 0, "nanos": 0},
        "price": {"currency_code": "EUR", "units": "12", "nanos": 500_000_000},
        "tax": {"value": "BNI=", "precision": 4, "scale": 2},
    }
    yield case("protobuf-well-known", protobuf("WellKnown", well_known))
    line = protobuf("Order.Line", {"sku": "nut", "quantity": 1}, IN_HEADER)
    yield case("protobuf-header", line, key=protobuf("OrderKey", key, IN_HEADER))
    # With the id in a header, a message of defaults has no bytes at all.
    yield case("protobuf-empty", protobuf("OrderKey", {"order_id": "0"}, IN_HEADER))
    yield case("protobuf-tombstone", None, key=protobuf("OrderKey", key))


def json_cases(client):
    def schema(title, references=(), **properties):
        definition = {"title": title, "type": "object", "properties": properties}
        return Schema(json.dumps(definition), "JSON", list(references))

    def document(definition, written, conf=None):
        return JSONSerializer(definition, client, conf=conf), written, written

    address = schema("Address", city={"type": "string"})
    references = [reference(client, "address.json", "address.json", address)]
    customer = schema("Customer", references, home={"$ref": "address.json"})
    value = {"home": {"city": "Jyväskylä"}, "id": 2**63 - 1, "more": [0.25, None, True, "a\nb"]}
    key = schema("Key", id={"type": "integer"})
    yield case("json-references", document(customer, value), key=document(key, {"id": 1}))
    yield case("json-header", document(address, {"city": "Oulu"}, IN_HEADER), key=b"plain")


def all_cases(client, directory):
    compile_protos(directory)
    plain = [case("text", b"hello", key=b"k"), case("empty", b""), case("short", b"\x00\x01")]
    return [*avro_cases(client), *protobuf_cases(client), *json_cases(client), *plain]
