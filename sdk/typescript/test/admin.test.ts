import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { AlreadyExistsError, InvalidRequestError, NotFoundError } from "ottla";
import { setup, texts } from "./setup.js";

test("topics are created, altered and deleted", async (t) => {
  const { client } = await setup(t);
  await assert.rejects(client.createTopic("t"), AlreadyExistsError);
  await assert.rejects(client.createTopic("a b"), InvalidRequestError);
  await client.createTopic("t", { ifNotExists: true });
  await client.createTopic("u", { config: { "retention.ms": 60_000 } });
  await client.alterTopic("u", { "retention.ms": null, "cleanup.policy": "compact" });
  assert.deepEqual(
    { ...(await client.describeTopic("u")).topic?.configs },
    { "cleanup.policy": "compact" },
  );
  await client.deleteTopic("t");
  assert.deepEqual(await client.listTopics(), ["u"]);
  await assert.rejects(client.describeTopic("t"), {
    reason: "UNKNOWN_TOPIC",
    retriable: false,
    indefinite: false,
  });
});

test("queues are configured, bound, purged and deleted", async (t) => {
  const { client } = await setup(t);
  await assert.rejects(
    client.bindQueue("q", "t", [{ keys: "typo" } as never]),
    /unknown option `keys`/,
  );
  await assert.rejects(client.configureQueue("q", { ttl: 1 } as never), /unknown option `ttl`/);
  await client.bindQueue("q", "t", [{ pattern: "*.paid" }]);
  await client.configureQueue("q", { ttlMs: 2 ** 32, overflow: "deadLetter" });
  assert.equal((await client.describeQueue("q")).options?.ttlMs, 2n ** 32n);
  assert.deepEqual(await client.listQueues(), ["q"]);
  const temporary = client.worker("temporary", {
    temporary: { t: [{ headers: { kind: ["b.paid"] } }] },
  });
  await temporary.open();
  for (const key of ["a.new", "b.paid"])
    await client.send("t", key, { key, headers: { kind: key } });
  assert.equal((await temporary.take())?.header("kind")?.toString(), "b.paid");
  {
    await using worker = client.worker("q");
    assert.deepEqual(await texts(worker, 1), ["b.paid"]);
  }
  assert.equal(await client.purgeQueue("q", "t"), 1);
  await client.unbindQueue("q", "t");
  assert.deepEqual((await client.describeQueue("q")).bindings[0]?.filters, []);
  await client.deleteQueue("q");
  await assert.rejects(client.deleteQueue("q"), NotFoundError);
});

test("push is set and removed", async (t) => {
  const receiver = createServer((_, response) => response.end()).listen(0, "127.0.0.1");
  t.after(() => receiver.close());
  await once(receiver, "listening");
  const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`;
  const { client, write } = await setup(t, { options: { push_allow: `${url},127.0.0.1/32` } });
  await client.configureQueue("q", { topics: ["t"] });
  await client.setPush("q", url, { secret: `whsec_${"A".repeat(32)}`, headers: { "X-Shop": "1" } });
  const [[request]] = await Promise.all([once(receiver, "request"), write("a")]);
  assert.equal(request.headers["x-shop"], "1");
  await client.setPush("q", null);
  assert.equal((await client.describeQueue("q")).push, undefined);
});
