import { Condition } from "../async.js";
import type { OttlaError } from "../errors.js";
import type { ConsumedRecord } from "../record.js";
import type { Chunk } from "./chunk.js";
import type { Cursor } from "./cursor.js";

/** The fetched records that wait for the application. */
export class FetchBuffer {
  size = 0;
  /** Records may be delivered until this time of `leaseClock`. */
  lease = Infinity;
  polledAt = 0;
  /** The partitions of the records that the application is processing. */
  readonly busy: Cursor[] = [];
  /** Notified when `take` may have a new result. */
  readonly readable = new Condition();
  /** Notified when a chunk is gone, or a revoked partition is no longer busy. */
  readonly progress = new Condition();
  #chunks: Chunk[] = [];
  readonly #errors = new Map<Cursor, OttlaError>();

  markProcessed(): void {
    for (let cursor; (cursor = this.busy.pop()); ) {
      cursor.processed = cursor.delivered;
      if (cursor.isRevoked) this.progress.notify();
    }
  }

  /** The records of the previous call count as processed. */
  take(limit: number, now: number): ConsumedRecord[] {
    this.markProcessed();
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
      if (taken.length > before)
        cursor.delivered = cursor.afterLastRecord = taken.at(-1)!.offset + 1n;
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
    this.size -= chunk.size;
    this.progress.notify();
  }

  add(chunk: Chunk): void {
    this.#chunks.push(chunk);
    chunk.cursor.chunks++;
    this.size += chunk.size;
    this.readable.notify();
  }

  /** Makes the next `take` throw. */
  fail(cursor: Cursor, error: OttlaError): void {
    this.#errors.set(cursor, error);
    this.readable.notify();
  }

  /** Drops the records and the error of a partition. */
  drop(cursor: Cursor): void {
    for (const chunk of this.#chunks) if (chunk.cursor === cursor) this.#free(chunk);
    this.#chunks = this.#chunks.filter((it) => it.cursor !== cursor);
    this.#errors.delete(cursor);
  }
}
