import assert from "node:assert/strict";
import { test } from "node:test";
import kafkajs, { type EachMessagePayload } from "kafkajs";
import { partitionForKey } from "ottla";
import { setup, take } from "./setup.js";

test("records cross between this client and KafkaJS unchanged", async (t) => {
  const { cluster, client } = await setup(t);
  await client.createPartitions("t", 7);
  const timestampMs = Date.now();
  const values = [null, ...[0, 1, 127, 128, 16_384].map((size) => Buffer.alloc(size, 0xff))];
  const records = Array.from({ length: 30 }, (_, n) => ({
    key: n ? Buffer.alloc(n - 1, "ü-kéy") : null,
    value: values[n % values.length] ?? null,
    partition: n ? undefined : 3,
  }));
  const kafkaHeaders = {
    a: [Buffer.from("1"), Buffer.from("2")],
    é: Buffer.alloc(0),
  };
  const headers = Object.entries(kafkaHeaders).flatMap(([name, all]) =>
    [all].flat().map((it) => [name, it] as const),
  );

  const kafka = new kafkajs.Kafka({ brokers: cluster.kafka, logLevel: kafkajs.logLevel.NOTHING });
  const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  const consumer = kafka.consumer({ groupId: "kafkajs", maxWaitTimeInMs: 100 });
  const theirs: EachMessagePayload[] = [];
  await Promise.all(
    records.map(({ value, ...it }) => client.send("t", value, { ...it, headers, timestampMs })),
  );
  try {
    await producer.connect();
    await producer.send({
      topic: "t",
      messages: records.map((it) => ({
        ...it,
        headers: kafkaHeaders,
        timestamp: String(timestampMs),
      })),
    });
    await consumer.subscribe({ topic: "t", fromBeginning: true });
    await new Promise<void>((resolve, reject) => {
      const eachMessage = async (it: EachMessagePayload) => {
        if (theirs.push(it) === 60) resolve();
      };
      consumer.run({ eachMessage }).catch(reject);
    });
  } finally {
    await Promise.all([producer.disconnect(), consumer.disconnect()]);
  }

  const ours = await take(client.consumer("t"), 60);
  for (const { key, value, partition = partitionForKey(key!, 7) } of records) {
    const copies = ours.filter((it) => it.key?.length === key?.length);
    assert.equal(copies.length, 2);
    for (const { offset, ...copy } of copies) {
      assert.deepEqual(copy, { topic: "t", partition, key, value, headers, timestampMs });
      const { message } = theirs.find(
        (it) => it.partition === partition && BigInt(it.message.offset) === offset,
      )!;
      assert.deepEqual(
        [message.key, message.value, message.headers, Number(message.timestamp)],
        [key, value, kafkaHeaders, timestampMs],
      );
    }
  }
});
