"""A producer and a group of each protocol, which keep running while nodes are replaced."""

from confluent_kafka import Consumer, Producer

from system.harness.loop import Loop
from system.harness.wait import TIMEOUT, wait_until

TOPIC, PARTITIONS = "load", 3


class Load:
    def __init__(self, cluster, stack):
        self.cli, self.sent, self.errors = cluster.cli, 0, []
        self.cli("topic", "create", TOPIC, "--partitions", PARTITIONS)
        self.config = {"bootstrap.servers": cluster.kafka, "reconnect.backoff.max.ms": 500}
        self.producer = Producer({**self.config, "enable.idempotence": True})
        self.writer = Loop(self._send, interval=0.01)
        stack.callback(self.writer.stop)
        self.received = {"classic": set(), "consumer": set()}
        self.readers = [self._join(protocol, stack) for protocol in self.received]

    def _send(self):
        def delivered(error, _):
            if error:
                self.errors.append(error)

        partition = self.sent % PARTITIONS
        self.producer.produce(TOPIC, str(self.sent), partition=partition, on_delivery=delivered)
        self.sent += 1
        self.producer.poll(0)

    def _join(self, protocol, stack):
        group = {"group.id": protocol, "group.protocol": protocol, "auto.offset.reset": "earliest"}
        consumer = Consumer({**self.config, **group, "auto.commit.interval.ms": 200})
        stack.callback(consumer.close)
        consumer.subscribe([TOPIC])

        def poll():
            for message in consumer.consume(100, 0.1):
                assert not message.error()
                self.received[protocol].add(int(message.value()))

        reader = Loop(poll)
        stack.callback(reader.stop)
        return reader

    def _wait_for(self, count):
        def missing():
            for loop in (self.writer, *self.readers):
                loop.check()
            assert not self.errors
            return [len(set(range(count)) - seen) for seen in self.received.values()]

        wait_until("records that the groups have not read", missing, [0, 0])

    def wait_for_progress(self):
        self._wait_for(self.sent + 10 * PARTITIONS)

    def finish(self):
        self.writer.stop()
        assert self.producer.flush(TIMEOUT) == 0
        self._wait_for(self.sent)
        for partition in range(PARTITIONS):
            values = self.cli("consume", TOPIC, "--partition", partition, "--until=end").split()
            assert list(map(int, values)) == list(range(partition, self.sent, PARTITIONS))
