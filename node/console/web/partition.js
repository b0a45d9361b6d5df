// Reads offsets and records from a partition. The nodes do all matching.

import { CallError, call, each, logs, stream } from "./call.js";

/** @typedef {import("./export.js").StoredRecord} StoredRecord */
/** @typedef {{topic: string, partition: number, offset: number, until: number}} Range */
/** @typedef {{key?: string, pattern?: string, headers?: string, value?: string}} Filter */
/** @typedef {{text?: string, ignoreCase?: boolean, filter?: Filter}} Criteria */
/** @typedef {{records: StoredRecord[], next: number}} Matches */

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
 * Like `ends`, with one request per node, but does not detect open transactions.
 * @type {typeof ends}
 */
export async function bulkEnds(topic, partitions, signal) {
  const found = new Map((await logs([topic])).map((log) => [log.partition, { ...log, stable: log.last }]));
  const missing = partitions.filter((partition) => !found.has(partition));
  return [...partitions.flatMap((partition) => found.get(partition) ?? []), ...(await ends(topic, missing, signal))];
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

/**
 * @param {Range} range
 * @param {Criteria} criteria
 * @param {AbortSignal} signal
 * @returns {Promise<Matches>}
 */
async function searchText(range, { text, ignoreCase }, signal) {
  const request = { ...range, text: new TextEncoder().encode(text), ignore_case: ignoreCase };
  /** @type {any[]} */
  const responses = [];
  for await (const response of stream("Search", request, { signal })) responses.push(response);
  return { records: responses.flatMap((one) => one.records), next: responses.at(-1)?.next_offset ?? range.offset };
}

/**
 * @param {Range} range
 * @param {Filter} filter
 * @param {AbortSignal} signal
 * @returns {Promise<Matches>}
 */
async function fetchFiltered({ topic, partition, offset, until }, filter, signal) {
  const records = [];
  while (offset < until) {
    const response = await callLeader("Fetch", { topic, partition, offset, filter }, signal).catch((error) => {
      // Retention may delete records during the search.
      const start = Number(error.metadata?.log_start_offset);
      if (error.reason === "OFFSET_OUT_OF_RANGE" && start > offset) return { filtered: true, next_offset: start };
      throw error;
    });
    if (!response.filtered) throw new Error(`Node ${response.header.node_id} runs a release that does not support filters.`);
    until = Math.min(until, Math.max(offset, response.last_stable_offset ?? until));
    for (const record of response.records?.records ?? []) if (record.offset < until) records.push(record);
    const isStalled = offset < until && response.next_offset === offset;
    if (response.throttle_ms || isStalled) await sleep(response.throttle_ms || BACKOFF_MS);
    offset = response.next_offset;
  }
  return { records, next: until };
}

/**
 * Returns the records of a range that meet all criteria, and the offset at which the scan ended.
 * @param {Range} range
 * @param {Criteria} criteria
 * @param {AbortSignal} signal
 * @returns {Promise<Matches>}
 */
export async function findRecords(range, criteria, signal) {
  if (!criteria.filter) return searchText(range, criteria, signal);
  const { records, next } = await fetchFiltered(range, criteria.filter, signal);
  if (!criteria.text || !records.length) return { records, next };
  // No RPC accepts both a filter and a text, so intersect their results.
  const span = { ...range, offset: records[0].offset, until: records[records.length - 1].offset + 1 };
  const offsets = new Set((await searchText(span, criteria, signal)).records.map((one) => one.offset));
  return { records: records.filter((one) => offsets.has(one.offset)), next };
}
