// Encodes records without the reflection of the protobuf runtime. See types.proto.

import { isUint8Array } from "node:util/types";
import { RecordTooLargeError } from "../errors.js";
import type { Data, Headers } from "../record.js";
import { traceHeaders } from "../tracing.js";

const MAX_RECORD_BYTES = 65 * 1024 * 1024;

// Each tag is the field number times 8, plus the wire type.
const PRODUCE_REQUEST = { records: 0x2a };
const RECORD_SET = { records: 0x0a };
const RECORD = { key: 0x0a, value: 0x12, headers: 0x1a, timestampMs: 0x20 };
const HEADER = { name: 0x0a, value: 0x12 };

export function toBytes(data: Data): Uint8Array | null {
  if (typeof data === "string") return Buffer.from(data);
  // `instanceof` is faster, but fails across contexts, such as those of Jest.
  if (data === null || data instanceof Uint8Array || isUint8Array(data)) return data;
  throw new TypeError(`expected a string, a Uint8Array or null, not ${typeof data}`);
}

/** The size of a tag and a varint. */
function numberSize(value: number): number {
  let size = 2;
  for (let limit = 128; value >= limit; limit *= 128) size++;
  return size;
}

function bytesSize(bytes: Uint8Array | null): number {
  return bytes ? numberSize(bytes.length) + bytes.length : 0;
}

function putNumber(target: Buffer, at: number, tag: number, value: number): number {
  target[at++] = tag;
  for (; value >= 128; value = Math.floor(value / 128)) target[at++] = value | 128;
  target[at++] = value;
  return at;
}

function putBytes(target: Buffer, at: number, tag: number, bytes: Uint8Array | null): number {
  if (!bytes) return at;
  at = putNumber(target, at, tag, bytes.length);
  target.set(bytes, at);
  return at + bytes.length;
}

export function headerPairs(headers: Headers | undefined): (readonly [string, Data])[] {
  if (!headers) return [];
  return Symbol.iterator in headers ? [...headers] : Object.entries(headers);
}

function encodeHeader(pair: readonly [string, Data]): Buffer {
  if (!Array.isArray(pair) || typeof pair[0] !== "string") {
    throw new TypeError("a header must be a pair of a name and a value");
  }
  const name = toBytes(pair[0]);
  const value = toBytes(pair[1]);
  const target = Buffer.allocUnsafe(bytesSize(name) + bytesSize(value));
  putBytes(target, putBytes(target, 0, HEADER.name, name), HEADER.value, value);
  return target;
}

/** Returns an element of `RecordSet.records`. It is a copy, so the caller may reuse its buffers. */
export function encodeRecord(
  key: Uint8Array | null,
  value: Uint8Array | null,
  headers: Headers | undefined,
  timestampMs: number,
): Buffer {
  if (!Number.isSafeInteger(timestampMs) || timestampMs < 0) {
    throw new RangeError(`timestampMs must be a non-negative integer, not ${timestampMs}`);
  }
  const pairs = headerPairs(headers);
  const trace = traceHeaders();
  // The caller's own context takes precedence.
  if (!trace.some(([name]) => pairs.some((it) => it[0] === name))) pairs.push(...trace);
  const encoded = pairs.map(encodeHeader);
  let size = bytesSize(key) + bytesSize(value) + numberSize(timestampMs);
  for (const header of encoded) size += bytesSize(header);
  if (size > MAX_RECORD_BYTES)
    throw new RecordTooLargeError(`no topic accepts a record of ${size} bytes`);
  const target = Buffer.allocUnsafe(numberSize(size) + size);
  let at = putNumber(target, 0, RECORD_SET.records, size);
  at = putBytes(target, at, RECORD.key, key);
  at = putBytes(target, at, RECORD.value, value);
  for (const header of encoded) at = putBytes(target, at, RECORD.headers, header);
  putNumber(target, at, RECORD.timestampMs, timestampMs);
  return target;
}

/** Appends records to an encoded `ProduceRequest`. */
export function appendRecords(request: Buffer, records: Buffer[]): Buffer {
  const size = records.reduce((sum, it) => sum + it.length, 0);
  const prefix = Buffer.allocUnsafe(numberSize(size));
  putNumber(prefix, 0, PRODUCE_REQUEST.records, size);
  return Buffer.concat([request, prefix, ...records]);
}
