// The cluster: what is wrong and what to do about it, its nodes and their disks.

import { call, everywhere, known } from "./call.js";
import { silentNodes } from "./groups.js";
import { Overview } from "./overview.js";
import { count, size, time } from "./text.js";
import { button, h, table } from "./ui.js";

const REFRESH_MS = 3_000;

/** Outlives the page, so that the charts keep their history. */
const overview = new Overview();

/** Partitions that are named; of others only their number. */
const NAMED = 5;

/** A count of partitions in some state, with the first names. */
function describePartitions(partitions, state) {
  const named = partitions.slice(0, NAMED).map((one) => `${one.topic}/${one.partition}`);
  const more = partitions.length > NAMED ? "…" : "";
  return `${count(partitions.length, "partition")} ${state}: ${named.join(", ")}${more}`;
}

/** A `CheckRestart` response as a sentence. */
function restartVerdict({ safe, without_leader: leaderless, without_min_isr: rejecting, without_quorum }) {
  if (safe) return "Safe to restart";
  const reasons = [
    leaderless.length > 0 && describePartitions(leaderless, "would have no leader"),
    rejecting.length > 0 && describePartitions(rejecting, "would reject acks=all writes"),
    without_quorum && "the metadata quorum would lose its majority",
  ];
  return `Not safe: ${reasons.filter(Boolean).join("; ")}`;
}

/** The cluster's conditions. Without a controller, only those that the nodes report about themselves are known. */
function conditions(health, nodes) {
  if (health) return health.conditions;
  const own = nodes.flatMap((node) => node.conditions);
  return own.length ? own : [{ message: "no controller is available", alert: "OttlaNoController" }];
}

/** A condition as a list item. */
export function conditionRow({ node_id: node, message, remedy, alert }) {
  const text = node ? `Node ${node}: ${message}` : message[0].toUpperCase() + message.slice(1);
  const advice = remedy && `Remedy: ${remedy.replaceAll("`", "")}. `;
  return h("li", {}, text, ". ", advice, h("a", { href: `#/runbooks/${alert}` }, "Runbook"));
}

export const address = ({ endpoint }) => (endpoint ? `${endpoint.host}:${endpoint.port}` : "");

export function state(node) {
  if (!node.registered) return h("b", {}, "not registered");
  if (node.fenced) return h("b", {}, "fenced");
  return node.draining ? `draining, ${count(node.replicas, "replica")} left` : "up";
}

/** A node's role in the metadata quorum. */
export function role({ node_id: id }, { controller_id: controller, voters, learners }) {
  if (id === controller) return "controller";
  return voters.includes(id) ? "voter" : learners.includes(id) ? "learner" : "none";
}

export async function cluster(page) {
  let info = null;
  let health = null;
  let nodes = { answers: [], silent: [] };
  const checks = new Map();

  const check = (id) => () =>
    page.act(async () => {
      checks.set(id, "…");
      page.draw();
      const response = await call("CheckRestart", { node_id: id }).finally(() => checks.delete(id));
      checks.set(id, `${restartVerdict(response)} (checked at ${time(Date.now()).slice(11, 19)})`);
    });
  const room = ({ node_id: id }) => {
    const found = nodes.answers.find((one) => one.header.node_id === id);
    const disk = ({ free_bytes: free }) => (free === undefined ? "?" : size(free));
    return found?.data_directories.map(disk).join(", ");
  };
  const columns = [
    { title: "Node", cell: ({ node_id: id }) => h("a", { href: `#/nodes/${id}` }, `Node ${id}`) },
    { title: "State", cell: state },
    { title: "Address", wide: true, cell: address },
    { title: "Rack", wide: true, cell: (one) => one.rack },
    { title: "Role", cell: (one) => role(one, info) },
    { title: "Leaders", number: true, cell: (one) => one.leaders },
    { title: "Replicas", number: true, wide: true, cell: (one) => one.replicas },
    { title: "Free space", number: true, sortKey: false, cell: room },
    {
      title: "Restart check",
      sortKey: false,
      cell: (one) =>
        h(
          "div",
          { role: "status" },
          checks.get(one.node_id),
          " ",
          button("Check", check(one.node_id), { "aria-label": `Check node ${one.node_id}` }),
        ),
    },
  ];
  page.show("Overview", () => {
    if (!info) return [];
    const found = conditions(health, nodes.answers);
    return [
      h(
        "section",
        { class: !health?.healthy ? "bad" : found.length ? "warn" : "good", role: "status" },
        h("h2", {}, health?.healthy ? "Healthy" : "Unhealthy"),
        found.length ? h("ul", {}, found.map(conditionRow)) : null,
      ),
      silentNodes(nodes.silent, "Disk information"),
      overview.view(nodes),
      table("Nodes", columns, info.nodes, { key: (one) => one.node_id }),
      h("p", {}, h("a", { href: "#/autopilot" }, "Autopilot"), ": healing, balancing, drains and maintenance"),
      h("p", {}, h("a", { href: "#/clients" }, "Clients"), ": who is connected, and which requests were rejected"),
    ];
  });
  await page.repeat(REFRESH_MS, async () => {
    const asked = call("GetClusterHealth").catch((error) => {
      if (error.reason !== "CONTROLLER_NOT_AVAILABLE") throw error;
      return null;
    });
    const local = everywhere("GetClusterInfo", { local: true });
    [info, health, nodes] = await Promise.all([known("GetClusterInfo"), asked, local]);
    overview.sample(nodes);
    page.draw();
    await overview.loadTotals();
    page.draw();
  });
}
