// The records of a topic: the newest, from a place on, as they come, or those with a text in them.

import { call, each, everywhere, stream } from "./call.js";
import { parseInteger, parseTime, timeHint, timeZone } from "./parse.js";
import { Cursor, merged, searched } from "./reader.js";
import { count, number, time } from "./text.js";
import { button, checkbox, field, form, h, input, select } from "./ui.js";

/** Records that are added at once, and of a search or live ones at most. */
const MORE = 50;
const MOST = 500;

/** How often new records are asked for. */
const LIVE_MS = 1000;

/** Above all offsets. */
const END = Number.MAX_SAFE_INTEGER;

const FROM = [
  ["newest", "Newest first"],
  ["live", "Live tail"],
  ["start", "Oldest first"],
  ["offset", "From an offset"],
  ["time", "From a time"],
];

/** Returns the first, last stable and last offsets of partitions, confirmed by their leaders. */
export async function ends(topic, partitions) {
  return each(partitions, async (partition) => {
    const ask = (position) =>
      call("ListOffsets", { topic, partition, position, isolation: "READ_COMMITTED" }, { leads: `${topic}/${partition}` });
    const [first, last] = await Promise.all([ask("EARLIEST"), ask("LATEST")]);
    return { partition, first: first.offset, stable: last.offset, last: last.high_watermark ?? last.offset };
  });
}

async function fromTime(topic, partition, at) {
  const request = { topic, partition, position: "TIMESTAMP", timestamp_ms: at };
  return (await call("ListOffsets", request, { leads: `${topic}/${partition}` })).offset;
}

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
  found = [];
  state = "";
  cursors = [];

  constructor(page, topic, partitions, list) {
    this.page = page;
    this.list = list;
    this.topic = topic;
    this.partitions = partitions;
    this.wanted = { from: "newest", at: "", partition: "", text: "", ...page.query };
  }

  /** Reads what the address of the page asks for. */
  async start() {
    const { from, at, partition, text: wanted } = this.wanted;
    if (!FROM.some(([name]) => name === from)) throw new Error(`Invalid start position "${from}".`);
    const chosen = partition === "" ? this.partitions : [parseInteger(partition, "partition")];
    if (!this.partitions.includes(chosen[0])) throw new Error(`The topic has no partition ${partition}.`);
    const when = from === "time" ? parseTime(at, Date.now()) : null;
    const offset = from === "offset" ? parseInteger(at, "offset") : null;
    if (when !== null) this.origin = `Starting at ${time(when)} (${timeZone()}).`;
    await this.list.loadDecoder();
    const places = await ends(this.topic, chosen);
    const deleted = offset === null ? [] : places.filter(({ first }) => first > offset);
    this.origin ??= deleted.map((one) => `Partition ${one.partition} starts at offset ${number(one.first)}.`).join(" ");
    this.findBlocked(places);
    const isBackwards = from === "newest";
    this.cursors = await each(places, async ({ partition: one, first, stable: last }) => {
      let low = first;
      if (from === "offset") low = Math.max(first, offset);
      if (from === "time") low = await fromTime(this.topic, one, when);
      if (from === "live") low = last;
      const range = { partition: one, low, high: last, isBackwards };
      return new Cursor((...piece) => this.read(...piece), range);
    });
    if (from === "live") await this.follow();
    else if (wanted) await this.search();
    else await this.more();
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

  async read(partition, offset, until) {
    const { text: wanted, ignore_case: ignoreCase } = this.wanted;
    const request = { topic: this.topic, partition, offset, until };
    Object.assign(request, { text: new TextEncoder().encode(wanted), ignore_case: !!ignoreCase });
    const records = [];
    const signal = AbortSignal.any([this.page.signal, this.stopped.signal]);
    for await (const answer of stream("Search", request, { signal })) {
      records.push(...answer.records);
    }
    return records;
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
    const until = this.found.length + MOST;
    this.progress = 0;
    this.say("Searching…");
    try {
      await searched(this.cursors, (records, done) => {
        this.found.push(...records);
        const order = from === "newest" ? -1 : 1;
        this.found.sort((one, other) => order * (one.timestamp_ms - other.timestamp_ms));
        this.progress = done;
        this.say(`${count(this.found.length, "record")} found, ${Math.floor(done * 100)}% searched`);
        return this.found.length < until;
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
      const pieces = await each(this.cursors, async (cursor) => {
        const records = await this.read(cursor.partition, cursor.low, END);
        if (records.length) cursor.low = records.at(-1).offset + 1;
        return records.map((record) => ({ ...record, partition: cursor.partition }));
      });
      const records = pieces.flat().sort((one, other) => other.timestamp_ms - one.timestamp_ms);
      this.found = [...records, ...this.found].slice(0, MOST);
      if (records.length) this.say(`Showing the latest ${count(this.found.length, "record")}`);
      if (++polls % 5 === 0) await this.findBlocked(await ends(this.topic, this.cursors.map((one) => one.partition)));
    });
  }

  get hasMore() {
    return this.cursors.some((cursor) => cursor.waiting.length || !cursor.isOver);
  }

  say(state) {
    this.state = state;
    this.page.draw();
  }

  view() {
    const isLive = this.wanted.from === "live";
    const goOn = () => this.page.act(() => (this.wanted.text ? this.search() : this.more()));
    const isSearching = this.progress !== undefined;
    const wasStopped = this.stopped.signal.aborted;
    return [
      this.controls(),
      h("div", {}, this.origin && h("p", {}, this.origin), this.blocked.map((one) => this.blockedWarning(one))),
      this.list.statusBar(this.state, this.found),
      isSearching &&
        h(
          "div",
          { class: "bar" },
          h("progress", { value: this.progress, "aria-label": "Search progress" }),
          button("Stop", () => this.stopped.abort()),
        ),
      this.list.view(this.found),
      !isLive && !isSearching && this.hasMore && (this.found.length > 0 || wasStopped) && button(this.wanted.text ? "Continue search" : "Load more", goOn),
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
    );
  }
}
