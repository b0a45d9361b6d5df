// The TypeScript client's driver for the fault tests. See README.md.

import { Console } from "node:console";
import { createInterface } from "node:readline";
import { Client, FencedError, OttlaError } from "../typescript/dist/index.js";

/**
 * Resolves once the line has left the process, so that a kill cannot lose a committed record's line.
 * @param {object} fields
 */
function report(fields) {
  return new Promise((resolve) => process.stdout.write(`${JSON.stringify(fields)}\n`, resolve));
}

/** @param {{ stop(): void }} reader */
function stopAtEndOfInput(reader) {
  process.stdin.on("end", () => reader.stop()).resume();
}

const [mode, topic = "", group, target = "", transactionalId] = process.argv.slice(2);
const client = new Client({ logger: new Console(process.stderr) });

if (mode === "produce") {
  const producer = client.producer();
  for await (const line of createInterface(process.stdin)) {
    const [partition, value = ""] = line.split(" ");
    producer.send(topic, value, { partition: Number(partition) }).then(
      ({ offset }) => report({ value, offset: Number(offset) }),
      (error) => report({ value, error: String(error), indefinite: error.indefinite }),
    );
  }
} else if (mode === "consume") {
  const consumer = client.consumer(topic, { group });
  stopAtEndOfInput(consumer);
  for await (const record of consumer) {
    await report({
      partition: record.partition,
      offset: Number(record.offset),
      value: record.text(),
    });
  }
} else if (mode === "copy") {
  const consumer = client.consumer(topic, { group, autoCommit: false });
  const producer = client.producer({ transactionalId, transactionTimeoutMs: 10_000 });
  stopAtEndOfInput(consumer);
  for (let records = await consumer.poll(); records.length; records = await consumer.poll()) {
    try {
      await producer.transaction(
        async (transaction) => {
          for (const { value, partition } of records)
            await transaction.enqueue(target, value, { partition });
        },
        { consumer },
      );
    } catch (error) {
      if (error instanceof FencedError || !(error instanceof OttlaError)) throw error;
      console.error(`a transaction failed: ${error}`);
    }
  }
} else if (mode === "work") {
  const worker = client.worker(topic);
  stopAtEndOfInput(worker);
  await worker.run((job) => report({ value: job.text() }), { concurrency: 4 });
} else if (mode === "count") {
  const counters = client.keys(topic);
  for await (const key of createInterface(process.stdin)) {
    let value = 0;
    const updated = counters.update(key, (latest) => {
      value = Number(latest?.text() ?? 0) + 1;
      return [{ value: String(value) }];
    });
    await updated.then(
      () => report({ key, value }),
      (error) => report({ key, error: String(error), indefinite: error.indefinite }),
    );
  }
} else {
  throw new Error(`unknown mode "${mode}": see README.md`);
}
await client.close();
