import { leaseClock } from "../clock.js";
import type { Log } from "../logger.js";

const TICK_MS = 500;

/** Shrinks polls whose processing blocks the event loop, and thus heartbeats, for too long. */
export class Pacer {
  /** How long a heartbeat is valid, which is slightly less than the session timeout. */
  leaseMs = Infinity;
  #limit = Infinity;
  #tickAt = Infinity;
  #batch?: { records: number; returnedAt: number };

  constructor(
    private readonly group: string,
    private readonly log: Log,
  ) {}

  start(signal: AbortSignal): void {
    const timer = setInterval(() => this.#tick(), TICK_MS).unref();
    signal.addEventListener("abort", () => clearInterval(timer));
  }

  #tick(): void {
    const { leaseMs, group } = this;
    const now = leaseClock();
    const blockedMs = Math.round(now - this.#tickAt);
    this.#tickAt = now;
    if (blockedMs < Math.max(leaseMs / 2, 2 * TICK_MS)) return;
    if (this.#batch) this.#limit = Math.ceil((this.#batch.records * leaseMs) / 4 / blockedMs);
    this.log.warnAbout(
      `blocked ${group}`,
      `the event loop was blocked for ${blockedMs} ms, so group ${group} may remove this member: ` +
        "raise sessionTimeoutMs, or move the work to a thread",
    );
  }

  /** Returns the most records that this poll should return. */
  onPoll(): number {
    this.#tick();
    const batch = this.#batch;
    this.#batch = undefined;
    if (batch?.records === this.#limit && this.#tickAt - batch.returnedAt < this.leaseMs / 8)
      this.#limit *= 2;
    return this.#limit;
  }

  onReturn(records: number): void {
    if (records) this.#batch = { records, returnedAt: leaseClock() };
  }
}
