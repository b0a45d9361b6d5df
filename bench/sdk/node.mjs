// Writes or reads keyed 1 KiB records with one Node client, and prints the time that it took.
// It needs `npm ci && npm run build` in sdk/typescript.

import { randomBytes, randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { Client } from "../../sdk/typescript/dist/index.js";

/** @type {typeof import("../../sdk/typescript/node_modules/kafkajs/types/index.js")} */
const kafkajs = createRequire(new URL("../../sdk/typescript/", import.meta.url))("kafkajs");

// KafkaJS does not batch by itself. These sends fit into a batch of 1 MiB, and overlap.
const RECORDS_PER_SEND = 900;
const CONCURRENT_SENDS = 5;

const [library, mode, addresses = "", topic = "", countText] = process.argv.slice(2);
const count = Number(countText);
const value = randomBytes(1024);

let startedAt = 0;
let bytesRead = 0;

/**
 * Returns whether all records were read.
 * @param {{ value: Buffer | null }[]} records
 */
function tally(records) {
  startedAt ||= performance.now();
  for (const record of records) bytesRead += record.value?.length ?? 0;
  return bytesRead >= count * value.length;
}

function report() {
  console.log(JSON.stringify({ seconds: (performance.now() - startedAt) / 1000 }));
}

function kafka() {
  return new kafkajs.Kafka({ brokers: addresses.split(","), logLevel: kafkajs.logLevel.NOTHING });
}

/** @type {Record<string, () => Promise<void>>} */
const LOADS = {
  async "ottla produce"() {
    const client = new Client({ bootstrap: addresses });
    const producer = client.producer();
    startedAt = performance.now();
    for (let n = 0; n < count; n++) await producer.enqueue(topic, value, { key: `key-${n}` });
    await producer.flush();
    report();
    await client.close();
  },

  async "ottla consume"() {
    const client = new Client({ bootstrap: addresses });
    const consumer = client.consumer(topic, { group: randomUUID() });
    while (!tally(await consumer.poll()));
    report();
    await client.close();
  },

  async "kafkajs produce"() {
    const producer = kafka().producer({
      createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
    });
    await producer.connect();
    startedAt = performance.now();
    let next = 0;
    const send = async () => {
      while (next < count) {
        const messages = [];
        while (next < count && messages.length < RECORDS_PER_SEND)
          messages.push({ key: `key-${next++}`, value });
        await producer.send({ topic, acks: -1, messages });
      }
    };
    await Promise.all(Array.from({ length: CONCURRENT_SENDS }, send));
    report();
    await producer.disconnect();
  },

  async "kafkajs consume"() {
    const consumer = kafka().consumer({ groupId: randomUUID(), maxWaitTimeInMs: 100 });
    await consumer.subscribe({ topic, fromBeginning: true });
    await new Promise((resolve, reject) => {
      consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error));
      consumer
        .run({
          // KafkaJS commits after each batch, so concurrency hides that latency.
          partitionsConsumedConcurrently: 8,
          async eachBatch({ batch }) {
            if (tally(batch.messages)) resolve(undefined);
          },
        })
        .catch(reject);
    });
    report();
    await consumer.disconnect();
  },
};

const load = LOADS[`${library} ${mode}`];
if (!load || !Number.isInteger(count) || count < 1) {
  console.error("usage: node.mjs ottla|kafkajs produce|consume ADDRESSES TOPIC COUNT");
  process.exit(2);
}
await load();
