// Decodes keys and values through the node, which calls the schema registry.

import { session } from "./call.js";
import { text } from "./text.js";

/** @typedef {import("./export.js").StoredRecord} StoredRecord */
/** @typedef {{json?: string, error?: string}} Decoded */
/** @typedef {{data: Uint8Array, header?: Uint8Array, origin?: string}} Item */

/** The node's limit for one key or value, plus its prefix. */
const MAX_ITEM_BYTES = 1024 * 1024 + 64;
/** In base64, a batch of this size and one more item stay below the node's limit for a request. */
const BATCH_BYTES = 3 * 1024 * 1024;
const BATCH_ITEMS = 1000;

/**
 * The result for each key and value: null while it is pending, or if it has no schema.
 * @type {WeakMap<Uint8Array, Decoded | null>}
 */
export const decoded = new WeakMap();

/** @param {Uint8Array} bytes */
const base64 = (bytes) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));

/**
 * @param {StoredRecord} record
 * @returns {Item[]}
 */
function newItems(record) {
  const failed = record.headers.findLast((one) => text(one.name) === "ottla-failure-topic")?.value;
  const origin = (failed && text(failed.subarray(0, 249))) ?? undefined;
  return /** @type {const} */ (["key", "value"]).flatMap((part) => {
    const data = record[part];
    if (!data || decoded.has(data)) return [];
    decoded.set(data, null);
    const header = record.headers.findLast((one) => text(one.name) === `__${part}_schema_id`)?.value;
    // A schema id starts with 0 or 1.
    if (!header && !(data[0] <= 1)) return [];
    if (data.length + (header?.length ?? 0) <= MAX_ITEM_BYTES) return [{ data, header, origin }];
    decoded.set(data, { error: "it exceeds 1 MiB" });
    return [];
  });
}

/**
 * @param {string} topic
 * @param {Item[]} batch
 * @returns {Promise<(Decoded | null)[]>}
 */
async function request(topic, batch) {
  const items = batch.map(({ data, header, origin }) => ({ data: base64(data), header: header && base64(header), origin }));
  const authorization = session.user?.header;
  try {
    const body = JSON.stringify({ topic, items });
    const response = await fetch("decode", { method: "POST", headers: authorization ? { authorization } : {}, body });
    if (!response.ok) throw new Error(await response.text());
    return await response.json();
  } catch (error) {
    return batch.map(() => ({ error: String(error) }));
  }
}

/**
 * Decodes the records that are new, and calls `changed` after each batch.
 * @param {string} topic
 * @param {StoredRecord[]} records
 * @param {() => void} changed
 */
export async function decode(topic, records, changed) {
  const pending = records.flatMap(newItems);
  while (pending.length) {
    let bytes = 0;
    const end = pending.findIndex(({ data, header }, index) => {
      const isFull = bytes > BATCH_BYTES || index === BATCH_ITEMS;
      bytes += data.length + (header?.length ?? 0);
      return isFull;
    });
    const batch = pending.splice(0, end < 0 ? pending.length : end);
    const results = await request(topic, batch);
    batch.forEach(({ data }, index) => decoded.set(data, results[index]));
    changed();
  }
}
