// The client within an application's process.

import assert from "node:assert/strict";
import { test } from "node:test";
import { trace } from "@opentelemetry/api";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { outlast, setup, texts } from "./setup.js";

const SERVER = `const server = (await import("node:http")).createServer().listen(0, "127.0.0.1");`;

test("a server with a worker still ends on SIGTERM, after its job and its records", async (t) => {
  const { client, runBlocking, write } = await setup(t);
  await write("job");
  const program = `${SERVER}
    await client.worker("t").run(() => process.kill(process.pid));
    await client.producer({ lingerMs: 100_000 }).enqueue("t", "buffered");
    await new Promise(() => {})`;
  assert.throws(() => runBlocking(program), { signal: "SIGTERM" });
  assert.deepEqual(await texts(client.worker("t"), 1), ["buffered"]);
});

test("an application with its own signal listener decides when to exit", async (t) => {
  const { runBlocking, write } = await setup(t);
  await write("job");
  runBlocking(`${SERVER}
    process.once("SIGTERM", () => server.close());
    await client.worker("t").run(() => process.kill(process.pid));
    ${outlast(6_000)}`);
});

test("buffered records are written at the end of a program, or reported", async (t) => {
  const { client, runBlocking } = await setup(t);
  runBlocking(`await new Client().producer().enqueue("t", "a")`);
  assert.deepEqual(await client.endOffsets("t"), [1n]);
  assert.throws(
    () => runBlocking(`await client.producer().enqueue("t", "b"); process.exit(1)`),
    /exits with 1 unacknowledged/,
  );
});

for (const signal of ["SIGTERM", "SIGINT"]) {
  test(`an unhandled ${signal} ends the process after a flush, or reports the records`, async (t) => {
    const { client, runBlocking } = await setup(t);
    const program = (writer: string) => `
      await ${writer}.producer({ lingerMs: 100_000 }).enqueue("t", "a");
      process.kill(process.pid, "${signal}");
      await new Promise(() => {})`;
    assert.throws(() => runBlocking(program("client")), { signal });
    assert.deepEqual(await client.endOffsets("t"), [1n]);
    const unanswered = `${SERVER}
      await new Promise((resolve) => server.once("listening", resolve));
      ${program(`new Client({ bootstrap: "127.0.0.1:" + server.address().port })`)}`;
    assert.throws(() => runBlocking(unanswered), { signal, message: /1 unacknowledged/ });
  });
}

test("closing from a transaction's body takes effect after the commit", async (t) => {
  const { client, connect } = await setup(t);
  const writer = connect();
  const producer = writer.producer({ transactionalId: "x" });
  await producer.transaction(async (transaction) => {
    await producer.close();
    await writer.close();
    await transaction.send("t", "a");
  });
  await writer.close();
  assert.deepEqual(await texts(client.consumer("t"), 1), ["a"]);
});

test("a topic that the producer has forgotten gets its next record", async (t) => {
  const { client } = await setup(t);
  await client.send("t", "a");
  // An invalid name counts as a topic, but needs no request.
  for (let count = 0; count < 10_000; count++) await assert.rejects(client.send("", ""));
  assert.equal((await client.send("t", "b")).offset, 1n);
});

test("an unknown option is reported once", async (t) => {
  const { client, warnings } = await setup(t);
  const options = { delay: 1 } as never;
  for (const value of "ab") await client.send("t", value, options);
  await client.consumer("t").poll(options);
  await client.worker("t").take(options);
  await client.listTopics(options);
  assert.deepEqual(
    warnings,
    ["send", "poll", "take", "listTopics"].map(
      (it) => `${it} ignores the unknown option \`delay\``,
    ),
  );
});

test("a logger that throws ends no background task", async (t) => {
  const { connect, write } = await setup(t);
  await write("a");
  const client = connect({ logger: { ...console, debug: assert.fail, info: assert.fail } });
  assert.deepEqual(await texts(client.consumer("t", { group: "g" }), 1), ["a"]);
});

test("results and records can be converted to JSON", async (t) => {
  const { client } = await setup(t);
  assert.equal(
    JSON.stringify(await client.send("t", "a")),
    '{"topic":"t","partition":0,"offset":0}',
  );
  const append = () => client.keys("t").append([{ value: "b" }], { partition: 0, expectedEnd: 1n });
  const results = [
    await client.consumer("t").poll(),
    await client.consumer("t").lag(),
    await client.worker("t").take(),
    await client.endOffsets("t"),
    await client.describeTopic("t"),
    (await client.describeQueue("t")).group,
    await append(),
    await append().catch((error) => error),
  ];
  assert.match(JSON.stringify(results), /"deliveries":1.*"baseOffset":1.*"currentEnd":2/);
});

test("a trace continues in job handlers and consumers", async (t) => {
  const { client } = await setup(t);
  new NodeTracerProvider().register();
  const activeSpan = () => trace.getActiveSpan()?.spanContext().spanId;
  const sender = await trace.getTracer("test").startActiveSpan("request", async (span) => {
    await client.send("t", "a");
    return span.spanContext();
  });
  const [record] = await client.consumer("t").poll();
  assert.equal(String(record!.header("traceparent")), `00-${sender.traceId}-${sender.spanId}-01`);
  const parents = [record!.withTraceContext(activeSpan)];
  const worker = client.worker("t");
  await worker.run(async (job) => {
    await job.renew();
    parents.push(activeSpan());
    worker.stop();
  });
  assert.deepEqual(parents, [sender.spanId, sender.spanId]);
});
