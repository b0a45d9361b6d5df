// The driver for KafkaJS.
import {
  argument,
  brokers,
  endOfInput,
  library,
  produceLines,
  RETENTION,
  run,
  sasl,
  tls,
  topic,
  TOPIC_RESOURCE,
} from "./driver.mjs";

const { CompressionTypes, Kafka } = library.default;
const logCreator = () => (entry) => console.error(JSON.stringify(entry.log));
// Version 1 would send an IP address as the server name, which Node.js rejects.
const ssl = tls && { ...tls, servername: "localhost" };
const kafka = new Kafka({ brokers, ssl, sasl, logCreator });
const resource = { type: TOPIC_RESOURCE, name: topic };

const withAdmin = (action) => async () => {
  const admin = kafka.admin();
  await admin.connect();
  await action(admin);
};

await run({
  async produce() {
    const compression = { none: CompressionTypes.None, gzip: CompressionTypes.GZIP }[argument];
    const producer = kafka.producer();
    await producer.connect();
    await produceLines((words) =>
      producer.send({ topic, compression, messages: words.map((key) => ({ key, value: key })) }),
    );
  },
  async consume() {
    const consumer = kafka.consumer({ groupId: topic });
    consumer.on(consumer.events.CRASH, ({ payload }) => {
      if (!payload.restart) process.exit(1);
    });
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: argument === "earliest" });
    await consumer.run({ eachMessage: async ({ message }) => console.log(String(message.value)) });
    await endOfInput();
    await consumer.disconnect();
  },
  reset: withAdmin((admin) => admin.resetOffsets({ groupId: topic, topic, earliest: true })),
  create: withAdmin((admin) =>
    admin.createTopics({ topics: [{ topic, numPartitions: 2, replicationFactor: 3 }] }),
  ),
  grow: withAdmin((admin) => admin.createPartitions({ topicPartitions: [{ topic, count: 3 }] })),
  alter: withAdmin((admin) => {
    const configEntries = [{ name: RETENTION, value: argument }];
    return admin.alterConfigs({ resources: [{ ...resource, configEntries }] });
  }),
  describe: withAdmin(async (admin) => {
    const { resources } = await admin.describeConfigs({
      resources: [{ ...resource, configNames: [RETENTION] }],
    });
    console.log(resources[0].configEntries[0].configValue);
  }),
  list: withAdmin(async (admin) => console.log((await admin.listTopics()).join("\n"))),
  delete: withAdmin((admin) => admin.deleteTopics({ topics: [topic] })),
});
