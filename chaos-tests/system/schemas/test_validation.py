"""Validation on write, on the Kafka, gRPC and REST ports."""

import base64
import re
import uuid
from collections.abc import Callable
from contextlib import closing
from urllib.request import urlopen

import ottla
import pytest
from kafka import KafkaProducer
from kafka.errors import InvalidRecordError

from system.harness.dev import DevCluster
from system.harness.wait import TIMEOUT, wait_until

from .orders import PAYLOADS, SCHEMAS, framed
from .rest import Rest

pytestmark = pytest.mark.quick

Values = list[bytes | None]
# Writes one batch. Returns the message of its rejection, or an empty string.
Port = Callable[[DevCluster, str, Values], str]

# The field `item` is truncated, or has the wrong type.
INVALID = {kind: data[:-1] for kind, data in PAYLOADS.items()} | {"JSON": b'{"item": 7}'}


def over_kafka(cluster: DevCluster, topic: str, values: Values) -> str:
    # librdkafka does not report the broker's message.
    with closing(KafkaProducer(bootstrap_servers=cluster.kafka, linger_ms=60_000)) as producer:
        results = [producer.send(topic, value, b"key") for value in values]
        producer.flush(TIMEOUT)
    errors = [it.exception for it in results if it.failed()]
    assert not errors or any(isinstance(it, InvalidRecordError) for it in errors), errors
    return "\n".join(map(str, errors))


def over_grpc(cluster: DevCluster, topic: str, values: Values) -> str:
    # Unlike a producer, an append does not split a rejected batch.
    try:
        with ottla.Client(cluster.bootstrap) as client:
            client.keys(topic).append(map(ottla.ProducerRecord, values), partition=0)
    except ottla.OttlaError as error:
        assert error.reason == "INVALID_RECORD", error
        return str(error)
    return ""


def over_rest(cluster: DevCluster, topic: str, values: Values) -> str:
    records = [{"value": it and {"base64": base64.b64encode(it).decode()}} for it in values]
    status, response = Rest(cluster).request("POST", f"/v1/topics/{topic}/records", records=records)
    if status == 200:
        return ""
    assert status == 400 and "INVALID_RECORD" in str(response), (status, response)
    return str(response)


every_port = pytest.mark.parametrize("write", [over_kafka, over_grpc, over_rest])


def create(cluster: DevCluster, kind: str, *options: str, part: str = "value") -> tuple[str, int]:
    """Returns a new topic and the id of its schema."""
    topic = uuid.uuid4().hex
    schema_id = Rest(cluster).register(f"{topic}-{part}", SCHEMAS[kind], kind)
    cluster.cli("topic", "create", topic, *(f"--config=schema.{it}" for it in options))
    return topic, schema_id


@every_port
@pytest.mark.parametrize("kind", SCHEMAS)
def test_an_invalid_payload_rejects_its_batch(shared: DevCluster, write: Port, kind: str) -> None:
    topic, schema_id = create(shared, kind, "value.validation=full")
    valid, invalid = framed(schema_id, PAYLOADS[kind]), framed(schema_id, INVALID[kind])
    assert re.search(r"record 2\b.*item", write(shared, topic, [valid, valid, invalid, valid]))
    assert not write(shared, topic, [valid, None])
    assert len(shared.cli.records(topic)) == 2


@every_port
def test_an_id_must_belong_to_the_subject(shared: DevCluster, write: Port) -> None:
    topic, schema_id = create(shared, "AVRO", "value.validation=id")
    wider = SCHEMAS["AVRO"].replace('"int"', '"long"')
    foreign = framed(Rest(shared).register("foreign", wider), PAYLOADS["AVRO"])
    for value in b"plain", framed(987654, PAYLOADS["AVRO"]), foreign:
        assert "record 0" in write(shared, topic, [value])
    # The rejection must not be cached.
    Rest(shared, 2).register(f"{topic}-value", wider)
    assert not write(shared, topic, [foreign, framed(schema_id, INVALID["AVRO"])])
    assert len(shared.cli.records(topic)) == 2


@every_port
def test_plain_json_is_validated(shared: DevCluster, write: Port) -> None:
    topic, _ = create(shared, "JSON", "value.validation=json")
    assert re.search(r"record 1\b.*item", write(shared, topic, [b"{}", INVALID["JSON"]]))
    assert "record 0" in write(shared, topic, [b"{"])
    assert not write(shared, topic, [PAYLOADS["JSON"]])
    assert len(shared.cli.records(topic)) == 1


@pytest.mark.parametrize("version", [1, -1])
def test_plain_json_follows_the_chosen_version(shared: DevCluster, version: int) -> None:
    topic, _ = create(shared, "JSON", "value.validation=json", f"value.version={version}")
    fraction: Values = [b'{"quantity": 0.5}']
    assert "quantity" in over_rest(shared, topic, fraction)
    Rest(shared).register(f"{topic}-value", SCHEMAS["JSON"].replace("integer", "number"), "JSON")
    assert bool(over_rest(shared, topic, fraction)) == (version == 1)


def test_a_producer_fails_only_the_record_with_an_invalid_key(shared: DevCluster) -> None:
    topic, schema_id = create(shared, "AVRO", "key.validation=full", part="key")
    with ottla.Client(shared.bootstrap) as client, client.producer(linger=60) as producer:
        for number, keys in enumerate([PAYLOADS, INVALID, PAYLOADS]):
            producer.send(topic, str(number), key=framed(schema_id, keys["AVRO"]))
        with pytest.raises(ottla.InvalidRequestError, match="key.*item"):
            producer.flush()
    assert shared.cli("consume", topic, "--until=end").split() == ["0", "2"]


def violations(cluster: DevCluster, topic: str) -> int:
    total, pattern = 0, rf'ottla_schema_violations_total{{topic="{topic}"}} (\d+)'
    for node in cluster.nodes.values():
        with urlopen(f"http://{node.http}/metrics", timeout=TIMEOUT) as response:
            total += sum(map(int, re.findall(pattern, response.read().decode())))
    return total


@every_port
def test_violations_can_be_counted_only(shared: DevCluster, write: Port) -> None:
    topic, _ = create(shared, "JSON", "value.validation=json", "validation.action=count")
    assert not write(shared, topic, [INVALID["JSON"], PAYLOADS["JSON"], b"{"])
    assert len(shared.cli.records(topic)) == 3
    wait_until("the count of violations", lambda: violations(shared, topic), 2, timeout=30)


def test_a_record_with_a_new_schema_is_not_counted(shared: DevCluster) -> None:
    topics = [uuid.uuid4().hex for _ in range(5)]
    options = ["--config=schema.value.validation=json", "--config=schema.validation.action=count"]
    for topic in topics:
        shared.cli("topic", "create", topic, *options)
    for topic in topics:
        Rest(shared).register(f"{topic}-value", SCHEMAS["JSON"], "JSON")
        assert not over_rest(shared, topic, [PAYLOADS["JSON"], INVALID["JSON"]])
    wait_until("the counts", lambda: [violations(shared, it) for it in topics], [1] * 5, timeout=30)
