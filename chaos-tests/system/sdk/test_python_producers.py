"""Order, timeouts, compression and typed values in the Python producer."""

import asyncio
import queue
from itertools import islice

import confluent_kafka
import ottla
import pydantic
import pytest
from ottla._transport import Transport

from system.harness.wait import TIMEOUT

from .test_python_records import texts

pytestmark = [pytest.mark.sdk, pytest.mark.quick]


@pytest.mark.parametrize("buffer_bytes", [50_000, 2**25])
def test_concurrent_sends_keep_their_order(node, topic, buffer_bytes):
    async def main():
        async with ottla.AsyncClient(node.bootstrap) as client:
            producer = client.producer(buffer_bytes=buffer_bytes)
            sent = await asyncio.gather(*(producer.send(topic, "", key="k") for _ in range(2_000)))
            assert [(await it).offset for it in sent] == list(range(2_000))

    asyncio.run(main())


def test_a_topic_that_the_producer_has_forgotten_gets_its_next_record(client, topic, monkeypatch):
    monkeypatch.setattr("ottla._producer.MAX_IDLE_TOPICS", 1)
    client.create_topic(f"{topic}-other")
    names = [topic, f"{topic}-other"] * 2
    assert [client.send(it, "").offset for it in names] == [0, 0, 1, 1]


def test_every_wait_has_a_timeout(node, client, topic):
    producer = client.producer(buffer_bytes=1)
    with node.freeze(1):
        producer.send(topic, "buffered without metadata")
        for call, is_indefinite in [
            (lambda: producer.send(topic, "withdrawn", timeout=0.01), False),
            (lambda: producer.flush(0.01), True),
            (lambda: client.send("missing", "", timeout=0.01), True),
        ]:
            with pytest.raises(ottla.DeadlineExceededError) as raised:
                call()
            assert raised.value.indefinite == is_indefinite
    assert producer.send(topic, "next").result().offset == 1


def test_a_callback_can_send_but_not_wait(node, client, topic):
    client.create_topic(f"{topic}-b")
    producer, results = client.producer(), queue.SimpleQueue()

    def callback(_):
        delivery = producer.send(f"{topic}-b", "second")
        for wait in delivery.result, producer.flush, client.list_topics:
            with pytest.raises(RuntimeError, match="cannot wait"):
                wait()
        results.put(delivery)

    with node.freeze(1):
        producer.send(topic, "first").add_done_callback(callback)
    assert results.get(timeout=TIMEOUT).result().offset == 0


def test_keys_follow_a_recreated_topic(client, topic):
    client.create_partitions(topic, 6)
    producer, keys = client.producer(), [b"%d" % it for it in range(12)] * 5
    producer.send(topic, "").result()
    client.delete_topic(topic)
    client.create_topic(topic, partitions=7)
    ends = [0] * 7
    for key, delivery in [(it, producer.send(topic, "", key=it)) for it in keys]:
        partition = ottla.partition_for_key(key, 7)
        assert delivery.result() == (topic, partition, ends[partition])
        ends[partition] += 1


@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd"])
def test_librdkafka_reads_compressed_transactions(node, client, topic, codec):
    client.alter_topic(topic, {"max.message.bytes": 50_000})
    values, headers = [None, b"", bytes(200_000)], [("a", b"1"), ("b", None)]
    with client.producer(compression=codec, transactional_id=topic) as it, it.transaction():
        for value in values:
            it.send(topic, value, key="k", headers=headers)
    assert [it.value for it in islice(client.consumer(topic), 3)] == values
    config = {"bootstrap.servers": node.kafka, "group.id": topic, "check.crcs": True}
    theirs = confluent_kafka.Consumer(config)
    theirs.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    found = [(it.key(), it.value(), it.headers()) for it in theirs.consume(3, TIMEOUT)]
    theirs.close()
    assert found == [(b"k", it, headers) for it in values]


def test_values_are_typed_and_options_are_checked(client, topic):
    class Order(pydantic.BaseModel):
        item_count: int = pydantic.Field(alias="itemCount")

    typed = ottla.PydanticSerializer(Order)
    client.send(topic, Order(itemCount=2), serializer=typed)
    [record] = client.consumer(topic).poll()
    assert (
        record.decode(typed).item_count == record.decode(ottla.JsonSerializer())["itemCount"] == 2
    )
    with pytest.raises(pydantic.ValidationError):
        client.send(topic, "text", serializer=typed)
    with pytest.raises(TypeError, match="delay_ms"):
        client.send(topic, "", delay_ms=1)


def test_a_failed_background_task_is_reported(client, topic, monkeypatch, caplog):
    client.send(topic, "a")
    with monkeypatch.context() as patch:
        patch.setattr(Transport, "_channel", lambda *_: 1 / 0)
        for call in (
            lambda: client.send(topic, "lost"),
            client.worker(topic).take,
            client.consumer(topic, group=topic).poll,
        ):
            with pytest.raises(ottla.OttlaError, match="ZeroDivisionError"):
                call()
    assert "failed to write 1 records" in caplog.text
    client.send(topic, "b")
    assert texts(client.consumer(topic), 2) == ["a", "b"]
