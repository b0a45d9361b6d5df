// What the autopilot does and why, and the long operations that an operator starts and cancels.

import { call } from "./call.js";
import { callWithConsent } from "./consent.js";
import { count, duration, number, size, time } from "./text.js";
import { partitionLink } from "./topics.js";
import { List, button, confirmed, field, form, h, input, select, table, tiles } from "./ui.js";

/** @typedef {{topic: string, partition: number, from: number[], to: number[], reason: string, bytes: number, is_running: boolean, obstacle: string}} Move */
/** @typedef {{mode: string, heal_after_ms: number, moves: Move[], balance_obstacle: string, is_rebalancing: boolean} & Record<"target_factors" | "pinned_partitions" | "maintenance_until_ms", Record<string, number>>} Status */
/** @typedef {{status: Status, nodes: {node_id: number, draining: boolean, replicas: number}[], topics: {name: string, restore?: {source: string}}[]}} State */
/** @typedef {{text: string, undo?: [label: string, method: string, request: object]}} Entry */
/** @typedef {Record<string, string>} Values */

const REFRESH_MS = 3_000;
const HOUR_MS = 3_600_000;

/** @param {Move[]} moves */
const bytesOf = (moves) => size(moves.reduce((total, move) => total + move.bytes, 0));

/** @type {import("./sort.js").Column<Move>[]} */
const COLUMNS = [
  { title: "Partition", cell: partitionLink },
  { title: "Reason", cell: (move) => move.reason },
  { title: "From", wide: true, cell: (move) => move.from.join(", ") },
  { title: "To", cell: (move) => move.to.join(", ") },
  { title: "To copy", number: true, sortKey: (move) => move.bytes, cell: (move) => size(move.bytes) },
  { title: "State", cell: (move) => (move.obstacle ? h("b", {}, `blocked: ${move.obstacle}`) : move.is_running ? "running" : "planned") },
];

/**
 * Yields what operators have requested and is still in effect.
 * @param {State} state
 * @returns {Generator<Entry>}
 */
function* requests({ status, nodes, topics }) {
  if (status.is_rebalancing) yield { text: "Rebalance", undo: ["Cancel", "AlterAutopilot", { cancel_rebalance: true }] };
  for (const { node_id, replicas } of nodes.filter((node) => node.draining)) {
    yield { text: `Drain of node ${node_id}: ${count(replicas, "replica")} left`, undo: ["Cancel", "DrainNode", { node_id, cancel: true }] };
  }
  for (const [topic, factor] of Object.entries(status.target_factors).toSorted()) {
    yield { text: `Replication factor ${factor} for ${topic}`, undo: ["Cancel", "CancelReassignments", { topic }] };
  }
  for (const [node, until] of Object.entries(status.maintenance_until_ms)) {
    yield { text: `Maintenance of node ${node} until ${time(until).slice(0, 16)}`, undo: ["End", "AlterAutopilot", { maintenance_node_id: node }] };
  }
  for (const { name, restore } of topics) {
    if (restore) yield { text: `Restore of ${name} from ${restore.source}. Deleting the topic cancels it` };
  }
  for (const [topic, pinned] of Object.entries(status.pinned_partitions).toSorted()) {
    yield { text: `${count(pinned, "pinned partition")} of ${topic}`, undo: ["Unpin", "AlterAutopilot", { unpin_topic: topic }] };
  }
}

/** @type {(label: string, submit: (values: Values) => unknown, ...fields: Node[]) => Node} */
const action = (label, submit, ...fields) => form(submit, h("div", { class: "bar" }, fields, h("button", {}, label)));

/** @param {import("./app.js").Page} page */
export async function autopilot(page) {
  /** @type {State | undefined} */
  let state;
  const list = new List("moves", () => page.draw());
  const load = async () => {
    const [status, { nodes }, { topics }] = await Promise.all([call("DescribeAutopilot"), call("GetClusterInfo"), call("ListTopics")]);
    state = { status, nodes, topics };
    page.draw();
  };
  /** @type {(method: string, request: object) => Promise<string>} */
  const send = async (method, request) => {
    if (!(await callWithConsent(method, request))) return "Nothing was changed.";
    await load();
    return "The cluster has accepted the request.";
  };
  /** @type {(method: string, request: object) => unknown} */
  const change = (method, request) => page.act(() => send(method, request));
  /** @param {object} goal */
  const start = (goal) =>
    page.act(async () => {
      const { moves, needs_repeating: isOld } = await call("StartMoves", { ...goal, validate_only: true, consent: true });
      if (isOld) throw new Error("Below feature level 7, only the CLI can do this.");
      if (moves.length === 0) return "No partition needs to move.";
      const question = `Move ${count(moves.length, "partition")}, and copy ${bytesOf(moves)}?`;
      return (await confirmed(question, "Start")) ? send("StartMoves", goal) : "Nothing was changed.";
    });
  /** @param {Values} values */
  const drain = async ({ drained }) =>
    (await confirmed(`Move all replicas off node ${drained}?`, "Start")) && change("DrainNode", { node_id: drained });

  /** @param {State} shown */
  const controls = ({ status, nodes }) => {
    const ids = nodes.map((node) => node.node_id);
    const amount = { type: "number", min: 1, max: 8760, required: true };
    return [
      h("h2", {}, "Change"),
      action("Set mode", ({ mode }) => change("AlterAutopilot", { mode: mode.toUpperCase() }), field("Mode", select("mode", ["on", "advise", "off"], status.mode.toLowerCase()))),
      action("Rebalance…", () => start({ rebalance: {} })),
      action("Drain…", drain, field("Node to drain", select("drained", ids))),
      action(
        "Start maintenance",
        ({ node, hours }) => change("AlterAutopilot", { maintenance_node_id: node, maintenance_ms: Number(hours) * HOUR_MS }),
        field("Node in maintenance", select("node", ids)),
        field("Hours", input("hours", amount)),
      ),
      action(
        "Change replication factor…",
        (values) => start({ replication_factor: values }),
        field("Topic", input("topic", { required: true })),
        field("Replication factor", input("factor", amount)),
      ),
    ];
  };
  /** @type {import("./sort.js").Column<Entry>[]} */
  const requestColumns = [
    { title: "Request", cell: (entry) => entry.text },
    { title: "Action", sortKey: false, cell: ({ undo }) => page.mayWrite && undo && button(undo[0], () => change(undo[1], undo[2])) },
  ];
  page.show("Autopilot", () => {
    if (!state) return [];
    const { mode, moves, heal_after_ms: healAfter, balance_obstacle: obstacle } = state.status;
    const [shown, filter] = list.part(moves, (/** @type {Move} */ move) => `${move.topic}/${move.partition} ${move.reason}`, COLUMNS);
    return [
      tiles({ Mode: mode.toLowerCase(), "Heals after": duration(healAfter / 1000), Moves: number(moves.length), "To copy": bytesOf(moves) }),
      h(
        "div",
        {},
        mode === "ADVISE" && h("p", {}, "Planned healing and balancing do not start until the mode is on."),
        obstacle && h("p", {}, `Balancing waits, because ${obstacle}.`),
      ),
      table("Requests in effect", requestColumns, [...requests(state)], { key: (entry) => entry.text }),
      filter,
      table("Moves", COLUMNS, shown),
      page.mayWrite && controls(state),
    ];
  });
  await page.repeat(REFRESH_MS, load);
}
