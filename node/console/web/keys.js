// Looks up the latest record and the history of a key, in a topic with a key index.

import { CallError, call } from "./call.js";
import { parseHex } from "./parse.js";
import { RecordList } from "./record-list.js";
import { count, number } from "./text.js";
import { button, field, form, h, input, select } from "./ui.js";

const PAGE_RECORDS = 50;
const RETRY_MS = 1000;
const NOT_READY = "KEY_INDEX_UNAVAILABLE";

const FORMATS = [
  ["text", "Text"],
  ["hex", "Hex"],
];

export class KeyLookup {
  /** @type {import("./export.js").StoredRecord[]} Newest first. */
  records = [];
  /** @type {{key: Uint8Array, topic_id?: Uint8Array, from_offset?: number} | undefined} The next page. */
  next;
  isLoading = false;
  isAbsent = false;
  cleanedOffset = 0;
  /** The node's message while the index is not ready. */
  indexStatus = "";

  /**
   * @param {import("./app.js").Page} page
   * @param {string} topic
   */
  constructor(page, topic) {
    this.page = page;
    this.topic = topic;
    this.list = new RecordList(page, topic);
  }

  /** Looks up the key in the page's URL. The empty string is a key too. */
  async start() {
    const { key, format = "text" } = this.page.query;
    if (key === undefined) return;
    if (!FORMATS.some(([name]) => name === format)) throw new Error(`Invalid key format "${format}".`);
    this.next = { key: format === "hex" ? parseHex(key, "key") : new TextEncoder().encode(key) };
    await this.loadMore();
  }

  async loadMore() {
    if (this.isLoading) return;
    this.isLoading = true;
    this.page.draw();
    try {
      const loaded = this.records.length;
      // A page may be empty even if another follows.
      while (this.next && this.records.length === loaded) {
        const { records, partition, topic_id, next_offset, cleaned_offset } = await this.readPage();
        this.cleanedOffset = Math.max(this.cleanedOffset, cleaned_offset);
        for (const record of records) this.records.push({ ...record, partition });
        this.next = next_offset === undefined ? undefined : { ...this.next, topic_id, from_offset: next_offset };
      }
      this.isAbsent = !this.records.length;
    } finally {
      this.isLoading = false;
      this.indexStatus = "";
      this.page.draw();
    }
  }

  /** @returns {Promise<any>} The next `ReadKeyResponse`, once the index is ready. */
  async readPage() {
    // With `any_node`, the node would wait for the index instead of reporting its progress.
    const request = { topic: this.topic, max_records: PAGE_RECORDS, ...this.next };
    for (;;) {
      try {
        return await call("ReadKey", request, { leads: `${this.topic}/key`, final: NOT_READY, signal: this.page.signal });
      } catch (error) {
        if (!(error instanceof CallError) || error.reason !== NOT_READY) throw error;
        this.indexStatus = error.message;
        this.page.draw();
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }
  }

  view() {
    const { key, format } = this.page.query;
    /** @param {Record<string, string>} values */
    const lookUp = (values) => this.page.go(`#/topics/${encodeURIComponent(this.topic)}/keys?${new URLSearchParams(values)}`);
    const controls = [
      field("Key", input("key", { value: key, size: 30, spellcheck: "false", autocapitalize: "off" })),
      field("Format", select("format", FORMATS, format)),
      h("button", { class: "main" }, "Look up"),
    ];
    const [latest] = this.records;
    const progress = this.isLoading ? "Loading…" : `${count(this.records.length, "record")} loaded, newest first`;
    return [
      form(lookUp, h("div", { class: "bar" }, controls)),
      h("div", { role: "status" }, this.status()),
      this.cleanedOffset > 0 &&
        h("p", { class: "warn" }, `The history may be incomplete: records below offset ${number(this.cleanedOffset)} were deleted.`),
      latest && [
        h("h2", {}, `Latest record: version ${number(latest.offset)}`),
        h("div", { class: "records" }, this.list.detail(latest, "latest")),
        h("h2", {}, "History"),
        this.list.statusBar(progress, this.records),
        this.list.view(this.records),
        this.next && button("Load more", () => this.page.act(() => this.loadMore())),
      ],
    ];
  }

  status() {
    const [latest] = this.records;
    if (this.indexStatus) {
      const retrying = "The key index is being built or is catching up. The lookup retries automatically.";
      return h("p", { class: "warn" }, retrying, h("br"), `Details: ${this.indexStatus}`);
    }
    if (this.isAbsent) return h("p", {}, "This key has no record. Keys must match exactly, including case and spaces.");
    if (latest) return !latest.value && h("p", { class: "warn" }, "This key was deleted: its latest record is a tombstone.");
    return this.isLoading && h("p", {}, "Loading…");
  }
}
