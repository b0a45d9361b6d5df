"""Kafka and its mirror have the same records and group offsets, although both are killed."""

import itertools

import pytest
from confluent_kafka.admin import NewPartitions

from system.harness.java import jars
from system.harness.kafka import BROKER, Kafka
from system.harness.loop import Loop
from system.harness.wait import TIMEOUT, wait_until
from system.kafka.beside import batches
from system.kafka.beside.peer import Connection
from system.kafka.beside.protocol import Protocol
from system.kafka.beside.topic_ids import TopicIds

from .checks import assert_rejected, mirror_health, wait_for_copy
from .clients import Client, Java, digest
from .topics import CODECS, COMPACTED, TOPICS, fill

pytestmark = pytest.mark.mirror

MIRROR = "old-kafka"

# A killed Kafka forgets the log start offsets since its last checkpoint.
OVERRIDES = """
log.initial.task.delay.ms=200
log.flush.start.offset.checkpoint.interval.ms=200
log.cleaner.backoff.ms=200
log.cleaner.dedupe.buffer.size=4194304
"""

# The processes that are killed in each step: Kafka's broker, or a node.
KILLS = [[1], ["kafka"], [2], ["kafka", 3]]

# Higher than any epoch on Ottla. A Java consumer that finds it in a commit waits for that epoch.
LEADER_EPOCH = 57


def test_records_and_offsets_are_copied_through_kills(cluster, stack, tmp_path):
    java = stack.enter_context(Java(tmp_path))
    broker = stack.enter_context(Kafka(tmp_path / "kafka", overrides=OVERRIDES))
    cli, kafka, ottla = cluster.cli, Client(broker.bootstrap), Client(cluster.kafka)
    writer, opener = fill(kafka)

    check = cli.json("mirror", "create", MIRROR, "--source", kafka.bootstrap)
    assert sorted(topic["name"] for topic in check["topics"]) == sorted(TOPICS), check
    assert not check["problems"], check
    copy_through_kills(stack, broker, cluster, kafka, ottla, writer)
    end_the_open_transaction(cli, ottla, opener)
    wait_for_copy(kafka, ottla)
    wait_until("the mirror's health", lambda: mirror_health(cli, MIRROR), ("copying", []))

    compare_records(java, kafka, ottla)
    compare_batches(kafka, ottla)
    for offset in [5, 12]:
        follow_groups(java, kafka, ottla, offset)
    assert ottla.is_read_only("jobs"), "a mirrored topic accepts writes"

    ranges = kafka.ranges()
    promoted = cli.json("mirror", "promote", MIRROR)
    assert sorted(topic["name"] for topic in promoted["topics"]) == sorted(TOPICS), promoted
    write_after_promotion(java, ottla, ranges)
    for command, group in [("consume", "readers"), ("acquire", "workers")]:
        offsets = java.call(command, ottla, "jobs", group)
        assert offsets[0] == "12", f"{group} should continue at offset 12: {offsets}"


def copy_through_kills(stack, broker, cluster, kafka, ottla, writer):
    def ends(client):
        return {key: end for key, (_, end) in client.ranges().items() if key[0] != "open"}

    def wait_for_progress():
        wait_until("Kafka's availability", lambda: bool(ends(kafka)), True)
        wanted = ends(kafka)

        def behind():
            writing.check()
            found = ends(ottla)
            return [key for key, end in wanted.items() if found.get(key, -1) < end]

        wait_until("the partitions that are behind", behind, [])

    writing = Loop(writer.round, interval=0.1)
    stack.callback(writing.stopped.set)
    # The first kill then interrupts the copy of the backlog.
    wait_until("the first mirrored topic", lambda: bool(ends(ottla)), True)
    for victims in KILLS:
        for victim in victims:
            if victim == "kafka":
                broker.kill()
                broker.start()
            else:
                cluster.restart(victim)
        broker.wait_ready()
        rounds = writer.rounds + 3
        wait_until("writes", lambda n=rounds: writing.check() or writer.rounds >= n, True)
        wait_for_progress()
    writing.stop()
    kafka.admin.create_partitions([NewPartitions("transactions", 4)])["transactions"].result()
    writer.transact(commits=True)


def end_the_open_transaction(cli, ottla, opener):
    """An open transaction is not copied and blocks the promotion, until it commits."""

    def values():
        return [message.value() for message in ottla.messages("open", "read_uncommitted")]

    wait_until("the records before the open transaction", values, [b"committed"])
    assert_rejected(cli, "mirror", "promote", MIRROR, "--topic", "open", cause="open transaction")
    opener.commit_transaction(TIMEOUT)
    expected = [b"committed", b"undecided", b"behind the open transaction"]
    wait_until("the records after the commit", values, expected)


def compare_records(java, kafka, ottla):
    """Each reader must also reach the end, which is a placeholder in the transactional topics."""
    for topic in TOPICS:
        # Each side compacts at its own pace.
        state = final_state if topic in COMPACTED else list
        expected = state(kafka.read(topic))
        assert bool(expected) == (topic != "emptied"), f"{topic} has {len(expected)} records"
        readers = {
            "Java from Kafka": java.read(kafka, topic),
            "Java from Ottla": java.read(ottla, topic),
            "librdkafka from Ottla": ottla.read(topic),
            "librdkafka from Ottla, uncommitted": ottla.read(topic, "read_uncommitted"),
        }
        for reader, records in readers.items():
            for theirs, ours in itertools.zip_longest(expected, state(records)):
                assert theirs == ours, f"{topic}: {reader}: expected {theirs}, found {ours}"


def final_state(records):
    """The last record of each key, tombstones included."""
    return sorted({(record.partition, record.key): record for record in records}.values())


def compare_batches(kafka, ottla):
    """Compressed records are copied as they are."""
    protocol = Protocol(next(jars(*BROKER).glob("kafka-clients-*.jar")))

    def first_batches(client, topic):
        cluster = client.admin.list_topics(topic, TIMEOUT)
        leader = cluster.brokers[cluster.topics[topic].partitions[0].leader]
        topics = [{"Topic": topic, "Partitions": [{"PartitionMaxBytes": 1 << 16}]}]
        connection = Connection(protocol, leader.port, None, TopicIds())
        response = connection.call("Fetch", 11, Topics=topics)
        connection.close()
        found = batches.seen(response["Responses"][0]["Partitions"][0]["Records"])
        return [(one["base_offset"], one["attributes"], one["records"]) for one in found[:3]]

    for number, codec in enumerate(CODECS):
        theirs, ours = (first_batches(client, f"codec-{codec}") for client in [kafka, ottla])
        assert number in [attributes for _, attributes, _ in theirs], f"no {codec} batch in Kafka"
        assert theirs == ours, f"the {codec} batches differ: {theirs}, {ours}"


def follow_groups(java, kafka, ottla, offset):
    java.call("commit", kafka, "jobs", "readers", offset, LEADER_EPOCH, "note")
    java.call("set_share_start", kafka, "jobs", "workers", offset)
    wait_until(
        "the group's offset",
        lambda: java.call("committed", ottla, "jobs", "readers"),
        [str(offset), "note"],
    )
    wait_until(
        "the share group's start offset",
        lambda: java.call("share_start", ottla, "jobs", "workers"),
        [str(offset)],
    )


def write_after_promotion(java, ottla, ranges):
    """Both clusters count producer ids from 0, so a write could be dropped as a duplicate."""
    values = ["first", "second", "third"]
    for topic in ["jobs", "emptied", "ends-aborted", *(f"codec-{codec}" for codec in CODECS)]:
        end = ranges[topic, 0][1]
        offsets = ottla.write(topic, values) + java.call("write", ottla, topic, *values)
        assert list(map(int, offsets)) == list(range(end, end + 6)), f"{topic}: {offsets}, {end}"
        found = [record.value for record in ottla.read(topic) if int(record.offset) >= end]
        assert found == [digest(value.encode()) for value in values * 2], f"{topic}: {found}"
