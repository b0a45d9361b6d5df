import { abortable, Deferred } from "../async.js";

/** The memory of fetched and reserved records. It admits fetches in order, so that none starves. */
export class MemoryBudget {
  #used = 0;
  readonly #waiting = new Map<Deferred, number>();

  constructor(readonly limit: number) {}

  /** Waits until the bytes fit, and charges them. They must not exceed the limit. */
  async reserve(bytes: number, signal: AbortSignal): Promise<void> {
    if (!this.#waiting.size && this.#used + bytes <= this.limit) return this.charge(bytes);
    const turn = new Deferred();
    this.#waiting.set(turn, bytes);
    try {
      await abortable(turn.promise, signal);
    } catch (error) {
      this.release(this.#waiting.delete(turn) ? 0 : bytes);
      throw error;
    }
  }

  charge(bytes: number): void {
    this.#used += bytes;
  }

  release(bytes: number): void {
    this.#used -= bytes;
    for (const [turn, wanted] of this.#waiting) {
      if (this.#used + wanted > this.limit) return;
      this.#waiting.delete(turn);
      this.charge(wanted);
      turn.resolve();
    }
  }
}
