// Measures the time, CPU or memory that one Node client takes for 1 KiB records.
// It needs `npm ci && npm run build` in sdk/typescript.

import { randomBytes, randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";
import { Client } from "../../sdk/typescript/dist/index.js";

/** @type {typeof import("../../sdk/typescript/node_modules/kafkajs/types/index.js")} */
const kafkajs = createRequire(new URL("../../sdk/typescript/", import.meta.url))("kafkajs");

// KafkaJS does not batch by itself. These sends fit into a batch of 1 MiB, and overlap.
const RECORDS_PER_SEND = 900;
const CONCURRENT_SENDS = 5;

const BUFFER_BYTES = 32 * 1024 * 1024;
const WARM_UP_MS = 20_000;
const SLOW_READS = 1_000;
const SLOW_READ_MS = 10;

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

  async "ottla idle"() {
    const client = new Client({ bootstrap: addresses });
    const consumer = client.consumer(topic, { group: randomUUID(), start: "latest" });
    while (!consumer.assignment.length) await consumer.poll({ timeoutMs: 100 });
    await consumer.lag();
    await consumer.poll({ timeoutMs: WARM_UP_MS });
    const before = process.cpuUsage();
    startedAt = performance.now();
    await consumer.poll({ timeoutMs: count * 1000 });
    const { user, system } = process.cpuUsage(before);
    console.log(
      JSON.stringify({ cpu_share: (user + system) / 1000 / (performance.now() - startedAt) }),
    );
    await client.close();
  },

  /** The topic must already have far more data than the buffer holds. */
  async "ottla memory"() {
    const client = new Client({ bootstrap: addresses });
    await client.endOffsets(topic);
    const before = process.memoryUsage.rss();
    const consumer = client.consumer(topic, { bufferBytes: BUFFER_BYTES });
    let peak = before;
    for (let n = 0; n < SLOW_READS; n++) {
      await consumer.poll({ maxRecords: 100, timeoutMs: 0 });
      await setTimeout(SLOW_READ_MS);
      peak = Math.max(peak, process.memoryUsage.rss());
    }
    console.log(JSON.stringify({ growth_bytes: peak - before, buffer_bytes: BUFFER_BYTES }));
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
if (!load || !topic || (mode !== "memory" && !(Number.isInteger(count) && count > 0))) {
  console.error(`usage: node.mjs ottla|kafkajs produce|consume ADDRESSES TOPIC COUNT
       node.mjs ottla idle ADDRESSES TOPIC SECONDS
       node.mjs ottla memory ADDRESSES TOPIC`);
  process.exit(2);
}
await load();
