// The records of a topic: the newest, from a place on, as they come, or those that match a search.

import { call, each, everywhere, known, logs } from "./call.js";
import { parseInteger, parseTime, timeHint, timeZone } from "./parse.js";
import { bulkEnds, ends, findRecords, offsetAt, withStableOffsets } from "./partition.js";
import { Cursor, MAX_BYTES, merged, searched, sizeOf } from "./reader.js";
import { count, number, time } from "./text.js";
import { button, checkbox, field, form, h, input, select } from "./ui.js";

/** Records that are added at once, and of a search or live ones at most. */
const MORE = 50;
const MOST = 500;

/** How often new records are asked for. */
const LIVE_MS = 1000;

/** The minimum interval between redraws during a search. */
const PROGRESS_MS = 250;

/** With more partitions, offsets are requested per node, and the first read of each partition is short. */
const MANY_PARTITIONS = 50;
const SHORT_READ = 5;

/** The maximum number of partitions that warnings name. */
const MAX_NAMED = 10;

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
    const bounds = await this.bounds(available, when).catch((error) => {
      this.say("");
      throw error;
    });
    const deleted = offset === null ? [] : bounds.filter(({ first }) => first > offset);
    this.origin ??= deleted.slice(0, MAX_NAMED).map((one) => `Partition ${one.partition} starts at offset ${number(one.first)}.`).join(" ");
    this.findBlocked(bounds);
    if (from === "live") return this.follow(bounds);
    const ranges = await each(bounds, async ({ partition: one, first, last, stable = last, newest, recent }) => {
      let low = Math.max(first, offset ?? 0);
      if (from === "time" && first < stable) {
        low = recent === undefined ? await offsetAt(this.topic, one, when, this.page.signal) : last - recent;
      }
      return { partition: one, low, high: stable, newest, isBackwards: from === "newest" };
    });
    this.cursors = this.openCursors(ranges, (...piece) => this.read(...piece));
    await (this.isSearch ? this.search() : this.more());
    // This takes a request per partition, so it waits until the records are shown.
    if (bounds.some(({ stable }) => stable === undefined)) {
      await this.findBlocked(await withStableOffsets(this.topic, bounds, this.page.signal));
    }
  }

  /**
   * @param {number[]} partitions
   * @param {number | null} since
   */
  async bounds(partitions, since) {
    const { signal } = this.page;
    if (partitions.length <= MANY_PARTITIONS) return ends(this.topic, partitions, signal);
    const bounds = await bulkEnds(this.topic, partitions, signal, since);
    return this.wanted.from === "live" ? withStableOffsets(this.topic, bounds, signal) : bounds;
  }

  /**
   * @param {{low: number, high: number}[]} ranges
   * @param {Records["read"]} read
   */
  openCursors(ranges, read) {
    const nonEmpty = ranges.filter(({ low, high }) => low < high);
    const length = nonEmpty.length > MANY_PARTITIONS && !this.isSearch ? SHORT_READ : undefined;
    return nonEmpty.map((range) => new Cursor(read, { ...range, length, maxBytes: MAX_BYTES / nonEmpty.length }));
  }

  async findBlocked(bounds) {
    const blocked = bounds.filter(({ stable, last }) => stable < last);
    if (!blocked.length && !this.blocked.length) return;
    this.blocked = blocked;
    // The warning stands without the IDs, which the user may lack permission to list.
    if (this.blocked.length) this.transactions = await openTransactions(this.topic).catch(() => null);
    this.page.draw();
  }

  blockedWarning({ partition, stable, last }) {
    const ids = this.transactions?.get(partition)?.map((one) => one.id).join(", ");
    const range = `offsets ${number(stable)} to ${number(last - 1)}`;
    return h("p", { class: "warn" }, `Partition ${partition}: ${range} are hidden until an open transaction${ids ? ` (${ids})` : ""} ends.`);
  }

  blockedWarnings() {
    const unnamed = this.blocked.length - MAX_NAMED;
    return [
      this.blocked.slice(0, MAX_NAMED).map((one) => this.blockedWarning(one)),
      unnamed > 0 && h("p", { class: "warn" }, `Open transactions hide records in ${count(unnamed, "more partition")}.`),
    ];
  }

  skippedWarning() {
    const named = this.skipped.slice(0, MAX_NAMED).join(", ") + (this.skipped.length > MAX_NAMED ? "…" : "");
    return named && h("p", { class: "warn" }, `Skipped ${count(this.skipped.length, "partition")} without a leader: ${named}`);
  }

  read(partition, offset, until, limit) {
    const criteria = { text: this.wanted.text, ignoreCase: !!this.wanted.ignore_case, filter: this.filter };
    const signal = AbortSignal.any([this.page.signal, this.stopped.signal]);
    return findRecords({ topic: this.topic, partition, offset, until, ...limit }, criteria, signal);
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

  /** Polls each node for the ends of its partitions, and reads those that have grown. */
  async follow(bounds) {
    this.say("Waiting for new records…");
    const positions = new Map(bounds.map(({ partition, stable }) => [partition, stable]));
    const selected = [...this.skipped, ...positions.keys()].sort((one, other) => one - other);
    let polls = 0;
    await this.page.repeat(LIVE_MS, async () => {
      const led = (await logs([this.topic])).filter(({ partition }) => positions.has(partition));
      // DescribeLogs omits a deleted or forbidden topic without an error.
      if (!led.length) await known("DescribeTopic", { name: this.topic });
      const available = new Set(led.map((one) => one.partition));
      const skipped = selected.filter((partition) => !available.has(partition));
      if (String(skipped) !== String(this.skipped)) {
        this.skipped = skipped;
        this.page.draw();
      }
      const grown = led.filter(({ partition, last }) => positions.get(partition) < last);
      const unread = await withStableOffsets(this.topic, grown, this.page.signal);
      await this.showLatest(unread.map((log) => ({ ...log, low: positions.get(log.partition), high: log.stable })));
      // Advance only after all reads have succeeded, so that a failed poll skips no records.
      for (const { partition, stable } of unread) positions.set(partition, Math.max(stable, positions.get(partition)));
      if (++polls % 5 === 0) await this.findBlocked(unread);
    });
  }

  /**
   * Reads backwards, so that a backlog costs no more than the records that fit on the page.
   * @param {{low: number, high: number}[]} ranges
   */
  async showLatest(ranges) {
    const backwards = ranges.map((range) => ({ ...range, isBackwards: true }));
    const records = [];
    await merged(this.openCursors(backwards, (...piece) => this.readFully(...piece)), MOST, records);
    if (!records.length) return;
    let bytes = 0;
    const fits = (record, index) => (bytes += sizeOf(record)) <= MAX_BYTES || index === 0;
    this.found = [...records, ...this.found].slice(0, MOST).filter(fits);
    this.say(`Showing the latest ${count(this.found.length, "record")}`);
  }

  /**
   * Fails if the read ends early, as it does on a new leader whose high watermark lags.
   * @type {Records["read"]}
   */
  async readFully(partition, offset, until, limit) {
    const matches = await this.read(partition, offset, until, limit);
    if (matches.next >= until) return matches;
    // Search is only certain to report its final offset if it reaches the end of the log.
    const rest = await this.read(partition, matches.next, Number.MAX_SAFE_INTEGER, { maxBytes: 0 });
    if ((rest.records[0]?.offset ?? rest.next) < until) throw new Error(`Waiting for the leader of partition ${partition}.`);
    return matches;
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
      h("div", {}, this.origin && h("p", {}, this.origin), this.skippedWarning(), this.blockedWarnings()),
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
