"""The driver for kafka-python."""

import logging
import sys
from typing import Any

import kafka
from driver import (
    ARGUMENT,
    BOOTSTRAP,
    COMMAND,
    LOGIN,
    RETENTION,
    TOPIC,
    input_is_open,
    produce_lines,
)
from kafka.admin import ConfigResource, NewPartitions, NewTopic

CONFIG: dict[str, Any] = {"bootstrap_servers": BOOTSTRAP.split(",")}
if LOGIN:
    names = ["sasl_mechanism", "sasl_plain_username", "sasl_plain_password", "ssl_cafile"]
    CONFIG |= {"security_protocol": "SASL_SSL", **dict(zip(names, LOGIN, strict=True))}


def produce() -> None:
    codec = None if ARGUMENT == "none" else ARGUMENT
    producer = kafka.KafkaProducer(**CONFIG, compression_type=codec)

    def send(words: list[bytes]) -> None:
        for future in [producer.send(TOPIC, word, word) for word in words]:
            future.get()

    produce_lines(send, kafka.errors.KafkaError)
    producer.close()


def consume() -> None:
    start = {"auto_offset_reset": ARGUMENT} if ARGUMENT == "earliest" else {}
    consumer = kafka.KafkaConsumer(TOPIC, **CONFIG, **start, group_id=TOPIC)
    while input_is_open():
        try:
            polled = consumer.poll(1000)
        except kafka.errors.KafkaConnectionError:
            continue  # Version 3 raises this if it asks a dead node for metadata.
        for records in polled.values():
            for record in records:
                print(record.value.decode())
    consumer.close()


def reset() -> None:
    consumer = kafka.KafkaConsumer(**CONFIG, group_id=TOPIC)
    partition = kafka.TopicPartition(TOPIC, 0)
    consumer.assign([partition])
    consumer.seek(partition, consumer.beginning_offsets([partition])[partition])
    consumer.commit()
    consumer.close()


def administer() -> None:
    admin = kafka.KafkaAdminClient(**CONFIG)
    resource = ConfigResource("topic", TOPIC, {RETENTION: ARGUMENT})
    match COMMAND:
        case "create":
            admin.create_topics([NewTopic(TOPIC, 2, 3)])
        case "grow":
            admin.create_partitions({TOPIC: NewPartitions(3)})
        case "alter":
            admin.alter_configs([resource])
        case "describe" if kafka.__version__.startswith("2."):
            *_, entries = admin.describe_configs([resource])[0].resources[0]
            print(entries[0][1])
        case "describe":
            print(
                admin.describe_configs([resource], config_filter="all")["topic"][TOPIC][RETENTION][
                    "value"
                ]
            )
        case "list":
            print(*admin.list_topics(), sep="\n")
        case "delete":
            admin.delete_topics([TOPIC])
        case _:
            sys.exit(f"unknown command {COMMAND}")
    admin.close()


logging.basicConfig(format="%(asctime)s %(name)s %(message)s")
{"produce": produce, "consume": consume, "reset": reset}.get(COMMAND, administer)()
