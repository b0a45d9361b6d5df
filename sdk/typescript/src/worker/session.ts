import type { MessageInitShape } from "@bufbuild/protobuf";
import { backoff, Deferred, setSteppedTimeout, sleep } from "../async.js";
import { leaseClock } from "../clock.js";
import type { Cluster } from "../cluster.js";
import { ClosedError, type OttlaError } from "../errors.js";
import * as wire from "../generated/ottla/v1/share_service_pb.js";
import { fromMessage, isTokenExpired, toError } from "../status.js";
import type { Stream } from "../transport.js";

type WorkStream = Stream<typeof wire.WorkRequestSchema>;

interface Pending {
  settlement: wire.Settlement;
  result: Deferred;
  timer: NodeJS.Timeout;
  attempts: number;
}

interface Listener {
  /** The number of jobs that the application waits for. */
  demand(): number;
  /** Called for each new stream, and when the duration changes. */
  onLeaseDuration(leaseMs: number): void;
  onJob(job: wire.SharedJob): void;
  onEnd(error: OttlaError): void;
}

/** A `Work` stream that reconnects, and then resends its credit and unacknowledged settlements. */
export class Session {
  /** When the latest response was read, as a time of `leaseClock`. */
  receivedAt = 0;
  readonly #joined = new Deferred<OttlaError | undefined>();
  readonly #lifetime = new AbortController();
  readonly #pending = new Map<bigint, Pending>();
  readonly #unsent = new Set<Pending>();
  #running?: Promise<void>;
  #stream?: WorkStream;
  #credit = 0;
  #lastId = 0n;
  #isScheduled = false;
  #hasSentClose = false;

  constructor(
    private readonly cluster: Cluster,
    private readonly start: MessageInitShape<typeof wire.WorkStartSchema>,
    private readonly listener: Listener,
  ) {}

  /** Resolves when the worker has joined, or with the reason why it could not. */
  connect(): Promise<OttlaError | undefined> {
    if (!this.#running) {
      this.#running = this.#run().catch((error) => this.#end(toError(error)));
      const { group, topics = [] } = this.start;
      void this.cluster.warnOfMissingTopics(
        `the worker of ${group}`,
        topics,
        this.#lifetime.signal,
      );
    }
    return this.#joined.promise;
  }

  async #run(): Promise<void> {
    const { cluster } = this;
    const { signal } = this.#lifetime;
    let deadline = cluster.deadline();
    let nextDelay = backoff();
    while (!signal.aborted) {
      let address: string | undefined;
      let error: OttlaError;
      try {
        await cluster.discover("", signal);
        address = cluster.nextNode();
        const stream = await cluster.transport.stream(
          address,
          wire.ShareGroupService.method.work,
          signal,
          (response, source) => this.#receive(response, source),
        );
        stream.write({ start: this.start });
        error = await stream.ended;
      } catch (cause) {
        error = toError(cause);
      }
      if (this.#hasSentClose || signal.aborted) return;
      if (this.#stream) {
        this.#stream = undefined;
        deadline = Infinity;
        nextDelay = backoff();
        // Skips the immediate retry, in case each stream fails after its first response.
        nextDelay();
      }
      if (isTokenExpired(error)) deadline = Math.max(deadline, cluster.deadline());
      if (!error.retriable || performance.now() > deadline) return this.#end(error);
      cluster.log[address ? "info" : "warn"](
        `the worker of ${this.start.group} reconnects: ${error}`,
      );
      if (address) cluster.avoid(address);
      await sleep(Math.max(nextDelay(), error.retryAfterMs), signal);
    }
  }

  #receive(response: wire.WorkResponse, stream: WorkStream): void {
    if (this.#hasSentClose || this.#lifetime.signal.aborted) return;
    this.receivedAt = leaseClock();
    if (!this.#stream) {
      this.#stream = stream;
      this.#credit = 0;
      for (const pending of this.#pending.values()) this.#unsent.add(pending);
      this.#joined.resolve(undefined);
    }
    if (response.leaseMs) this.listener.onLeaseDuration(response.leaseMs);
    for (const { correlationId, error } of response.settled)
      this.#resolve(correlationId, error && fromMessage(error));
    this.#credit -= response.jobs.length;
    for (const job of response.jobs) this.listener.onJob(job);
    this.schedule();
  }

  /** Sends new settlements and demand soon. In one message, they cost the cluster one write. */
  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      const addCredit = Math.max(0, this.listener.demand() - this.#credit);
      if (!this.#stream || !(addCredit || this.#unsent.size)) return;
      this.#stream.write({
        addCredit,
        settlements: Array.from(this.#unsent, (it) => it.settlement),
      });
      this.#credit += addCredit;
      for (const pending of this.#unsent) pending.attempts++;
      this.#unsent.clear();
    });
  }

  settle(settlement: wire.Settlement): Promise<void> {
    const id = (settlement.correlationId = ++this.#lastId);
    const expire = () =>
      this.#resolve(
        id,
        this.cluster.timeoutError("the settlement", true).with({ retriable: false }),
      );
    const pending = {
      settlement,
      result: new Deferred(),
      // Another handler may block the event loop before the settlement is sent.
      timer: setSteppedTimeout(expire, this.cluster.timeoutMs),
      attempts: 0,
    };
    this.#pending.set(id, pending);
    this.#unsent.add(pending);
    this.schedule();
    return pending.result.promise;
  }

  #resolve(id: bigint, error?: OttlaError): void {
    const pending = this.#pending.get(id);
    if (!pending) return;
    this.#pending.delete(id);
    this.#unsent.delete(pending);
    clearInterval(pending.timer);
    // An earlier attempt may be what ended the lease.
    if (error)
      pending.result.reject(pending.attempts > 1 ? error.with({ indefinite: true }) : error);
    else pending.result.resolve();
  }

  #end(error: OttlaError): void {
    this.#stream = undefined;
    this.#lifetime.abort();
    this.#joined.resolve(error);
    for (const id of this.#pending.keys()) this.#resolve(id, error.with({ indefinite: true }));
    this.listener.onEnd(error);
  }

  async close(): Promise<void> {
    while (this.#pending.size)
      await Promise.allSettled(Array.from(this.#pending.values(), (it) => it.result.promise));
    if (this.#stream) {
      this.#hasSentClose = true;
      this.#stream.write({ close: true });
      const timer = setTimeout(() => this.#lifetime.abort(), this.cluster.timeoutMs);
      await this.#running;
      clearTimeout(timer);
    }
    this.#end(new ClosedError("the worker is closed"));
  }
}
