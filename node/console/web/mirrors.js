// Mirrors: their progress and problems, and pausing them.

import { call } from "./call.js";
import { count, duration, number, size } from "./text.js";
import { List, button, h, table } from "./ui.js";

/** @typedef {{records?: number, ms?: number}} Lag */
/** @typedef {{partition: number, state: string, error: string}} Partition */
/** @typedef {{name: string, state: string, partition_count: number, records: number, lag?: Lag, partitions: Partition[]}} Topic */

/**
 * @typedef {object} Mirror
 * @property {string} name
 * @property {string[]} bootstrap_servers
 * @property {string} security
 * @property {{bytes_per_second: number}} options
 * @property {string} state
 * @property {Topic[]} topics
 * @property {string[]} problems
 * @property {string[]} warnings
 * @property {Lag} [lag]
 * @property {number} bytes_per_second
 * @property {number} [remaining_ms]
 * @property {number} [offsets_age_ms]
 */

/**
 * @typedef {object} Page
 * @property {boolean} mayWrite
 * @property {(title: string, content: () => unknown[]) => void} show
 * @property {() => void} draw
 * @property {(pauseMs: number, task: () => Promise<void>) => Promise<void>} repeat
 * @property {(task: () => Promise<void>, done: string) => Promise<void>} act
 */

/**
 * @template Row
 * @typedef {import("./sort.js").Column<Row> & {title: string, wide?: boolean}} Column
 */

/**
 * A number that is shown as a column or as a tile. It is `undefined` if unknown.
 * @template Row
 * @typedef {{title: string, value: (row: Row) => number | undefined, format: (value: number) => string, wide?: boolean}} Measure
 */

const REFRESH_MS = 2_000;

/** @type {Record<string, string | undefined>} */
const RUNBOOKS = { STOPPED: "OttlaMirrorStopped", WAITING: "OttlaMirrorStopped", RETRYING: "OttlaMirrorFailing" };

/** @param {number} ms */
const milliseconds = (ms) => duration(ms / 1000);

/** @param {number} bytes */
const perSecond = (bytes) => `${size(bytes)}/s`;

/** @param {number} value */
const percent = (value) => `${value}%`;

/**
 * Returns the percentage of offsets that are copied, rounded down so that 100 means all.
 * @param {Topic[]} topics
 * @param {Lag} [lag]
 */
function progress(topics, lag) {
  if (lag?.records === undefined || !topics.length) return undefined;
  const copied = topics.reduce((sum, topic) => sum + topic.records, 0);
  return lag.records ? Math.floor((100 * copied) / (copied + lag.records)) : 100;
}

/** @type {Measure<{lag?: Lag}>[]} */
const LAG = [
  { title: "Lag (records)", value: (one) => one.lag?.records, format: number },
  { title: "Lag (time)", value: (one) => one.lag?.ms, format: milliseconds, wide: true },
];

/** @type {Measure<Mirror>[]} */
const MIRROR_MEASURES = [
  { title: "Progress", value: (one) => progress(one.topics, one.lag), format: percent },
  ...LAG,
  { title: "Rate", value: (one) => one.bytes_per_second, format: perSecond, wide: true },
  { title: "Time remaining", value: (one) => one.remaining_ms, format: milliseconds, wide: true },
];

/** @type {Measure<Mirror>} */
const OFFSETS_AGE = { title: "Age of group offsets", value: (one) => one.offsets_age_ms, format: milliseconds };

/** @type {Measure<Topic>} */
const TOPIC_PROGRESS = { title: "Progress", value: (one) => progress([one], one.lag), format: percent };

/**
 * @template {{state: string}} Row
 * @param {Measure<Row>} measure
 * @returns {Column<Row>}
 */
function measureColumn({ title, value, format, wide }) {
  const sortKey = (/** @type {Row} */ row) => (row.state === "PROMOTED" ? undefined : value(row));
  const cell = (/** @type {Row} */ row) => {
    const known = sortKey(row);
    return known === undefined ? "–" : format(known);
  };
  return { title, wide, number: true, sortKey, cell };
}

/** @type {Column<{state: string}>} */
const STATE = {
  title: "State",
  cell: ({ state }) => (RUNBOOKS[state] ? h("b", {}, state.toLowerCase()) : state.toLowerCase()),
};

/**
 * @param {string} section
 * @param {string} name
 */
const link = (section, name) => h("a", { href: `#/${section}/${encodeURIComponent(name)}` }, name);

/**
 * Describes one mirror, or all if the name is empty.
 * @param {string} name
 */
async function describe(name) {
  const response = await call("DescribeMirrors", { name });
  return /** @type {{mirrors: Mirror[]}} */ (response).mirrors;
}

/**
 * Returns a table with a filter, and pages if it is long.
 * @template {{name: string}} Row
 * @param {List} list
 * @param {string} caption
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 */
function filteredTable(list, caption, columns, rows) {
  const key = (/** @type {Row} */ row) => row.name;
  const [shown, controls] = list.part(rows, key, columns);
  const options = { key, empty: `No ${list.name} found.` };
  return [controls, table(caption, columns, shown, options)];
}

/** @param {Page} page */
export async function mirrors(page) {
  /** @type {Column<Mirror>[]} */
  const columns = [
    { title: "Mirror", cell: (one) => link("mirrors", one.name) },
    STATE,
    ...MIRROR_MEASURES.map(measureColumn),
  ];
  await page.repeat(REFRESH_MS, async () => {
    const all = await describe("");
    const options = {
      key: (/** @type {Mirror} */ one) => one.name,
      empty: ["No mirrors. To copy topics from another cluster, run ", h("code", {}, "ottla mirror create"), "."],
    };
    page.show("Mirrors", () => [table("Mirrors", columns, all, /** @type {object} */ (options))]);
  });
}

/** @param {Mirror} found */
function summary(found) {
  const columns = [STATE, ...[...MIRROR_MEASURES, OFFSETS_AGE].map(measureColumn)];
  const tiles = columns.map(({ title, cell }) => h("div", {}, h("dt", {}, title), h("dd", {}, cell(found))));
  const limit = found.options.bytes_per_second;
  return [
    h(
      "p",
      {},
      `Source: ${found.bootstrap_servers.join(", ")}, over ${found.security}.`,
      limit > 0 && ` Limit: ${perSecond(limit)} per node.`,
    ),
    h("dl", { class: "tiles" }, tiles),
  ];
}

/**
 * @param {Mirror} found
 * @param {number} failing The number of partitions with an error.
 */
function problems(found, failing) {
  const all = [...found.problems, ...found.warnings];
  if (failing) all.unshift(`${count(failing, "partition")} cannot be copied`);
  if (!all.length) return null;
  const runbook = RUNBOOKS[found.state] ?? RUNBOOKS.RETRYING;
  return h(
    "section",
    { class: found.state === "STOPPED" ? "bad" : "warn" },
    h("h2", {}, "Problems"),
    h("ul", {}, all.map((text) => h("li", {}, text))),
    h("a", { href: `#/runbooks/${runbook}` }, "Runbook"),
  );
}

/**
 * @param {Page} page
 * @param {string} name
 */
export async function mirror(page, name) {
  const topicList = new List("topics", () => page.draw());
  const partitionList = new List("failing partitions", () => page.draw());
  /** @type {Column<Topic>[]} */
  const topicColumns = [
    { title: "Topic", cell: (one) => link("topics", one.name) },
    STATE,
    { title: "Partitions", number: true, wide: true, cell: (one) => one.partition_count },
    ...[TOPIC_PROGRESS, ...LAG].map((measure) => measureColumn(/** @type {Measure<Topic>} */ (measure))),
  ];
  /** @type {Column<Partition & {name: string}>[]} */
  const partitionColumns = [
    { title: "Partition", cell: (one) => one.name },
    STATE,
    { title: "Error", cell: (one) => one.error },
  ];
  const setPaused = (/** @type {boolean} */ paused) => () =>
    page.act(async () => {
      await call("AlterMirror", { name, paused });
      await refresh();
    }, `${paused ? "Paused" : "Resumed"} mirror ${name}.`);
  const view = (/** @type {Mirror} */ found) => {
    const failing = found.topics.flatMap((topic) =>
      topic.partitions.map((one) => ({ ...one, name: `${topic.name}/${one.partition}` })),
    );
    // STOPPED and WAITING hide whether the mirror is paused, so they get both buttons.
    const actions = [
      !["PAUSED", "PROMOTED"].includes(found.state) && button("Pause", setPaused(true)),
      !["COPYING", "RETRYING", "PROMOTED"].includes(found.state) && button("Resume", setPaused(false)),
    ];
    // Each part has a fixed place, so that a new problem does not take the focus from a filter.
    return [
      summary(found),
      h("div", { class: "bar" }, page.mayWrite && actions),
      h("div", {}, problems(found, failing.length)),
      h("div", {}, failing.length > 0 && filteredTable(partitionList, "Failing partitions", partitionColumns, failing)),
      filteredTable(topicList, "Topics", topicColumns, found.topics),
    ];
  };
  async function refresh() {
    const [found] = await describe(name);
    page.show(name, () => view(found));
  }
  await page.repeat(REFRESH_MS, refresh);
}
