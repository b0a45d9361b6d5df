"""The Python client's driver for the fault tests. See README.md."""

import json
import logging
import os
import sys
import threading
from collections.abc import Callable
from functools import partial

import ottla


def report(**fields: object) -> None:
    os.write(1, f"{json.dumps(fields)}\n".encode())


def report_delivery(value: str, delivery: ottla.Delivery) -> None:
    try:
        report(value=value, offset=delivery.result().offset)
    except ottla.OttlaError as error:
        report(value=value, error=str(error), indefinite=error.indefinite)


def increment(counters: ottla.KeyedTopic, key: str) -> None:
    value = 0

    def decide(latest: ottla.Record | None) -> list[ottla.ProducerRecord]:
        nonlocal value
        value = latest.json() + 1 if latest else 1
        return [ottla.ProducerRecord(str(value))]

    try:
        counters.update(key, decide)
        report(key=key, value=value)
    except ottla.OttlaError as error:
        report(key=key, error=str(error), indefinite=error.indefinite)


def at_end_of_input(stop: Callable[[], None]) -> None:
    def wait() -> None:
        os.read(0, 1)
        stop()

    threading.Thread(target=wait, daemon=True).start()


logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
with ottla.Client() as client:
    match sys.argv[1:]:
        case ["produce", topic]:
            producer = client.producer()
            for partition, value in map(str.split, sys.stdin):
                producer.send(topic, value, partition=int(partition)).add_done_callback(
                    partial(report_delivery, value)
                )
        case ["consume", topic, group]:
            with client.consumer(topic, group=group) as consumer:
                at_end_of_input(consumer.stop)
                for record in consumer:
                    report(partition=record.partition, offset=record.offset, value=record.text())
        case ["copy", topic, group, target, transactional_id]:
            consumer = client.consumer(topic, group=group, auto_commit=False)
            producer = client.producer(transactional_id=transactional_id, transaction_timeout=10)
            at_end_of_input(consumer.stop)
            while records := consumer.poll():
                try:
                    with producer.transaction(consumer):
                        for record in records:
                            producer.send(target, record.value, partition=record.partition)
                except ottla.FencedError:
                    raise
                except ottla.OttlaError as error:
                    print("a transaction failed:", error, file=sys.stderr)
        case ["work", queue]:
            worker = client.worker(queue)
            at_end_of_input(worker.stop)
            worker.run(lambda job: report(value=job.text()), concurrency=4)
        case ["count", topic]:
            counters = client.keys(topic)
            for key in map(str.strip, sys.stdin):
                increment(counters, key)
        case _:
            sys.exit(__doc__)
