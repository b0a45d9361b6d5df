// Reads partitions piece by piece, in either direction, and merges them by time.

import { each } from "./call.js";

/** Partitions that are searched concurrently. */
const CONCURRENCY = 6;

/** Offsets of the first piece; while little is found, pieces grow. */
const FIRST = 50;
const LONGEST = 100_000;

/** The limit for one page of results, and for the records that all cursors have read ahead. */
export const MAX_BYTES = 32 << 20;

/** The approximate memory of a record or header, apart from its data. */
const OVERHEAD_BYTES = 100;

/** @param {any} record */
export const sizeOf = ({ key, value, headers }) =>
  headers.reduce(
    (sum, header) => sum + OVERHEAD_BYTES + header.name.length + (header.value?.length ?? 0),
    OVERHEAD_BYTES + (key?.length ?? 0) + (value?.length ?? 0),
  );

/**
 * The offsets of one partition from `low` up to `high`. `read` returns them as `findRecords` does.
 * `newest` is an upper bound for their timestamps.
 */
export class Cursor {
  waiting = [];

  constructor(read, { partition, low, high, isBackwards, newest = Infinity, length = FIRST, maxBytes = MAX_BYTES }) {
    Object.assign(this, { read, partition, low, high, isBackwards, newest, length, maxBytes });
    this.all = Math.max(0, high - low);
  }

  get isOver() {
    return this.low >= this.high;
  }

  get hasMore() {
    return this.waiting.length > 0 || !this.isOver;
  }

  /** The sort key of the next record, or a lower bound for it if the record has not been read. */
  get rank() {
    const time = this.waiting[0]?.timestamp_ms;
    return this.isBackwards ? -(time ?? this.newest) : (time ?? -Infinity);
  }

  /** Offsets that were looked at. */
  get done() {
    return this.all - Math.max(0, this.high - this.low);
  }

  /** The records of the next piece, in the direction of reading. */
  async piece() {
    const [low, high] = this.isBackwards
      ? [Math.max(this.low, this.high - this.length), this.high]
      : [this.low, Math.min(this.high, this.low + this.length)];
    const { maxBytes, isBackwards } = this;
    const { records, resumeAt } = await this.read(this.partition, low, high, { maxBytes, isBackwards });
    if (isBackwards) this.high = resumeAt ?? low;
    else this.low = resumeAt ?? high;
    if (resumeAt !== undefined) this.length = isBackwards ? high - resumeAt : resumeAt - low;
    else if (records.length < FIRST / 2) this.length = Math.min(LONGEST, this.length * 4);
    for (const record of records) record.partition = this.partition;
    return this.isBackwards ? records.reverse() : records;
  }

  /** Reads until the next record is known, or that there is none. */
  async fill() {
    while (!this.waiting.length && !this.isOver) this.waiting = await this.piece();
  }
}

/** Returns the cursor with the next record. It reads only the partitions that may have that record. */
async function nextCursor(cursors) {
  let best;
  const precedes = (cursor) => !best || cursor.rank < best.rank;
  const consider = (cursor) => {
    if (cursor.waiting.length && precedes(cursor)) best = cursor;
  };
  cursors.forEach(consider);
  const candidates = cursors.filter((cursor) => cursor.hasMore && precedes(cursor));
  candidates.sort((one, other) => one.rank - other.rank || 0);
  // No read may be in flight after a failure, because the caller can retry.
  let failure;
  await each(candidates, async (cursor) => {
    if (failure || !precedes(cursor)) return;
    await cursor.fill().catch((error) => (failure ??= error));
    consider(cursor);
  });
  if (failure) throw failure;
  // Ties must not depend on the order of the responses.
  return best && cursors.find((cursor) => cursor.waiting.length && cursor.rank === best.rank);
}

/** Appends the next records of all cursors to `found`, by time. Those of one partition stay in their order. */
export async function merged(cursors, limit, found) {
  for (let bytes = 0; limit > 0 && bytes < MAX_BYTES; limit--) {
    const next = await nextCursor(cursors);
    if (!next) break;
    bytes += sizeOf(next.waiting[0]);
    found.push(next.waiting.shift());
  }
}

/**
 * Scans all cursors in turn until `limit` records are found. `report` gets each set of new records,
 * and the fraction of offsets that has been scanned.
 */
export async function searched(cursors, limit, report) {
  const all = cursors.reduce((sum, cursor) => sum + cursor.all, 0);
  const queue = cursors.filter((cursor) => cursor.hasMore);
  const advance = async (cursor) => {
    if (!cursor.waiting.length) cursor.waiting = await cursor.piece();
  };
  let bytes = 0;
  while (queue.length && limit > 0 && bytes < MAX_BYTES) {
    const batch = queue.splice(0, CONCURRENCY);
    // No read may be in flight after a failure, because the search can be continued.
    const results = await Promise.allSettled(batch.map(advance));
    const records = [];
    for (const cursor of batch) records.push(...cursor.waiting.splice(0, limit - records.length));
    limit -= records.length;
    for (const record of records) bytes += sizeOf(record);
    report(records, cursors.reduce((sum, one) => sum + one.done, 0) / all);
    const failure = results.find((one) => one.status === "rejected");
    if (failure) throw failure.reason;
    queue.push(...batch.filter((cursor) => cursor.hasMore));
  }
}
