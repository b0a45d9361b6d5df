import { Condition } from "../async.js";
import type { OttlaError } from "../errors.js";
import type { ConsumedRecord } from "../record.js";
import type { MemoryBudget } from "./budget.js";
import type { Chunk } from "./chunk.js";
import type { Cursor } from "./cursor.js";

/** The fetched records that wait for the application. */
export class FetchBuffer {
  /** Records may be delivered until this time of `leaseClock`. */
  lease = Infinity;
  polledAt = 0;
  /** The partitions of the records that the application is processing. */
  readonly busy: Cursor[] = [];
  /** Notified when `take` may have a new result. */
  readonly readable = new Condition();
  /** Notified when a revoked partition is no longer busy. */
  readonly progress = new Condition();
  #chunks: Chunk[] = [];
  readonly #errors = new Map<Cursor, OttlaError>();
  /** The last record that was taken, until it is processed. It has no chunk after a `drop`. */
  #last?: { record: ConsumedRecord; cursor: Cursor; chunk?: Chunk; isInterrupted: boolean };

  constructor(
    readonly budget: MemoryBudget,
    /** Fetches a partition again from its `delivered` offset. */
    private readonly refetch: (cursor: Cursor) => void,
  ) {}

  /** Makes the next `take` repeat a record that was taken alone, unless `markProcessed` precedes it. */
  interrupt(record: ConsumedRecord): void {
    if (this.#last?.record === record) this.#last.isInterrupted = true;
  }

  /** Puts an interrupted record back, and marks all other taken records as processed. */
  advance(): void {
    if (this.#last?.isInterrupted) {
      const { cursor, chunk } = this.#last;
      cursor.delivered = cursor.processed;
      if (chunk?.isEmpty) {
        this.#chunks.unshift(chunk);
        this.#charge(chunk);
      }
      if (chunk) chunk.unread();
      else this.refetch(cursor);
    }
    this.markProcessed();
  }

  markProcessed(): void {
    this.#last = undefined;
    for (let cursor; (cursor = this.busy.pop()); ) {
      cursor.processed = cursor.delivered;
      if (cursor.isRevoked) this.progress.notify();
    }
  }

  /** The records of the previous call count as processed, unless interrupted. */
  take(limit: number, now: number): ConsumedRecord[] {
    this.advance();
    this.polledAt = now;
    if (this.#errors.size) {
      const [cursor, error] = this.#errors.entries().next().value!;
      this.#errors.delete(cursor);
      throw error;
    }
    const taken: ConsumedRecord[] = [];
    if (now >= this.lease) return taken;
    for (let chunk; taken.length < limit && (chunk = this.#chunks[0]); ) {
      const { cursor } = chunk;
      const before = taken.length;
      for (let record; taken.length < limit && (record = chunk.next()); ) taken.push(record);
      if (taken.length > before) {
        const record = taken.at(-1)!;
        cursor.delivered = cursor.afterLastRecord = record.offset + 1n;
        this.#last = { record, cursor, chunk, isInterrupted: false };
      }
      this.busy.push(cursor);
      if (chunk.isEmpty) {
        cursor.delivered = chunk.nextOffset;
        this.#free(this.#chunks.shift()!);
      }
    }
    if (!taken.length) this.markProcessed();
    return taken;
  }

  #free(chunk: Chunk): void {
    chunk.cursor.chunks--;
    chunk.cursor.chunkFreed.notify();
    this.budget.release(chunk.size);
  }

  #charge(chunk: Chunk): void {
    chunk.cursor.chunks++;
    this.budget.charge(chunk.size);
  }

  add(chunk: Chunk): void {
    this.#chunks.push(chunk);
    this.#charge(chunk);
    this.readable.notify();
  }

  /** Makes the next `take` throw. */
  fail(cursor: Cursor, error: OttlaError): void {
    this.#errors.set(cursor, error);
    this.readable.notify();
  }

  /** Drops the records and the error of a partition. */
  drop(cursor: Cursor): void {
    if (this.#last?.cursor === cursor) this.#last.chunk = undefined;
    for (const chunk of this.#chunks) if (chunk.cursor === cursor) this.#free(chunk);
    this.#chunks = this.#chunks.filter((it) => it.cursor !== cursor);
    this.#errors.delete(cursor);
  }
}
