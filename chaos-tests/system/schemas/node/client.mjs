// Confluent's and KafkaJS's registry clients. test_clients.py describes the protocol.

import { create, createFileRegistry, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import confluent from "@confluentinc/schemaregistry";
import { SchemaRegistry } from "@kafkajs/confluent-schema-registry";
import kafkajs from "kafkajs";

/** @typedef {{encode(order: object): Promise<Buffer>, decode(data: Buffer): Promise<object>}} Serde */

/** @type {{name: string, kafka: string, url: string, schemas: Record<string, string>, descriptors: string}} */
const { name, kafka, url, schemas, descriptors } = JSON.parse(process.argv[2]);

/** @type {(format: string) => Promise<Serde>} */
async function confluentSerde(format) {
  const registry = new confluent.SchemaRegistryClient({ baseURLs: [url] });
  const { VALUE } = confluent.SerdeType;
  const [Serializer, Deserializer] = {
    AVRO: [confluent.AvroSerializer, confluent.AvroDeserializer],
    PROTOBUF: [confluent.ProtobufSerializer, confluent.ProtobufDeserializer],
    JSON: [confluent.JsonSerializer, confluent.JsonDeserializer],
  }[format];
  const reader = new Deserializer(registry, VALUE, {});
  const decode = (data) => reader.deserialize(format, data);
  if (format === "PROTOBUF") {
    const files = fromBinary(FileDescriptorSetSchema, Buffer.from(descriptors, "hex"));
    const type = createFileRegistry(files).getMessage("Order");
    // This descriptor spells out each `json_name`, so it equals the others only when normalized.
    const options = { autoRegisterSchemas: true, normalizeSchemas: true };
    const writer = new Serializer(registry, VALUE, options);
    writer.registry.add(type);
    return { encode: (order) => writer.serialize(format, create(type, order)), decode };
  }
  await registry.register(`${format}-value`, { schemaType: format, schema: schemas[format] });
  const writer = new Serializer(registry, VALUE, { useLatestVersion: true });
  return { encode: (order) => writer.serialize(format, order), decode };
}

/** @type {(format: string) => Promise<Serde>} */
async function kafkajsSerde(format) {
  const [writer, reader] = [new SchemaRegistry({ host: url }), new SchemaRegistry({ host: url })];
  const schema = { type: format, schema: schemas[format] };
  const { id } = await writer.register(schema, { subject: `${format}-value` });
  return { encode: (order) => writer.encode(id, order), decode: (data) => reader.decode(data) };
}

const client = new kafkajs.Kafka({ brokers: kafka.split(","), logLevel: kafkajs.logLevel.NOTHING });
const producer = client.producer({ idempotent: true });
await producer.connect();
/** @type {Record<string, Serde>} */
const serdes = {};
for (const topic of Object.keys(schemas)) {
  serdes[topic] = await (name === "kafkajs" ? kafkajsSerde : confluentSerde)(topic);
  const value = await serdes[topic].encode({ quantity: 2, item: name });
  await producer.send({ topic, messages: [{ value }] });
}
console.log("written");

const consumer = client.consumer({ groupId: name });
await consumer.subscribe({ topics: Object.keys(schemas), fromBeginning: true });
await consumer.run({
  eachMessage: ({ topic, message }) =>
    serdes[topic].decode(message.value).then(
      ({ quantity, item }) => console.log(`${topic} ${quantity} ${item}`),
      // KafkaJS would retry silently.
      (error) => console.log(`${topic} ${error}`),
    ),
});
