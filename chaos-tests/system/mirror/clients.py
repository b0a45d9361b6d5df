"""librdkafka and the Java client. Both return records in the same form."""

import collections
import contextlib
import hashlib
import pathlib
import time

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from system.harness.java import SMALL_JVM, jars
from system.harness.kafka import ADMIN, BROKER
from system.harness.process import LineProcess
from system.harness.wait import TIMEOUT

# Seconds for a request that the caller repeats.
ATTEMPT = 5

# All fields are text. Keys and headers are hexadecimal, values are hashed, and null is `-`.
Record = collections.namedtuple(
    "Record", "partition offset timestamp_type timestamp key value headers"
)


def hexadecimal(data):
    return "-" if data is None else f"x{data.hex()}"


def digest(value):
    return hexadecimal(None if value is None else hashlib.sha256(value).digest())


def to_record(message):
    kind, timestamp = message.timestamp()
    headers = [f"{name}={hexadecimal(value)};" for name, value in message.headers() or []]
    # Java numbers the timestamp types from 0.
    numbers = map(str, [message.partition(), message.offset(), kind - 1, timestamp])
    key, value = hexadecimal(message.key()), digest(message.value())
    return Record(*numbers, key, value, f"[{''.join(headers)}]")


def in_order(records):
    return sorted(records, key=lambda record: int(record.partition))


def admin_login(password):
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-256",
        "sasl.username": ADMIN,
        "sasl.password": password,
    }


class Client:
    """librdkafka, connected to one cluster."""

    def __init__(self, bootstrap, settings=None):
        self.bootstrap = bootstrap
        self.settings = {
            "bootstrap.servers": bootstrap,
            # A topic that a client created would block the mirrored one.
            "allow.auto.create.topics": False,
            "reconnect.backoff.max.ms": 500,
            # Connection errors are expected.
            "log_level": 2,
        } | (settings or {})
        self.admin = AdminClient(self.settings)

    def create_topic(self, name, partitions=1, config=None, replicas=-1):
        topic = NewTopic(name, partitions, replicas, config=config or {})
        self.admin.create_topics([topic], request_timeout=TIMEOUT)[name].result()

    def producer(self, settings=None):
        return Producer(self.settings | {"enable.idempotence": True} | (settings or {}))

    def write(self, topic, values, settings=None):
        """Writes to partition 0 with a new producer, and returns the offsets."""
        producer, results = self.producer(settings), []
        for value in values:
            producer.produce(topic, value, partition=0, on_delivery=lambda *it: results.append(it))
        assert producer.flush(TIMEOUT) == 0, f"writes to {topic} time out"
        for error, _ in results:
            if error:
                raise KafkaException(error)
        return [message.offset() for _, message in results]

    def is_read_only(self, topic):
        """Tries a write. It takes no producer id, so a later producer gets the first one."""
        try:
            self.write(topic, [b"probe"], {"enable.idempotence": False})
        except KafkaException as error:
            if error.args[0].code() != KafkaError.INVALID_REQUEST:
                raise
            return True
        return False

    def ranges(self):
        """The start and the high watermark by topic and partition. Empty during an outage."""
        try:
            topics = self.admin.list_topics(timeout=ATTEMPT).topics
            names = [name for name in topics if not name.startswith("__")]
            keys = [(name, index) for name in names for index in topics[name].partitions]
            starts = self.offsets(keys, OffsetSpec.earliest()) if keys else {}
            ends = self.offsets(keys, OffsetSpec.latest()) if keys else {}
        except KafkaException:
            return {}
        return {key: (starts[key], ends[key]) for key in keys}

    def offsets(self, keys, spec):
        request = {TopicPartition(*key): spec for key in keys}
        futures = self.admin.list_offsets(request, request_timeout=ATTEMPT)
        return {(it.topic, it.partition): future.result().offset for it, future in futures.items()}

    def messages(self, topic, isolation="read_committed"):
        """Reads until the consumer reports the end of each partition."""
        settings = {
            "group.id": "reader",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "error",
            "check.crcs": True,
            "isolation.level": isolation,
            "fetch.wait.max.ms": 20,
        }
        with contextlib.closing(Consumer(self.settings | settings)) as consumer:
            unfinished = set(consumer.list_topics(topic, TIMEOUT).topics[topic].partitions)
            assert unfinished, f"{topic} does not exist"
            consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in unfinished])
            deadline, messages = time.monotonic() + TIMEOUT, []
            while unfinished:
                assert time.monotonic() < deadline, f"librdkafka does not reach the end of {topic}"
                if (message := consumer.poll(0.2)) is None:
                    continue
                if not message.error():
                    messages.append(message)
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(message.partition())
                else:
                    raise KafkaException(message.error())
            return messages

    def read(self, topic, isolation="read_committed"):
        return in_order(map(to_record, self.messages(topic, isolation)))


class Java(LineProcess):
    """One JVM that runs the commands of Commands.java."""

    def __init__(self, directory):
        program = pathlib.Path(__file__).with_name("Commands.java")
        command = ["java", *SMALL_JVM, "-cp", f"{jars(*BROKER)}/*", program]
        super().__init__(command, directory / "java.log")

    def call(self, command, client, *arguments):
        self.send([" ".join(map(str, [command, client.bootstrap, *arguments]))])
        status, *results = self.next().split()
        assert status == "ok", f"Java: {command} {arguments}: {status} {' '.join(results)}"
        return results

    def read(self, client, topic):
        return in_order(Record(*one.split(",")) for one in self.call("read", client, topic))
