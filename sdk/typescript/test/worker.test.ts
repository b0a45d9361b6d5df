import assert from "node:assert/strict";
import { test } from "node:test";
import { once } from "node:events";
import { AbortError, LeaseLostError, NotFoundError, Postpone, Reject, type Job } from "ottla";
import { outlast, setup, take, texts } from "./setup.js";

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

test("a job has a delay, a priority and an ID", async (t) => {
  const { client } = await setup(t);
  await client.configureQueue("t", { topics: ["t"], priorities: true, repeatWindowMs: 600_000 });
  await Promise.all([
    client.send("t", "later", { delayMs: 3_600_000 }),
    client.send("t", "first", { jobId: "id" }),
    client.send("t", "duplicate", { jobId: "id" }),
    client.send("t", "last"),
    client.send("t", "urgent", { priority: 9 }),
  ]);
  const jobs = await take(client.worker("t"), 3);
  assert.deepEqual(
    jobs.map((it) => `${it.text()} ${it.key}`),
    ["urgent null", "first id", "last null"],
  );
  await assert.rejects(client.send("t", "", { priority: 10 }), RangeError);
});

test("a job keeps its lease while the node drops a blocked worker", async (t) => {
  const { client, connect, runBlocking, write } = await setup(t);
  await write("a", "b");
  const worker = connect({ timeoutMs: 10_000, silenceTimeoutMs: 6_000 }).worker("t", {
    leaseMs: 300_000,
  });
  const [early, late] = await take(worker, 2);
  const unsent = early!.accept();
  runBlocking(outlast(20_000));
  await Promise.all([unsent, late!.accept()]);
  const { ready, leased, later } = (await client.describeQueue("t")).group!;
  assert.equal(ready + leased + later, 0n);
});

test("handlers that block in turn lose neither their connection nor their leases", async (t) => {
  const { client, connect, runBlocking, write } = await setup(t);
  await write(..."abcde");
  const worker = connect({ silenceTimeoutMs: 3_000 }).worker("t", { leaseMs: 15_000 });
  const seen: string[] = [];
  const handle = (job: Job) => {
    runBlocking(outlast(3_000));
    if (seen.push(job.text() + job.deliveries) === 5) worker.stop();
  };
  await worker.run(handle, { concurrency: 5 });
  assert.deepEqual(seen.toSorted(), ["a1", "b1", "c1", "d1", "e1"]);
  const { ready, leased, later } = (await client.describeQueue("t")).group!;
  assert.equal(ready + leased + later, 0n);
});

test("a job that arrives during a blocking handler starts after that one's settlement", async (t) => {
  const { client, runBlocking, warnings, write } = await setup(t);
  await write("a");
  const worker = client.worker("t", { leaseMs: 300_000 });
  const handle = (job: Job) => {
    if (job.text() === "a") return runBlocking(`await client.send("t", "b"); ${outlast(1_000)}`);
    worker.stop();
    runBlocking(`while ((await client.describeQueue("t")).group.leased > 1n);`);
  };
  await worker.run(handle, { concurrency: 2 });
  assert.deepEqual(warnings, []);
});

test("a hung handler loses its job at the time limit", async (t) => {
  const { client, write } = await setup(t);
  await client.configureQueue("t", { topics: ["t"], firstPauseMs: 1 });
  await write("a");
  const worker = client.worker("t");
  const jobs: Job[] = [];
  await worker.run((job) => (jobs.push(job) === 1 ? new Promise(() => {}) : worker.stop()), {
    timeLimitMs: 50,
  });
  assert.match(jobs[0]!.signal.reason.message, /time limit/);
  assert.equal(jobs[1]!.deliveries, 2);
});

test("a thread is replaced after the time limit or its exit", async (t) => {
  const { client, write } = await setup(t);
  await client.createTopic("t-dead", { partitions: 1 });
  await client.configureQueue("t", { topics: ["t"], maxDeliveries: 1 });
  await write("spin", "accept", "exit", "reject");
  await assert.rejects(
    client.worker("t").run(new URL("missing.js", import.meta.url)),
    /Cannot find/,
  );
  await assert.rejects(
    client.worker("t").run(new URL("setup.js", import.meta.url)),
    /did not call/,
  );
  const worker = client.worker("t");
  const running = worker.run(new URL("thread-handler.js", import.meta.url), { timeLimitMs: 3_000 });
  const letters = await take(client.consumer("t-dead"), 3);
  const causes = Object.fromEntries(letters.map((it) => [it.text(), String(it.headers)]));
  assert.match(causes.spin!, /time limit/);
  assert.match(causes.exit!, /exited with 3/);
  assert.match(causes.reject!, /delivery 1/);
  worker.stop();
  await running;
});

test("a generator does not accept its job", async (t) => {
  const { client, write } = await setup(t);
  await write("a");
  const worker = client.worker("t");
  await worker.run(() => {
    worker.stop();
    return (function* () {})();
  });
  assert.equal((await client.worker("t").take())?.deliveries, 2);
});
