// Reads partitions piece by piece, in either direction, and merges them by time.

import { each } from "./call.js";

/** Partitions that are searched concurrently. */
const CONCURRENCY = 6;

/** Offsets of the first piece; while little is found, pieces grow. */
const FIRST = 50;
const LONGEST = 100_000;

/** The offsets of one partition from `low` up to `high`. `read` returns an object with their `records`. */
export class Cursor {
  waiting = [];

  constructor(read, { partition, low, high, isBackwards }) {
    Object.assign(this, { read, partition, low, high, isBackwards });
    this.length = FIRST;
    this.all = Math.max(0, high - low);
  }

  get isOver() {
    return this.low >= this.high;
  }

  get hasMore() {
    return this.waiting.length > 0 || !this.isOver;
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
    const { records } = await this.read(this.partition, low, high);
    if (this.isBackwards) this.high = low;
    else this.low = high;
    if (records.length < FIRST / 2) this.length = Math.min(LONGEST, this.length * 4);
    for (const record of records) record.partition = this.partition;
    return this.isBackwards ? records.reverse() : records;
  }

  /** Reads until the next record is known, or that there is none. */
  async fill() {
    while (!this.waiting.length && !this.isOver) this.waiting = await this.piece();
  }
}

/** Appends the next records of all cursors to `found`, by time. Those of one partition stay in their order. */
export async function merged(cursors, most, found) {
  const until = found.length + most;
  while (found.length < until) {
    await each(cursors, (cursor) => cursor.fill());
    const there = cursors.filter((cursor) => cursor.waiting.length);
    if (!there.length) break;
    const time = (cursor) => cursor.waiting[0].timestamp_ms * (cursor.isBackwards ? -1 : 1);
    const next = there.reduce((best, one) => (time(one) < time(best) ? one : best));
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
  while (queue.length && limit > 0) {
    const batch = queue.splice(0, CONCURRENCY);
    // No read may be in flight after a failure, because the search can be continued.
    const results = await Promise.allSettled(batch.map(advance));
    const records = [];
    for (const cursor of batch) records.push(...cursor.waiting.splice(0, limit - records.length));
    limit -= records.length;
    report(records, cursors.reduce((sum, one) => sum + one.done, 0) / all);
    const failure = results.find((one) => one.status === "rejected");
    if (failure) throw failure.reason;
    queue.push(...batch.filter((cursor) => cursor.hasMore));
  }
}
