// The records of a topic: the newest, from a place on, as they come, or those with a text in them.

import { call, each, stream } from "./call.js";
import { draft } from "./write.js";
import { Cursor, merged, searched } from "./reader.js";
import { brief, count, moment, number, shown, size, text, time } from "./text.js";
import { button, checkbox, field, form, h, input, select } from "./ui.js";

/** Records that are added at once, and of a search or live ones at most. */
const MORE = 50;
const MOST = 500;

/** How often new records are asked for. */
const LIVE_MS = 1000;

/** Letters of a value that are shown until more are asked for. */
const LONG = 20_000;

/** Above all offsets. */
const END = Number.MAX_SAFE_INTEGER;

const TITLES = ["Partition/offset", "Time", "Key", "Value"];

const FROM = [
  ["newest", "Newest first"],
  ["live", "Live"],
  ["start", "From the start"],
  ["offset", "From an offset"],
  ["time", "From a time"],
];

/** First and last offsets of partitions, and the bytes of their logs. */
export async function ends(topic, partitions) {
  return each(partitions, async (partition) => {
    const ask = (position) =>
      call("ListOffsets", { topic, partition, position }, { leads: `${topic}/${partition}` });
    const [first, last] = await Promise.all([ask("EARLIEST"), ask("LATEST")]);
    return { partition, first: first.offset, last: last.offset, bytes: last.log_bytes };
  });
}

async function fromTime(topic, partition, at) {
  const request = { topic, partition, position: "TIMESTAMP", timestamp_ms: at };
  return (await call("ListOffsets", request, { leads: `${topic}/${partition}` })).offset;
}

export class Records {
  found = [];
  /** Those that are laid open. */
  open = new Set();
  whole = new Set();
  state = "";
  cursors = [];

  constructor(page, topic, partitions) {
    this.page = page;
    this.topic = topic;
    this.partitions = partitions;
    this.wanted = { from: "newest", at: "", partition: "", text: "", ...page.query };
  }

  /** Reads what the address of the page asks for. */
  async start() {
    const { from, at, partition, text: wanted } = this.wanted;
    const chosen = partition === "" ? this.partitions : [Number(partition)];
    const places = await ends(this.topic, chosen);
    const when = from === "time" ? moment(at, Date.now()) : null;
    const isBackwards = from === "newest";
    this.cursors = await each(places, async ({ partition: one, first, last }) => {
      let low = first;
      if (from === "offset") low = Math.max(first, Number(at));
      if (from === "time") low = await fromTime(this.topic, one, when);
      if (from === "live") low = last;
      const range = { partition: one, low, high: last, isBackwards };
      return new Cursor((...piece) => this.read(...piece), range);
    });
    if (from === "live") await this.follow();
    else if (wanted) await this.search();
    else await this.more();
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
    this.say("Reading…");
    const records = await merged(this.cursors, MORE);
    this.found.push(...records);
    this.say(this.found.length ? "" : "There are no records here.");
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
        this.say(`${count(this.found.length, "record")} found, ${Math.floor(done * 100)} % searched`);
        return this.found.length < until;
      });
    } catch (error) {
      if (!this.stopped.signal.aborted) throw error;
    }
    this.progress = undefined;
    const left = this.hasMore ? ", not searched to the end" : "";
    this.say(`${count(this.found.length, "record")} found${left}`);
  }

  async follow() {
    this.say("Waiting for new records…");
    await this.page.repeat(LIVE_MS, async () => {
      const pieces = await each(this.cursors, async (cursor) => {
        const records = await this.read(cursor.partition, cursor.low, END);
        if (records.length) cursor.low = records.at(-1).offset + 1;
        return records.map((record) => ({ ...record, partition: cursor.partition }));
      });
      const records = pieces.flat().sort((one, other) => other.timestamp_ms - one.timestamp_ms);
      if (!records.length) return;
      this.found = [...records, ...this.found].slice(0, MOST);
      this.say(`${count(this.found.length, "record")}, the newest first`);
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
      h("p", { role: "status" }, this.state),
      isSearching &&
        h(
          "div",
          { class: "bar" },
          h("progress", { value: this.progress, "aria-label": "Searched" }),
          button("Stop", () => this.stopped.abort()),
        ),
      h("div", { class: "titles", hidden: !this.found.length }, TITLES.map((one) => h("span", {}, one))),
      h("div", { class: "records" }, this.found.map((record) => this.record(record))),
      !isLive && !isSearching && this.hasMore && (this.found.length > 0 || wasStopped) && button("More", goOn),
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
    const hint = chosen === "time" && "2026-01-31 12:00, or 10m for ten minutes ago";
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
        field("Show", select("from", FROM, from, { onchange: choose })),
        hints[chosen] && field(hints[chosen], input("at", { value: at, required: true }), hint),
        field("Partition", select("partition", all, partition)),
        field("With this text", input("text", { type: "search", value: wanted })),
        checkbox("ignore_case", "Ignore case", !!ignoreCase),
        h("button", {}, "Show"),
      ),
    );
  }

  record(record) {
    const { partition, offset, key, value } = record;
    const id = `${partition}/${offset}`;
    const toggle = (event) => {
      const isOpen = event.target.open;
      if (isOpen === this.open.has(id)) return;
      if (isOpen) this.open.add(id);
      else this.open.delete(id);
      this.page.draw();
    };
    const summary = h(
      "summary",
      {},
      h("span", { class: "place" }, id),
      h("time", {}, time(record.timestamp_ms)),
      h("span", { class: "key" }, brief(key)),
      h("span", { class: "value" }, value ? brief(value) : h("i", {}, "no value")),
    );
    const detail = this.open.has(id) && this.detail(record, id);
    return h("details", { "data-key": id, ontoggle: toggle }, summary, h("div", {}, detail));
  }

  detail(record, id) {
    const { partition, offset, key, value, headers } = record;
    const bytes = (key?.length ?? 0) + (value?.length ?? 0);
    const again = () => {
      Object.assign(draft, { topic: this.topic, record });
      this.page.go(`#/topics/${encodeURIComponent(this.topic)}/write`);
    };
    const copied = () =>
      this.page.act(() => navigator.clipboard.writeText(text(value) ?? shown(value).whole), "The value is copied.");
    return [
      h(
        "p",
        {},
        `Partition ${partition}, offset ${number(offset)}, ${size(bytes)}, written `,
        h("time", {}, `${time(record.timestamp_ms)} (${new Date(record.timestamp_ms).toISOString()})`),
      ),
      this.part("Key", key, `${id}/key`),
      this.part("Value", value, `${id}/value`),
      headers.length > 0 && h("h2", {}, "Headers"),
      headers.length > 0 &&
        h(
          "dl",
          {},
          headers.map((one) => [
            h("dt", {}, text(one.name) ?? brief(one.name)),
            h("dd", {}, one.value ? brief(one.value) : h("i", {}, "null")),
          ]),
        ),
      h(
        "div",
        { class: "bar" },
        // Browsers let pages of other hosts write to the clipboard by HTTPS only.
        value && navigator.clipboard && button("Copy the value", copied),
        this.page.mayWrite && button("Send it again…", again),
      ),
    ];
  }

  part(name, bytes, id) {
    if (!bytes) return h("p", {}, `${name}: none (null)`);
    const { kind, whole } = shown(bytes);
    const isCut = whole.length > LONG && !this.whole.has(id);
    const all = () => {
      this.whole.add(id);
      this.page.draw();
    };
    return [
      h("h2", {}, `${name} `, h("small", {}, `${kind}, ${size(bytes.length)}`)),
      h("pre", { tabindex: 0, "aria-label": name }, isCut ? `${whole.slice(0, LONG)}…` : whole),
      isCut && button("Show all of it", all),
    ];
  }
}
