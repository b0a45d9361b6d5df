import assert from "node:assert/strict";
import { test } from "node:test";
import zlib from "node:zlib";
import {
  BufferFullError,
  ClosedError,
  json,
  NotFoundError,
  partitionForKey,
  RecordTooLargeError,
  type Transaction,
} from "ottla";
import { setup, take, texts } from "./setup.js";

test("a bad record fails alone, and the others keep their order", async (t) => {
  const { client } = await setup(t);
  await client.alterTopic("t", { "max.message.bytes": 2000 });
  const reused = Buffer.from("a");
  const results = await Promise.allSettled([
    client.send("t", reused),
    client.send("t", "future", { timestampMs: Date.now() * 1000 }),
    client.send("t", reused.fill("b")),
    client.send("t", "x".repeat(3000)),
    client.send("t", "nowhere", { partition: 1 }),
    client.send("t", "negative", { partition: -1 }),
    client.send("t", undefined as never),
    client.send("t", "c"),
  ]);
  assert.deepEqual(
    results.map((it) => (it.status === "fulfilled" ? it.value.offset : it.reason.name)),
    [
      0n,
      "InvalidRequestError",
      1n,
      "RecordTooLargeError",
      "NotFoundError",
      "RangeError",
      "TypeError",
      2n,
    ],
  );
  assert.deepEqual(await texts(client.consumer("t"), 3), ["a", "b", "c"]);
});

test("flush and close report the failures of enqueued records", async (t) => {
  const { client } = await setup(t);
  const producer = client.producer();
  await producer.enqueue("missing", "a");
  await Promise.all(
    [producer.flush(), producer.flush()].map((it) => assert.rejects(it, NotFoundError)),
  );
  await producer.flush();
  await producer.enqueue("t", Buffer.alloc(2_000_000));
  await assert.rejects(client.close(), RecordTooLargeError);
  await assert.rejects(producer.send("t", "late"), ClosedError);
});

test("the buffer is bounded, and an abort says whether the record may be written", async (t) => {
  const { cluster, client } = await setup(t);
  const producer = client.producer({ bufferBytes: 10_000 });
  await assert.rejects(producer.send("t", "", { signal: AbortSignal.abort() }), {
    name: "AbortError",
    indefinite: false,
  });
  {
    await using _ = await cluster.freeze(1);
    for (const method of ["enqueue", "send"] as const) {
      const sent = producer[method]("t", Buffer.alloc(6_000), { signal: AbortSignal.timeout(50) });
      await assert.rejects(sent, { name: "AbortError", indefinite: true });
    }
    await assert.rejects(producer.send("t", ""), BufferFullError);
  }
  await producer.flush();
  for (let n = 0; n < 50; n++) await producer.enqueue("t", Buffer.alloc(1_000));
  await producer.flush();
  assert.deepEqual(await client.endOffsets("t"), [52n]);
});

test("the record after a timeout is not taken for a duplicate", async (t) => {
  const { cluster, client, write } = await setup(t);
  await write("warm-up");
  const producer = client.producer({ deliveryTimeoutMs: 5_000 });
  await producer.send("t", "first");
  {
    await using _ = await cluster.freeze(1);
    await assert.rejects(producer.send("t", "unknown"), {
      name: "DeadlineExceededError",
      indefinite: true,
      retriable: true,
    });
  }
  await write("recovered");
  const consumer = client.consumer("t");
  await consumer.seek(await producer.send("t", "next"));
  assert.deepEqual(await texts(consumer, 1), ["next"]);
});

test("a null header value differs from an empty one", async (t) => {
  const { client } = await setup(t);
  await client.send("t", null, { headers: { none: null, empty: "" } });
  const [record] = await client.consumer("t").poll();
  assert.deepEqual(
    ["none", "empty", "absent"].map((it) => record?.header(it)),
    [null, Buffer.alloc(0), undefined],
  );
});

test("the first write waits for metadata until its delivery timeout", async (t) => {
  const { cluster, connect } = await setup(t);
  await cluster.freeze(1);
  const client = connect({ timeoutMs: 500 });
  const outlastLookup = async () => {
    await assert.rejects(client.producer({ deliveryTimeoutMs: 1_200 }).send("t", "expired"), {
      name: "DeadlineExceededError",
      indefinite: false,
    });
    await cluster.resume(1);
  };
  const [{ offset }] = await Promise.all([client.send("t", "a"), outlastLookup()]);
  assert.equal(offset, 0n);
});

test("concurrent sends keep their order, also into a topic that was created again", async (t) => {
  const { client, connect } = await setup(t);
  await client.createPartitions("t", 6);
  const producer = client.producer({ batchBytes: 2_000 });
  await producer.send("t", "old");
  const admin = connect();
  await admin.deleteTopic("t");
  await admin.createTopic("t", { partitions: 7 });
  const keys = Array.from({ length: 300 }, (_, n) => `key-${n % 12}`);
  const sends = Promise.all(keys.map((key) => producer.send("t", "", { key })));
  await producer.flush();
  const ends = await admin.endOffsets("t");
  const next = ends.map(() => 0n);
  const expected = keys
    .map((key) => partitionForKey(key, 7))
    .map((partition) => ({ topic: "t", partition, offset: next[partition]!++ }));
  assert.deepEqual(await sends, expected);
  assert.deepEqual(ends, next);
});

test("each wait for a write has a timeout, which withdraws no record", async (t) => {
  const { cluster, client } = await setup(t);
  const producer = client.producer({ bufferBytes: 10_000 });
  const options = { timeoutMs: 50 };
  const expired = { name: "DeadlineExceededError", indefinite: true };
  await cluster.freeze(1);
  await assert.rejects(producer.send("t", "", options), expired);
  await assert.rejects(producer.enqueue("t", Buffer.alloc(6_000), options), expired);
  await assert.rejects(producer.flush(options), expired);
  await cluster.resume(1);
  await producer.flush();
  assert.deepEqual(await client.endOffsets("t"), [2n]);
});

for (const compression of ["gzip", "zstd"] as const) {
  test(`records survive ${compression}, also in a transaction`, async (t) => {
    const { client } = await setup(t);
    if (compression === "zstd" && !("zstdCompress" in zlib))
      return assert.throws(() => client.producer({ compression }), /needs Node/);
    // Only a compressed batch fits.
    await client.alterTopic("t", { "max.message.bytes": 10_000 });
    const values = [null, ...[0, 63, 64, 100_000].map((size) => Buffer.alloc(size, 0xff))];
    const records = values.map((value, n) => ({
      key: value,
      value,
      headers: [["é", value] as const],
      timestampMs: Date.now() + (-9) ** n,
    }));
    const write = (target: Transaction) =>
      Promise.all(records.map(({ value, ...it }) => target.send("t", value, it)));
    await write(client.producer({ compression }));
    await client.producer({ compression, transactionalId: "id" }).transaction(write);
    const read = await take(client.consumer("t"), 2 * records.length);
    assert.deepEqual(
      read.map(({ key, value, headers, timestampMs }) => ({ key, value, headers, timestampMs })),
      [...records, ...records],
    );
  });
}

test("a serializer converts values in both directions", async (t) => {
  const { client } = await setup(t);
  const serializer = json((it) => new Date(it as string));
  await client.send("t", new Date(7), { serializer });
  await client.send("t", null);
  const [date, tombstone] = await take(client.consumer("t"), 2);
  assert.equal(date!.decode(serializer).getTime(), 7);
  assert.throws(() => tombstone!.decode(serializer), /has no value/);
});
