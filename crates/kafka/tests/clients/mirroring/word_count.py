"""A Kafka Streams application with `exactly_once_v2` moves to Ottla, and counts each word once."""

import collections
import signal

import streams

from .clients import Client
from .harness import wait_for, wait_for_copy
from .topics import flush

MIRROR = "old-kafka"

# The number of sentences that are written by the end of each phase.
COUNTED, IN_FLIGHT, UNREAD, ALL = 1_000, 1_250, 1_500, 2_500

# Streams deletes repartition records right after it has processed them, which may overtake the mirror.
ON_KAFKA = ["replication.factor=1", "repartition.purge.interval.ms=100"]


def run(harness):
    streams.install()
    kafka = Client(f"127.0.0.1:{harness.kafka().port}")
    for topic in ["sentences", "counts"]:
        kafka.create_topic(topic, streams.PARTITIONS)
    cluster = harness.cluster("ottla")
    cli, ottla = cluster.cli, cluster.client
    cli.run("mirror", "create", MIRROR, "--source", kafka.bootstrap)

    instance = start(harness, "on-kafka", kafka, *ON_KAFKA)
    write(kafka, 0, COUNTED)
    wait_for_counts(kafka, COUNTED)
    write(kafka, COUNTED, IN_FLIGHT)
    instance.end(signal.SIGTERM)
    write(kafka, IN_FLIGHT, UNREAD)
    wait_for_copy(kafka, ottla)
    cli.run("mirror", "promote", MIRROR)

    # Its state directory is empty, so it restores the counts from the mirrored changelog.
    start(harness, "on-ottla", ottla)
    write(ottla, UNREAD, ALL)
    wait_for_counts(ottla, ALL)


def start(harness, name, client, *settings):
    instance = streams.Instance(name, client.bootstrap, harness.directory, *settings)
    harness.callback(instance.end, signal.SIGKILL)
    return instance


def write(client, first, end):
    producer = client.producer()
    for number in range(first, end):
        producer.produce("sentences", " ".join(streams.sentence(number)), str(number))
    flush(producer)


def wait_for_counts(client, sentences):
    """A word that was written three times must have the counts 1, 2 and 3, each once."""
    written = collections.Counter(word for n in range(sentences) for word in streams.sentence(n))

    def totals():
        last = collections.Counter()
        for message in client.messages("counts"):
            word, count = message.key().decode(), int(message.value())
            assert count == last[word] + 1, f"{word}: the count {count} follows {last[word]}"
            last[word] = count
        return last

    wait_for("the counts", totals, written)
