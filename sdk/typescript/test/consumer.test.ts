import assert from "node:assert/strict";
import { test } from "node:test";
import { OffsetOutOfRangeError } from "ottla";
import { setup, texts } from "./setup.js";

test("only processed records are committed", async (t) => {
  const { client, write } = await setup(t);
  await write("a", "b", "c", "d", "e");
  await assert.rejects(async () => {
    await using consumer = client.consumer("t", { group: "g" });
    for await (const record of consumer) if (record.text() === "b") throw new SyntaxError();
  }, SyntaxError);
  {
    await using consumer = client.consumer("t", { group: "g" });
    for await (const record of consumer) {
      assert.equal(record.text(), "b");
      consumer.stop();
    }
  }
  {
    await using consumer = client.consumer([], { group: "g", pattern: "t+", autoCommit: false });
    assert.deepEqual(await texts(consumer, 1), ["c"]);
    await consumer.commit();
    await texts(consumer, 2);
  }
  assert.deepEqual(await texts(client.consumer("t", { group: "g" }), 1), ["d"]);
});

test("a cancelled poll loses nothing", async (t) => {
  const { client, write } = await setup(t);
  await write("old");
  const consumer = client.consumer("t", { start: "latest", bufferBytes: 1 });
  assert.deepEqual(await consumer.poll({ timeoutMs: 0 }), []);
  const poll = consumer.poll({ signal: AbortSignal.timeout(20) });
  await assert.rejects(consumer.poll(), /already being polled/);
  await assert.rejects(poll, { name: "AbortError", indefinite: false });
  for (const value of "abc") await write(value);
  assert.deepEqual(await texts(consumer, 3), ["a", "b", "c"]);
});

test("deleted records are skipped only on request", async (t) => {
  const { client, cli, write } = await setup(t);
  await write("a", "b", "c");
  cli("topic delete-records t --partition=0 --before=2");
  const [strict, lenient] = [client.consumer("t"), client.consumer("t", { skipDeleted: true })];
  for (const it of [strict, lenient]) await it.seek({ topic: "t", partition: 0, offset: 0n });
  await assert.rejects(
    strict.poll(),
    (it) => it instanceof OffsetOutOfRangeError && it.metadata.log_start_offset === "2",
  );
  assert.deepEqual(await texts(lenient, 1), ["c"]);
});

test("a member follows its new subscription", async (t) => {
  const { client, write } = await setup(t);
  await client.createTopic("other", { partitions: 1 });
  await Promise.all([write("a"), client.send("other", '["b"]')]);
  const consumer = client.consumer("t", { group: "g", instanceId: "static" });
  await consumer.poll();
  consumer.subscribe("other");
  assert.deepEqual((await consumer.poll())[0]?.json(), ["b"]);
  assert.deepEqual(consumer.assignment, [{ topic: "other", partition: 0 }]);
});

test("after a blocked event loop, the records of a lost partition are not delivered", async (t) => {
  const { client, runBlocking, write } = await setup(t, {
    options: { group_session_timeout_ms: 4000 },
  });
  await write("a", "b", "c");
  const consumer = client.consumer("t", { group: "g" });
  assert.deepEqual(await texts(consumer, 1), ["a"]);
  runBlocking(`const other = client.consumer("t", { group: "g" });
    await other.poll({ maxRecords: 2 });
    await other.commit()`);
  assert.deepEqual(await texts(consumer, 1), ["c"]);
});

test("a delayed commit omits the records that were returned after the call", async (t) => {
  const { cluster, client, write } = await setup(t);
  await write("a", "b", "c", "d");
  const consumer = client.consumer("t", { group: "g", autoCommit: false });
  await texts(consumer, 1);
  await cluster.freeze(1);
  const commits = [consumer.commit(), consumer.commit()];
  await texts(consumer, 3);
  await Promise.all([...commits, cluster.resume(1)]);
  await consumer.close();
  assert.deepEqual(await texts(client.consumer("t", { group: "g" }), 1), ["b"]);
});

test("a deleted topic does not hide the new partitions of another", async (t) => {
  const { client } = await setup(t);
  await client.createTopic("deleted", { partitions: 1 });
  const consumer = client.consumer(["deleted", "t"]);
  await consumer.open();
  await client.deleteTopic("deleted");
  await assert.rejects(consumer.poll(), { name: "NotFoundError" });
  await client.createPartitions("t", 2);
  await client.send("t", "new", { partition: 1 });
  assert.deepEqual(await texts(consumer, 1), ["new"]);
});

test("the last record of an interrupted loop is delivered again until a commit", async (t) => {
  const { client, write } = await setup(t);
  await write("a", "b", "c");
  const consumer = client.consumer("t", { group: "g" });
  await assert.rejects(async () => {
    for await (const record of consumer) if (record.text() === "b") throw new SyntaxError();
  }, SyntaxError);
  assert.deepEqual(await texts(consumer, 1), ["b"]);
  await consumer.commit();
  assert.deepEqual(await texts(consumer, 1), ["c"]);
  assert.equal((await consumer.poll())[0]?.text(), "c");
  for (const [offset, value] of [
    [0n, "a"],
    [2n, "c"],
  ] as const) {
    await consumer.seek({ topic: "t", partition: 0, offset });
    assert.deepEqual(await texts(consumer, 1), [value]);
  }
  consumer.stop();
  await consumer.poll();
  await consumer.close();
  await write("d");
  assert.deepEqual(await texts(client.consumer("t", { group: "g" }), 1), ["c"]);
});

test("close reports a failed final commit", async (t) => {
  const { cluster, client, connect, write } = await setup(t);
  await write("a", "b");
  await client.consumer("t", { group: "warm-up", autoCommit: false }).poll();
  const impatient = connect({ timeoutMs: 2_000 });
  const consumer = impatient.consumer("t", { group: "g" });
  await consumer.poll({ maxRecords: 1 });
  await using _ = await cluster.freeze(1);
  await consumer.poll({ timeoutMs: 0 });
  await assert.rejects(consumer.close(), { name: "DeadlineExceededError", indefinite: true });
  assert.deepEqual(consumer.assignment, []);
  await impatient.close();
});

test("a paused partition continues where it stopped", async (t) => {
  const { client, write } = await setup(t);
  await write("a", "b", "c");
  await client.createTopic("other", { partitions: 1 });
  const consumer = client.consumer(["t", "other"]);
  await consumer.poll({ maxRecords: 1 });
  consumer.pause([{ topic: "t", partition: 0 }]);
  await client.send("other", "x");
  assert.deepEqual(
    (await consumer.poll()).map((it) => it.text()),
    ["x"],
  );
  consumer.resume();
  assert.deepEqual(await texts(consumer, 1), ["b"]);
  // The interrupted record is no longer in the buffer.
  consumer.pause();
  consumer.resume();
  assert.deepEqual(await texts(consumer, 1), ["b"]);
});

test("chosen partitions commit chosen offsets without membership", async (t) => {
  const { client } = await setup(t);
  await client.createPartitions("t", 2);
  await client.send("t", "elsewhere", { partition: 0 });
  for (const value of "abc") await client.send("t", value, { partition: 1 });
  const options = { group: "g", partitions: [1] };
  const position = { topic: "t", partition: 1, offset: 1n };
  const manual = client.consumer("t", { ...options, autoCommit: false });
  assert.deepEqual(await texts(manual, 3), ["a", "b", "c"]);
  await manual.commit([position]);
  await assert.rejects(manual.commit([{ ...position, partition: 0 }]), /t-0 is not assigned/);
  {
    await using automatic = client.consumer("t", options);
    assert.deepEqual(await texts(automatic, 2), ["b", "c"]);
    await assert.rejects(automatic.commit([position]), /autoCommit/);
  }
  assert.deepEqual(await client.consumer("t", options).lag(), [
    { ...position, offset: 2n, lag: 1 },
  ]);
  await assert.rejects(client.consumer("t", { partitions: [2] }).open(), /has no partition 2/);
});

test("a consumer seeks by time", async (t) => {
  const { client } = await setup(t);
  const now = Date.now();
  for (const age of [30, 20, 10]) await client.send("t", String(age), { timestampMs: now - age });
  const consumer = client.consumer("t");
  await consumer.seekToTime(new Date(now - 25));
  assert.deepEqual(await texts(consumer, 1), ["20"]);
  await consumer.seekToTime(now);
  assert.deepEqual(await consumer.lag(), [{ topic: "t", partition: 0, offset: 3n, lag: 0 }]);
  await assert.rejects(consumer.seekToTime(new Date("never")), RangeError);
});

test("compressed batches do not overfill the buffer", async (t) => {
  const { client } = await setup(t);
  await client.createPartitions("t", 4);
  const producer = client.producer({ compression: "gzip" });
  for (let n = 0; n < 2_000; n++)
    await producer.enqueue("t", Buffer.alloc(1_000), { partition: n % 4 });
  await producer.flush();
  const consumer = client.consumer("t", { bufferBytes: 100_000 });
  const next = [0n, 0n, 0n, 0n];
  while (next.some((it) => it < 500n)) {
    await consumer.lag();
    const records = await consumer.poll();
    assert.ok(records.length <= 100, `${records.length} records were buffered`);
    for (const { partition, offset } of records) assert.equal(offset, next[partition]!++);
  }
});

test("a long poll continues after a restart of the node", async (t) => {
  const { cluster, client, write } = await setup(t);
  await write("a");
  const consumer = client.consumer("t");
  await consumer.poll();
  await cluster.restart(1);
  await write("b");
  assert.deepEqual(await texts(consumer, 1), ["b"]);
});

test("a long poll leaves a frozen leader whose connection stays open", async (t) => {
  const { cluster, connect, write } = await setup(t, { nodes: 3 });
  await write("a");
  const consumer = connect({ silenceTimeoutMs: 3_600_000 }).consumer("t");
  await consumer.poll();
  await cluster.freeze(await cluster.leader("t"));
  await write("b");
  assert.equal((await consumer.poll({ timeoutMs: 60_000 }))[0]?.text(), "b");
});

test("a failed onAssigned runs again, and an abort returns to its seek", async (t) => {
  const { client, write } = await setup(t);
  await write("a", "b");
  let calls = 0;
  const onAssigned = (): Promise<void> => {
    if (!calls++) throw new SyntaxError();
    return consumer.seek({ topic: "t", partition: 0, offset: 1n });
  };
  const options = { group: "g", start: "latest", autoCommit: false, onAssigned } as const;
  const consumer = client.consumer("t", options);
  await assert.rejects(consumer.poll(), SyntaxError);
  assert.deepEqual(await texts(consumer, 1), ["b"]);
  const producer = client.producer({ transactionalId: "copy" });
  const aborted = producer.transaction(() => Promise.reject(new SyntaxError()), { consumer });
  await assert.rejects(aborted, SyntaxError);
  assert.deepEqual(await texts(consumer, 1), ["b"]);
});

test("an automatic commit does not pass a failed output", async (t) => {
  const { client, write } = await setup(t);
  await write("a", "b", "c");
  await assert.rejects(async () => {
    await using consumer = client.consumer("t", { group: "g" });
    await using producer = client.producer();
    for await (const record of consumer) await producer.enqueue("missing", record.value);
  });
  assert.deepEqual(await texts(client.consumer("t", { group: "g" }), 1), ["a"]);
});

test("an output failure that was handled does not stop commits", async (t) => {
  const { client, write } = await setup(t);
  await write("a", "b");
  {
    await using consumer = client.consumer("t", { group: "g" });
    for await (const record of consumer) {
      await assert.rejects(client.send("missing", record.value));
      consumer.stop();
    }
  }
  assert.deepEqual(await texts(client.consumer("t", { group: "g" }), 1), ["b"]);
});

test("a start at the end survives a restart before the first commit", async (t) => {
  const { client, write } = await setup(t);
  await write("old");
  const options = { group: "g", start: "latest", autoCommit: false } as const;
  const first = client.consumer("t", options);
  let seen;
  for (let number = 0; !seen; number++) {
    await write(`new ${number}`);
    [seen] = await first.poll({ timeoutMs: 100 });
  }
  await first.close();
  assert.deepEqual(await texts(client.consumer("t", options), 1), [seen.text()]);
});
