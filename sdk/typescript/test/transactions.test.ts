import assert from "node:assert/strict";
import { test } from "node:test";
import {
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
