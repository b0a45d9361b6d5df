"""Most partitions and bytes: librdkafka writes Avro records, and a group verifies their order."""

import json
import struct
import time
from random import Random

from confluent_kafka import Consumer, Producer

from system.harness.loop import Loop
from system.harness.wait import TIMEOUT, wait_until

from . import topics

HEADER = struct.Struct(">xIQ")
PADDING = Random(0).randbytes(4096)
KEYS_PER_PARTITION = 3


class Bulk:
    def __init__(self, site, stack, topic, partitions, options, *, per_second):
        self.site, self.topic, self.partitions = site, topic, partitions
        topics.create(site.cli, topic, partitions, options)
        self.per_second, self.started = per_second, time.monotonic()
        self.sent, self.schema_id = 0, 0
        # Of each partition. Record n has offset n // partitions.
        self.read = [0] * partitions
        # When each record was sent, and the seconds until its acknowledgement.
        self.latencies = []
        self.producer = Producer(site.kafka | {"enable.idempotence": True})
        group = {"group.id": topic, "group.protocol": "consumer", "auto.offset.reset": "earliest"}
        self.consumer = Consumer(site.kafka | group)
        stack.callback(self.consumer.close)
        self.consumer.subscribe([topic])
        self.writer, self.reader = Loop(self.send), Loop(self.receive)
        stack.callback(self.reader.stop)
        stack.callback(self.writer.stop)

    def send(self):
        now = time.monotonic()
        if (wait := self.started + self.sent / self.per_second - now) > 0:
            self.producer.poll(max(wait, 0.001))
            return
        offset, partition = divmod(self.sent, self.partitions)

        def delivered(error, message):
            assert not error
            assert message.offset() in (offset, None)
            self.latencies.append((now, time.monotonic() - now))

        value = HEADER.pack(self.schema_id, self.sent) + PADDING
        # Sizes differ, or all partitions would fill their segments at the same time.
        key = str(offset % KEYS_PER_PARTITION).zfill(4 * partition)
        self.producer.produce(self.topic, value, key, partition, on_delivery=delivered)
        self.sent += 1

    def number(self, message):
        assert not message.error()
        _, number = HEADER.unpack_from(message.value())
        assert divmod(number, self.partitions) == (message.offset(), message.partition())
        assert message.value()[HEADER.size :] == PADDING
        return number

    def receive(self):
        for message in self.consumer.consume(1000, 0.5):
            offset, partition = divmod(self.number(message), self.partitions)
            assert offset <= self.read[partition], f"{self.topic}-{partition} skipped records"
            self.read[partition] = max(self.read[partition], offset + 1)

    def evolve_schema(self, version):
        data = {"type": "fixed", "name": "Data", "size": 8 + len(PADDING)}
        fields = [{"name": "data", "type": data}]
        fields += [{"name": f"added_{version}", "type": "null", "default": None}]
        file = self.site.directory / "bulk.avsc"
        file.write_text(json.dumps({"type": "record", "name": "Bulk", "fields": fields}))
        self.schema_id = topics.register(self.site.cli, self.topic, file)
        # Records in flight may have no schema.
        self.verify()
        topics.validate(self.site.cli, self.topic, "full")

    def verify(self):
        goal = self.sent

        def behind():
            self.writer.check()
            self.reader.check()
            return [p for p, count in enumerate(self.read) if count * self.partitions + p < goal]

        wait_until(f"unread partitions of {self.topic}", behind, [], interval=0.5)

    def finish(self):
        """Reads all that is stored, and returns how often the records were turned over."""
        self.writer.stop()
        assert self.producer.flush(TIMEOUT) == 0
        self.verify()
        config = {"group.id": f"{self.topic}.final", "auto.offset.reset": "earliest"}
        consumer, stored = Consumer(self.site.kafka | config), set()
        consumer.subscribe([self.topic])
        young = set(range(max(0, self.sent - topics.KEPT_SECONDS * self.per_second), self.sent))

        def missing():
            stored.update(map(self.number, consumer.consume(10_000, 1)))
            return len(young - stored)

        wait_until(f"missing records of {self.topic}", missing, 0)
        consumer.close()
        return self.sent / len(stored)
