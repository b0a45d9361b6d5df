import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test, type TestContext } from "node:test";
import { Client, ConflictError, NotFoundError, UnavailableError } from "ottla";
import type { HistoryOptions, Reducer } from "ottla";
import { Transport } from "../dist/transport.js";
import { setup, texts } from "./setup.js";

const config = { "key.index": true, "retention.ms": -1 };
const SUM: Reducer<number> = { initial: () => 0, apply: (sum, it) => sum + Number(it.text()) };

const records = (key: string, ...values: string[]) => values.map((value) => ({ key, value }));
const lost = () => new UnavailableError("lost", { retriable: true, indefinite: true });

async function setupKeys(t: TestContext, nodes = 1) {
  const context = await setup(t, { nodes });
  await context.client.createTopic("k", { partitions: 1, config });
  return { ...context, keys: context.client.keys("k") };
}

/** Replaces the next attempt of a method. `send` performs the real one. */
function intercept(
  t: TestContext,
  name: string,
  replace: (send: () => Promise<unknown>) => unknown,
) {
  const { call } = Transport.prototype;
  const { mock } = t.mock.method(
    Transport.prototype,
    "call",
    function (this: Transport, ...args: Parameters<typeof call>) {
      const send = () => call.apply(this, args);
      if (args[1].method.name !== name) return send();
      mock.restore();
      return replace(send);
    },
  );
}

test("a key has a latest record, and a history in both directions", async (t) => {
  const { keys } = await setupKeys(t);
  assert.equal(await keys.get("a"), undefined);
  const appended = await keys.append([
    ...records("a", "0", "1"),
    ...records("", "2"),
    ...records("a", "3", "4"),
  ]);
  assert.deepEqual(appended, { topic: "k", partition: 0, baseOffset: 0n, lastOffset: 4n });
  const history = async (options: HistoryOptions) =>
    (await texts(keys.history("a", options), Infinity)).join("");
  for (const pageSize of [1, 3, 5_000]) {
    assert.equal(await history({ pageSize }), "0134");
    assert.equal(await history({ pageSize, from: 2n }), "34");
    assert.equal(await history({ pageSize, newestFirst: true }), "4310");
    assert.equal(await history({ pageSize, newestFirst: true, from: 0n }), "0");
  }
  assert.equal((await keys.get(""))?.text(), "2");
  await keys.append([{ key: "a", value: null, headers: { by: "me" }, timestampMs: 7 }]);
  const { offset, value, headers, timestampMs } = (await keys.get("a"))!;
  assert.deepEqual([offset, value, String(headers), timestampMs], [5n, null, "by,me", 7]);
});

test("a conflict writes nothing, and has the current state", async (t) => {
  const { client, keys } = await setupKeys(t);
  const batch = records("a", "1");
  await keys.append(batch, { expectedVersions: { a: null } });
  await assert.rejects(keys.append(batch, { expectedVersions: { b: null, a: null } }), {
    name: "ConflictError",
    key: Buffer.from("a"),
    currentVersion: 0n,
    currentEnd: undefined,
  });
  const key = Buffer.of(0, 255);
  await assert.rejects(keys.append(batch, { expectedVersions: new Map([[key, 0n]]) }), {
    key,
    currentVersion: null,
  });
  assert.equal((await keys.append(batch, { expectedVersions: { a: 0n } })).lastOffset, 1n);

  const unindexed = client.keys("t");
  const appendFirst = () => unindexed.append([{ value: "" }], { partition: 0, expectedEnd: 0n });
  await appendFirst();
  await assert.rejects(appendFirst(), {
    key: undefined,
    currentVersion: undefined,
    currentEnd: 1n,
  });
  await assert.rejects(unindexed.get("a"), { reason: "INVALID_CONFIG" });
});

test("an invalid condition never becomes an unconditional append", async () => {
  await using client = new Client();
  for (const [options, message] of [
    [{ expectedVersion: 0n }, /unknown option/],
    [{ expectedVersions: { a: undefined } }, /must be an unsigned/],
    [{ expectedVersions: { a: -1n } }, /must be an unsigned/],
    [{ expectedEnd: null, partition: 0 }, /must be an unsigned/],
    [{ expectedEnd: 0n }, /needs a partition/],
  ] as const) {
    const aborted = { ...options, signal: AbortSignal.abort() };
    await assert.rejects(client.keys("k").append(records("a", "1"), aborted as never), message);
  }
});

test("a retry after a lost response returns the first result", async (t) => {
  const { keys } = await setupKeys(t);
  intercept(t, "Append", async (send) => {
    await send();
    await keys.append(records("a", "rival"));
    throw lost();
  });
  const appended = await keys.append(records("a", "mine"), { expectedVersions: { a: null } });
  assert.equal(appended.lastOffset, 0n);
  assert.deepEqual(await texts(keys.history("a"), Infinity), ["mine", "rival"]);
});

test("a retry stays in its partition when partitions are added", async (t) => {
  const { client } = await setup(t);
  intercept(t, "Append", async (send) => {
    await send();
    await client.createPartitions("t", 6);
    throw lost();
  });
  await client.keys("t").append(records("a", "1"));
  assert.deepEqual(await client.endOffsets("t"), [1n, 0n, 0n, 0n, 0n, 0n]);
  const spread = [..."abcd"].flatMap((key) => records(key, "1"));
  await assert.rejects(client.keys("t").append(spread), /spans partitions/);
});

test("a conflict after a lost request is definite", async (t) => {
  const { keys } = await setupKeys(t);
  intercept(t, "Append", async () => {
    await keys.append(records("a", "rival"));
    throw lost();
  });
  await assert.rejects(keys.append(records("a", "mine"), { expectedVersions: { a: null } }), {
    name: "ConflictError",
    indefinite: false,
  });
});

test("a delayed attempt may still reach a future version", async (t) => {
  const { keys } = await setupKeys(t);
  intercept(t, "Append", () => Promise.reject(lost()));
  await assert.rejects(keys.append(records("a", "mine"), { expectedVersions: { a: 5n } }), {
    name: "OttlaError",
    reason: "CONDITION_FAILED",
    indefinite: true,
  });
});

test("an aborted update is indefinite only if its append was sent", async (t) => {
  const { keys } = await setupKeys(t);
  for (const value of ["ReadKey", "InitProducerId", "Append"]) {
    const controller = new AbortController();
    intercept(t, value, async (send) => {
      await send();
      controller.abort();
      throw lost();
    });
    const update = keys.update("a", () => [{ value }], { signal: controller.signal });
    await assert.rejects(update, { name: "AbortError", indefinite: value === "Append" });
  }
  intercept(t, "InitProducerId", () => assert.fail("the producer ID was not reused"));
  await keys.append(records("a", "next"));
  assert.deepEqual(await texts(keys.history("a"), Infinity), ["Append", "next"]);
});

test("concurrent reads share one listener on their signal", async (t) => {
  const { keys } = await setupKeys(t);
  const { signal } = new AbortController();
  const reads = Array.from({ length: 20 }, () => keys.get("a", { signal }));
  assert.equal(getEventListeners(signal, "abort").length, 1);
  await Promise.all(reads);
  assert.equal(getEventListeners(signal, "abort").length, 0);
});

test("a throttled append waits, and succeeds if the client closes meanwhile", async (t) => {
  const { client, connect, keys } = await setupKeys(t);
  intercept(t, "Append", async (send) => {
    const response = (await send()) as object;
    void connect()
      .keys("k")
      .get("a")
      .then(() => client.close());
    return { ...response, throttleMs: 1_000_000 };
  });
  const close = t.mock.method(client, "close");
  assert.equal((await keys.append(records("a", "1"))).lastOffset, 0n);
  assert.equal(close.mock.callCount(), 1);
});

test("an update applies each record once, and starts over after a deletion", async (t) => {
  const { cli, keys } = await setupKeys(t);
  await keys.append(records("a", ...Array<string>(1_001).fill("1")));
  const apply = t.mock.fn(SUM.apply);
  const seen: number[] = [];
  await keys.updateFromHistory(
    "a",
    { ...SUM, apply },
    async (sum) => {
      seen.push(sum);
      if (seen.length === 1) await keys.append(records("a", "9"));
      if (seen.length === 2) cli("topic delete-records k --partition=0 --before=1002");
      return [{ value: "5" }];
    },
    { allowIncomplete: true },
  );
  assert.deepEqual([seen, apply.mock.callCount()], [[1_001, 1_010, 0], 1_002]);
  assert.deepEqual(await texts(keys.history("a"), Infinity), ["5"]);
});

test("an update ends without records, with the error of decide, or at its timeout", async (t) => {
  const { connect, keys } = await setupKeys(t);
  assert.equal(await keys.update("a", () => []), undefined);
  await assert.rejects(
    keys.update("a", () => ({ value: "1" }) as never),
    /array of records/,
  );
  const fail = t.mock.fn(() => Promise.reject(new ConflictError("of another append")));
  await assert.rejects(keys.update("a", fail), /of another append/);
  assert.equal(fail.mock.callCount(), 1);
  const lose = t.mock.fn(() => keys.append(records("a", "rival")).then(() => [{ value: "mine" }]));
  await assert.rejects(connect({ timeoutMs: 5_000 }).keys("k").update("a", lose), ConflictError);
  assert.ok(lose.mock.callCount() > 1);
});

test("only a new handle uses a topic that was created again", async (t) => {
  const { client, connect, keys } = await setupKeys(t, 3);
  const stale = connect();
  await Promise.all([keys.get("a"), stale.keys("k").get("a")]);
  const admin = connect();
  await admin.deleteTopic("k");
  await admin.createTopic("k", { partitions: 6, config });
  await assert.rejects(keys.append(records("a", "old")), {
    name: "NotFoundError",
    indefinite: false,
  });
  await assert.rejects(keys.get("a"), NotFoundError);
  for (const key of "abcdefgh") {
    await stale.keys("k").append(records(key, key), { expectedVersions: { [key]: null } });
    assert.equal((await client.keys("k").get(key))?.text(), key);
  }
});

test("competing writers lose no update when the leader dies before a response", async (t) => {
  const { cluster, connect, keys } = await setupKeys(t, 3);
  const kill = t.mock.fn(async (send: () => Promise<unknown>) => {
    await send().finally(() => cluster.killLeader("k"));
    throw lost();
  });
  const writers = [keys, keys, connect().keys("k"), connect().keys("k")].map(async (writer) => {
    for (let n = 0; n < 15; n++) {
      const appended = await writer.update("a", (it) => [
        { value: `${Number(it?.text() ?? 0) + 1}` },
      ]);
      if (appended?.lastOffset === 20n) intercept(t, "Append", kill);
    }
  });
  await Promise.all(writers);
  assert.equal(kill.mock.callCount(), 1);
  const expected = Array.from({ length: 60 }, (_, n) => `${n + 1}`);
  assert.deepEqual(await texts(keys.history("a"), Infinity), expected);
});

test("an incomplete history needs a snapshot or consent", async (t) => {
  const { cli, keys, warnings } = await setupKeys(t);
  await keys.append(records("a", "100", "-90", "50"));
  cli("topic delete-records k --partition=0 --before=2");
  const decide = t.mock.fn<(sum: number) => []>(() => []);
  for (const snapshotVersion of [undefined, 0n, 3n]) {
    const update = keys.updateFromHistory("a", SUM, decide, { snapshotVersion });
    await assert.rejects(update, { reason: "OFFSET_OUT_OF_RANGE" });
  }
  await keys.updateFromHistory("a", { ...SUM, initial: () => 10 }, decide, { snapshotVersion: 1n });
  await keys.updateFromHistory("a", SUM, decide, { allowIncomplete: true });
  assert.deepEqual(
    decide.mock.calls.flatMap((it) => it.arguments),
    [60, 50],
  );
  assert.deepEqual(await texts(keys.history("a"), Infinity), ["50"]);
  assert.match(warnings.join(), /below offset 2/);
});

test("writes and reads follow the topic's partitioner", async (t) => {
  const { client } = await setup(t);
  for (const name of ["crc32", "fnv1a"]) {
    await client.createTopic(name, {
      partitions: 7,
      config: { ...config, "key.partitioner": name },
    });
    for (const key of ["", "a", "é", "order-17", "order-18"]) {
      await client.send(name, key, { key });
      assert.equal((await client.keys(name).get(key))?.text(), key);
    }
  }
});
