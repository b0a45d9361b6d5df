"""The source's topics in test_records.py: one for each kind of log that Kafka can have."""

import itertools
import random
import time

from confluent_kafka import KafkaException, TopicPartition

from system.harness.wait import TIMEOUT, wait_until

# In the order of their numbers in a batch's attributes.
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]

# The first is written without transactions, the second with them.
COMPACTED = ["compacted", "changelog"]

COMPACTION = {"cleanup.policy": "compact", "segment.ms": "500", "min.cleanable.dirty.ratio": "0.01"}
LARGE_BYTES = 10 * 1024 * 1024
KEYS = 23

# Partitions and options. `Writer` keeps writing to the first group.
TOPICS = {
    "transactions": (3, {}),
    "append-time": (1, {"message.timestamp.type": "LogAppendTime"}),
    **{name: (2, COMPACTION) for name in COMPACTED},
    **{f"codec-{codec}": (1, {}) for codec in CODECS},
} | {
    "ends-aborted": (1, {}),
    "open": (1, {}),
    "trimmed": (1, {}),
    "emptied": (1, {}),
    "large": (1, {"max.message.bytes": str(2 * LARGE_BYTES)}),
    "jobs": (1, {}),
}


def flush(producer):
    assert producer.flush(TIMEOUT) == 0, "writes to Kafka time out"


def transactional(kafka, name, settings=None):
    producer = kafka.producer({"transactional.id": name} | (settings or {}))
    producer.init_transactions(TIMEOUT)
    return producer


def begin(producer, topic, value):
    producer.begin_transaction()
    producer.produce(topic, value)
    flush(producer)


class Writer:
    """Writes in rounds. Outcomes are not tracked: Kafka's own log is the reference."""

    def __init__(self, kafka):
        self.kafka, self.numbers, self.rounds = kafka, itertools.count(), 0
        self.producers = {codec: kafka.producer({"compression.type": codec}) for codec in CODECS}
        self.transactional = None

    def write(self, producer, topic):
        for number in itertools.islice(self.numbers, 10):
            has_key = topic in COMPACTED or number % 5
            key = f"key-{number % KEYS}" if has_key else None
            value = {0: None, 1: b""}.get(number % 7, f"value-{number} ".encode() * 20)
            headers = [("n", str(number)), ("null", None), ("n", b"\0\xff")][: number % 4]
            # Not in the order of the offsets.
            timestamp = int(time.time() * 1000) - number % 3 * 100
            producer.produce(topic, value, key, headers=headers, timestamp=timestamp)

    def round(self):
        self.rounds += 1
        for codec, producer in self.producers.items():
            self.write(producer, f"codec-{codec}")
        self.write(self.producers["zstd"], "compacted")
        self.write(self.producers["lz4"], "append-time")
        for producer in self.producers.values():
            flush(producer)
        try:
            self.transact(commits=self.rounds % 3 != 0)
        except KafkaException:
            # The broker was killed. The next producer aborts this transaction.
            self.transactional = None

    def transact(self, commits):
        producer = self.transactional = self.transactional or transactional(self.kafka, "writer")
        producer.begin_transaction()
        self.write(producer, "transactions")
        self.write(producer, "changelog")
        flush(producer)
        (producer.commit_transaction if commits else producer.abort_transaction)(TIMEOUT)


def is_compacted(kafka, topic):
    """Whether the cleaner has removed the first value of a key and kept a tombstone."""
    records = kafka.read(topic)
    has_tombstone = any(record.key == f"x{b'deleted'.hex()}" for record in records)
    return has_tombstone and not any(record.offset == record.partition == "0" for record in records)


def fill(kafka):
    """Creates all topics. Returns the writer, and a producer with an open transaction."""
    for name, (partitions, config) in TOPICS.items():
        kafka.create_topic(name, partitions, config)
    producer = kafka.producer()
    for topic in COMPACTED:
        # One batch, of which compaction keeps only a part.
        for key, value in [("deleted", "old"), ("kept", "value"), ("deleted", None)]:
            producer.produce(topic, value, key, partition=0)
    flush(producer)

    # Batches of ten records. The log of `trimmed` starts inside the second one.
    for topic in ["trimmed", "emptied", "jobs"]:
        values = [f"value-{number}" for number in range(30)]
        kafka.write(topic, values, {"batch.num.messages": 10, "linger.ms": 1000})
    starts = [TopicPartition("trimmed", 0, 15), TopicPartition("emptied", 0, 30)]
    for future in kafka.admin.delete_records(starts).values():
        future.result()
    values = [b"before", random.Random(1).randbytes(LARGE_BYTES), b"after"]
    kafka.write("large", values, {"message.max.bytes": 2 * LARGE_BYTES})

    opener = transactional(kafka, "opener", {"transaction.timeout.ms": 900_000})
    for topic in ["ends-aborted", "open"]:
        begin(opener, topic, "committed")
        opener.commit_transaction(TIMEOUT)
    begin(opener, "ends-aborted", "aborted")
    opener.abort_transaction(TIMEOUT)
    begin(opener, "open", "undecided")
    kafka.write("open", ["behind the open transaction"])

    writer = Writer(kafka)

    def compact():
        # Only a write rolls the active segment.
        for _ in range(3):
            writer.round()
        return [topic for topic in COMPACTED if is_compacted(kafka, topic)]

    wait_until("the compacted topics", compact, COMPACTED)
    return writer, opener
