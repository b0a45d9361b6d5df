import assert from "node:assert/strict";
import { test } from "node:test";
import { existsSync } from "node:fs";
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

test("a failed start says why", async () => {
  await assert.rejects(Cluster.start({ binary: "./missing" }), /cannot run ottla.*ENOENT/);
  await assert.rejects(Cluster.start({ nodes: -1 }), /--nodes/);
  await assert.rejects(Cluster.start({ node: 3 } as never), /unknown option `node`/);
});
