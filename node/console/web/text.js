// Numbers, times and bytes as people read them.

import { UNITS, withUnit } from "./parse.js";

/** Characters that would be seen as something else, or not at all. */
const HIDDEN =
  /[\0-\u0008\u000b-\u001f\u007f-\u009f\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\ufeff]/g;

/** A text with what is hidden in it. */
export const visible = (text) =>
  String(text).replace(HIDDEN, (one) => `\\u{${one.codePointAt(0).toString(16)}}`);

export const number = (value) => value.toLocaleString("en");

export const count = (value, word) => `${number(value)} ${word}${value === 1 ? "" : "s"}`;

function scaled(value, units, step) {
  let place = 0;
  while (value >= step && place < units.length - 1) {
    value /= step;
    place++;
  }
  return `${place && value < 10 ? value.toFixed(1) : Math.round(value)} ${units[place]}`;
}

export const size = (bytes) => scaled(bytes, ["B", "kB", "MB", "GB", "TB", "PB"], 1000);

const LENGTHS = [
  ["d", 86_400],
  ["h", 3_600],
  ["min", 60],
  ["s", 1],
];

/** A length of time, in at most two units. */
export function duration(seconds) {
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  let rest = Math.round(seconds);
  const at = LENGTHS.findIndex(([, length]) => rest >= length);
  const parts = [];
  for (const [unit, length] of LENGTHS.slice(at, at + 2)) {
    const whole = Math.floor(rest / length);
    rest -= whole * length;
    if (whole) parts.push(`${whole} ${unit}`);
  }
  return parts.join(" ");
}

/** Local time, as precise as the log has it. */
export function time(ms) {
  const date = new Date(ms);
  if (Number.isNaN(date.getTime()) || Math.abs(ms) > 8e15) return String(ms);
  const local = new Date(ms - date.getTimezoneOffset() * 60_000);
  return local.toISOString().replace("T", " ").slice(0, -1);
}

/** The text of bytes; `null` if they are none. A `part` may end within a letter. */
export function text(bytes, part = false) {
  try {
    const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
    return decoder.decode(bytes, { stream: part });
  } catch {
    return null;
  }
}

export const hex = (byte) => byte.toString(16).padStart(2, "0");

/** Bytes by number and, where they have one, as a letter. */
export function dump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const line = [...bytes.subarray(at, at + 16)];
    const letters = line.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "."));
    const place = at.toString(16).padStart(6, "0");
    lines.push(`${place}  ${line.map(hex).join(" ").padEnd(47)}  ${letters.join("")}`);
  }
  return lines.join("\n");
}

/** JSON laid out. Its numbers and texts stay as they were written, which a parser would not do. */
export function laidOut(json) {
  const parts = json.match(/"(?:[^"\\]+|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
  let depth = 0;
  let laid = "";
  const line = () => `\n${"  ".repeat(depth)}`;
  parts.forEach((part, place) => {
    const isEmpty = /[{[]/.test(parts[place - 1]) && /^[}\]]$/.test(part);
    if (/^[{[]$/.test(part)) {
      depth++;
      laid += part + (/^[}\]]$/.test(parts[place + 1]) ? "" : line());
    } else if (/^[}\]]$/.test(part)) {
      depth--;
      laid += (isEmpty ? "" : line()) + part;
    } else if (part === ",") laid += part + line();
    else laid += part === ":" ? ": " : part;
  });
  return laid;
}

/** What a key or a value is, and how it is shown. */
export function shown(bytes, most = Infinity) {
  if (!bytes) return { kind: "null", whole: "" };
  const found = text(bytes);
  if (found === null) return { kind: bytes.length > most ? "binary, shown in part" : "binary", whole: dump(bytes.subarray(0, most)) };
  if (/^\s*[{[]/.test(found)) {
    try {
      JSON.parse(found);
      return { kind: "JSON", whole: laidOut(found) };
    } catch {
      // It only begins so.
    }
  }
  return { kind: visible(found) === found ? "text" : "text with control characters shown as \\u{…}", whole: found };
}

/** The beginning of a key or a value, on one line. */
export function brief(bytes) {
  if (!bytes) return "";
  const part = bytes.subarray(0, 400);
  const found = text(part, part.length < bytes.length);
  if (found !== null) return found + (part.length < bytes.length ? "…" : "");
  return [...part.subarray(0, 32)].map(hex).join(" ") + (bytes.length > 32 ? " …" : "");
}

const unitsOf = (option) => UNITS[option.match(/[._](ms|bytes)$/)?.[1]];

/** An option's value as it is written for people, such as `7d`, in its own unit. */
export function plain(option, value) {
  return String(withUnit(value, unitsOf(option)) ?? value.trim());
}

/** What a number means; empty if it says that itself. */
export function meaning(option, value) {
  const units = unitsOf(option);
  const amount = Number(value);
  if (amount > 1e17 || (value === "-1" && /retention/.test(option) && !/local/.test(option))) return "unlimited";
  if (!units || !(amount > 999)) return "";
  return units === UNITS.ms ? duration(amount / 1000) : size(amount);
}

const SEED = 0x9747b28c;

/** Where Kafka's clients, and ours, put a key. */
export function partitionOf(key, partitions, partitioner) {
  if (partitioner === "fnv1a") {
    return Math.abs(key.reduce((state, byte) => Math.imul(state ^ byte, 0x01000193), 0x811c9dc5 | 0)) % partitions;
  }
  if (partitioner === "crc32") {
    let state = -1;
    for (const byte of key) {
      state ^= byte;
      for (let bit = 0; bit < 8; bit++) state = (state >>> 1) ^ (state & 1 ? 0xedb88320 : 0);
    }
    return (~state >>> 0) % partitions;
  }
  const factor = 0x5bd1e995;
  const mixed = (value) => Math.imul(value, factor);
  let hash = SEED ^ key.length;
  const whole = key.length & ~3;
  for (let at = 0; at < whole; at += 4) {
    const word = mixed(key[at] | (key[at + 1] << 8) | (key[at + 2] << 16) | (key[at + 3] << 24));
    hash = mixed(hash) ^ mixed(word ^ (word >>> 24));
  }
  for (let at = whole; at < key.length; at++) hash ^= key[at] << (8 * (at - whole));
  if (whole < key.length) hash = mixed(hash);
  hash = mixed(hash ^ (hash >>> 13));
  return ((hash ^ (hash >>> 15)) & 0x7fffffff) % partitions;
}
