// The driver for @platformatic/kafka.
import { inspect } from "node:util";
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

const { Admin, Consumer, Producer } = library;
const options = { clientId: "platformatic", bootstrapBrokers: brokers, ...(sasl && { sasl, tls }) };
const admin = new Admin(options);
const resource = { resourceType: TOPIC_RESOURCE, resourceName: topic };

await run({
  async produce() {
    const producer = new Producer({ ...options, compression: argument });
    await produceLines((words) =>
      producer.send({ messages: words.map((key) => ({ topic, key, value: key })) }),
    );
  },
  async consume() {
    const consumer = new Consumer({ ...options, groupId: topic });
    const stream = await consumer.consume({
      topics: [topic],
      // The default mode ignores the group's offsets.
      mode: "committed",
      ...(argument === "earliest" && { fallbackMode: "earliest" }),
    });
    stream.on("data", (message) => console.log(String(message.value)));
    stream.on("error", (error) => {
      console.error(inspect(error, { depth: 6 }), `\nthe stream failed: ${error.message}`);
      process.exit(1);
    });
    await endOfInput();
    // While a commit is in flight, close() waits for it and drops the offsets that are queued behind it.
    const offsets = [...stream.offsetsToCommit.values()];
    if (offsets.length > 0) await consumer.commit({ offsets });
    await stream.close();
    await consumer.close();
  },
  reset() {
    const topics = [{ name: topic, partitionOffsets: [{ partition: 0, offset: 0n }] }];
    return admin.alterConsumerGroupOffsets({ groupId: topic, topics });
  },
  create: () => admin.createTopics({ topics: [topic], partitions: 2, replicas: 3 }),
  grow: () => admin.createPartitions({ topics: [{ name: topic, count: 3, assignments: null }] }),
  alter() {
    const configs = [{ name: RETENTION, value: argument }];
    return admin.alterConfigs({ resources: [{ ...resource, configs }] });
  },
  async describe() {
    const resources = [{ ...resource, configurationKeys: [RETENTION] }];
    console.log((await admin.describeConfigs({ resources }))[0].configs[0].value);
  },
  list: async () => console.log((await admin.listTopics()).join("\n")),
  delete: () => admin.deleteTopics({ topics: [topic] }),
});
