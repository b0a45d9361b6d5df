from confluent_kafka import Consumer, Producer

cluster = {"bootstrap.servers": "localhost:9092"}

producer = Producer({**cluster, "enable.idempotence": True})
producer.produce("greetings", "hello", on_delivery=lambda error, _: print(error or "written"))
producer.flush()

consumer = Consumer({**cluster, "group.id": "greeter", "auto.offset.reset": "earliest"})
consumer.subscribe(["greetings"])
for message in consumer.consume(1, timeout=30):
    print(message.error() or message.value())
consumer.close()
