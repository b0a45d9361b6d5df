// Partition reassignments in progress.

import { call, everywhere } from "./call.js";
import { silentNodes } from "./groups.js";
import { count, size } from "./text.js";
import { partitionLink, partitionsOf, staleWarning, topicTabs } from "./topics.js";
import { List, h, table } from "./ui.js";

/** @typedef {{node_id: number, log_end_offset?: number, leader_start_offset: number, leader_end_offset: number}} Progress */
/** @typedef {{topic: string, partition: number, from: number[], to: number[], isr: number[], leader_id?: number, progress?: Progress[], limit_bytes_per_second?: number, fenced?: number[]}} Reassignment */

const REFRESH_MS = 3_000;

/** @param {Reassignment} one */
const key = (one) => `${one.topic}/${one.partition}`;

/**
 * @param {Reassignment} reassignment
 * @param {number} node A target replica.
 */
function replicaProgress({ isr, progress, fenced }, node) {
  if (isr.includes(node)) return "in sync";
  if (fenced?.includes(node)) return "waiting, because the node is fenced";
  const found = progress?.find((one) => one.node_id === node);
  if (found?.log_end_offset === undefined) return found ? "not started" : "not in sync yet";
  const { log_end_offset: copied, leader_start_offset: start, leader_end_offset: end } = found;
  const left = Math.max(0, end - Math.max(start, copied));
  return `${left ? Math.floor(100 - (100 * left) / (end - start)) : 100}%, ${count(left, "record")} left`;
}

/** @param {Reassignment} one */
function progressCell(one) {
  if (one.leader_id === undefined) return h("b", {}, "waiting for a leader");
  const pending = one.to.filter((node) => !one.from.includes(node) || !one.isr.includes(node));
  return pending.map((node) => h("div", {}, `Node ${node}: ${replicaProgress(one, node)}`));
}

/** @type {import("./sort.js").Column<Reassignment>[]} */
const COLUMNS = [
  { title: "Partition", cell: partitionLink },
  { title: "From", cell: (one) => one.from.join(", ") },
  { title: "To", cell: (one) => one.to.join(", ") },
  { title: "Progress", cell: progressCell },
  {
    title: "Leader's rate limit",
    number: true,
    wide: true,
    sortKey: (one) => one.limit_bytes_per_second,
    cell: (one) => (one.limit_bytes_per_second ? `${size(one.limit_bytes_per_second)}/s` : "–"),
  },
];

/**
 * Metadata has no progress, but needs neither a controller nor a permission on the cluster.
 * @param {import("./node.js").Partition[]} partitions
 * @returns {Reassignment[]}
 */
function fromMetadata(partitions) {
  return partitions.flatMap(({ replicas, adding_replicas: adding, removing_replicas: removing, ...partition }) => {
    const [from, to] = [adding, removing].map((excluded) => replicas.filter((node) => !excluded.includes(node)));
    return adding.length || removing.length ? [{ ...partition, from, to }] : [];
  });
}

/** @param {import("./app.js").Page} page */
export async function reassignments(page) {
  /** @type {{all: Reassignment[], silent: number[], isStale: boolean} | undefined} */
  let loaded;
  const list = new List("reassignments", () => page.draw());
  page.show("Reassignments", () => {
    if (!loaded) return topicTabs("reassignments");
    const [shown, controls] = list.part(loaded.all, key, COLUMNS);
    return [
      topicTabs("reassignments"),
      h("div", {}, staleWarning(loaded.isStale), silentNodes(loaded.silent, "Progress")),
      controls,
      table("Reassignments in progress", COLUMNS, shown),
    ];
  });
  await page.repeat(REFRESH_MS, async () => {
    const { metadata } = await call("GetMetadata");
    const { answers, silent } = page.seesCluster ? await everywhere("ListReassignments") : { answers: [], silent: [] };
    /** @type {Reassignment[]} */
    const listed = answers.length ? answers.flatMap((one) => one.reassignments) : fromMetadata(partitionsOf(metadata));
    // Every node lists a reassignment, but only the leader reports its progress.
    const all = [...Map.groupBy(listed, key).values()].map((copies) => copies.find((one) => one.progress?.length) ?? copies[0]);
    /** @type {{node_id: number, fenced: boolean}[]} */
    const nodes = metadata.nodes;
    const fenced = nodes.filter((node) => node.fenced).map((node) => node.node_id);
    loaded = { all: all.map((one) => ({ ...one, fenced })), silent, isStale: metadata.is_stale || metadata.controller_id === undefined };
    page.draw();
  });
}
