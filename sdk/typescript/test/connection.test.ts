import assert from "node:assert/strict";
import { test } from "node:test";
import { getEventListeners } from "node:events";
import { readFileSync } from "node:fs";
import { dirname } from "node:path";
import { AccessDeniedError, AuthenticationError, Client } from "ottla";
import { setup, texts } from "./setup.js";

test("a user logs in with a password or a certificate", async (t) => {
  const { cluster, cli, connect } = await setup(t, {
    secure: true,
    options: { tls_client_auth: "requested" },
  });
  const directory = dirname(cluster.env.OTTLA_TLS_CA!);
  const password = "pass:wörd of shop";
  cli("user create shop --new-password-file=-", password);
  cli("acl add shop read,write --topic=t");
  cli("acl add shop read --group=t");
  cli(`certs client shop --dir=${directory}`);
  const [ca, certificate, key] = ["ca.pem", "shop.pem", "shop.key"].map((it) =>
    readFileSync(`${directory}/${it}`),
  );
  for (const login of [
    { user: "shop", password },
    { certificate, key },
  ]) {
    await using client = connect({ credentials: { ca, ...login } });
    await client.send("t", "mine");
    assert.deepEqual(await texts(client.worker("t"), 1), ["mine"]);
    assert.deepEqual(await texts(client.consumer("t", { group: "t" }), 1), ["mine"]);
    await assert.rejects(client.consumer("t", { group: "other" }).poll(), AccessDeniedError);
  }
  for (const login of [{ user: "shop", password: "wrong" }, { token: () => "invalid" }]) {
    await assert.rejects(
      connect({ credentials: { ca, ...login } }).listTopics(),
      AuthenticationError,
    );
  }
  await assert.rejects(connect({ credentials: {}, timeoutMs: 3_000 }).listTopics(), /certificate/);
});

test("an interrupted request is indefinite only if it was sent", async (t) => {
  const { cluster, client } = await setup(t);
  await cluster.freeze(1);
  await assert.rejects(client.createTopic("u", { signal: AbortSignal.abort("why") }), {
    name: "AbortError",
    indefinite: false,
    cause: "why",
  });
  const unanswered = assert.rejects(client.createTopic("v"), {
    name: "ClosedError",
    indefinite: true,
  });
  await assert.rejects(client.createTopic("u", { signal: AbortSignal.timeout(50) }), {
    name: "AbortError",
    indefinite: true,
  });
  await client.close();
  await unanswered;
  await assert.rejects(client.createTopic("u"), { name: "ClosedError", indefinite: false });
});

test("invalid options are rejected before connecting", () => {
  for (const bootstrap of ["", "host", "http://host:1", "host:70000"]) {
    assert.throws(() => new Client({ bootstrap }), /HOST:PORT/);
  }
  assert.throws(() => new Client({ timeoutMs: Infinity }), /timeoutMs must be an integer/);
  assert.throws(() => new Client({ credentials: { ca: "ca.pem" } }), /contents of a PEM file/);
  assert.throws(
    () => new Client().consumer("t", { groupId: "g" } as never),
    /unknown option `groupId`/,
  );
});

test("a process exits after it closes a client that is still connecting", async (t) => {
  const { cluster, runBlocking } = await setup(t);
  await cluster.freeze(1);
  runBlocking(`const patient = new Client({ silenceTimeoutMs: 1_000_000 });
    await patient.listTopics({ signal: AbortSignal.timeout(200) }).catch(() => {});
    await patient.close()`);
});

test("concurrent writes share one listener on their signal", async (t) => {
  const { client } = await setup(t);
  const { signal } = new AbortController();
  const writes = Array.from({ length: 20 }, () => client.send("t", "", { signal }));
  assert.equal(getEventListeners(signal, "abort").length, 1);
  await Promise.all(writes);
  await client.close();
  assert.equal(getEventListeners(signal, "abort").length, 0);
});

test("a token function that never returns does not hang a worker", async (t) => {
  const { connect } = await setup(t);
  let calls = 0;
  // The first call is for metadata, and the second for the stream, which has no deadline.
  const token = () => (calls++ ? new Promise<string>(() => {}) : "unchecked");
  const client = connect({ credentials: { tls: false, token }, timeoutMs: 3_000 });
  await assert.rejects(client.worker("t").open(), /token function did not return/);
});
