import { abortable, checkSignal, Deferred, withTimeout, type Cancellable } from "../async.js";
import { leaseClock } from "../clock.js";
import type { Cluster } from "../cluster.js";
import { ClosedError, DeadlineExceededError, type OttlaError } from "../errors.js";
import { encodeFilters, type Filter } from "../filter.js";
import { Verdict } from "../generated/ottla/v1/share_service_pb.js";
import { onShutdown } from "../shutdown.js";
import { rejectUnknown, requireIntegers, requireName } from "../validate.js";
import { Job } from "./job.js";
import { Leases, type Lease } from "./leases.js";
import { outcomeOf, runHandler, type Outcome } from "./outcome.js";
import { Session } from "./session.js";
import { HandlerThread } from "./thread.js";

// A job that may have waited this long is renewed before it starts. No lease is shorter.
const MAX_START_DELAY_MS = 750;

type Handler = ((job: Job) => unknown) | URL;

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
  /**
   * Fails a job after this time, aborts its `signal`, and takes the next one. A thread is
   * terminated, but a function runs until it returns. Default: no limit.
   */
  timeLimitMs?: number;
  /** Stops the worker gracefully, instead of SIGTERM and SIGINT. */
  signal?: AbortSignal;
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
  async open({ signal, ...rest }: Cancellable = {}): Promise<void> {
    this.cluster.log.warnUnknown("open", rest);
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
      // The round trip also delivers the settlements of handlers that blocked the event loop.
      if (leaseClock() > lease.arrivedAfter + MAX_START_DELAY_MS) {
        try {
          do await abortable(this.#leases.renew(lease), signal);
          while (leaseClock() > this.#session.receivedAt + MAX_START_DELAY_MS && !this.#isStopped);
        } catch (error) {
          this.cluster.log.info(`cannot confirm the lease of a job: ${error}`);
        }
      }
      if (!this.#leases.held.has(lease)) continue;
      const isValid = leaseClock() < lease.validUntil && !lease.lost.signal.aborted;
      if (isValid && !this.#isStopped) return start(lease);
      this.#leases.conclude(lease, Verdict.RETURN);
    }
    return undefined;
  }

  /** Leases one job. Returns undefined once the worker is stopped. */
  take({ signal, ...rest }: Cancellable = {}): Promise<Job | undefined> {
    this.cluster.log.warnUnknown("take", rest);
    return this.#withLease((lease) => new Job(this.#leases, lease), signal);
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Job, void> {
    for (let job; (job = await this.take()); ) yield job;
  }

  /**
   * Processes jobs until `stop`, SIGTERM or SIGINT, finishes those in progress, and closes. A job is
   * accepted if the handler returns, and retried if it throws anything but `Reject` or `Postpone`.
   *
   * For CPU-bound work, pass the URL of a module that calls `handleJobs`. It runs in `concurrency`
   * worker threads.
   */
  async run(handler: Handler, options: RunOptions = {}): Promise<void> {
    const { concurrency = 1, timeLimitMs, signal, ...rest } = options;
    rejectUnknown(rest);
    requireIntegers(1, { concurrency, timeLimitMs });
    if (typeof handler !== "function" && !(handler instanceof URL))
      throw new TypeError("the handler must be a function, or the URL of a module");
    const stop = () => this.stop();
    signal?.addEventListener("abort", stop);
    if (signal?.aborted) stop();
    const detach = signal ? () => signal.removeEventListener("abort", stop) : onShutdown(stop);
    const work = () => this.#work(handler, timeLimitMs).finally(stop);
    const results = await Promise.allSettled(Array.from({ length: concurrency }, work));
    await this.close();
    detach();
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  /** Processes one job at a time. */
  async #work(handler: Handler, timeLimitMs: number | undefined): Promise<void> {
    const next = (start: (lease: Lease) => Promise<Outcome>) =>
      this.#withLease((lease) => this.#conclude(lease, start(lease), timeLimitMs));
    if (typeof handler === "function") {
      while (!this.#isStopped)
        await next((lease) => runHandler(handler, new Job(this.#leases, lease)));
      return;
    }
    using thread = new HandlerThread(handler, this.cluster.timeoutMs, this.cluster.log);
    while (!this.#isStopped) {
      // A module that cannot load must not use up deliveries.
      await thread.start();
      await next((lease) => thread.run(lease));
    }
  }

  async #conclude(
    lease: Lease,
    running: Promise<Outcome>,
    timeLimitMs: number | undefined,
  ): Promise<void> {
    const expire = () => {
      const error = new DeadlineExceededError(
        `the job exceeded its time limit of ${timeLimitMs} ms`,
      );
      lease.lost.abort(error);
      return error;
    };
    const { verdict, cause, delayMs, failure } = await withTimeout(
      running,
      timeLimitMs,
      expire,
    ).catch(outcomeOf);
    this.#leases.conclude(lease, verdict, cause, delayMs);
    const { topic, partition, record } = lease.job;
    if (failure)
      this.cluster.log.error(`job ${record!.offset} of ${topic}-${partition} failed: ${failure}`);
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
