"""The driver for confluent-kafka."""

import sys
from typing import Any

import confluent_kafka as kafka
from confluent_kafka import admin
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

CONFIG: dict[str, Any] = {"bootstrap.servers": BOOTSTRAP}
if LOGIN:
    names = ["sasl.mechanism", "sasl.username", "sasl.password", "ssl.ca.location"]
    CONFIG |= {"security.protocol": "SASL_SSL", **dict(zip(names, LOGIN, strict=True))}


def produce() -> None:
    producer = kafka.Producer(CONFIG | {"compression.type": ARGUMENT})

    def send(words: list[bytes]) -> None:
        results: list[kafka.KafkaError | None] = []
        for word in words:
            producer.produce(TOPIC, word, word, on_delivery=lambda error, _: results.append(error))
        producer.flush()
        if error := next(filter(None, results), None):
            raise kafka.KafkaException(error)

    produce_lines(send, kafka.KafkaException)


def consume() -> None:
    start = {"auto.offset.reset": ARGUMENT} if ARGUMENT == "earliest" else {}
    consumer = kafka.Consumer(CONFIG | start | {"group.id": TOPIC})
    consumer.subscribe([TOPIC])
    while input_is_open():
        if (message := consumer.poll(0.2)) is None:
            continue
        if message.error():
            print(message.error(), file=sys.stderr)
        else:
            print((message.value() or b"").decode())
    consumer.close()


def administer() -> None:
    client = admin.AdminClient(CONFIG)
    resource = admin.ConfigResource("topic", TOPIC)  # type: ignore[attr-defined]
    match COMMAND:
        case "reset":
            offsets = kafka.ConsumerGroupTopicPartitions(TOPIC, [kafka.TopicPartition(TOPIC, 0, 0)])
            client.alter_consumer_group_offsets([offsets])[TOPIC].result()
        case "create":
            client.create_topics([kafka.cimpl.NewTopic(TOPIC, 2, 3)])[TOPIC].result()
        case "grow":
            client.create_partitions([kafka.cimpl.NewPartitions(TOPIC, 3)])[TOPIC].result()
        case "alter":
            resource.set_config(RETENTION, ARGUMENT)
            client.alter_configs([resource])[resource].result()
        case "describe":
            print(client.describe_configs([resource])[resource].result()[RETENTION].value)
        case "list":
            print(*client.list_topics().topics, sep="\n")
        case "delete":
            client.delete_topics([TOPIC])[TOPIC].result()
        case _:
            sys.exit(f"unknown command {COMMAND}")


{"produce": produce, "consume": consume}.get(COMMAND, administer)()
