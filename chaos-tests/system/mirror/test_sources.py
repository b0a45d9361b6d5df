"""Old releases of Kafka, several brokers and quotas."""

from contextlib import closing

import pytest
from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    TopicPartition,
)
from confluent_kafka.admin import NewTopic

from system.harness import old_kafka
from system.harness.kafka import Kafka
from system.harness.wait import TIMEOUT, wait_until

from .checks import assert_rejected, mirror_health, wait_for_copy
from .clients import Client

pytestmark = pytest.mark.mirror

CODECS = ["none", "gzip", "snappy", "lz4"]


def write(client, topic, values, codec="none"):
    client.write(topic, values, {"enable.idempotence": False, "compression.type": codec})


def contents(client, topic):
    """Format 0 has no timestamp, which librdkafka reports as 0, and format 2 stores as -1."""
    records = client.read(topic)
    return [it._replace(timestamp_type="", timestamp=max(0, int(it.timestamp))) for it in records]


def commit(client, offset):
    request = ConsumerGroupTopicPartitions("g", [TopicPartition("plain", 0, offset)])
    client.admin.alter_consumer_group_offsets([request], request_timeout=TIMEOUT)["g"].result()


def committed(client):
    futures = client.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("g")])
    return [it.offset for it in futures["g"].result().topic_partitions]


def wait_for_coordinator(kafka):
    """Kafka creates its offsets topic on first use. A consumer waits for that, but librdkafka's
    admin client stops retrying after half a second."""

    def is_ready():
        try:
            return consumer.committed([TopicPartition("plain", 0)], TIMEOUT)
        except KafkaException as error:
            # One broker can name the coordinator before that has learned of its new partition.
            if error.args[0].code() != KafkaError.NOT_COORDINATOR:
                raise
            return False

    with closing(Consumer(kafka.settings | {"group.id": "g"})) as consumer:
        wait_until("Kafka's group coordinator", is_ready)


def create(client, name):
    futures = client.admin.create_topics([NewTopic(name, 1, 1)])
    return futures[name].exception() is None


@pytest.mark.parametrize("version", ["2.0.1", "2.8.2", "3.9.1"])
def test_migration_and_rollback(version, cluster, stack, tmp_path):
    source = Client(old_kafka.start(stack, tmp_path / "kafka", version))
    target, cli = Client(cluster.kafka), cluster.cli
    topics = {"plain": {}, "recreated": {}}
    if version < "3":
        topics |= {f"v{it}": {"message.format.version": it} for it in ["0.9.0", "0.10.2"]}
    for name, config in topics.items():
        source.create_topic(name, config=config, replicas=1)
        for codec in CODECS:
            write(source, name, [codec * 99, None, "", codec * 98], codec)
    source.create_topic("__canary", replicas=1)
    wait_for_coordinator(source)
    commit(source, 3)
    cli("mirror", "check", "--source", source.bootstrap)
    cli("mirror", "create", "old", "--source", source.bootstrap)
    wait_for_copy(source, target)
    assert "__canary" not in target.admin.list_topics(timeout=TIMEOUT).topics

    # The pause also makes every node validate its position on a new connection.
    cli("mirror", "pause", "old")
    source.admin.delete_topics(["recreated"], operation_timeout=60)["recreated"].result()
    wait_until("the deletion has finished", lambda: create(source, "recreated"))
    for name in topics:
        write(source, name, ["later"] * 30)
    cli("mirror", "resume", "old")
    wait_until("the mirror's state", lambda: mirror_health(cli, "old")[0], "stopped")
    assert_rejected(cli, "mirror", "promote", "old", cause="recreated")
    cli("mirror", "verify", "old", status=1)
    cli("topic", "delete", "recreated")
    wait_for_copy(source, target)
    wait_until("the mirror's health", lambda: mirror_health(cli, "old"), ("copying", []))
    assert cli.json("mirror", "verify", "old")["equal_records"] == 46 * len(topics) - 16
    cli("mirror", "promote", "old")
    for name in topics:
        assert contents(target, name) == contents(source, name)
    assert committed(target) == [3]

    target.write("plain", ["new", "newer"])
    commit(target, 47)
    cli("mirror", "rollback", "old")
    assert (source.read("plain"), committed(source)) == (target.read("plain"), [47])


def test_a_quota_at_the_source_is_no_failure(cluster, stack, tmp_path):
    quota = "quota.consumer.default=102400"
    source = Client(old_kafka.start(stack, tmp_path / "kafka", "2.8.2", quota))
    source.create_topic("plain")
    source.write("plain", ["x" * 100_000] * 40)
    cluster.cli("mirror", "create", "old", "--source", source.bootstrap)
    target, seen = Client(cluster.kafka), set()

    def progress():
        seen.update(mirror_health(cluster.cli, "old")[1])
        seen.update(cluster.cli.json("mirror", "describe", "old")["warnings"])
        return target.ranges()

    wait_until("the copy", progress, source.ranges())
    assert any("throttled" in it for it in seen), seen
    assert not any("timed out" in it for it in seen), seen


def test_three_brokers_of_which_one_is_lost(cluster, stack, tmp_path):
    overrides = "offsets.topic.num.partitions=3\nmin.insync.replicas=2\n"
    kafka = stack.enter_context(Kafka(tmp_path / "kafka", 3, overrides=overrides))
    source, target = Client(kafka.bootstrap), Client(cluster.kafka)
    source.create_topic("plain", 6, replicas=3)
    wait_for_coordinator(source)
    cluster.cli("mirror", "create", "old", "--source", source.bootstrap)
    producer = source.producer()
    for number in range(6_000):
        producer.produce("plain", str(number), partition=number % 6)
        if number == 2_000:
            assert producer.flush(TIMEOUT) == 0
            commit(source, 1)
            wait_for_copy(source, target)
        elif number == 4_000:
            kafka.processes[0].kill()
    assert producer.flush(TIMEOUT) == 0
    commit(source, 900)
    wait_for_copy(source, target)
    # The mirror reports the dead broker until its next cycle, which can follow the last record.
    wait_until("the mirror's health", lambda: mirror_health(cluster.cli, "old"), ("copying", []))
    assert cluster.cli.json("mirror", "verify", "old")["equal_records"] == 6_000
    cluster.cli("mirror", "promote", "old")
    assert (target.read("plain"), committed(target)) == (source.read("plain"), [900])
