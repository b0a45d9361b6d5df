import { AsyncLocalStorage } from "node:async_hooks";
import { Condition, Deferred } from "../async.js";
import type { TopicPartition } from "../record.js";
import type { Cursor } from "./cursor.js";

export type RebalanceCallback = (partitions: TopicPartition[]) => unknown;

/** The consumer awaits these within a poll, an iteration or `close`, which rejects if they throw. */
export interface RebalanceCallbacks {
  /** Runs before the first record of new partitions. It may seek or pause them. */
  onAssigned?: RebalanceCallback;
  /** Runs before other members get the partitions. It may commit. */
  onRevoked?: RebalanceCallback;
  /** Runs instead of `onRevoked` if the partitions can no longer be committed. */
  onLost?: RebalanceCallback;
}

/** The changes of the assignment that the application has yet to learn of. */
export class CallbackQueue {
  /** The partitions that the application knows as its own. */
  readonly #announced = new Set<Cursor>();
  readonly #assigned = new Set<Cursor>();
  readonly #revoked = new Set<Cursor>();
  readonly #lost = new Set<Cursor>();
  readonly #scope = new AsyncLocalStorage<Deferred>();
  readonly #finished = new Condition();
  #running?: Deferred;
  #isClosed = false;

  constructor(private readonly callbacks: RebalanceCallbacks) {}

  get isPending(): boolean {
    return this.#assigned.size + this.#revoked.size + this.#lost.size > 0;
  }

  /** Whether a callback is the caller, which therefore must not wait for callbacks. */
  get isCaller(): boolean {
    return this.#running !== undefined && this.#scope.getStore() === this.#running;
  }

  assign(cursors: Cursor[]): void {
    if (!this.#isClosed) for (const cursor of cursors) this.#assigned.add(cursor);
  }

  /** Resolves when the application has given up the partitions. */
  async revoke(cursors: Cursor[]): Promise<void> {
    for (const cursor of cursors) {
      this.#assigned.delete(cursor);
      if (this.#announced.delete(cursor) && this.callbacks.onRevoked) this.#revoked.add(cursor);
    }
    while (this.#running || cursors.some((it) => this.#revoked.has(it)))
      await this.#finished.wait();
  }

  lose(cursors: Cursor[]): void {
    for (const cursor of cursors) {
      this.#assigned.delete(cursor);
      if (this.#announced.delete(cursor) || this.#revoked.delete(cursor)) this.#lost.add(cursor);
    }
    this.#finished.notify();
  }

  /** Revokes all partitions, and ignores later assignments. */
  close(): void {
    this.#isClosed = true;
    void this.revoke([...this.#announced, ...this.#assigned]);
  }

  /** Runs the pending callbacks, one at a time. */
  async run(): Promise<void> {
    if (this.isCaller) return this.#drain();
    while (this.#running) await this.#running.promise;
    const running = (this.#running = new Deferred());
    try {
      await this.#scope.run(running, () => this.#drain());
    } finally {
      // An enabled storage slows down every promise of the process.
      this.#scope.disable();
      this.#running = undefined;
      running.resolve();
      this.#finished.notify();
    }
  }

  async #drain(): Promise<void> {
    const { onAssigned, onRevoked, onLost } = this.callbacks;
    while (this.isPending) {
      if (this.#lost.size) await report(this.#lost, onLost);
      else if (this.#revoked.size) await report(this.#revoked, onRevoked);
      else {
        const cursors = [...this.#assigned];
        for (const cursor of cursors) this.#announced.add(cursor);
        try {
          await report(this.#assigned, onAssigned);
        } catch (error) {
          // No record is delivered until the callback succeeds, because it may have to seek.
          this.assign(cursors.filter((it) => this.#announced.delete(it)));
          throw error;
        }
      }
    }
  }
}

function report(cursors: Set<Cursor>, callback: RebalanceCallback | undefined): unknown {
  const partitions = Array.from(cursors, (it) => it.topicPartition);
  cursors.clear();
  return callback?.(partitions);
}
