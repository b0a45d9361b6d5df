"""The producer, the consumer and the transactions of the Python package."""

import asyncio
import contextlib
import json
from itertools import islice
from unittest import mock

import confluent_kafka
import ottla
import pytest
from ottla._membership import Membership

from system.harness.process import run
from system.harness.tools import ROOT
from system.harness.wait import TIMEOUT, wait_until

pytestmark = pytest.mark.sdk

SCENARIOS = json.loads((ROOT / "sdk/conformance/membership.json").read_text())


def texts(consumer, count):
    return [record.text() for record in islice(consumer, count)]


def play(name, member):
    if earlier := SCENARIOS[name].get("after"):
        play(earlier, member)
    for step in SCENARIOS[name]["steps"]:
        now, had_ended = step["at"], member.phase == "ended"
        match step["event"]:
            case "response":
                assigned = set(step["assigned"]) if "assigned" in step else None
                member.on_response(now, step["epoch"], 1_000, 10_000, assigned)
            case "no_response":
                member.on_no_response(now, step["backoff"])
            case "rejected":
                member.on_rejected(now, step["reason"], step["backoff"])
            case "released":
                member.on_released(now, set(step["partitions"]))
            case "absent":
                member.on_leave(now, "idle")
            case event if event != "time":
                getattr(member, f"on_{event}")(now)
        effects, member.changes = [{kind: sorted(it)} for kind, it in member.changes], []
        if sent := member.poll(now):
            owned = sent.owned is not None and sorted(sent.owned)
            fields = {
                "epoch": sent.epoch,
                "owned": owned,
                "subscription": sent.has_subscription,
                "leave": sent.is_leaving,
            }
            effects.append({"send": {name: it for name, it in fields.items() if it is not False}})
        if member.phase == "ended" and not had_ended:
            effects.append({"ended": "rejected" if member.is_rejected else "left"})
        assert effects == step["effects"], step
        assert all(getattr(member, it) == step[it] for it in step.keys() & {"lease", "deadline"})


@pytest.mark.parametrize("name", SCENARIOS)
@pytest.mark.quick
def test_membership(name):
    play(name, Membership())


@pytest.mark.quick
def test_records_equal_those_of_librdkafka(node, client, topic):
    client.create_partitions(topic, 7)
    headers = [("a", b"1"), ("a", None), ("é", b"")]
    records = [(bytes(range(250 - n, 250)), [None, b"", b"\xff"][n % 3]) for n in range(30)]
    theirs = confluent_kafka.Producer(
        {"bootstrap.servers": node.kafka, "partitioner": "murmur2", "enable.idempotence": True}
    )
    with client.producer() as ours:
        for key, value in records:
            ours.send(topic, value, key=key, headers=headers, timestamp_ms=1_700_000_000_000)
            theirs.produce(topic, value, key, headers=headers, timestamp=1_700_000_000_000)
    assert theirs.flush(TIMEOUT) == 0
    found = sorted(
        (it.key, it.value, it.partition, it.timestamp_ms, it.headers)
        for it in islice(client.consumer(topic), 60)
    )
    assert found[::2] == found[1::2] and found[0][4] == headers
    assert [it[:2] for it in found[::2]] == sorted(records)


@pytest.mark.quick
def test_no_failed_write_goes_unnoticed(client, topic):
    producer = client.producer(linger=TIMEOUT)
    deliveries = [producer.send(topic, bytes(size)) for size in (600, 600, 2_000, 600)]
    client.alter_topic(topic, {"max.message.bytes": 1_000})
    with pytest.raises(ottla.RecordTooLargeError) as raised:
        producer.flush()
    assert not raised.value.indefinite and not raised.value.retriable
    assert [deliveries[it].result().offset for it in (0, 1, 3)] == [0, 1, 2]
    for kind, arguments in [
        (ottla.RecordTooLargeError, (topic, bytes(2_000))),
        (ottla.NotFoundError, ("missing", "")),
        (TypeError, (topic, 1)),
    ]:
        with pytest.raises(kind):
            client.send(*arguments)
    producer.close()
    with pytest.raises(ottla.ClosedError):
        producer.send(topic, "late")


def test_a_full_buffer_blocks_and_a_timeout_is_indefinite(node, client, topic):
    producer = client.producer(buffer_bytes=1, delivery_timeout=5)
    producer.send(topic, "first").result()
    with node.freeze(1):
        abandoned = producer.send(topic, "abandoned")
        last = producer.send(topic, "last")
        assert abandoned.done()
    with pytest.raises(ottla.DeadlineExceededError) as raised:
        abandoned.result()
    assert raised.value.indefinite
    assert texts(client.consumer(topic), last.result().offset + 1)[-1] == "last"


@pytest.mark.quick
def test_only_processed_records_are_committed(client, topic):
    for text in "abcd":
        client.send(topic, text)
    with pytest.raises(ZeroDivisionError), client.consumer(topic, group=topic) as consumer:
        assert texts(consumer, 2) == ["a", "b"]
        raise ZeroDivisionError
    with contextlib.closing(client.consumer(topic, group=topic)) as consumer:
        assert consumer.poll()[0].text() == "b"
    with client.consumer(topic, group=topic) as consumer:
        assert texts(consumer, 2) == ["b", "c"]
    with client.consumer(topic, group=topic, auto_commit=False) as consumer:
        assert texts(consumer, 1) == ["c"]
        consumer.commit()
        assert texts(consumer, 1) == ["d"]
    assert texts(client.consumer(topic, group=topic), 1) == ["d"]


@pytest.mark.quick
def test_an_interrupted_record_is_delivered_again(client, topic):
    for text in "abc":
        client.send(topic, text)
    with client.consumer(topic, group=topic) as consumer:
        assert texts(consumer, 2) == ["a", "b"]
        assert texts(consumer, 2) == ["b", "c"]
        assert [it.text() for it in consumer.poll()] == ["c"]
        for _ in range(2):
            consumer.seek(topic, 0, 0)
            assert texts(consumer, 2) == ["a", "b"]


@pytest.mark.quick
def test_deleted_records_are_skipped_only_on_request(node, client, topic):
    client.send(topic, "a")
    with client.consumer(topic, group=topic) as consumer:
        consumer.poll()
        consumer.commit()
    latest = client.consumer(topic, start="latest")
    assert latest.poll(0) == []
    for text in "bc":
        client.send(topic, text)
    assert texts(latest, 2) == ["b", "c"]
    run(node.binary, "topic", "delete-records", topic, "--partition=0", "--before=2", env=node.env)
    with client.consumer(topic, group=topic, auto_commit=False) as consumer:
        with pytest.raises(ottla.OffsetOutOfRangeError) as raised:
            consumer.poll()
        consumer.seek(topic, 0, int(raised.value.metadata["log_start_offset"]))
        assert texts(consumer, 1) == ["c"]
    assert texts(client.consumer(topic, group=topic, skip_deleted=True), 1) == ["c"]


@pytest.mark.quick
def test_an_abort_rewinds_and_a_successor_fences(client, topic):
    target = f"{topic}-copy"
    client.create_topic(target, partitions=1)
    for text in "ab":
        client.send(topic, text)
    consumer = client.consumer(topic, group=topic, auto_commit=False)
    producer = client.producer(transactional_id=topic)
    with pytest.raises(ZeroDivisionError), producer.transaction(consumer):
        producer.send(target, *texts(consumer, 1)).result()
        raise ZeroDivisionError
    for _ in range(2):
        with producer.transaction(consumer):
            producer.send(target, *texts(consumer, 1))
    with pytest.raises(RuntimeError, match="only within"):
        producer.send(target, "outside")
    with pytest.raises(ottla.FencedError), producer.transaction():
        producer.send(target, "zombie").result()
        with client.producer(transactional_id=topic) as successor, successor.transaction():
            successor.send(target, "c")
    assert texts(client.consumer(target), 3) == ["a", "b", "c"]


def test_a_transaction_fails_once_its_partitions_are_lost(client, topic):
    client.send(topic, "a")
    consumer = client.consumer(topic, group=topic, auto_commit=False, max_poll_interval=2)
    producer = client.producer(transactional_id=topic)
    with pytest.raises(ottla.PartitionsLostError), producer.transaction(consumer):
        assert texts(consumer, 1) == ["a"]
        wait_until("the member to leave", lambda: consumer.assignment, [])
    assert texts(consumer, 1) == ["a"]


@pytest.mark.quick
def test_a_cancelled_poll_loses_nothing(node, topic):
    async def main():
        async with ottla.AsyncClient(node.bootstrap) as client:
            consumer = client.consumer(topic, group=topic)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(consumer.poll(), 0.1)
            producer = client.producer(transactional_id=topic)
            async with producer.transaction():
                delivery = await producer.send(topic, "a")
            assert await delivery == (topic, 0, 0)
            assert (await anext(aiter(consumer))).text() == "a"

    asyncio.run(main())


@pytest.mark.quick
def test_an_invalid_record_fails_no_other(client, topic):
    client.alter_topic(topic, {"cleanup.policy": "compact"})
    with pytest.raises(ottla.InvalidRequestError), client.producer(linger=TIMEOUT) as producer:
        deliveries = [producer.send(topic, "", key=key) for key in ("a", None, "b")]
    assert [it.result().offset for it in deliveries[::2]] == [0, 1]


@pytest.mark.quick
def test_an_interrupted_send_does_not_block_a_flush(client, topic):
    producer = client.producer()
    producer.send(topic, "a").result()
    with (
        mock.patch.object(client._core.cluster.runtime, "soon", side_effect=KeyboardInterrupt),
        pytest.raises(KeyboardInterrupt),
    ):
        producer.send(topic, "b")
    last = producer.send(topic, "c")
    producer.flush()
    assert last.result().offset == 2
