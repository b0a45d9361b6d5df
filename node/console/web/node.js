// One node: its role, disks, repairs and replicas.

import { call } from "./call.js";
import { address, conditionRow, role, state } from "./cluster.js";
import { parseInteger } from "./parse.js";
import { count, number, size } from "./text.js";
import { partitionLink, partitionsOf, staleWarning } from "./topics.js";
import { List, h, table, tiles } from "./ui.js";

/** @typedef {{topic: string, partition: number, leader_id?: number, replicas: number[], isr: number[], adding_replicas: number[], removing_replicas: number[]}} Partition */
/** @typedef {{path: string, partitions: number, state: string, reason: string, room: string, free_bytes?: number, total_bytes?: number, log_bytes?: number}} Disk */
/** @typedef {{problems: string[], scrubbed_bytes: number, scrub_total_bytes: number, scrub_passes: number, repairs: number}} Integrity */

const REFRESH_MS = 3_000;
const TIMEOUT_MS = 3_000;

/** @type {Record<string, string>} */
const SPACE_PROBLEMS = {
  LOW: "low on space",
  NO_WRITES: "full: rejects writes",
  NO_COPIES: "full: rejects writes and replication",
};

/** @param {Disk} disk */
function diskState(disk) {
  const problems = [disk.state !== "ONLINE" && disk.state.toLowerCase(), SPACE_PROBLEMS[disk.room]].filter(Boolean);
  return [problems.length ? h("b", {}, problems.join(", ")) : "online", h("small", {}, disk.reason)];
}

/**
 * @param {string} title
 * @param {"free_bytes" | "total_bytes" | "log_bytes"} name
 * @returns {import("./sort.js").Column<Disk>}
 */
function sizeColumn(title, name) {
  return { title, number: true, sortKey: (disk) => disk[name], cell: (disk) => (disk[name] === undefined ? "–" : size(disk[name])) };
}

/** @type {import("./sort.js").Column<Disk>[]} */
const DISK_COLUMNS = [
  { title: "Directory", cell: (disk) => disk.path },
  { title: "State", cell: diskState },
  { title: "Replicas", number: true, wide: true, cell: (disk) => number(disk.partitions) },
  { ...sizeColumn("Log size", "log_bytes"), wide: true },
  sizeColumn("Free space", "free_bytes"),
  { ...sizeColumn("Capacity", "total_bytes"), wide: true },
];

/** @param {Integrity} integrity */
function repairs(integrity) {
  const { problems, scrubbed_bytes: scrubbed, scrub_total_bytes: total } = integrity;
  const totals = `Since the node started: ${count(integrity.repairs, "repair")}, ${count(integrity.scrub_passes, "completed scrub")}.`;
  return [
    h("h2", {}, "Repairs"),
    problems.map((problem) => h("p", { class: "bad" }, problem)),
    h("p", {}, !problems.length && "No known damage. ", totals, total > 0 && ` The latest scrub has checked ${size(scrubbed)} of ${size(total)}.`),
  ];
}

/**
 * @param {Partition} partition
 * @param {number} id
 */
function replicaState({ leader_id: leader, isr, adding_replicas: adding, removing_replicas: removing }, id) {
  const current = leader === undefined ? "offline" : leader === id ? "leader" : isr.includes(id) ? "follower" : "out of sync";
  return current + (adding.includes(id) ? ", being added" : removing.includes(id) ? ", being removed" : "");
}

/**
 * @param {import("./app.js").Page} page
 * @param {string} name
 */
export async function node(page, name) {
  const id = parseInteger(name, "node ID");
  /** @type {{cluster: any, member: any, isStale: boolean, replicas: Partition[]} | undefined} */
  let loaded;
  /** @type {any} The node's own `GetClusterInfoResponse`, or null if it did not respond. */
  let report;
  const list = new List("replicas", () => page.draw());
  /** @type {import("./sort.js").Column<Partition>[]} */
  const columns = [
    { title: "Partition", cell: partitionLink },
    { title: "State", cell: (one) => h(one.isr.includes(id) ? "span" : "b", {}, replicaState(one, id)) },
    { title: "Leader", number: true, cell: (one) => one.leader_id ?? "none" },
    { title: "Replicas", wide: true, cell: (one) => one.replicas.join(", ") },
    { title: "In-sync replicas", wide: true, cell: (one) => one.isr.join(", ") || "none" },
  ];
  const searchText = (/** @type {Partition} */ one) => `${one.topic}/${one.partition} ${replicaState(one, id)}`;

  page.show(`Node ${id}`, () => {
    if (!loaded) return [];
    const { cluster, member, isStale, replicas } = loaded;
    const [shown, controls] = list.part(replicas, searchText, columns);
    const hidden = member.replicas - replicas.length;
    const { opening, offline } = report?.local_replicas ?? {};
    return [
      h("p", {}, address(member), member.rack && `, rack ${member.rack}`),
      tiles({
        State: state(member),
        Role: role(member, cluster),
        Version: report?.version ?? "–",
        Leaders: number(member.leaders),
        Replicas: number(member.replicas),
      }),
      // One container, so that the filter below keeps its focus when these parts change.
      h(
        "div",
        {},
        staleWarning(isStale),
        report === null && h("p", { class: "warn" }, `No response from node ${id}. Its disks and repairs are unknown.`),
        report?.conditions.length > 0 && h("div", { class: "warn" }, h("ul", {}, report.conditions.map(conditionRow))),
        report && table("Disks", DISK_COLUMNS, report.data_directories),
        report?.integrity && repairs(report.integrity),
        h("h2", {}, "Replicas"),
        opening > 0 && h("p", { class: "warn" }, `The node is still opening ${count(opening, "replica")}.`),
        offline > 0 && h("p", { class: "bad" }, `${count(offline, "replica")} cannot be used until the node restarts.`),
        hidden > 0 && h("p", {}, `The list omits ${count(hidden, "replica")} of topics that you may not describe.`),
      ),
      controls,
      table("Replicas on this node", columns, shown, { empty: "No replicas found." }),
    ];
  });
  await page.repeat(REFRESH_MS, async () => {
    // Local metadata is available even without a controller.
    const [cluster, { metadata }] = await Promise.all([call("GetClusterInfo", { local: true }), call("GetMetadata")]);
    const member = cluster.nodes.find((/** @type {{node_id: number}} */ one) => one.node_id === id);
    if (!member) throw new Error(`The cluster has no node ${id}.`);
    const replicas = /** @type {Partition[]} */ (partitionsOf(metadata)).filter((one) => one.replicas.includes(id));
    // Replicas that are out of sync come first.
    replicas.sort((a, b) => Number(a.isr.includes(id)) - Number(b.isr.includes(id)));
    loaded = { cluster, member, isStale: metadata.is_stale || metadata.controller_id === undefined, replicas };
    page.draw();
    report = await call("GetClusterInfo", { local: true }, { node: id, patience: TIMEOUT_MS }).catch(() => null);
    page.draw();
  });
}
