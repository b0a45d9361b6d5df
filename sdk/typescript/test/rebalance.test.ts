import assert from "node:assert/strict";
import { test } from "node:test";
import type { Consumer, TopicPartition } from "ottla";
import { setup, texts } from "./setup.js";

const SHORT_SESSION = { options: { group_session_timeout_ms: 4_000 } };

/** Returns only once the other member of the group has been removed. */
const TAKE_OVER = `await client.consumer("t", { group: "g", autoCommit: false }).poll()`;

test("callbacks seek before the first record, and commit before the next owner starts", async (t) => {
  const { client, write } = await setup(t);
  await client.createTopic("other", { partitions: 1 });
  await Promise.all([write("a", "b", "c"), client.send("other", "x")]);
  const events: string[] = [];
  const note = (kind: string, partitions: TopicPartition[]) =>
    events.push(`${kind} ${partitions.map((it) => it.topic)}`);
  const consumer: Consumer = client.consumer("t", {
    group: "g",
    autoCommit: false,
    async onAssigned(partitions) {
      if (note("assigned", partitions) === 1)
        await consumer.seek({ ...partitions[0]!, offset: 1n });
    },
    async onRevoked(partitions) {
      note("revoked", partitions);
      await consumer.commit();
    },
  });
  assert.equal((await consumer.poll({ maxRecords: 1 }))[0]?.text(), "b");
  consumer.pause();
  consumer.subscribe("other");
  const successor = texts(client.consumer("t", { group: "g" }), 1);
  assert.deepEqual(await texts(consumer, 1), ["x"]);
  assert.deepEqual(await successor, ["c"]);
  await consumer.close();
  assert.deepEqual(events, ["assigned t", "revoked t", "assigned other", "revoked other"]);
  // The loop ended during "x", so the commit within `close` omitted it.
  await client.send("other", "y");
  assert.deepEqual(await texts(client.consumer("other", { group: "g" }), 1), ["x"]);
});

test("a callback may throw or close its consumer, but not poll", async (t) => {
  const { client, write } = await setup(t);
  await write("a");
  const poll = (): unknown => failing.poll();
  let calls = 0;
  const onAssigned = () => calls++ || poll();
  const failing = client.consumer("t", { group: "g", onAssigned, onRevoked: poll });
  await assert.rejects(failing.poll(), /already being polled/);
  assert.equal((await failing.poll()).length, 1);
  await assert.rejects(failing.close(), /already being polled/);
  const close = (): unknown => closing.close();
  const closing = client.consumer("t", { group: "g", onAssigned: close, onRevoked: close });
  assert.deepEqual(await closing.poll(), []);
  assert.deepEqual(await texts(client.consumer("t", { group: "g" }), 1), ["a"]);
});

test("a member has its own session timeout", async (t) => {
  const { client, runBlocking, write } = await setup(t, {
    options: { group_session_timeout_ms: 300_000 },
  });
  await write("a");
  await client.consumer("t", { group: "g", sessionTimeoutMs: 4_000 }).poll();
  runBlocking(TAKE_OVER);
});

test("a member whose record outlasts its session still commits it", async (t) => {
  const { client, logged, runBlocking, write } = await setup(t, SHORT_SESSION);
  await write("a", "b");
  const lost: TopicPartition[] = [];
  const consumer = client.consumer("t", { group: "g", onLost: (it) => lost.push(...it) });
  await consumer.poll({ maxRecords: 1 });
  runBlocking(TAKE_OVER);
  assert.deepEqual(await texts(consumer, 1), ["b"]);
  assert.deepEqual(lost[0], { topic: "t", partition: 0 });
  const observer = client.consumer("t", { group: "g", partitions: [0], autoCommit: false });
  assert.deepEqual(await texts(observer, 1), ["b"]);
  await logged(/event loop was blocked/);
});

test("polls shrink after their processing has blocked heartbeats", async (t) => {
  const { client, runBlocking, write } = await setup(t, SHORT_SESSION);
  await write(..."x".repeat(100));
  const consumer = client.consumer("t", { group: "g", autoCommit: false });
  assert.equal((await consumer.poll()).length, 100);
  runBlocking(TAKE_OVER);
  await assert.rejects(consumer.commit(), { name: "PartitionsLostError" });
  assert.ok((await consumer.poll()).length <= 50);
});
