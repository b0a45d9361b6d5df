"""Kafka clients on a topic with a key index."""

import zlib

import ottla
import pytest
from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from kafka import KafkaProducer
from kafka.errors import InvalidRecordError

from system.harness.wait import TIMEOUT

from .topics import PARTITIONS

pytestmark = pytest.mark.clients

KEYS = [b"key-%d" % number for number in range(12)]
MURMUR2 = {"partitioner": "murmur2_random"}
# librdkafka compresses only what shrinks.
VALUE = b"value" * 100


@pytest.fixture
def connect(dev, stack):
    return lambda options: stack.enter_context(Producer({"bootstrap.servers": dev.kafka} | options))


def produce(producer, topic, keys):
    """Returns the error and the message of each delivery report."""
    reports = []
    for key in keys:
        producer.produce(topic, VALUE, key, on_delivery=lambda *report: reports.append(report))
    assert producer.flush(TIMEOUT) == 0
    assert len(reports) == len(keys)
    return reports


@pytest.mark.quick
@pytest.mark.parametrize("codec", ["none", "zstd"])
def test_the_default_partitioner_is_rejected(connect, client, topic, codec):
    misplaced = [
        it for it in KEYS if zlib.crc32(it) % PARTITIONS != ottla.partition_for_key(it, PARTITIONS)
    ]
    assert misplaced
    for error, _ in produce(connect({"compression.type": codec}), topic, misplaced):
        assert error.code() == KafkaError.INVALID_RECORD
    assert not any(client.end_offsets(topic))


def test_the_rejection_of_a_misplaced_key_has_the_remedy(dev, topic, stack):
    """Uses kafka-python, because confluent-kafka does not expose the broker's message."""
    producer = KafkaProducer(bootstrap_servers=dev.kafka.split(","))
    stack.callback(producer.close)
    wrong = (ottla.partition_for_key(b"a", PARTITIONS) + 1) % PARTITIONS
    with pytest.raises(InvalidRecordError, match="partitioner=murmur2_random"):
        producer.send(topic, VALUE, b"a", partition=wrong).get(TIMEOUT)


@pytest.mark.parametrize(
    "codec", ["none", "gzip", "snappy", "lz4", pytest.param("zstd", marks=pytest.mark.quick)]
)
def test_records_are_indexed_with_murmur2(connect, client, topic, codec):
    producer = connect(MURMUR2 | {"compression.type": codec, "enable.idempotence": True})
    reports, keys = produce(producer, topic, [*KEYS, None, *KEYS]), client.keys(topic)
    assert not any(error for error, _ in reports)
    for key in KEYS:
        written = [(it.offset(), VALUE) for _, it in reports if it.key() == key]
        assert [(it.offset, it.value) for it in keys.history(key)] == written
        with pytest.raises(ottla.ConflictError) as raised:
            keys.append([ottla.ProducerRecord("", key=key)], expected_versions={key: None})
        assert raised.value.current_version == written[-1][0]


def test_a_transaction_is_rejected(connect, client, topic):
    producer = connect(MURMUR2 | {"transactional.id": topic})
    producer.init_transactions(TIMEOUT)
    producer.begin_transaction()
    [(error, _)] = produce(producer, topic, [b"a"])
    assert error.code() == KafkaError.INVALID_RECORD
    with pytest.raises(KafkaException) as raised:
        producer.commit_transaction(TIMEOUT)
    assert raised.value.args[0].txn_requires_abort()
    producer.abort_transaction(TIMEOUT)
    assert client.keys(topic).get("a") is None


def test_a_consumer_sees_ordinary_records(dev, client, topic, stack):
    keys = client.keys(topic)
    first = ottla.ProducerRecord("1", key="a", headers={"h": "v"})
    partition = keys.append([first], expected_versions={"a": None}).partition
    with pytest.raises(ottla.ConflictError):
        keys.append([first], expected_versions={"a": None})
    keys.update("a", lambda _: [ottla.ProducerRecord("2"), ottla.ProducerRecord(None)])
    consumer = Consumer({"bootstrap.servers": dev.kafka, "group.id": topic, "check.crcs": True})
    stack.callback(consumer.close)
    consumer.assign([TopicPartition(topic, partition, 0)])
    found = [
        (it.offset(), it.key(), it.value(), it.headers()) for it in consumer.consume(3, TIMEOUT)
    ]
    assert found == [(0, b"a", b"1", [("h", b"v")]), (1, b"a", b"2", None), (2, b"a", None, None)]


@pytest.mark.quick
@pytest.mark.parametrize(
    ("options", "name"), [({}, "crc32"), ({"partitioner": "fnv1a"}, "fnv1a"), (MURMUR2, "murmur2")]
)
def test_an_existing_topic_keeps_its_partitioner(dev, connect, client, options, name):
    client.create_topic(name, partitions=6, config={"retention.ms": -1})
    producer, keys = connect(options), client.keys(name)
    produce(producer, name, KEYS)
    dev.cli("topic", "alter", name, "--config=key.index=true")
    assert client.describe_topic(name).topic.partitioner == name
    assert not any(error for error, _ in produce(producer, name, KEYS))
    for key in KEYS:
        keys.update(key, lambda _: [ottla.ProducerRecord("")])
        client.send(name, "", key=key)
        assert len(list(keys.history(key))) == 4
