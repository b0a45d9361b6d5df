"""A Kafka Streams application with `exactly_once_v2` moves to Ottla, and counts each word once."""

import collections

import pytest

from system.harness.kafka import Kafka
from system.harness.wait import TIMEOUT, wait_until
from system.kafka.word_count import PARTITIONS, sentence, start

from .checks import wait_for_copy
from .clients import Client
from .topics import flush

pytestmark = pytest.mark.mirror

MIRROR = "old-kafka"

# The number of sentences that are written by the end of each phase.
COUNTED, IN_FLIGHT, UNREAD, ALL = 1_000, 1_250, 1_500, 2_500

# Streams deletes repartition records right after it has processed them, which may overtake the mirror.
ON_KAFKA = ["replication.factor=1", "repartition.purge.interval.ms=100"]


def test_a_streams_application_moves(cluster, stack, tmp_path):
    kafka = Client(stack.enter_context(Kafka(tmp_path / "kafka")).bootstrap)
    for topic in ["sentences", "counts"]:
        kafka.create_topic(topic, PARTITIONS)
    cli, ottla = cluster.cli, Client(cluster.kafka)
    cli("mirror", "create", MIRROR, "--source", kafka.bootstrap)

    instance = stack.enter_context(start(kafka.bootstrap, tmp_path / "on-kafka", *ON_KAFKA))
    write(kafka, 0, COUNTED)
    wait_for_counts(kafka, COUNTED)
    write(kafka, COUNTED, IN_FLIGHT)
    instance.terminate()
    instance.wait(TIMEOUT)
    write(kafka, IN_FLIGHT, UNREAD)
    wait_for_copy(kafka, ottla)
    cli("mirror", "promote", MIRROR)

    # Its state directory is empty, so it restores the counts from the mirrored changelog.
    stack.enter_context(start(ottla.bootstrap, tmp_path / "on-ottla"))
    write(ottla, UNREAD, ALL)
    wait_for_counts(ottla, ALL)


def write(client, first, end):
    producer = client.producer()
    for number in range(first, end):
        producer.produce("sentences", " ".join(sentence(number)), str(number))
    flush(producer)


def wait_for_counts(client, sentences):
    """A word that was written three times must have the counts 1, 2 and 3, each once."""
    written = collections.Counter(word for n in range(sentences) for word in sentence(n))

    def totals():
        last = collections.Counter()
        for message in client.messages("counts"):
            word, count = message.key().decode(), int(message.value())
            assert count == last[word] + 1, f"{word}: the count {count} follows {last[word]}"
            last[word] = count
        return last

    wait_until("the counts", totals, written)
