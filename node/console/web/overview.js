// Cluster totals and their recent history. Each refresh makes a fixed number of requests per node.

import { call, everywhere, known } from "./call.js";
import { chart } from "./chart.js";
import { count, number, size } from "./text.js";
import { h, tiles } from "./ui.js";

/** @typedef {import("./chart.js").Point} Point */
/** @typedef {{header: {node_id: number}, version: string, produced_bytes: number, fetched_bytes: number, data_directories: {path: string, log_bytes?: number}[]}} NodeInfo */
/** @typedef {{answers: NodeInfo[], silent: number[]}} Nodes */

const COUNTERS = /** @type {const} */ (["produced_bytes", "fetched_bytes"]);

const HISTORY_MS = 15 * 60_000;

/** Producers write in batches, so the rate is averaged over several refreshes. */
const RATE_WINDOW_MS = 15_000;

/**
 * @template T
 * @param {T[]} all
 * @param {(one: T) => number} value
 */
const sum = (all, value) => all.reduce((total, one) => total + value(one), 0);

/**
 * @param {Point[]} series
 * @param {number} value
 */
function record(series, value) {
  series.push([Date.now(), value]);
  while (series[0][0] < Date.now() - HISTORY_MS) series.shift();
}

/**
 * Sums a field over the nodes that respond.
 * @param {string} method
 * @param {(response: any) => number} value
 */
async function clusterTotal(method, value) {
  const found = await everywhere(method).catch(() => undefined);
  const total = found?.answers.length ? sum(found.answers, value) : NaN;
  return Number.isNaN(total) ? undefined : total;
}

/** @param {number} bytes */
const perSecond = (bytes) => `${size(bytes)}/s`;

export class Overview {
  /** @type {Record<string, number | undefined>} */
  totals = {};
  /** @type {{at: number, nodes: NodeInfo[]}[]} */
  window = [];
  /** @type {Record<(typeof COUNTERS)[number], Point[]>} */
  rates = { produced_bytes: [], fetched_bytes: [] };
  /** @type {Point[]} */
  lags = [];

  /** @param {Nodes} nodes */
  sample({ answers: nodes }) {
    const at = Date.now();
    const directories = nodes.flatMap((node) => node.data_directories);
    this.totals.stored = sum(directories, (one) => one.log_bytes ?? NaN);
    const last = this.window.at(-1)?.nodes;
    // A restart resets a node's counters.
    const continues = (/** @type {NodeInfo} */ node, /** @type {number} */ index) =>
      node.header.node_id === last?.[index].header.node_id && COUNTERS.every((name) => node[name] >= last[index][name]);
    const isComparable = last?.length === nodes.length && nodes.every(continues);
    this.window = isComparable ? this.window.filter((one) => one.at >= at - RATE_WINDOW_MS) : [];
    const [first] = this.window;
    this.window.push({ at, nodes });
    for (const name of COUNTERS) {
      const total = (/** @type {NodeInfo[]} */ all) => sum(all, (node) => node[name]);
      const rate = first ? ((total(nodes) - total(first.nodes)) * 1000) / (at - first.at) : NaN;
      if (Number.isFinite(rate)) record(this.rates[name], rate);
      this.totals[name] = rate;
    }
  }

  async loadTotals() {
    const [listed, groups, lag, jobs, moving] = await Promise.all([
      known("ListTopics").catch(() => undefined),
      clusterTotal("ListGroups", (node) => node.groups.length),
      clusterTotal("DescribeLag", (node) => (node.left_out || node.is_incomplete ? NaN : sum(node.partitions, (one) => one.records))),
      clusterTotal("ListShareGroups", (node) => sum(node.groups, (one) => (one.unmeasured_partitions ? NaN : one.ready + one.unread))),
      call("ListReassignments").then((response) => response.reassignments.length, () => undefined),
    ]);
    const all = /** @type {{topics: {name: string, partitions: number}[]} | undefined} */ (listed)?.topics;
    const topics = all?.filter((topic) => !topic.name.startsWith("__"));
    const partitions = topics && sum(topics, (topic) => topic.partitions);
    Object.assign(this.totals, { topics: topics?.length, partitions, groups, lag, jobs, moving });
    if (lag !== undefined) record(this.lags, lag);
  }

  /** @param {Nodes} nodes */
  view({ answers, silent }) {
    /** @type {(value?: number, format?: (value: number) => string) => string} */
    const shown = (value, format = number) => (value === undefined || Number.isNaN(value) ? "–" : format(value));
    /** @type {typeof shown} */
    const atLeast = (value, format = number) => shown(value, (total) => `${silent.length ? "≥ " : ""}${format(total)}`);
    const { topics, partitions, groups, lag, jobs, moving = 0, stored, produced_bytes: produced, fetched_bytes: fetched } = this.totals;
    const figures = {
      Version: [...new Set(answers.map((node) => node.version))].join(", "),
      Topics: shown(topics),
      Partitions: shown(partitions),
      "Log size": atLeast(stored, size),
      Produced: shown(produced, perSecond),
      Consumed: shown(fetched, perSecond),
      Groups: atLeast(groups),
      "Consumer lag": atLeast(lag),
      "Waiting jobs": atLeast(jobs),
    };
    return [
      h("div", {}, moving > 0 && h("p", {}, h("a", { href: "#/reassignments" }, `${count(moving, "reassignment")} in progress`))),
      tiles(figures),
      h(
        "div",
        { class: "charts" },
        chart("Produced", this.rates.produced_bytes, perSecond),
        chart("Consumed", this.rates.fetched_bytes, perSecond),
        chart("Consumer lag (records)", this.lags, number),
      ),
    ];
  }
}
