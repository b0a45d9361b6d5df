// Exports records in the format of `ottla consume --format json` and `ottla produce --input json`.

import { text } from "./text.js";

/**
 * @typedef {object} StoredRecord
 * @property {number} partition
 * @property {number} offset
 * @property {number} timestamp_ms
 * @property {Uint8Array} [key]
 * @property {Uint8Array} [value]
 * @property {{name: Uint8Array, value?: Uint8Array}[]} headers
 */

/** @param {Uint8Array} [bytes] */
function jsonValue(bytes) {
  if (!bytes) return null;
  return text(bytes) ?? { base64: btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join("")) };
}

/**
 * Downloads the records in log order, so that an import keeps the last value of each key last.
 * @param {string} topic
 * @param {StoredRecord[]} records
 */
export function download(topic, records) {
  const ordered = records.toSorted((a, b) => a.partition - b.partition || a.offset - b.offset);
  const lines = ordered.map(({ partition, offset, timestamp_ms: timestamp, ...record }) => {
    const [key, value] = [record.key, record.value].map(jsonValue);
    const headers = record.headers.map((one) => ({ name: jsonValue(one.name), value: jsonValue(one.value) }));
    return `${JSON.stringify({ topic, partition, offset, timestamp, key, value, headers })}\n`;
  });
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(lines, { type: "application/jsonl" }));
  link.download = `${topic}.jsonl`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
