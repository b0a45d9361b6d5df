import { create } from "@bufbuild/protobuf";
import { leaseClock } from "../clock.js";
import { LeaseLostError, type OttlaError } from "../errors.js";
import {
  SettlementSchema,
  Verdict,
  type SharedJob,
} from "../generated/ottla/v1/share_service_pb.js";
import type { Logger } from "../logger.js";
import { requireDelay } from "../validate.js";
import type { Session } from "./session.js";

const RENEWALS_PER_LEASE = 3;
const TICK_MS = 250;
const MAX_CAUSE_CHARACTERS = 1_000;

export interface Lease {
  readonly job: SharedJob;
  readonly lost: AbortController;
  /** The earliest time of `leaseClock` at which the job may have reached the socket. */
  readonly arrivedAfter: number;
  /** A conservative estimate of the expiry, as a time of `leaseClock`. */
  validUntil: number;
  renewalsInFlight: number;
  expiry?: NodeJS.Timeout;
}

/** Renews the leases of a worker until they are settled or lost. */
export class Leases {
  readonly held = new Set<Lease>();
  #durationMs = 0;
  #renewals?: NodeJS.Timeout;
  #ticks?: NodeJS.Timeout;
  #lastTick = 0;
  #previousTick = 0;

  constructor(
    private readonly session: Session,
    private readonly log: Logger,
  ) {}

  setDuration(durationMs: number): void {
    this.#durationMs = durationMs;
    this.#previousTick ||= this.#lastTick = leaseClock();
    this.#ticks ??= setInterval(() => {
      this.#previousTick = this.#lastTick;
      this.#lastTick = leaseClock();
    }, TICK_MS);
    clearInterval(this.#renewals);
    this.#renewals = setInterval(() => this.#renewAll(), durationMs / RENEWALS_PER_LEASE);
    this.#renewAll();
  }

  #renewAll(): void {
    for (const lease of this.held) {
      if (lease.renewalsInFlight) continue;
      this.renew(lease).catch((error) => this.log.info(`cannot renew a lease: ${error}`));
    }
  }

  add(job: SharedJob): Lease {
    // The job may have waited in the socket while the event loop was blocked. The loop reads
    // sockets between any two ticks, so the job arrived after the tick before the last.
    const arrivedAfter = this.#previousTick;
    const validUntil = arrivedAfter + this.#durationMs;
    const lease = {
      job,
      lost: new AbortController(),
      arrivedAfter,
      validUntil,
      renewalsInFlight: 0,
    };
    this.held.add(lease);
    // `validUntil` can be two ticks early, which would abort jobs whose leases are intact.
    this.#expireAfter(lease, this.#durationMs);
    return lease;
  }

  /** An expired lease is still renewed and can be settled, because a failover may prolong it. */
  #expireAfter(lease: Lease, delayMs: number): void {
    clearTimeout(lease.expiry);
    const expire = () => lease.lost.abort(new LeaseLostError("the lease was not renewed in time"));
    lease.expiry = setTimeout(expire, Math.max(0, delayMs));
  }

  #remove(lease: Lease): boolean {
    clearTimeout(lease.expiry);
    return this.held.delete(lease);
  }

  async renew(lease: Lease): Promise<void> {
    const validUntil = leaseClock() + this.#durationMs;
    lease.renewalsInFlight++;
    try {
      await this.settle(lease, Verdict.EXTEND);
      lease.validUntil = validUntil;
      if (this.held.has(lease)) this.#expireAfter(lease, validUntil - leaseClock());
    } catch (error) {
      if (error instanceof LeaseLostError && this.#remove(lease)) lease.lost.abort(error);
      throw error;
    } finally {
      lease.renewalsInFlight--;
    }
  }

  async settle(lease: Lease, verdict: Verdict, cause = "", delayMs?: number): Promise<void> {
    if (delayMs !== undefined) requireDelay(delayMs);
    if (!this.held.has(lease))
      throw lease.lost.signal.reason ?? new LeaseLostError("the job is already settled");
    const { topic, partition, record, deliveries, leaseId } = lease.job;
    const settlement = create(SettlementSchema, {
      topic,
      partition,
      offset: record!.offset,
      deliveries,
      leaseId,
      verdict,
      cause: String(cause).slice(0, MAX_CAUSE_CHARACTERS),
      pauseMs: delayMs === undefined ? undefined : BigInt(Math.ceil(delayMs)),
    });
    if (verdict !== Verdict.EXTEND) this.#remove(lease);
    await this.session.settle(settlement);
  }

  /** Settles a job without waiting, unless the application has settled it. */
  conclude(lease: Lease, verdict: Verdict, cause?: string, delayMs?: number): void {
    if (!this.held.has(lease) && !lease.lost.signal.aborted) return;
    const { topic, partition, record } = lease.job;
    this.settle(lease, verdict, cause, delayMs).catch((error) =>
      this.log.warn(`job ${record!.offset} of ${topic}-${partition} may run again: ${error}`),
    );
  }

  loseAll(error: OttlaError): void {
    clearInterval(this.#ticks);
    clearInterval(this.#renewals);
    const leases = [...this.held];
    for (const lease of leases) this.#remove(lease);
    for (const lease of leases) lease.lost.abort(error);
  }
}
