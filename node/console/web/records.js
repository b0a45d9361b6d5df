// The records of a topic: the newest, from a place on, as they come, or those that match a search.

import { call, each, everywhere } from "./call.js";
import { parseInteger, parseTime, timeHint, timeZone } from "./parse.js";
import { bulkEnds, ends, findRecords, offsetAt } from "./partition.js";
import { Cursor, merged, searched } from "./reader.js";
import { count, number, time } from "./text.js";
import { button, checkbox, field, form, h, input, select } from "./ui.js";

/** Records that are added at once, and of a search or live ones at most. */
const MORE = 50;
const MOST = 500;

/** How often new records are asked for. */
const LIVE_MS = 1000;

/** The minimum interval between redraws during a search. */
const PROGRESS_MS = 250;

/** With more partitions, the check for open transactions waits until the records are shown. */
const MANY_PARTITIONS = 50;

/** Above all offsets. */
const END = Number.MAX_SAFE_INTEGER;

const FROM = [
  ["newest", "Newest first"],
  ["live", "Live tail"],
  ["start", "Oldest first"],
  ["offset", "From an offset"],
  ["time", "From a time"],
];

/** The fields of a `RecordFilter`, each with its label and hint. */
const FILTERS = [
  ["key", "Routing key", "The ottla-routing-key header or, without it, the record's key"],
  ["pattern", "Routing pattern", "Such as orders.*.paid: * matches one word, and # any number"],
  ["headers", "Header policy", 'Such as {"region": ["eu", "us"]}'],
  ["value", "Value policy", 'Such as {"total": [{"numeric": [">", 100]}]}'],
];

/** The IDs of the open transactions that have written to a partition, by partition. */
async function openTransactions(topic) {
  const { answers } = await everywhere("ListTransactions");
  const open = answers.flatMap(({ header, transactions }) =>
    transactions.filter((one) => /^(ONGOING|PREPARE)/.test(one.state)).map((one) => [header.node_id, one.transactional_id]),
  );
  const found = await each(open, async ([node, id]) => {
    const { partitions } = await call("DescribeTransaction", { transactional_id: id }, { node });
    return partitions.filter((one) => one.topic === topic).map(({ partition }) => ({ partition, id }));
  });
  return Map.groupBy(found.flat(), (one) => one.partition);
}

export class Records {
  /** Partitions whose newest records are behind an open transaction. */
  blocked = [];
  /** Selected partitions that have no leader. */
  skipped = [];
  found = [];
  state = "";
  cursors = [];

  constructor(page, topic, partitions, list) {
    this.page = page;
    this.list = list;
    this.topic = topic;
    this.partitions = partitions.map((one) => one.partition);
    this.leaderless = new Set(partitions.filter((one) => one.leader_id === undefined).map((one) => one.partition));
    this.wanted = { from: "newest", at: "", partition: "", text: "", ...page.query };
    const parts = FILTERS.map(([name]) => [name, this.wanted[name]]).filter(([, value]) => value);
    this.filter = parts.length ? Object.fromEntries(parts) : undefined;
    this.isSearch = Boolean(this.wanted.text || this.filter);
  }

  /** Reads what the address of the page asks for. */
  async start() {
    const { from, at, partition } = this.wanted;
    if (!FROM.some(([name]) => name === from)) throw new Error(`Invalid start position "${from}".`);
    const chosen = partition === "" ? this.partitions : [parseInteger(partition, "partition")];
    if (!this.partitions.includes(chosen[0])) throw new Error(`The topic has no partition ${partition}.`);
    const when = from === "time" ? parseTime(at, Date.now()) : null;
    const offset = from === "offset" ? parseInteger(at, "offset") : null;
    if (when !== null) this.origin = `Starting at ${time(when)} (${timeZone()}).`;
    this.skipped = chosen.filter((one) => this.leaderless.has(one));
    const available = chosen.filter((one) => !this.leaderless.has(one));
    if (!available.length) return this.page.draw();
    this.say("Loading…");
    const isBulk = available.length > MANY_PARTITIONS && from !== "live";
    const places = await (isBulk ? bulkEnds : ends)(this.topic, available, this.page.signal).catch((error) => {
      this.say("");
      throw error;
    });
    const deleted = offset === null ? [] : places.filter(({ first }) => first > offset);
    this.origin ??= deleted.map((one) => `Partition ${one.partition} starts at offset ${number(one.first)}.`).join(" ");
    this.findBlocked(places);
    const isBackwards = from === "newest";
    this.cursors = await each(places, async ({ partition: one, first, stable: last }) => {
      let low = first;
      if (from === "offset") low = Math.max(first, offset);
      if (from === "time") low = await offsetAt(this.topic, one, when, this.page.signal);
      if (from === "live") low = last;
      const range = { partition: one, low, high: last, isBackwards };
      return new Cursor((...piece) => this.read(...piece), range);
    });
    if (from === "live") await this.follow();
    else if (this.isSearch) await this.search();
    else await this.more();
    if (isBulk) {
      const nonEmpty = places.filter(({ first, last }) => first < last).map((one) => one.partition);
      await this.findBlocked(await ends(this.topic, nonEmpty, this.page.signal));
    }
  }

  async findBlocked(places) {
    this.blocked = places.filter(({ stable, last }) => stable < last);
    // The warning stands without the IDs, which the user may lack permission to list.
    if (this.blocked.length) this.transactions = await openTransactions(this.topic).catch(() => null);
    this.page.draw();
  }

  blockedWarning({ partition, stable, last }) {
    const ids = this.transactions?.get(partition)?.map((one) => one.id).join(", ");
    const range = `offsets ${number(stable)} to ${number(last - 1)}`;
    return h("p", { class: "warn" }, `Partition ${partition}: ${range} are hidden until an open transaction${ids ? ` (${ids})` : ""} ends.`);
  }

  skippedWarning() {
    const named = this.skipped.slice(0, 10).join(", ") + (this.skipped.length > 10 ? "…" : "");
    return named && h("p", { class: "warn" }, `Skipped ${count(this.skipped.length, "partition")} without a leader: ${named}`);
  }

  read(partition, offset, until) {
    const criteria = { text: this.wanted.text, ignoreCase: !!this.wanted.ignore_case, filter: this.filter };
    const signal = AbortSignal.any([this.page.signal, this.stopped.signal]);
    return findRecords({ topic: this.topic, partition, offset, until }, criteria, signal);
  }

  stopped = new AbortController();

  async more() {
    // Concurrent reads would advance the same cursors twice.
    if (this.isReading) return;
    this.isReading = true;
    this.say("Loading…");
    try {
      await merged(this.cursors, MORE, this.found);
    } finally {
      this.isReading = false;
      this.say("");
    }
    this.say(this.found.length ? `${count(this.found.length, "record")} loaded` : "No committed records in this range.");
  }

  async search() {
    const { from } = this.wanted;
    this.stopped = new AbortController();
    let drawnAt = 0;
    this.progress = 0;
    this.say("Searching…");
    try {
      await searched(this.cursors, MOST, (records, done) => {
        this.found.push(...records);
        const order = from === "newest" ? -1 : 1;
        this.found.sort((one, other) => order * (one.timestamp_ms - other.timestamp_ms));
        this.progress = done;
        if (Date.now() - drawnAt < PROGRESS_MS) return;
        this.say(`${count(this.found.length, "record")} found, ${Math.floor(done * 100)}% searched`);
        drawnAt = Date.now();
      });
    } catch (error) {
      if (!this.stopped.signal.aborted) throw error;
    } finally {
      this.progress = undefined;
      const left = this.hasMore ? ", search incomplete" : "";
      this.say(`${count(this.found.length, "record")} found${left}`);
    }
  }

  async follow() {
    this.say("Waiting for new records…");
    let polls = 0;
    await this.page.repeat(LIVE_MS, async () => {
      const cursors = await this.cursorsToPoll();
      const pieces = await each(cursors, (cursor) => this.read(cursor.partition, cursor.low, END));
      // Advance only after all reads have succeeded, so that a failed poll skips no records.
      const records = cursors.flatMap((cursor, index) => {
        cursor.low = pieces[index].next;
        return pieces[index].records.map((record) => ({ ...record, partition: cursor.partition }));
      });
      records.sort((one, other) => other.timestamp_ms - one.timestamp_ms);
      this.found = [...records, ...this.found].slice(0, MOST);
      if (records.length) this.say(`Showing the latest ${count(this.found.length, "record")}`);
      if (++polls % 5 === 0) await this.findBlocked(await ends(this.topic, cursors.map((one) => one.partition), this.page.signal));
    });
  }

  /** With many partitions, one request per node finds those that have unread records. */
  async cursorsToPoll() {
    if (this.cursors.length <= MANY_PARTITIONS) return this.cursors;
    const places = await bulkEnds(this.topic, this.cursors.map((one) => one.partition), this.page.signal);
    const lasts = new Map(places.map(({ partition, last }) => [partition, last]));
    return this.cursors.filter(({ partition, low }) => low < lasts.get(partition));
  }

  get hasMore() {
    return this.cursors.some((cursor) => cursor.hasMore);
  }

  say(state) {
    this.state = state;
    this.page.draw();
  }

  view() {
    const isLive = this.wanted.from === "live";
    const goOn = () => this.page.act(() => (this.isSearch ? this.search() : this.more()));
    const isSearching = this.progress !== undefined;
    const wasStopped = this.stopped.signal.aborted;
    return [
      this.controls(),
      h("div", {}, this.origin && h("p", {}, this.origin), this.skippedWarning(), this.blocked.map((one) => this.blockedWarning(one))),
      this.list.statusBar(this.state, this.found),
      isSearching &&
        h(
          "div",
          { class: "bar" },
          h("progress", { value: this.progress, "aria-label": "Search progress" }),
          button("Stop", () => this.stopped.abort()),
        ),
      this.list.view(this.found),
      !isLive && !isSearching && this.hasMore && (this.found.length > 0 || wasStopped) && button(this.isSearch ? "Continue search" : "Load more", goOn),
    ];
  }

  controls() {
    const { from, at, partition, text: wanted, ignore_case: ignoreCase } = this.wanted;
    const chosen = this.chosen ?? from;
    const choose = (event) => {
      this.chosen = event.target.value;
      this.page.draw();
    };
    const hints = { offset: "Offset", time: "Time" };
    const hint = chosen === "time" && timeHint();
    const show = (values) => {
      const query = Object.entries(values).filter(([, value]) => value !== "");
      this.page.go(`#/topics/${encodeURIComponent(this.topic)}?${new URLSearchParams(query)}`);
    };
    const all = [["", "All"], ...this.partitions];
    return form(
      show,
      h(
        "div",
        { class: "bar" },
        field("Position", select("from", FROM, from, { onchange: choose })),
        hints[chosen] && field(hints[chosen], input("at", { value: at, required: true }), hint),
        field("Partition", select("partition", all, partition)),
        field("Contains", input("text", { type: "search", value: wanted })),
        checkbox("ignore_case", "Ignore case", !!ignoreCase),
        h("button", {}, "Show records"),
      ),
      h(
        "details",
        { open: Boolean(this.filter) },
        h("summary", {}, "Filter by key, headers or value"),
        h(
          "div",
          { class: "filters" },
          FILTERS.map(([name, label, example]) => field(label, input(name, { value: this.wanted[name], spellcheck: "false" }), example)),
        ),
      ),
    );
  }
}
