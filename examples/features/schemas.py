import ottla
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

SCHEMA = '{"type": "record", "name": "Reading", "fields": [{"name": "celsius", "type": "double"}]}'

registry = SchemaRegistryClient({"url": "http://localhost:7601"})
encode = AvroSerializer(registry, SCHEMA)  # Registers the schema on first use.
decode = AvroDeserializer(registry)  # Fetches the schema whose id is in the record.
context = SerializationContext("readings", MessageField.VALUE)

with ottla.Client() as client:
    client.create_topic("readings", exist_ok=True)
    client.send("readings", encode({"celsius": 21.5}, context))
    with client.consumer("readings") as consumer:
        for record in consumer.poll():
            print(decode(record.value, context))
