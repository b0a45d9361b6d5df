import { inspect } from "node:util";
import { abortable, checkSignal, Deferred, type Cancellable } from "../async.js";
import { leaseClock } from "../clock.js";
import type { Cluster } from "../cluster.js";
import { ClosedError, type OttlaError } from "../errors.js";
import { encodeFilters, type Filter } from "../filter.js";
import { Verdict } from "../generated/ottla/v1/share_service_pb.js";
import { rejectUnknown, requireIntegers, requireName } from "../validate.js";
import { Job } from "./job.js";
import { Leases, requireDelay, type Lease } from "./leases.js";
import { Session } from "./session.js";
import { onShutdown } from "./shutdown.js";

export interface WorkerOptions {
  /** Default: the queue's own, or else the topic with its name. */
  topics?: readonly string[];
  /** The time after which a frozen worker's jobs go to others. Default: the queue's. */
  leaseMs?: number;
  /**
   * Creates a queue with these filters for each topic. It gets only new records, and is deleted
   * after a minute without workers.
   */
  temporary?: Readonly<Record<string, readonly Filter[]>>;
}

export interface RunOptions {
  /** The number of jobs in progress at once. Default: 1. */
  concurrency?: number;
  /** Stops the worker gracefully, instead of SIGTERM and SIGINT. */
  signal?: AbortSignal;
}

/** Thrown by a handler to make its job a dead letter without retries. */
export class Reject extends Error {}

/** Thrown by a handler to delay its job without using up a delivery. */
export class Postpone extends Error {
  constructor(readonly delayMs: number) {
    super(`postponed by ${delayMs} ms`);
    requireDelay(delayMs);
  }
}

/** An iterator of a queue's jobs, which leases only those that the application asks for. */
export class Worker implements AsyncIterable<Job>, AsyncDisposable {
  readonly #session: Session;
  readonly #leases: Leases;
  readonly #takers = new Set<(lease?: Lease) => void>();
  #error?: OttlaError;
  #isStopped = false;
  #closing?: Promise<void>;

  constructor(
    private readonly cluster: Cluster,
    queue: string,
    options: WorkerOptions,
    private readonly onClose: () => void,
  ) {
    const { topics = [], leaseMs, temporary = {}, ...rest } = options;
    rejectUnknown(rest);
    requireIntegers(1, { leaseMs });
    const start = {
      group: requireName(queue),
      topics: [topics].flat().map(requireName),
      temporary: Object.entries(temporary).map(([topic, it]) => ({
        topic,
        filters: encodeFilters(it),
      })),
      leaseMs,
    };
    this.#session = new Session(cluster, start, {
      demand: () => this.#takers.size,
      onLeaseDuration: (durationMs) => this.#leases.setDuration(durationMs),
      onJob: (job) => {
        const lease = this.#leases.add(job);
        const [taker] = this.#takers;
        if (taker) taker(lease);
        else this.#leases.conclude(lease, Verdict.RETURN);
      },
      onEnd: (error) => {
        this.#error = error;
        this.#leases.loseAll(error);
        for (const taker of this.#takers) taker();
      },
    });
    this.#leases = new Leases(this.#session, cluster.log);
  }

  /** Joins the queue, so that a temporary one gets all later records. The first take does this too. */
  async open({ signal }: Cancellable = {}): Promise<void> {
    const error = await abortable(this.#session.connect(), signal, true);
    if (error) throw error;
  }

  /** Resolves without a lease if the wait was interrupted. */
  #request(signal?: AbortSignal): Promise<Lease | undefined> {
    const result = new Deferred<Lease | undefined>();
    const abort = () => taker();
    const taker = (lease?: Lease) => {
      this.#takers.delete(taker);
      signal?.removeEventListener("abort", abort);
      result.resolve(lease);
    };
    this.#takers.add(taker);
    signal?.addEventListener("abort", abort);
    void this.#session.connect();
    this.#session.schedule();
    return result.promise;
  }

  /** Calls `start` right after checking the lease, so that no other handler can block in between. */
  async #withLease<T>(start: (lease: Lease) => T, signal?: AbortSignal): Promise<T | undefined> {
    while (!this.#isStopped) {
      checkSignal(signal);
      if (this.#error) throw this.#error;
      const lease = await this.#request(signal);
      if (!lease) continue;
      if (leaseClock() >= lease.validUntil) {
        await abortable(this.#leases.renew(lease), signal).catch((error) =>
          this.cluster.log.info(`skipping a job whose lease is in doubt: ${error}`),
        );
      }
      if (!this.#leases.held.has(lease)) continue;
      const isValid = leaseClock() < lease.validUntil && !lease.lost.signal.aborted;
      if (isValid && !this.#isStopped) return start(lease);
      this.#leases.conclude(lease, Verdict.RETURN);
    }
    return undefined;
  }

  /** Leases one job. Returns undefined once the worker is stopped. */
  take({ signal }: Cancellable = {}): Promise<Job | undefined> {
    return this.#withLease((lease) => new Job(this.#leases, lease), signal);
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Job, void> {
    for (let job; (job = await this.take()); ) yield job;
  }

  /**
   * Processes jobs until `stop`, SIGTERM or SIGINT, finishes those in progress, and closes. A job is
   * accepted if the handler returns, and retried if it throws anything but `Reject` or `Postpone`.
   */
  async run(handler: (job: Job) => unknown, options: RunOptions = {}): Promise<void> {
    const { concurrency = 1, signal, ...rest } = options;
    rejectUnknown(rest);
    requireIntegers(1, { concurrency });
    if (typeof handler !== "function") throw new TypeError("the handler must be a function");
    const stop = () => this.stop();
    signal?.addEventListener("abort", stop);
    if (signal?.aborted) stop();
    const detach = signal ? () => signal.removeEventListener("abort", stop) : onShutdown(stop);
    const work = async () => {
      while (!this.#isStopped) await this.#withLease((lease) => this.#handle(handler, lease));
    };
    const results = await Promise.allSettled(Array.from({ length: concurrency }, work));
    await this.close();
    detach();
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  async #handle(handler: (job: Job) => unknown, lease: Lease): Promise<void> {
    const leases = this.#leases;
    const job = new Job(leases, lease);
    try {
      await handler(job);
      leases.conclude(lease, Verdict.ACCEPT);
    } catch (error) {
      if (error instanceof Reject) return leases.conclude(lease, Verdict.REJECT, error.message);
      if (error instanceof Postpone)
        return leases.conclude(lease, Verdict.RETURN, "", error.delayMs);
      leases.conclude(
        lease,
        Verdict.RELEASE,
        error instanceof Error ? String(error) : inspect(error),
      );
      this.cluster.log.error(
        `job ${job.offset} of ${job.topic}-${job.partition} failed: ${inspect(error)}`,
      );
    }
  }

  /** Takes no more jobs. Those in progress keep their leases. */
  stop(): void {
    this.#isStopped = true;
    for (const taker of this.#takers) taker();
  }

  /** Releases the jobs that are not settled. To let `run` finish them, call `stop` and await it. */
  close(): Promise<void> {
    this.stop();
    for (const lease of this.#leases.held) {
      this.#leases.conclude(lease, Verdict.RELEASE, "the worker closed", 0);
      lease.lost.abort(new ClosedError("the worker is closed"));
    }
    return (this.#closing ??= this.#session.close().finally(this.onClose));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
