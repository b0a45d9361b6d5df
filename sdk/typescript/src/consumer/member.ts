import { backoff, checkSignal, Condition, Deferred, Mutex, sleep } from "../async.js";
import { leaseClock } from "../clock.js";
import type { Cluster } from "../cluster.js";
import { DeadlineExceededError, PartitionsLostError, type OttlaError } from "../errors.js";
import { toError } from "../status.js";
import type { Coordinator, Subscription, TransactionIdentity } from "./coordinator.js";
import { Cursor, keyOf, UNKNOWN, type PartitionKey } from "./cursor.js";
import type { Fetcher } from "./fetcher.js";
import { Membership, type Rejection } from "./membership.js";

const COMMIT_INTERVAL_MS = 1_000;

function rejectionOf(error: OttlaError): Rejection | undefined {
  if (PartitionsLostError.reasons.includes(error.reason)) return "fenced";
  if (error.reason === "UNRELEASED_INSTANCE") return "instance_in_use";
  return error.retriable ? undefined : "fatal";
}

/** Keeps a fetcher's partitions in step with the group, and commits their offsets. */
export class GroupMember {
  /** Set if the coordinator has rejected the member permanently. */
  error?: OttlaError;
  readonly #state = new Membership<PartitionKey>();
  readonly #changed = new Condition();
  readonly #commits = new Mutex();
  readonly #lifetime = new AbortController();
  #heartbeats?: Promise<void>;
  #hasLostRecords = false;
  #isClosing = false;

  constructor(
    readonly cluster: Cluster,
    private readonly coordinator: Coordinator,
    private readonly fetcher: Fetcher,
    public autoCommit: boolean,
  ) {}

  get #group(): string {
    return this.coordinator.settings.group;
  }

  start(): void {
    this.fetcher.buffer.polledAt = leaseClock();
    this.#heartbeats = this.#sendHeartbeats().finally(() => this.#lifetime.abort());
    void this.#supervise();
  }

  async #sendHeartbeats(): Promise<void> {
    const state = this.#state;
    const { signal } = this.#lifetime;
    let nextDelay = backoff();
    while (state.phase !== "ended" && !signal.aborted) {
      const heartbeat = state.poll(leaseClock());
      if (!heartbeat) {
        await this.#changed.wait(state.deadline - leaseClock(), signal);
        continue;
      }
      try {
        const { memberEpoch, heartbeatIntervalMs, sessionTimeoutMs, assignment } =
          await this.coordinator.heartbeat(heartbeat, signal);
        const assigned = assignment?.topics.flatMap((it) =>
          it.partitions.map((partition) => keyOf({ ...it, partition })),
        );
        state.onResponse(
          leaseClock(),
          memberEpoch,
          heartbeatIntervalMs,
          sessionTimeoutMs,
          assigned,
        );
        nextDelay = backoff();
      } catch (cause) {
        const error = toError(cause);
        this.cluster.log.info(`a heartbeat in group ${this.#group} failed: ${error}`);
        const delayMs = Math.max(nextDelay(), error.retryAfterMs);
        const rejection = rejectionOf(error);
        if (rejection) state.onRejected(leaseClock(), rejection, delayMs);
        else state.onNoResponse(leaseClock(), delayMs);
        if (state.isRejected) this.error = error;
      }
      this.#applyChanges();
    }
  }

  async #supervise(): Promise<void> {
    const state = this.#state;
    let warnAt = this.cluster.deadline();
    while (await sleep(COMMIT_INTERVAL_MS, this.#lifetime.signal)) {
      await this.#commitAutomatically();
      if (this.#isClosing) return;
      const now = leaseClock();
      if (now - this.fetcher.buffer.polledAt < this.coordinator.settings.maxPollIntervalMs) {
        state.onPresent(now);
      } else if (state.phase === "member") {
        this.cluster.log.warn(`leaving group ${this.#group}: maxPollIntervalMs has passed`);
        state.onLeave(now, "idle");
      }
      this.#applyChanges();
      if (now < state.lease || state.phase === "idle") {
        warnAt = this.cluster.deadline();
      } else if (performance.now() > warnAt) {
        this.cluster.log.warn(`the coordinator of group ${this.#group} does not respond`);
        warnAt = this.cluster.deadline();
      }
    }
  }

  /** Must follow each event of the membership. */
  #applyChanges(): void {
    const { fetcher } = this;
    for (let change; (change = this.#state.changes.shift()); ) {
      const [kind, keys] = change;
      this.cluster.log.info(`group ${this.#group}: ${kind} ${keys.length} partitions`);
      if (kind === "start") {
        for (const key of keys) fetcher.read(new Cursor(key));
        continue;
      }
      const cursors = keys.map((it) => fetcher.cursors.get(it)!);
      for (const cursor of cursors) {
        cursor.isRevoked = true;
        fetcher.stop(cursor);
      }
      if (kind === "lose") this.#release(cursors);
      else void this.#revoke(cursors);
    }
    fetcher.buffer.lease = this.#state.lease;
    fetcher.buffer.readable.notify();
    this.#changed.notify();
  }

  async #revoke(cursors: Cursor[]): Promise<void> {
    const { busy, progress } = this.fetcher.buffer;
    while (!this.#isClosing && busy.some((it) => cursors.includes(it))) await progress.wait();
    await this.#commitAutomatically();
    // A commit that arrived late would rewind the next owner.
    await this.#commits.run(() => {
      this.#release(cursors);
      this.#applyChanges();
    });
  }

  #owns(cursor: Cursor): boolean {
    return this.fetcher.cursors.get(cursor.key) === cursor;
  }

  #release(cursors: Cursor[]): void {
    const owned = cursors.filter((it) => this.#owns(it));
    for (const cursor of owned) this.fetcher.cursors.delete(cursor.key);
    this.#hasLostRecords ||= owned.some((it) => it.afterLastRecord > it.committed);
    this.#state.onReleased(
      leaseClock(),
      owned.map((it) => it.key),
    );
  }

  subscribe(subscription: Subscription): void {
    this.coordinator.settings.subscription = subscription;
    this.#state.onSubscribe(leaseClock());
    this.#applyChanges();
  }

  /** Returns to the committed offsets. */
  rewind(): void {
    this.#hasLostRecords = false;
    for (const cursor of this.fetcher.cursors.values()) this.fetcher.read(cursor);
  }

  /** Commits all delivered records. Returns whether any offset changed. */
  commit(transaction?: TransactionIdentity, signal?: AbortSignal): Promise<boolean> {
    this.fetcher.buffer.markProcessed();
    // The application may poll again while this commit waits for an earlier one.
    const limits = this.autoCommit
      ? undefined
      : new Map(Array.from(this.fetcher.cursors.values(), (it) => [it, it.processed]));
    return this.#commits.run(async () => {
      checkSignal(signal);
      const hasOffsets = await this.#commitProcessed(transaction, limits, signal);
      if (!this.#hasLostRecords) return hasOffsets;
      this.#hasLostRecords = false;
      throw new PartitionsLostError("partitions with uncommitted records were reassigned", {
        indefinite: hasOffsets,
      });
    });
  }

  async #commitProcessed(
    transaction?: TransactionIdentity,
    limits?: Map<Cursor, bigint>,
    signal?: AbortSignal,
  ): Promise<boolean> {
    const due = [...this.fetcher.cursors.values()]
      .map((cursor) => {
        const limit = limits ? (limits.get(cursor) ?? UNKNOWN) : cursor.processed;
        const offset = limit < cursor.processed ? limit : cursor.processed;
        return { ...cursor.partition, offset, cursor };
      })
      .filter((it) => it.offset !== UNKNOWN && it.offset !== it.cursor.committed);
    const currentEpoch = () => {
      if (due.every((it) => this.#owns(it.cursor))) return this.#state.epoch;
      throw new PartitionsLostError("the member lost its partitions during a commit");
    };
    await this.coordinator.commit(due, currentEpoch, transaction, signal);
    for (const { cursor, offset } of due) cursor.committed = offset;
    return due.length > 0;
  }

  async #commitAutomatically(): Promise<void> {
    try {
      if (this.autoCommit && !this.#isClosing)
        await this.#commits.run(() => this.#commitProcessed());
    } catch (error) {
      this.cluster.log.warn(`cannot commit in group ${this.#group}: ${error}`);
    }
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    // The final commit is queued before the release of the partitions.
    const commit = new Deferred<unknown>();
    if (this.autoCommit)
      this.#commits.run(() => this.#commitProcessed()).then(commit.resolve, commit.reject);
    else commit.resolve(undefined);
    this.fetcher.buffer.progress.notify();
    this.#state.onLeave(leaseClock(), "ended");
    this.#applyChanges();
    const timer = setTimeout(() => {
      this.#lifetime.abort();
      commit.reject(
        new DeadlineExceededError("the final commit did not succeed in time", { indefinite: true }),
      );
    }, this.cluster.timeoutMs);
    await Promise.allSettled([commit.promise, this.#heartbeats]);
    clearTimeout(timer);
    this.#release([...this.fetcher.cursors.values()]);
    await commit.promise;
  }
}
