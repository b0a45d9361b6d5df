import assert from "node:assert/strict";
import { test } from "node:test";
import {
  BufferFullError,
  ClosedError,
  FencedError,
  NotFoundError,
  PartitionsLostError,
  type Transaction,
} from "ottla";
import { setup, texts } from "./setup.js";

test("an abort rewinds, a commit advances, and a successor fences", async (t) => {
  const { client, write } = await setup(t);
  await client.createTopic("out", { partitions: 1 });
  await write("a", "b");
  const consumer = client.consumer("t", { group: "g", autoCommit: false });
  const producer = client.producer({ transactionalId: "id" });
  const abort = async (transaction: Transaction) => {
    await transaction.send("out", "aborted");
    throw new SyntaxError();
  };
  for (const value of "ab") {
    await texts(consumer, 1);
    await assert.rejects(producer.transaction(abort, { consumer }), SyntaxError);
    assert.deepEqual(await texts(consumer, 1), [value]);
    await producer.transaction((it) => it.enqueue("out", value), { consumer });
  }
  await client.producer({ transactionalId: "id" }).transaction((it) => it.send("out", "successor"));
  await assert.rejects(
    producer.transaction((it) => it.send("out", "zombie")),
    FencedError,
  );
  assert.deepEqual(await texts(client.consumer("out"), 3), ["a", "b", "successor"]);
});

test("a transaction commits neither partially nor with the records of another", async (t) => {
  const { client } = await setup(t);
  const producer = client.producer({ transactionalId: "id" });
  await assert.rejects(producer.send("t", "outside"), TypeError);
  const ignoreFailure = async (transaction: Transaction) => {
    await transaction.send("t", "partial");
    await transaction.send("missing", "").catch(() => {});
  };
  await assert.rejects(producer.transaction(ignoreFailure), NotFoundError);
  const ended = await producer.transaction((it) => it);
  await producer.transaction(async (transaction) => {
    await assert.rejects(ended.send("t", "stray"), ClosedError);
    await assert.rejects(
      producer.transaction(() => {}),
      /already has an open/,
    );
    await transaction.enqueue("t", "whole");
  });
  assert.deepEqual(await texts(client.consumer("t"), 1), ["whole"]);
});

test("a transaction fails once its partitions are lost", async (t) => {
  const { client, write } = await setup(t);
  await write("a");
  const consumer = client.consumer("t", { group: "g", autoCommit: false, maxPollIntervalMs: 1000 });
  await consumer.poll();
  await client.consumer("t", { group: "g" }).poll();
  const producer = client.producer({ transactionalId: "id" });
  await assert.rejects(
    producer.transaction((it) => it.send("t", "copy"), { consumer }),
    PartitionsLostError,
  );
});

test("a transaction does not commit the records of a concurrent poll", async (t) => {
  const { client, write } = await setup(t);
  await write("a", "b", "c");
  const consumer = client.consumer("t", { group: "g", autoCommit: false });
  const producer = client.producer({ transactionalId: "id" });
  await consumer.poll({ maxRecords: 1 });
  const before = consumer.poll({ maxRecords: 1 });
  await assert.rejects(
    producer.transaction(() => before, { consumer }),
    /during a poll/,
  );
  await before;
  const other = client.producer({ transactionalId: "other" });
  const interfere = async () => {
    await assert.rejects(consumer.poll(), /during a transaction/);
    await assert.rejects(texts(consumer, 1), /during a transaction/);
    await assert.rejects(consumer.commit(), /during a transaction/);
    await assert.rejects(
      other.transaction(() => {}, { consumer }),
      /already in a transaction/,
    );
  };
  await Promise.all([producer.transaction(interfere, { consumer }), interfere()]);
  assert.deepEqual(await texts(consumer, 1), ["c"]);
});

test("a signal ends a transaction while the cluster is frozen", { timeout: 60_000 }, async (t) => {
  const { cluster, client } = await setup(t);
  const producer = client.producer({ transactionalId: "id" });
  const controller = new AbortController();
  const body = async (transaction: Transaction) => {
    await transaction.send("t", "aborted");
    await cluster.freeze(1);
    await Promise.all([transaction.send("t", "unanswered"), controller.abort()]);
  };
  await assert.rejects(producer.transaction(body, { signal: controller.signal }), {
    name: "AbortError",
    indefinite: false,
  });
  await Promise.all([producer.transaction((it) => it.send("t", "next")), cluster.resume(1)]);
  assert.deepEqual(await texts(client.consumer("t"), 1), ["next"]);
});

test("a caught BufferFullError aborts the transaction", async (t) => {
  const { client } = await setup(t);
  const producer = client.producer({ transactionalId: "id", bufferBytes: 1 });
  await assert.rejects(
    producer.transaction((it) => Promise.allSettled([it.send("t", "a"), it.send("t", "b")])),
    BufferFullError,
  );
  await producer.transaction((it) => it.send("t", "next"));
  assert.deepEqual(await texts(client.consumer("t"), 1), ["next"]);
});

test("a signal ends the offset commit of a transaction", { timeout: 60_000 }, async (t) => {
  const { cluster, client, write } = await setup(t);
  await write("a");
  const consumer = client.consumer("t", { group: "g", autoCommit: false });
  await consumer.poll();
  const producer = client.producer({ transactionalId: "id" });
  const controller = new AbortController();
  const body = async () => {
    await cluster.freeze(1);
    setImmediate(() => controller.abort());
  };
  await assert.rejects(producer.transaction(body, { consumer, signal: controller.signal }), {
    name: "AbortError",
    indefinite: false,
  });
  await cluster.resume(1);
  assert.deepEqual(await texts(consumer, 1), ["a"]);
});

test("a transaction fails if its topic is created again", async (t) => {
  const { client } = await setup(t);
  const body = async (transaction: Transaction) => {
    await transaction.send("t", "old");
    await client.deleteTopic("t");
    await client.createTopic("t", { partitions: 1 });
    await transaction.enqueue("t", "new");
  };
  await assert.rejects(client.producer({ transactionalId: "id" }).transaction(body), NotFoundError);
});
