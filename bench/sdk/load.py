"""One run of a Python client: CLIENT MODE ADDRESSES TOPIC COUNT. Prints what it measured."""

import asyncio
import json
import os
import sys
import uuid
from itertools import islice
from pathlib import Path
from time import perf_counter, process_time, sleep

client, mode, addresses, topic, count = *sys.argv[1:5], int(sys.argv[5])
VALUE, GROUP = os.urandom(1024), uuid.uuid4().hex
KEYS = [b"key-%d" % number for number in range(count)]
POLL_RECORDS = 500

# Seconds after which long polls start to expire.
IDLE_WARM_UP = 30


class Clock:
    """Runs from the first record, so that connecting and joining a group do not count."""

    started = cpu_before = 0.0
    left = count

    def add(self, values: list[bytes | None]) -> None:
        if values:
            assert values[-1] and len(values[-1]) == len(VALUE)
            self.cpu_before = self.cpu_before or process_time()
            self.started, self.left = self.started or perf_counter(), self.left - len(values)

    def report(self) -> None:
        print(
            json.dumps(
                {"seconds": perf_counter() - self.started, "cpu": process_time() - self.cpu_before}
            )
        )


def run_ottla(clock: Clock) -> None:
    import ottla

    with ottla.Client(addresses) as connection:
        if mode == "produce":
            with connection.producer() as producer:
                producer.send(topic, VALUE, key=KEYS.pop()).result()
                clock.add([VALUE])
                for key in KEYS:
                    producer.send(topic, VALUE, key=key)
        else:
            consumer = connection.consumer(topic, group=GROUP)
            clock.add([it.value for it in consumer.poll(max_records=1)])
            for record in islice(consumer, clock.left):
                assert record.value
        clock.report()


def measure_resources() -> None:
    """For the mode `idle`, COUNT is in seconds."""
    import ottla

    def peak_bytes() -> int:
        # `getrusage` would include the peak of the parent process.
        return int(Path("/proc/self/status").read_text().split("VmHWM:")[1].split()[0]) * 1024

    with ottla.Client(addresses) as connection:
        connection.describe_topic(topic)
        consumer = connection.consumer(topic, group=GROUP)
        if mode == "idle":
            consumer.poll(IDLE_WARM_UP)
            before = process_time()
            assert consumer.assignment and not consumer.poll(count)
            print(json.dumps({"cpu_share": (process_time() - before) / count}))
        else:
            before = peak_bytes()
            for _ in range(1_000):
                consumer.poll(max_records=100)
                # A slow application lets the buffer fill.
                sleep(0.01)
            print(json.dumps({"growth_bytes": peak_bytes() - before}))


def run_confluent(clock: Clock) -> None:
    from confluent_kafka import Consumer, Producer

    if mode == "produce":
        producer = Producer({"bootstrap.servers": addresses, "enable.idempotence": True})
        producer.produce(topic, VALUE, KEYS.pop())
        producer.flush()
        clock.add([VALUE])
        for key in KEYS:
            while True:
                try:
                    producer.produce(topic, VALUE, key)
                    break
                except BufferError:
                    producer.poll(0.01)
        producer.flush()
    else:
        # By default, a full queue pauses fetching for a second.
        consumer = Consumer(
            {
                "bootstrap.servers": addresses,
                "group.id": GROUP,
                "auto.offset.reset": "earliest",
                "fetch.queue.backoff.ms": 10,
            }
        )
        consumer.subscribe([topic])
        while clock.left:
            clock.add([it.value() for it in consumer.consume(min(POLL_RECORDS, clock.left), 1)])
    clock.report()


async def run_aiokafka(clock: Clock) -> None:
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

    if mode == "produce":
        async with AIOKafkaProducer(
            bootstrap_servers=addresses, enable_idempotence=True
        ) as producer:
            await producer.send_and_wait(topic, VALUE, KEYS.pop())
            clock.add([VALUE])
            for key in KEYS:
                await producer.send(topic, VALUE, key)
            await producer.flush()
            clock.report()
        return
    async with AIOKafkaConsumer(
        topic, bootstrap_servers=addresses, group_id=GROUP, auto_offset_reset="earliest"
    ) as consumer:
        while clock.left:
            batches = await consumer.getmany(timeout_ms=1000, max_records=POLL_RECORDS)
            clock.add([it.value for batch in batches.values() for it in batch])
        clock.report()


if mode in ("idle", "memory"):
    measure_resources()
elif client == "aiokafka":
    asyncio.run(run_aiokafka(Clock()))
else:
    {"ottla": run_ottla, "confluent-kafka": run_confluent}[client](Clock())
