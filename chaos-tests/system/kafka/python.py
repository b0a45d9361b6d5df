"""Writes lines `key:value`, or prints the values that a group member reads, by a library of
Python: `python.py LIBRARY produce|consume BOOTSTRAP TOPIC [GROUP]`.
KAFKA_LOGIN=`MECHANISM USER PASSWORD_OR_TOKEN CA_FILE`."""

import os
import sys
import time

library, what, bootstrap, topic, *group = sys.argv[1:]
login = os.environ.get("KAFKA_LOGIN", "").split()


def lines():
    for line in sys.stdin:
        key, _, value = line.rstrip("\n").partition(":")
        yield key.encode(), value.encode()


def confluent_kafka():
    import confluent_kafka

    where = {"bootstrap.servers": bootstrap}
    if login:
        names = ["sasl.mechanism", "sasl.username", "sasl.password", "ssl.ca.location"]
        where |= {"security.protocol": "SASL_SSL"} | dict(zip(names, login))
        if login[0] == "OAUTHBEARER":
            where["oauth_cb"] = lambda _: (login[2], time.time() + 600)
    if what == "produce":
        failed = []
        note = lambda error, _: failed.append(error) if error else None
        # Without this a login that fails is tried for five minutes.
        patience = {"message.timeout.ms": 10_000} if login else {}
        producer = confluent_kafka.Producer(where | patience | {"enable.idempotence": True})
        for key, value in lines():
            producer.produce(topic, key=key, value=value, on_delivery=note)
            producer.poll(0)
        left = producer.flush()
        sys.exit(f"{left} left, {failed[:3]}" if left or failed else 0)
    options = {"group.id": group[0], "auto.offset.reset": "earliest", "session.timeout.ms": 6000}
    consumer = confluent_kafka.Consumer(where | options)
    consumer.subscribe([topic])
    while True:
        message = consumer.poll(1)
        if message and not message.error():
            print(message.value().decode(), flush=True)


def kafka_python():
    import kafka

    where = {"bootstrap_servers": bootstrap.split(",")}
    if login:
        names = ["sasl_mechanism", "sasl_plain_username", "sasl_plain_password", "ssl_cafile"]
        where |= {"security_protocol": "SASL_SSL"} | dict(zip(names, login))
        if login[0] == "OAUTHBEARER":
            from kafka.net.sasl.oauth import AbstractTokenProvider

            provider = type("Provider", (AbstractTokenProvider,), {"token": lambda _: login[2]})
            where["sasl_oauth_token_provider"] = provider()
    if what == "produce":
        producer = kafka.KafkaProducer(**where, enable_idempotence=True)
        sent = [producer.send(topic, key=key, value=value) for key, value in lines()]
        producer.flush()
        for one in sent:
            one.get(timeout=60)
        return
    options = {"group_id": group[0], "auto_offset_reset": "earliest", "session_timeout_ms": 6000}
    consumer = kafka.KafkaConsumer(topic, **where, heartbeat_interval_ms=1000, **options)
    while True:
        try:
            print(next(consumer).value.decode(), flush=True)
        except kafka.errors.KafkaConnectionError as error:
            # While it looks for the coordinator, the library does not retry a metadata request
            # that it sent to a dead node.
            print(error, file=sys.stderr)


{"confluent-kafka": confluent_kafka, "kafka-python": kafka_python}[library]()
