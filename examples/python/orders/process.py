"""Turns each order into exactly one invoice and one shipment."""

import json
import os
import signal
import time

import ottla

# Unique to each running copy, and the same after its restart.
NAME = os.environ.get("PROCESSOR", "processor-1")


def process(producer: ottla.Producer, record: ottla.Record) -> None:
    order = record.json()
    invoice = {"total": order["quantity"] * order["price"]}
    producer.send("invoices", json.dumps(invoice), key=record.key)
    if "CRASH" in os.environ:
        producer.flush()
        print("crashing between the invoice and the shipment", flush=True)
        os._exit(1)
    shipment = {"item": order["item"], "quantity": order["quantity"]}
    producer.send("shipments", json.dumps(shipment), key=record.key)


with (
    ottla.Client() as client,
    client.producer(transactional_id=NAME) as producer,
    client.consumer("orders", group="processors", instance_id=NAME, auto_commit=False) as consumer,
):
    signal.signal(signal.SIGINT, lambda *_: consumer.stop())
    while records := consumer.poll():
        try:
            with producer.transaction(consumer):
                for record in records:
                    process(producer, record)
            print("orders committed:", len(records), flush=True)
        except ottla.FencedError:
            raise  # A newer process has this name.
        except ottla.OttlaError as error:
            # The consumer is back at its committed offsets, so the next poll retries.
            print("retrying:", error, flush=True)
            time.sleep(1)
