// The audit log: administrative changes and denials, newest first.

import { parseTime, timeHint, timeZone } from "./parse.js";
import { ends, findRecords, offsetAt } from "./partition.js";
import { Cursor, merged } from "./reader.js";
import { count, time } from "./text.js";
import { button, field, form, h, input, select, table } from "./ui.js";

/** @typedef {{id: string, time_ms: number, node: number, user: string, host: string, action: string, request?: string, part?: string, outcome: string}} AuditEvent */

const TOPIC = "__ottla_audit";
const PAGE_EVENTS = 50;

/** A longer action is collapsed. */
const SUMMARY_LENGTH = 110;

/** The filter policy for each choice of outcome. */
const OUTCOMES = new Map(
  Object.entries({
    done: ["done"],
    refused: ["refused"],
    other: [{ "anything-but": ["done", "refused"] }],
  }),
);

/** @param {AuditEvent} event */
const key = ({ id, part }) => `${id} ${part}`;

/** @param {AuditEvent} event */
function actionCell({ action, request, part }) {
  const isLong = action.length > SUMMARY_LENGTH;
  const content = isLong ? h("details", {}, h("summary", {}, `${action.slice(0, SUMMARY_LENGTH)}…`), h("p", {}, action)) : action;
  return [content, request && h("small", {}, request), part && h("small", {}, `Part ${part}`)];
}

/** @type {import("./sort.js").Column<AuditEvent>[]} */
const COLUMNS = [
  { title: `Time (${timeZone()})`, sortKey: false, cell: (one) => time(one.time_ms) },
  { title: "User", sortKey: false, cell: (one) => [one.user, h("small", {}, one.host && `${one.host}, `, `node ${one.node}`)] },
  { title: "Outcome", sortKey: false, cell: (one) => h(one.outcome === "done" ? "span" : "b", {}, one.outcome) },
  { title: "Action", sortKey: false, cell: actionCell },
];

/**
 * Returns a cursor over the events that the page's URL selects, or none if no event was ever written.
 * @param {import("./app.js").Page} page
 */
async function openCursors({ query: { user, outcome, text, before }, signal }) {
  if (outcome && !OUTCOMES.has(outcome)) throw new Error(`Invalid outcome "${outcome}".`);
  const policy = { user: user ? [user] : undefined, outcome: OUTCOMES.get(outcome) };
  const criteria = { text, ignoreCase: true, filter: user || outcome ? { value: JSON.stringify(policy) } : undefined };
  const [range] = await ends(TOPIC, [0], signal).catch((error) => {
    if (error.reason === "UNKNOWN_TOPIC") return [];
    throw error.reason === "ACCESS_DENIED" ? new Error(`This page needs the permission to read the topic ${TOPIC}.`) : error;
  });
  if (!range) return [];
  const high = before ? await offsetAt(TOPIC, 0, parseTime(before, Date.now()), signal) : range.stable;
  /** @type {(partition: number, offset: number, until: number) => Promise<unknown>} */
  const read = (partition, offset, until) => findRecords({ topic: TOPIC, partition, offset, until }, criteria, signal);
  return [new Cursor(read, { partition: 0, low: range.first, high, isBackwards: true })];
}

/** @param {import("./app.js").Page} page */
function controls(page) {
  const { user, outcome, text, before } = page.query;
  /** @param {Record<string, string>} values */
  const show = (values) => page.go(`#/audit?${new URLSearchParams(Object.entries(values).filter(([, value]) => value))}`);
  const fields = [
    field("User", input("user", { value: user, size: 12 })),
    field("Outcome", select("outcome", [["", "All"], ...OUTCOMES.keys()], outcome)),
    field("Contains", input("text", { type: "search", value: text })),
    field("Before", input("before", { value: before }), timeHint()),
  ];
  return form(show, h("div", { class: "bar" }, fields, h("button", {}, "Show events")));
}

/**
 * @param {import("./app.js").Page} page
 * @param {{login: boolean}} settings
 */
export async function audit(page, { login }) {
  if (!login) throw new Error("Access control is disabled, so the nodes write no audit log.");
  /** @type {import("./export.js").StoredRecord[]} */
  const records = [];
  /** @type {Cursor[] | undefined} */
  let cursors;
  let isLoading = false;
  const loadMore = async () => {
    if (isLoading) return;
    isLoading = true;
    page.draw();
    try {
      await merged((cursors ??= await openCursors(page)), PAGE_EVENTS, records);
    } finally {
      isLoading = false;
      page.draw();
    }
  };
  page.show("Audit log", () => {
    /** @type {AuditEvent[]} */
    const parsed = records.map((record) => JSON.parse(new TextDecoder().decode(record.value)));
    // A retried write may have duplicated an event.
    const events = [...new Map(parsed.map((event) => [key(event), event])).values()];
    const hasMore = cursors?.some((cursor) => cursor.hasMore);
    const status = events.length ? `${count(events.length, "event")} loaded` : hasMore === false && "No events found.";
    return [
      controls(page),
      h("p", { role: "status" }, isLoading ? "Loading…" : status),
      h("div", { class: "audit" }, events.length > 0 && table("Events, newest first", COLUMNS, events, { key })),
      hasMore && button("Load more", () => page.attempt(loadMore)),
    ];
  });
  await loadMore();
}
