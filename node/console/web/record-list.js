// A list of records, each of which expands to its key, value and headers.

import { download } from "./export.js";
import { timeZone } from "./parse.js";
import { decode, decoded } from "./schemas.js";
import { brief, count, hex, number, shown, size, text, time, visible } from "./text.js";
import { button, h } from "./ui.js";
import { draft } from "./write.js";

/** @typedef {import("./export.js").StoredRecord} StoredRecord */

/** Characters of a value that are shown before "Show all". */
const LONG = 20_000;

const TITLES = ["Partition/offset", `Time (${timeZone()})`, "Key", "Value"];

/** @param {Uint8Array} [bytes] */
const summaryOf = (bytes) => (bytes?.length ? brief(bytes) : h("i", {}, bytes ? "empty" : "null"));

/**
 * The query of a key's lookup. It uses hex if a text field would alter or hide a part of the key.
 * @param {Uint8Array} bytes
 */
function keyQuery(bytes) {
  const key = text(bytes);
  if (key !== null && visible(key) === key && !key.includes("\n")) return new URLSearchParams({ key });
  return new URLSearchParams({ key: Array.from(bytes, hex).join(""), format: "hex" });
}

export class RecordList {
  /** @type {Set<string>} The expanded records. */
  open = new Set();
  /** @type {Set<string>} The long values that are shown in full. */
  whole = new Set();

  /**
   * @param {import("./app.js").Page} page
   * @param {string} topic
   */
  constructor(page, topic, { linksKeys = false } = {}) {
    this.page = page;
    this.topic = topic;
    this.linksKeys = linksKeys;
  }

  /**
   * @param {string} status
   * @param {StoredRecord[]} records
   */
  statusBar(status, records) {
    const save = records.length > 0 && button(`Export ${count(records.length, "record")}`, () => download(this.topic, records));
    return h("div", { class: "bar status" }, h("p", { role: "status" }, status), save);
  }

  /** @param {StoredRecord[]} records */
  view(records) {
    decode(this.topic, records, () => this.page.draw());
    return [
      h("div", { class: "titles", hidden: !records.length }, TITLES.map((one) => h("span", {}, one))),
      h("div", { class: "records" }, records.map((record) => this.record(record))),
    ];
  }

  /**
   * A key or value that was decoded with its schema, as the bytes of its JSON.
   * @param {Uint8Array} [bytes]
   */
  json(bytes) {
    const json = bytes && decoded.get(bytes)?.json;
    return json ? new TextEncoder().encode(json) : undefined;
  }

  /** @param {StoredRecord} record */
  record(record) {
    const { partition, offset, key, value } = record;
    const id = `${partition}/${offset}`;
    /** @param {{target: HTMLDetailsElement}} event */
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
      h("span", { class: "key" }, summaryOf(this.json(key) ?? key)),
      h("span", { class: "value" }, summaryOf(this.json(value) ?? value)),
    );
    const detail = this.open.has(id) && this.detail(record, id);
    return h("details", { "data-key": id, ontoggle: toggle }, summary, h("div", {}, detail));
  }

  /**
   * @param {StoredRecord} record
   * @param {string} id
   */
  detail(record, id) {
    const { partition, offset, key, value, headers } = record;
    const bytes = (key?.length ?? 0) + (value?.length ?? 0);
    const address = `#/topics/${encodeURIComponent(this.topic)}`;
    const again = () => {
      Object.assign(draft, { topic: this.topic, record });
      this.page.go(`${address}/write`);
    };
    const copy = value && text(value) === null ? "hex dump" : "value";
    const copied = () =>
      this.page.act(() => navigator.clipboard.writeText(text(value) ?? shown(value).whole), `Copied the ${copy}.`);
    return [
      h(
        "p",
        {},
        `Partition ${partition}, offset ${number(offset)}, ${size(bytes)}, timestamp `,
        h("time", {}, `${time(record.timestamp_ms)} (${new Date(record.timestamp_ms).toJSON() ?? "out of range"})`),
      ),
      this.part("Key", key, `${id}/key`),
      this.part("Value", value, `${id}/value`),
      headers.map((one, index) => this.part(`Header ${text(one.name) ?? shown(one.name).whole}`, one.value, `${id}/${index}`)),
      h(
        "div",
        { class: "bar" },
        // Browsers let pages of other hosts write to the clipboard by HTTPS only.
        value && navigator.clipboard && button(`Copy ${copy}`, copied),
        this.page.mayWrite && button("Resend…", again),
        this.linksKeys && key && button("Key history", () => this.page.go(`${address}/keys?${keyQuery(key)}`)),
      ),
    ];
  }

  /**
   * @param {string} name
   * @param {Uint8Array | undefined} bytes
   * @param {string} id
   */
  part(name, bytes, id) {
    if (!bytes) return h("p", {}, `${name}: null`);
    const [json, error] = [this.json(bytes), decoded.get(bytes)?.error];
    const { kind, whole } = shown(json ?? bytes, 1 << 20);
    const isCut = whole.length > LONG && !this.whole.has(id);
    const all = () => {
      this.whole.add(id);
      this.page.draw();
    };
    return [
      h("h2", {}, `${name} `, h("small", {}, `${json ? "decoded with its schema" : kind}, ${size(bytes.length)}`)),
      error && h("p", { class: "warn" }, `Cannot decode: ${error}`),
      h("pre", { tabindex: 0, "aria-label": name }, isCut ? `${whole.slice(0, LONG)}…` : whole),
      isCut && button("Show all", all),
    ];
  }
}
