"""Makes the calls that it reads from stdin with librdkafka. See clients.py."""

import concurrent.futures
import os
import sys
import threading

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

HANDLES = {}
OUTPUT = threading.Lock()

# Seconds for sending offsets: the default transaction timeout.
TIMEOUT = 60


class ProducerHandle:
    def __init__(self, settings):
        self.producer = Producer(settings)
        self.init = self.producer.init_transactions
        self.begin = self.producer.begin_transaction
        self.commit = self.producer.commit_transaction
        self.abort = self.producer.abort_transaction

    def send(self, topic, *records):
        errors = []
        for record in records:
            partition, value = record.split(":")
            self.producer.produce(
                topic, value, "key", int(partition), lambda error, _: errors.append(error)
            )
        self.producer.flush()
        for error in filter(None, errors):
            raise KafkaException(error)

    def send_offsets(self, consumer, *pairs):
        source = HANDLES[consumer]
        # The call ignores its own timeout (https://github.com/confluentinc/librdkafka/issues/5456).
        call = concurrent.futures.ThreadPoolExecutor(1).submit(
            self.producer.send_offsets_to_transaction, source.offsets(pairs), source.metadata
        )
        try:
            call.result(TIMEOUT)
        except concurrent.futures.TimeoutError:
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT)) from None

    def close(self):
        self.producer.purge()


class ConsumerHandle:
    def __init__(self, settings):
        self.consumer = Consumer(settings)
        self.close = self.consumer.close
        self.events, self.batch = [], []

    def subscribe(self, topic):
        def revoked(*_):
            self.events.append("revoked")
            # The next owner reads these records again.
            self.batch.clear()

        self.topic = topic
        self.consumer.subscribe([topic], lambda *_: self.events.append("assigned"), revoked)

    def poll(self):
        self.batch = []
        while (record := self.consumer.poll(0 if self.batch else 0.5)) is not None:
            if record.error():
                raise KafkaException(record.error())
            self.batch.append(f"{record.partition()}:{record.offset()}:{record.value().decode()}")
        return self.batch

    def save_metadata(self):
        self.metadata = self.consumer.consumer_group_metadata()

    def seek(self, *pairs):
        for offset in self.offsets(pairs):
            self.consumer.seek(offset)

    def commit(self, *pairs):
        for result in self.consumer.commit(offsets=self.offsets(pairs), asynchronous=False):
            if result.error:
                raise KafkaException(result.error)

    def assignment(self):
        return [one.partition for one in self.consumer.assignment()]

    def rebalances(self):
        return self.events

    def offsets(self, pairs):
        return [TopicPartition(self.topic, *map(int, pair.split(":"))) for pair in pairs]


def respond(name, method, *arguments):
    response = ["error", "DriverError", "see the log"]
    try:
        if kind := {"producer": ProducerHandle, "consumer": ConsumerHandle}.get(method):
            HANDLES[name] = kind(dict(pair.split("=") for pair in arguments))
            response = ["ok"]
        else:
            response = ["ok", *(getattr(HANDLES[name], method)(*arguments) or [])]
    except (KafkaException, SystemError) as exception:
        # A fatal error during `flush` comes wrapped in a SystemError.
        while not isinstance(exception, KafkaException):
            exception = exception.__cause__
        [error] = exception.args
        response = ["retriable" if error.retriable() else "error", error.name(), error.str()]
    finally:
        with OUTPUT:
            print(name, *response, flush=True)


if __name__ == "__main__":
    for line in sys.stdin:
        threading.Thread(target=respond, args=line.split()).start()
    # Without waiting for calls in flight.
    os._exit(0)
