import assert from "node:assert/strict";
import { test } from "node:test";
import { generateKeyPairSync, randomBytes, sign } from "node:crypto";
import { EventEmitter, getEventListeners, once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createConnection, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { dirname } from "node:path";
import { pipeline } from "node:stream";
import { AccessDeniedError, AuthenticationError, Client } from "ottla";
import { replaceEnv, setup, texts } from "./setup.js";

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

test("consumers and workers outlast an expired token", async (t) => {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const directory = mkdtempSync(`${tmpdir()}/ottla-`);
  t.after(() => rmSync(directory, { recursive: true }));
  const jwks = `${directory}/keys.json`;
  writeFileSync(
    jwks,
    JSON.stringify({ keys: [{ ...publicKey.export({ format: "jwk" }), kid: "k" }] }),
  );
  const { cluster, connect, logged, write } = await setup(t, {
    secure: true,
    options: { oauth_jwks: jwks, oauth_audience: "ottla" },
  });
  let exp = 1;
  const token = () => {
    const parts = [
      { alg: "RS256", kid: "k" },
      { sub: cluster.env.OTTLA_USER, aud: "ottla", exp },
    ];
    const text = parts.map((it) => Buffer.from(JSON.stringify(it)).toString("base64url")).join(".");
    return `${text}.${sign("sha256", Buffer.from(text), privateKey).toString("base64url")}`;
  };
  await write("a");
  const client = connect({
    credentials: { ca: readFileSync(cluster.env.OTTLA_TLS_CA!), token },
    timeoutMs: 4_000,
  });
  const readers = [client.consumer("t"), client.consumer("t", { group: "g" }), client.worker("t")];
  const reads = Promise.all(readers.map((it) => texts(it, 1)));
  await assert.rejects(client.listTopics(), AuthenticationError);
  await assert.rejects(
    client.producer({ deliveryTimeoutMs: 500 }).send("t", ""),
    AuthenticationError,
  );
  await logged(/token has expired/);
  exp = Math.floor(Date.now() / 1000) + 3_600;
  assert.deepEqual(await reads, [["a"], ["a"], ["a"]]);
});

test("warnings name a missing topic and a TLS error", async (t) => {
  const { client, connect, logged } = await setup(t, { secure: true });
  await client.consumer("typo", { group: "g" }).open();
  await client.worker("q", { topics: ["typo"] }).open();
  await connect({ credentials: {}, timeoutMs: 1_000 }).consumer("t", { group: "h" }).open();
  await logged(/group g waits for topic `typo`/);
  await logged(/worker of q waits for topic `typo`/);
  await logged(/no heartbeat in group h.*certificate/);
  await connect({ credentials: { tls: false }, timeoutMs: 1_000 })
    .consumer("t", { group: "i" })
    .open();
  await logged(/no heartbeat in group i.*may need TLS/);
});

for (const secure of [false, true]) {
  test(`a proxy is used only on request, ${secure ? "with" : "without"} TLS`, async (t) => {
    const { cluster, connect } = await setup(t, { secure });
    const targets: unknown[] = [];
    const proxy = createServer().on("connect", ({ url }, socket) => {
      targets.push(url);
      const [host, port] = cluster.bootstrap.split(":");
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      pipeline(socket, createConnection(Number(port), host), socket, () => {});
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    t.after(() => proxy.close());
    replaceEnv(t, { https_proxy: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` });
    await connect().listTopics();
    assert.deepEqual(targets, []);
    await connect({ useProxy: true }).listTopics();
    process.env.no_proxy = "localhost, 127.0.0.0/8";
    await connect({ useProxy: true }).listTopics();
    assert.deepEqual(targets, [cluster.bootstrap]);
    if (!secure) return;
    // The proxy leads every name to the node, whose certificate must still match.
    const misnamed = connect({ bootstrap: "other.invalid:1", useProxy: true, timeoutMs: 3_000 });
    await assert.rejects(misnamed.listTopics(), /does not match/);
  });
}

test("a client reads the environment when it is created, and reports its version", async (t) => {
  const { cluster, cli } = await setup(t, { secure: true });
  replaceEnv(t, { ...cluster.env });
  await using client = new Client();
  const producer = client.producer();
  process.env.OTTLA_BOOTSTRAP = "not an address";
  await producer.send("t", "");
  const { version } = JSON.parse(readFileSync(new URL("../package.json", import.meta.url), "utf8"));
  assert.match(cli("cluster clients"), new RegExp(`ottla-typescript.*${version}`));
});

test("a connection to a silent node is closed", async (t) => {
  const { cluster, connect } = await setup(t);
  const events = new EventEmitter();
  const logger = {
    ...console,
    debug() {},
    info: (message: string) => events.emit("info", message),
  };
  await connect({ silenceTimeoutMs: 1_000, logger }).worker("t").open();
  const info = once(events, "info");
  await using _ = await cluster.freeze(1);
  assert.match(String(await info), /the node does not respond/);
});

test("messages may exceed the flow control window", async (t) => {
  const { client } = await setup(t);
  await client.alterTopic("t", { "max.message.bytes": 16_000_000 });
  const value = randomBytes(12_000_000);
  await client.send("t", value);
  assert.ok((await client.consumer("t").poll())[0]?.value?.equals(value));
});
