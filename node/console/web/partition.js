// Reads offsets and records from a partition. The nodes do all matching.

import { CallError, call, each, logs, stream } from "./call.js";
import { sizeOf } from "./reader.js";

/** @typedef {import("./export.js").StoredRecord} StoredRecord */
/** @typedef {{maxBytes?: number, isBackwards?: boolean}} Limit */
/** @typedef {{topic: string, partition: number, offset: number, until: number} & Limit} Range */
/** @typedef {{partition: number, first: number, stable?: number, last: number, newest?: number, recent?: number}} Bounds */
/** @typedef {{key?: string, pattern?: string, headers?: string, value?: string}} Filter */
/** @typedef {{text?: string, ignoreCase?: boolean, filter?: Filter}} Criteria */
/** @typedef {{records: StoredRecord[], next: number, resumeAt?: number}} Matches */

/** The first attempts are short, because a frozen leader is soon replaced. */
const TIMEOUTS_MS = [4_000, 4_000, 8_000, 8_000, 30_000];
const BACKOFF_MS = 500;

/** @param {number} ms */
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Reads committed data from the leader, and retries during a failover.
 * @param {string} method
 * @param {{topic: string, partition: number} & Record<string, unknown>} request
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
async function callLeader(method, request, signal) {
  const leads = `${request.topic}/${request.partition}`;
  for (const [attempt, patience] of TIMEOUTS_MS.entries()) {
    try {
      return await call(method, { ...request, isolation: "READ_COMMITTED" }, { leads, signal, patience });
    } catch (error) {
      const isTransient = error instanceof CallError && ["UNAVAILABLE", "NOT_LEADER", "OVERLOADED"].includes(error.reason);
      if (!isTransient || attempt === TIMEOUTS_MS.length - 1) throw error;
      await sleep(BACKOFF_MS);
    }
  }
}

/**
 * Returns the first, last stable and last offsets of partitions, confirmed by their leaders.
 * @param {string} topic
 * @param {number[]} partitions
 * @param {AbortSignal} [signal]
 * @returns {Promise<{partition: number, first: number, stable: number, last: number}[]>}
 */
export function ends(topic, partitions, signal) {
  return each(partitions, async (/** @type {number} */ partition) => {
    const list = (/** @type {string} */ position) => callLeader("ListOffsets", { topic, partition, position }, signal);
    const { offset: stable, high_watermark: last = stable } = await list("LATEST");
    return { partition, first: last && (await list("EARLIEST")).offset, stable, last };
  });
}

/**
 * Like `ends`, with one request per node. A new leader and a node of 0.4.0 omit `stable`.
 * @param {string} topic
 * @param {number[]} partitions
 * @param {AbortSignal} signal
 * @param {number} [since] The timestamp from which `recent` counts offsets.
 * @returns {Promise<Bounds[]>}
 */
export async function bulkEnds(topic, partitions, signal, since) {
  const found = new Map((await logs([topic], since)).map((log) => [log.partition, log]));
  const missing = partitions.filter((partition) => !found.has(partition));
  return [...partitions.flatMap((partition) => found.get(partition) ?? []), ...(await ends(topic, missing, signal))];
}

/**
 * Requests the last stable offsets that `bounds` lack.
 * @param {string} topic
 * @param {Bounds[]} bounds
 * @param {AbortSignal} signal
 * @returns {Promise<Bounds[]>}
 */
export function withStableOffsets(topic, bounds, signal) {
  return each(bounds, async (/** @type {Bounds} */ log) => {
    if (log.stable !== undefined) return log;
    if (log.first === log.last) return { ...log, stable: log.last };
    const request = { topic, partition: log.partition, position: "LATEST" };
    const { offset: stable, high_watermark: last = stable } = await callLeader("ListOffsets", request, signal);
    return { ...log, stable, last };
  });
}

/**
 * @param {string} topic
 * @param {number} partition
 * @param {number} timestamp_ms
 * @param {AbortSignal} signal
 * @returns {Promise<number>} The offset of the first record at or after a time.
 */
export async function offsetAt(topic, partition, timestamp_ms, signal) {
  return (await callLeader("ListOffsets", { topic, partition, position: "TIMESTAMP", timestamp_ms }, signal)).offset;
}

/** Keeps the first records that fit in `maxBytes`, or the last ones if `isBackwards`, but at least one. */
class RecordBuffer {
  /** @type {StoredRecord[]} */
  records = [];
  bytes = 0;
  isTruncated = false;

  /** @param {Limit} limit */
  constructor({ maxBytes = Infinity, isBackwards = false }) {
    this.maxBytes = maxBytes;
    this.isBackwards = isBackwards;
  }

  get isFull() {
    return this.isTruncated && !this.isBackwards;
  }

  /** @param {StoredRecord[]} records */
  add(records) {
    for (const record of records) {
      // A view would keep its whole response in memory.
      const headers = record.headers.map(({ name, value }) => ({ name: name.slice(), value: value?.slice() }));
      this.records.push({ ...record, key: record.key?.slice(), value: record.value?.slice(), headers });
      this.bytes += sizeOf(record);
    }
    while (this.bytes > this.maxBytes && this.records.length > 1) {
      this.bytes -= sizeOf(this.isBackwards ? this.records.shift() : this.records.pop());
      this.isTruncated = true;
    }
  }

  /**
   * @param {number} next
   * @returns {Matches}
   */
  matches(next) {
    const { records } = this;
    if (!this.isTruncated) return { records, next };
    return { records, next, resumeAt: this.isBackwards ? records[0].offset : records[records.length - 1].offset + 1 };
  }
}

/**
 * @param {Range} range
 * @param {Criteria} criteria
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<any>}
 */
async function* search(range, { text, ignoreCase }, signal) {
  const request = { ...range, text: new TextEncoder().encode(text), ignore_case: ignoreCase };
  const abandoned = new AbortController();
  try {
    yield* stream("Search", request, { signal: AbortSignal.any([signal, abandoned.signal]) });
  } finally {
    abandoned.abort();
  }
}

/**
 * @param {Range} range
 * @param {Criteria} criteria
 * @param {AbortSignal} signal
 * @returns {Promise<Matches>}
 */
async function searchText(range, criteria, signal) {
  const buffer = new RecordBuffer(range);
  let next = range.offset;
  for await (const response of search(range, criteria, signal)) {
    buffer.add(response.records);
    next = response.next_offset;
    if (buffer.isFull) break;
  }
  return buffer.matches(next);
}

/**
 * @param {Range} range
 * @param {Filter} filter
 * @param {AbortSignal} signal
 * @returns {Promise<Matches>}
 */
async function fetchFiltered({ topic, partition, offset, until, ...limit }, filter, signal) {
  const buffer = new RecordBuffer(limit);
  while (offset < until && !buffer.isFull) {
    const response = await callLeader("Fetch", { topic, partition, offset, filter }, signal).catch((error) => {
      // Retention may delete records during the search.
      const start = Number(error.metadata?.log_start_offset);
      if (error.reason === "OFFSET_OUT_OF_RANGE" && start > offset) return { filtered: true, next_offset: start };
      throw error;
    });
    if (!response.filtered) throw new Error(`Node ${response.header.node_id} runs a release that does not support filters.`);
    until = Math.min(until, Math.max(offset, response.last_stable_offset ?? until));
    buffer.add((response.records?.records ?? []).filter((/** @type {StoredRecord} */ record) => record.offset < until));
    const isStalled = offset < until && response.next_offset === offset;
    if (response.throttle_ms || isStalled) await sleep(response.throttle_ms || BACKOFF_MS);
    offset = response.next_offset;
  }
  return buffer.matches(until);
}

/**
 * Returns the records of a range that meet all criteria, and the offset at which the scan ended.
 * If they exceed `maxBytes`, `resumeAt` is the boundary between the returned and the omitted ones.
 * @param {Range} range
 * @param {Criteria} criteria
 * @param {AbortSignal} signal
 * @returns {Promise<Matches>}
 */
export async function findRecords(range, criteria, signal) {
  if (!criteria.filter) return searchText(range, criteria, signal);
  const matches = await fetchFiltered(range, criteria.filter, signal);
  const { records } = matches;
  if (!criteria.text || !records.length) return matches;
  // No RPC accepts both a filter and a text, so intersect their results.
  const span = { ...range, offset: records[0].offset, until: records[records.length - 1].offset + 1 };
  const offsets = new Set();
  for await (const response of search(span, criteria, signal)) for (const { offset } of response.records) offsets.add(offset);
  return { ...matches, records: records.filter((one) => offsets.has(one.offset)) };
}
