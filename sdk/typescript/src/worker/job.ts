import { Verdict } from "../generated/ottla/v1/share_service_pb.js";
import { ConsumedRecord } from "../record.js";
import type { Lease, Leases } from "./leases.js";

/** A record whose lease is renewed until it is settled. Each verdict resolves when it is durable. */
export class Job extends ConsumedRecord {
  /** The delivery count, including this delivery. */
  readonly deliveries: number;
  readonly #leases: Leases;
  readonly #lease: Lease;

  constructor(leases: Leases, lease: Lease) {
    super(lease.job.topic, lease.job.partition, lease.job.record!);
    this.deliveries = lease.job.deliveries;
    this.#leases = leases;
    this.#lease = lease;
  }

  /** Aborts at the time limit, and when the lease is lost or was not renewed in time. */
  get signal(): AbortSignal {
    return this.#lease.lost.signal;
  }

  /** Renews the lease now, or rejects with `LeaseLostError`. Use it after blocking the event loop. */
  renew(): Promise<void> {
    return this.#leases.renew(this.#lease);
  }

  /** Marks the job as done. */
  accept(): Promise<void> {
    return this.#leases.settle(this.#lease, Verdict.ACCEPT);
  }

  /** Retries the job after `delayMs` or the queue's backoff, if it has deliveries left. */
  release(cause?: string, delayMs?: number): Promise<void> {
    return this.#leases.settle(this.#lease, Verdict.RELEASE, cause, delayMs);
  }

  /** Makes the job a dead letter. */
  reject(cause?: string): Promise<void> {
    return this.#leases.settle(this.#lease, Verdict.REJECT, cause);
  }

  /** Delays the job without using up a delivery. */
  postpone(delayMs: number): Promise<void> {
    return this.#leases.settle(this.#lease, Verdict.RETURN, "", delayMs);
  }
}
