import assert from "node:assert/strict";
import { test } from "node:test";
import { once } from "node:events";
import { AbortError, LeaseLostError, NotFoundError, Postpone, Reject, type Job } from "ottla";
import { setup, texts } from "./setup.js";

test("the outcome of a handler settles its job", async (t) => {
  const { client, write } = await setup(t);
  await client.createTopic("t-dead", { partitions: 1 });
  await client.configureQueue("t", { topics: ["t"], firstPauseMs: 1 });
  const errors = new Map([
    ["fail", new Error("once")],
    ["postpone", new Postpone(1)],
    ["reject", new Reject("why")],
  ]);
  await write("accept", ...errors.keys());
  const seen: string[] = [];
  const done = new AbortController();
  const handle = (job: Job) => {
    if (seen.push(`${job.text()} ${job.deliveries}`) === 6) done.abort();
    const error = errors.get(job.text());
    if (errors.delete(job.text())) throw error;
  };
  await client.worker("t").run(handle, { signal: done.signal });
  assert.deepEqual(seen.toSorted(), [
    "accept 1",
    "fail 1",
    "fail 2",
    "postpone 1",
    "postpone 1",
    "reject 1",
  ]);
  assert.deepEqual(await texts(client.consumer("t-dead"), 1), ["reject"]);
  const { ready, leased, later } = (await client.describeQueue("t")).group!;
  assert.equal(ready + leased + later, 0n);
  await assert.rejects(client.worker("missing").run(handle), NotFoundError);
});

test("SIGTERM finishes the started jobs, and takes no more", async (t) => {
  const { client, runBlocking, write } = await setup(t);
  await write("a", "b", "c", "d");
  runBlocking(`let started = 0;
    await client.worker("t").run(() => new Promise((resolve) => {
      process.once("SIGTERM", () => setImmediate(resolve));
      if (++started === 3) process.kill(process.pid);
    }), { concurrency: 3 })`);
  const job = await client.worker("t").take();
  assert.deepEqual([job?.text(), job?.deliveries], ["d", 1]);
});

test("only a job that was taken uses up a delivery", async (t) => {
  const { client, write } = await setup(t);
  const idle = client.worker("t");
  await idle.open();
  await assert.rejects(idle.take({ signal: AbortSignal.timeout(50) }), AbortError);
  await write("a");
  for (const deliveries of [1, 2]) {
    await using worker = client.worker("t");
    assert.equal((await worker.take())?.deliveries, deliveries);
  }
});

test("a lease is renewed, also across a restart of the node", async (t) => {
  const { cluster, client, write } = await setup(t);
  await write("long", "timer");
  const worker = client.worker("t", { leaseMs: 5_000 });
  const job = (await worker.take())!;
  await cluster.restart(1);
  await assert.rejects(job.postpone(NaN), RangeError);
  await (await worker.take())!.postpone(7_000);
  assert.deepEqual(await texts(worker, 1), ["timer"]);
  await job.accept();
  await assert.rejects(job.accept(), LeaseLostError);
});

test("after a blocked event loop, no job with an expired lease starts", async (t) => {
  const { client, runBlocking, write } = await setup(t);
  await client.configureQueue("t", { topics: ["t"], firstPauseMs: 1 });
  await write("a", "b");
  const worker = client.worker("t", { leaseMs: 2_000 });
  const seen: string[] = [];
  const handle = async (job: Job) => {
    if (seen.push(job.text()) > 1) return worker.stop();
    runBlocking(`const other = client.worker("t");
      for (const _ of "ab") await (await other.take()).accept()`);
    await once(job.signal, "abort");
    await write("c");
  };
  await worker.run(handle, { concurrency: 2 });
  assert.deepEqual(seen, ["a", "c"]);
});

test("a job's signal aborts when its lease expires without a response", async (t) => {
  const { cluster, client, write } = await setup(t);
  await write("settled", "held");
  const worker = client.worker("t", { leaseMs: 3_000 });
  const settled = (await worker.take())!;
  await settled.accept();
  const { signal } = (await worker.take())!;
  const aborted = once(signal, "abort", { signal: AbortSignal.timeout(20_000) });
  await using _ = await cluster.freeze(1);
  await aborted;
  assert.ok(signal.reason instanceof LeaseLostError);
  assert.ok(!settled.signal.aborted);
});
