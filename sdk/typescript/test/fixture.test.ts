import assert from "node:assert/strict";
import { test } from "node:test";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { Cluster, ClusterError } from "../../typescript-testing/dist/index.js";
import { setup } from "./setup.js";

test("a failed command leaves the cluster usable until it is closed", async (t) => {
  const { cluster } = await setup(t);
  const failing = [cluster.kill(9), cluster.leader("missing"), cluster.leader("a\nb")];
  await Promise.all(failing.map((it) => assert.rejects(it, ClusterError)));
  assert.equal(await cluster.leader("t"), 1);
  const { log } = cluster.nodes.get(1)!;
  assert.ok(existsSync(log));
  await cluster.close();
  assert.ok(!existsSync(log));
  await assert.rejects(cluster.kill(1), ClusterError);
});

test("declaration files are applied, and an error names its line", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "ottla declarations "));
  t.after(() => rmSync(folder, { recursive: true }));
  const [shop, mail] = [join(folder, "shop.toml"), join(folder, "mail.toml")];
  writeFileSync(shop, "[topics.orders]\npartitions = 5\n");
  writeFileSync(mail, "[topics.mails]\n");
  const { cluster } = await setup(t, { apply: [shop, pathToFileURL(mail)] });
  assert.equal(await cluster.leader("orders", 4), 1);
  assert.equal(await cluster.leader("mails"), 1);

  writeFileSync(shop, "[topics.orders]\npartitons = 5\n");
  const error = { name: "ClusterError", message: /shop\.toml:2: .*`partitions`\?$/m };
  await assert.rejects(Cluster.start({ apply: folder }), error);
});

test("a failed start says why", async () => {
  await assert.rejects(Cluster.start({ binary: "./missing" }), /cannot run ottla.*ENOENT/);
  await assert.rejects(Cluster.start({ nodes: -1 }), /--nodes/);
  await assert.rejects(Cluster.start({ node: 3 } as never), /unknown option `node`/);
});
