"""A Kafka producer and consumer group that run throughout, and verify each other."""

import itertools
import threading
import time

from confluent_kafka import Consumer, Producer

from system.harness.wait import paced, wait_until

TOPIC, PARTITIONS = "orders", 10
RECORDS_PER_SECOND = 24


class Application:
    def __init__(self, config):
        self.config = config
        self.written, self.read, self.waits, self.errors = {}, {}, [], []
        self.deliveries, self.numbers = 0, itertools.count()
        self.pending, self.is_paused = set(), False

    def start(self):
        self.stopping = threading.Event()
        self.producer = Producer(self.config | {"enable.idempotence": True})
        self.threads = [threading.Thread(target=it) for it in (self.produce, self.consume)]
        for thread in self.threads:
            thread.start()

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    def produce(self):
        for number in paced(self.numbers, RECORDS_PER_SECOND):
            if self.stopping.is_set():
                self.producer.flush(10)
                return
            if not self.is_paused:
                self.send(number)
            self.producer.poll(0)

    def send(self, number):
        sent = time.monotonic()
        self.pending.add(number)

        def delivered(error, message):
            if error:
                self.errors.append(error)
            else:
                self.written[number] = message.partition(), message.offset()
                self.waits.append(time.monotonic() - sent)
            self.pending.remove(number)

        self.producer.produce(TOPIC, str(number), key=str(number), on_delivery=delivered)

    def consume(self):
        consumer = Consumer(self.config | {"group.id": "shop", "auto.offset.reset": "earliest"})
        consumer.subscribe([TOPIC])
        while not self.stopping.is_set():
            if (message := consumer.poll(0.1)) is not None and not message.error():
                position = message.partition(), message.offset()
                if self.read.setdefault(int(message.value()), position) != position:
                    self.errors.append(f"{message.value()} is also at {position}")
                self.deliveries += 1
        consumer.close()

    def verify(self):
        """Returns the longest wait of a write since the last call."""
        goal = len(self.written) + RECORDS_PER_SECOND
        wait_until("further writes", lambda: self.is_paused or len(self.written) > goal)
        sent = self.pending.copy()
        wait_until("all acknowledgements", lambda: sent & self.pending, set())
        written = self.written.copy()
        wait_until("the consumer", lambda: written.keys() - self.read.copy().keys(), set())
        for number, (partition, offset) in written.items():
            # librdkafka has no offset for a record that only a later response has acknowledged.
            assert offset is None or self.read[number] == (partition, offset)
        assert self.errors == []
        waits, self.waits = self.waits, []
        return max(waits, default=0)
