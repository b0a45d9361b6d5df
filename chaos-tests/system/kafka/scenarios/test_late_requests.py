"""librdkafka behind a proxy that delivers its requests after they have timed out."""

from contextlib import closing

import pytest
from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient

from system.harness.cluster import Cluster
from system.harness.holding_proxy import HoldingProxy
from system.harness.ports import port_of

pytestmark = pytest.mark.clients

OFFSET_COMMIT, ADD_PARTITIONS, ADD_OFFSETS, TXN_OFFSET_COMMIT = 8, 24, 25, 28


@pytest.fixture
def proxied(tmp_path):
    cluster = Cluster(tmp_path, 1)
    with closing(HoldingProxy(port_of(cluster.kafka))) as proxy:
        cluster.nodes[1].options["kafka_advertise"] = proxy.address
        with cluster:
            cluster.cli("topic", "create", "t", "--partitions=2")
            yield cluster, proxy


@pytest.fixture
def proxy(proxied):
    return proxied[1]


@pytest.fixture
def config(proxy):
    return {"bootstrap.servers": proxy.address, "socket.timeout.ms": 3000}


@pytest.fixture
def consumer(config):
    options = {"group.id": "g", "enable.auto.commit": False}
    with closing(Consumer(config | options)) as consumer:
        yield consumer


@pytest.fixture
def producer(config):
    producer = Producer(config | {"transactional.id": "p"})
    producer.init_transactions(60)
    return producer


def send_offset(producer, consumer, partition, offset, timeout=60):
    offsets = [TopicPartition("t", partition, offset)]
    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), timeout)


def committed(consumer):
    return consumer.committed([TopicPartition("t", 0)], 60)[0].offset


def test_an_aborted_offset_is_not_committed(proxy, producer, consumer):
    producer.begin_transaction()
    send_offset(producer, consumer, 0, 1)
    producer.commit_transaction(60)

    producer.begin_transaction()
    proxy.hold(TXN_OFFSET_COMMIT)
    # The first timeout is retriable, and the call resumes until the request itself times out.
    for _ in range(30):
        with pytest.raises(KafkaException) as failure:
            send_offset(producer, consumer, 0, 50, timeout=2)
        if failure.value.args[0].txn_requires_abort():
            break
    producer.abort_transaction(60)

    producer.begin_transaction()
    proxy.release_before(TXN_OFFSET_COMMIT)
    send_offset(producer, consumer, 1, 7)
    producer.commit_transaction(60)
    assert proxy.holding.is_released
    assert committed(consumer) == 1


def test_pipelined_requests_open_no_transaction(proxied, producer, consumer):
    cluster, proxy = proxied
    producer.begin_transaction()
    producer.produce("t", b"first", partition=0)
    producer.commit_transaction(60)

    producer.begin_transaction()
    proxy.hold(ADD_PARTITIONS, ADD_OFFSETS)
    producer.produce("t", b"second", partition=0)
    send_offset(producer, consumer, 0, 1)
    producer.commit_transaction(60)
    assert {ADD_PARTITIONS, ADD_OFFSETS} <= set(proxy.held_api_keys())
    proxy.release()
    [transaction] = cluster.cli.json("transaction", "list")["transactions"]
    assert transaction["state"].endswith("commit")


def test_a_commit_does_not_overwrite_a_later_one(proxy, consumer):
    proxy.hold(OFFSET_COMMIT)
    for offset in [2, 9]:
        consumer.commit(offsets=[TopicPartition("t", 0, offset)], asynchronous=False)
    proxy.release()
    assert committed(consumer) == 9


def test_a_producer_continues_after_each_abort(producer, consumer):
    for offset in range(1, 5):
        producer.begin_transaction()
        producer.produce("t", b"value", partition=0)
        send_offset(producer, consumer, 0, offset)
        (producer.commit_transaction if offset == 4 else producer.abort_transaction)(60)
    assert committed(consumer) == 4


def test_an_admin_client_resets_offsets_on_an_older_connection(config, consumer):
    admin = AdminClient(config)
    admin.list_consumer_groups().result(60)
    consumer.commit(offsets=[TopicPartition("t", 0, 9)], asynchronous=False)
    reset = ConsumerGroupTopicPartitions("g", [TopicPartition("t", 0, 2)])
    admin.alter_consumer_group_offsets([reset])["g"].result(60)
    assert committed(consumer) == 2
