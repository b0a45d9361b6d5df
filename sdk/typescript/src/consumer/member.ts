import { backoff, Condition, Scope, sleep } from "../async.js";
import { leaseClock } from "../clock.js";
import type { Cluster } from "../cluster.js";
import { PartitionsLostError, type OttlaError } from "../errors.js";
import { toError } from "../status.js";
import type { CallbackQueue } from "./callbacks.js";
import { COMMIT_INTERVAL_MS, type Committer } from "./committer.js";
import type { Coordinator, Subscription } from "./coordinator.js";
import { Cursor, keyOf, type PartitionKey } from "./cursor.js";
import type { Fetcher } from "./fetcher.js";
import { Membership, type Rejection } from "./membership.js";
import { Pacer } from "./pacer.js";

// After this long without a poll, the next one waits as long for a heartbeat that is due.
const CATCH_UP_MS = 500;

function rejectionOf(error: OttlaError): Rejection | undefined {
  if (PartitionsLostError.reasons.includes(error.reason)) return "fenced";
  if (error.reason === "UNRELEASED_INSTANCE") return "instance_in_use";
  return error.retriable ? undefined : "fatal";
}

/** Keeps a fetcher's partitions in step with the group. */
export class GroupMember {
  /** Set if the coordinator has rejected the member permanently, or a background task has failed. */
  error?: OttlaError;
  readonly pacer: Pacer;
  readonly #state = new Membership<PartitionKey>();
  readonly #changed = new Condition();
  readonly #lifetime = new Scope();
  #heartbeats?: Promise<void>;
  #heartbeatFailure?: OttlaError;
  /** The partitions that were lost since the last assignment. */
  readonly #lost = new Map<PartitionKey, Cursor>();
  #isClosing = false;

  constructor(
    private readonly cluster: Cluster,
    private readonly coordinator: Coordinator,
    private readonly fetcher: Fetcher,
    private readonly committer: Committer,
    private readonly callbacks: CallbackQueue | undefined,
  ) {
    this.pacer = new Pacer(this.#group, cluster.log);
  }

  get epoch(): number {
    return this.#state.epoch;
  }

  get #group(): string {
    return this.coordinator.settings.group;
  }

  start(): void {
    this.fetcher.buffer.polledAt = leaseClock();
    this.#heartbeats = this.#guard(this.#sendHeartbeats()).finally(() => this.#lifetime.abort());
    void this.#guard(this.#supervise());
    this.pacer.start(this.#lifetime.signal);
    this.#checkTopics();
  }

  /** Makes the next poll throw if a background task fails. */
  #guard(task: Promise<void>): Promise<void> {
    return task.catch((cause) => {
      this.error ??= toError(cause);
      this.#lifetime.abort();
    });
  }

  #checkTopics(): void {
    const { topics } = this.coordinator.settings.subscription;
    void this.cluster.warnOfMissingTopics(`group ${this.#group}`, topics, this.#lifetime.signal);
  }

  /** Lets a heartbeat complete after slow processing, which may block the event loop again. */
  async catchUp(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    let now = leaseClock();
    if (now - this.fetcher.buffer.polledAt < CATCH_UP_MS) return;
    const until = now + Math.min(timeoutMs, CATCH_UP_MS);
    for (; now < until; now = leaseClock()) {
      const { deadline } = this.#state;
      if (signal?.aborted || (now < deadline && deadline < Infinity)) return;
      await this.#changed.wait(until - now, signal);
    }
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
        this.pacer.leaseMs = sessionTimeoutMs || Infinity;
        this.#heartbeatFailure = undefined;
        nextDelay = backoff();
      } catch (cause) {
        const error = (this.#heartbeatFailure = toError(cause));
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
    // This counts ticks, so that a blocked event loop is not taken for an outage.
    let outageMs = 0;
    while (await sleep(COMMIT_INTERVAL_MS, this.#lifetime.signal)) {
      await this.committer.commitAutomatically();
      if (this.#isClosing) return;
      const now = leaseClock();
      if (now - this.fetcher.buffer.polledAt < this.coordinator.settings.maxPollIntervalMs) {
        state.onPresent(now);
      } else if (state.phase === "member") {
        this.cluster.log.warn(`leaving group ${this.#group}: maxPollIntervalMs has passed`);
        state.onLeave(now, "idle");
      }
      this.#applyChanges();
      outageMs = now < state.lease || state.phase === "idle" ? 0 : outageMs + COMMIT_INTERVAL_MS;
      if (outageMs >= this.cluster.timeoutMs) {
        const cause = this.#heartbeatFailure ?? this.cluster.lastFailure;
        this.cluster.log.warn(
          `no heartbeat in group ${this.#group} succeeds: ${cause?.message ?? "no response"}`,
        );
        outageMs = 0;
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
        this.#assign(keys.map((it) => new Cursor(it)));
        continue;
      }
      const cursors = keys.map((it) => fetcher.cursors.get(it)!);
      for (const cursor of cursors) {
        cursor.isRevoked = true;
        fetcher.stop(cursor);
      }
      if (kind === "lose") this.#lose(cursors);
      else void this.#guard(this.#revoke(cursors));
    }
    fetcher.buffer.lease = this.#state.lease;
    fetcher.buffer.readable.notify();
    this.#changed.notify();
  }

  #assign(cursors: Cursor[]): void {
    for (const cursor of cursors) {
      cursor.beforeLoss = this.#lost.get(cursor.key);
      this.fetcher.read(cursor);
    }
    this.#lost.clear();
    this.callbacks?.assign(cursors);
  }

  #lose(cursors: Cursor[]): void {
    for (const cursor of cursors) cursor.beforeLoss = undefined;
    if (this.committer.autoCommit) for (const cursor of cursors) this.#lost.set(cursor.key, cursor);
    this.callbacks?.lose(cursors);
    this.#release(cursors);
  }

  async #revoke(cursors: Cursor[]): Promise<void> {
    const { busy, progress } = this.fetcher.buffer;
    let isConfirmed = !this.callbacks;
    void this.callbacks?.revoke(cursors).then(() => {
      isConfirmed = true;
      progress.notify();
    });
    const isInUse = () => !isConfirmed || busy.some((it) => cursors.includes(it));
    while (!this.#isClosing && isInUse()) await progress.wait();
    await this.committer.commitAutomatically();
    // A commit that arrived late would rewind the next owner.
    await this.committer.whenIdle(() => {
      this.#release(cursors);
      this.#applyChanges();
    });
  }

  #release(cursors: Cursor[]): void {
    const owned = cursors.filter((it) => this.fetcher.owns(it));
    for (const cursor of owned) this.fetcher.cursors.delete(cursor.key);
    this.committer.onReleased(owned);
    this.#state.onReleased(
      leaseClock(),
      owned.map((it) => it.key),
    );
  }

  subscribe(subscription: Subscription): void {
    this.coordinator.settings.subscription = subscription;
    if (this.#heartbeats) this.#checkTopics();
    this.#state.onSubscribe(leaseClock());
    this.#applyChanges();
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    this.fetcher.buffer.progress.notify();
    this.#state.onLeave(leaseClock(), "ended");
    this.#applyChanges();
    const timer = setTimeout(() => this.#lifetime.abort(), this.cluster.timeoutMs);
    await this.#heartbeats;
    clearTimeout(timer);
    this.#release([...this.fetcher.cursors.values()]);
  }
}
