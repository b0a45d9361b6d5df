import { setImmediate } from "node:timers/promises";
import { abortable, checkSignal, sleep, withTimeout, type Cancellable } from "../async.js";
import { leaseClock } from "../clock.js";
import type { Cluster } from "../cluster.js";
import { ClosedError, DeadlineExceededError } from "../errors.js";
import { withNestedToJson } from "../json.js";
import type { ConsumedRecord, Position, TopicPartition } from "../record.js";
import { isTokenExpired } from "../status.js";
import { rejectUnknown, requireIntegers } from "../validate.js";
import { CallbackQueue } from "./callbacks.js";
import { COMMIT_INTERVAL_MS, Committer } from "./committer.js";
import { Coordinator } from "./coordinator.js";
import { nameOf, UNKNOWN, type Cursor } from "./cursor.js";
import { Fetcher } from "./fetcher.js";
import { GroupMember } from "./member.js";
import {
  POLL_STEP_MS,
  requirePartition,
  requirePosition,
  settingsOf,
  subscriptionOf,
} from "./options.js";
import type { ConsumerOptions, PollOptions, SeekOptions } from "./options.js";

const DISCOVERY_INTERVAL_MS = 5_000;
// Promises alone never yield to the event loop, so a backlog would stop heartbeats and fetches.
const YIELD_INTERVAL_MS = 5;

export interface PartitionLag extends TopicPartition {
  /** The offset at which the consumer continues. */
  readonly offset: bigint;
  /** The number of offsets from there to the end of the partition. */
  readonly lag: number;
}

/** An iterator of records, for one loop at a time. */
export class Consumer implements AsyncIterable<ConsumedRecord>, AsyncDisposable {
  readonly #fetcher: Fetcher;
  readonly #committer?: Committer;
  readonly #callbacks?: CallbackQueue;
  readonly #member?: GroupMember;
  readonly #lifetime = new AbortController();
  #opening?: Promise<void>;
  #closing?: Promise<void>;
  #isStopped = false;
  #isPolling = false;
  #isLocked = false;
  #yieldAt = 0;

  constructor(
    private readonly cluster: Cluster,
    private readonly topics: string[],
    options: ConsumerOptions,
    private readonly onClose: () => void,
  ) {
    const { group, fetch, autoCommit, callbacks } = settingsOf(topics, options);
    const coordinator = group && new Coordinator(cluster, group);
    const fetcher = new Fetcher(cluster, fetch, coordinator, () => this.#committer);
    this.#fetcher = fetcher;
    if (!coordinator) return;
    this.#committer = new Committer(
      cluster,
      coordinator,
      fetcher,
      autoCommit,
      () => this.#member?.epoch,
    );
    if (fetch.partitions) return;
    this.#callbacks = callbacks && new CallbackQueue(callbacks);
    this.#member = new GroupMember(cluster, coordinator, fetcher, this.#committer, this.#callbacks);
  }

  /** The partitions that this consumer owns. */
  get assignment(): TopicPartition[] {
    return Array.from(this.#fetcher.cursors.values(), (it) => it.topicPartition);
  }

  /** Starts to join the group or, without one, fixes the start offsets. The first poll does this too. */
  async open({ signal, ...rest }: Cancellable = {}): Promise<void> {
    this.cluster.log.warnUnknown("open", rest);
    this.#checkNotClosed();
    await abortable((this.#opening ??= this.#open()), signal);
  }

  #checkNotClosed(): void {
    if (this.#closing && !this.#callbacks?.isCaller)
      throw new ClosedError("the consumer is closed");
  }

  async #open(): Promise<void> {
    if (this.#member) return this.#member.start();
    try {
      await this.#fetcher.discover(this.topics, true, this.#lifetime.signal);
      void this.#rediscover();
      if (this.#committer) void this.#commitPeriodically(this.#committer);
    } catch (error) {
      if (isTokenExpired(error) && !this.#isStopped) return this.#open();
      this.#opening = undefined;
      if (!this.#isStopped) throw error;
    }
  }

  async #commitPeriodically(committer: Committer): Promise<void> {
    while (await sleep(COMMIT_INTERVAL_MS, this.#lifetime.signal))
      await committer.commitAutomatically();
  }

  async #rediscover(): Promise<void> {
    while (await sleep(DISCOVERY_INTERVAL_MS, this.#lifetime.signal)) {
      // One at a time, so that a deleted topic does not hide the later ones.
      for (const topic of this.topics) {
        await this.#fetcher
          .discover([topic], false, this.#lifetime.signal)
          .catch((error) => this.cluster.log.info(`cannot look for new partitions: ${error}`));
      }
    }
  }

  /** Waits for records. Returns none after the timeout, or once the consumer is stopped. */
  async poll(options: PollOptions = {}): Promise<ConsumedRecord[]> {
    const { maxRecords = 500, timeoutMs, signal, ...rest } = options;
    this.cluster.log.warnUnknown("poll", rest);
    requireIntegers(1, { maxRecords });
    requireIntegers(0, { timeoutMs });
    // The second poll would mark the records of the first as processed.
    if (this.#isPolling || this.#callbacks?.isCaller)
      throw new TypeError("this consumer is already being polled");
    if (this.#isLocked) throw new TypeError("cannot poll during a transaction");
    const { buffer } = this.#fetcher;
    buffer.advance();
    this.#committer?.outputs.onRequest();
    this.#isPolling = true;
    try {
      if (!this.#isStopped) await this.open({ signal });
      const deadline = performance.now() + (timeoutMs ?? Infinity);
      const limit = Math.min(maxRecords, this.#member?.pacer.onPoll() ?? Infinity);
      if (leaseClock() >= this.#yieldAt) {
        if (!this.#isStopped) await this.#member?.catchUp(timeoutMs ?? Infinity, signal);
        await setImmediate();
        this.#yieldAt = leaseClock() + YIELD_INTERVAL_MS;
      }
      while (!this.#isStopped) {
        checkSignal(signal);
        if (this.#callbacks?.isPending) {
          await this.#callbacks.run();
          continue;
        }
        if (this.#member?.error) throw this.#member.error;
        this.#committer?.outputs.onRequest();
        const records = buffer.take(limit, leaseClock());
        this.#member?.pacer.onReturn(records.length);
        const leftMs = deadline - performance.now();
        if (records.length || leftMs <= 0) return records;
        await buffer.readable.wait(Math.min(leftMs, POLL_STEP_MS), signal);
      }
      return [];
    } finally {
      this.#isPolling = false;
    }
  }

  /** Checks the group's lease before each record, because the loop's body may have blocked. */
  [Symbol.asyncIterator](): AsyncIterator<ConsumedRecord, undefined> {
    const { buffer } = this.#fetcher;
    let last: ConsumedRecord | undefined;
    let hasEnded = false;
    const end = () => {
      hasEnded = true;
      if (last) buffer.interrupt(last);
      return { done: true, value: undefined } as const;
    };
    return {
      next: async () => {
        if (hasEnded) return end();
        const now = leaseClock();
        const canSkipPoll =
          now < this.#yieldAt &&
          !this.#isStopped &&
          !this.#isPolling &&
          !this.#isLocked &&
          !this.#callbacks?.isPending;
        last = (canSkipPoll && buffer.take(1, now)[0]) || (await this.poll({ maxRecords: 1 }))[0];
        // A stream adapter can end the iteration during the poll.
        return last && !hasEnded ? { done: false, value: last } : end();
      },
      return: async () => end(),
    };
  }

  /** Commits the offset of the next record to read in each of these partitions. */
  commit(offsets: readonly Position[], options?: Cancellable): Promise<void>;
  /** Commits all records that were returned. In a rebalance callback, it omits those in progress. */
  commit(options?: Cancellable): Promise<void>;
  async commit(
    first: readonly Position[] | Cancellable = {},
    second: Cancellable = {},
  ): Promise<void> {
    const [offsets, { signal, ...rest }] =
      Symbol.iterator in first ? [[...first], second] : [undefined, first];
    this.cluster.log.warnUnknown("commit", rest);
    offsets?.forEach(requirePosition);
    checkSignal(signal);
    if (this.#isLocked) throw new TypeError("cannot commit during a transaction");
    const committer = this.committer();
    let commit: Promise<unknown>;
    if (offsets) commit = committer.commitOffsets(offsets);
    else if (this.#callbacks?.isCaller) commit = committer.commitProcessed();
    else commit = committer.commitDelivered();
    await abortable(commit, signal, true);
  }

  #assigned(partitions: readonly TopicPartition[]): Cursor[] {
    const cursors = this.#fetcher.byName();
    return partitions.map(nameOf).map((name) => {
      const cursor = cursors.get(name);
      if (!cursor) throw new RangeError(`${name} is not assigned`);
      return cursor;
    });
  }

  /** Continues an assigned partition at this offset. */
  async seek({ topic, partition, offset }: Position): Promise<void> {
    requirePosition({ topic, partition, offset });
    await this.open();
    for (const cursor of this.#assigned([{ topic, partition }])) this.#fetcher.read(cursor, offset);
  }

  /** Continues each partition at its first record from this time on, or else at its end. */
  async seekToTime(time: Date | number, options: SeekOptions = {}): Promise<void> {
    const { partitions, signal, ...rest } = options;
    rejectUnknown(rest);
    const timestampMs = time.valueOf();
    requireIntegers(0, { time: timestampMs }, Number.MAX_SAFE_INTEGER);
    await this.open({ signal });
    const fetcher = this.#fetcher;
    if (!partitions && !fetcher.cursors.size)
      throw new RangeError("no partition is assigned: seek in `onAssigned`");
    const cursors = this.#assigned(partitions ?? this.assignment);
    const offsets = await Promise.all(
      cursors.map((it) => fetcher.listOffset(it.partition, BigInt(timestampMs), signal)),
    );
    for (const [index, cursor] of cursors.entries())
      if (fetcher.owns(cursor)) fetcher.read(cursor, offsets[index]);
  }

  /** Asks the leaders how far each assigned partition is behind. */
  async lag({ signal, ...rest }: Cancellable = {}): Promise<PartitionLag[]> {
    rejectUnknown(rest);
    await this.open({ signal });
    const fetcher = this.#fetcher;
    const lags = Array.from(fetcher.cursors.values(), async (cursor) => {
      let offset = cursor.delivered;
      if (offset === UNKNOWN) ({ offset } = await fetcher.firstOffset(cursor, signal));
      const end = await fetcher.listOffset(cursor.partition, "latest", signal);
      return { ...cursor.topicPartition, offset, lag: Math.max(0, Number(end - offset)) };
    });
    return withNestedToJson(await Promise.all(lags));
  }

  /** Pauses these partitions, or the assigned ones, until `resume`. That outlasts rebalances. */
  pause(partitions?: readonly TopicPartition[]): void {
    if (!partitions && !this.#opening)
      throw new RangeError("no partition is assigned yet: name the partitions to pause");
    partitions ??= this.assignment;
    partitions.forEach(requirePartition);
    this.#fetcher.pause(partitions);
  }

  /** Resumes these partitions, or all. */
  resume(partitions?: readonly TopicPartition[]): void {
    partitions?.forEach(requirePartition);
    this.#fetcher.resume(partitions);
  }

  /** Replaces the subscription of a group member. */
  subscribe(
    topics: string | readonly string[],
    { pattern, ...rest }: Pick<ConsumerOptions, "pattern"> = {},
  ): void {
    this.cluster.log.warnUnknown("subscribe", rest);
    this.#checkNotClosed();
    if (!this.#member)
      throw new TypeError("this needs a consumer with a `group`, and without `partitions`");
    this.#member.subscribe(subscriptionOf([topics].flat(), pattern));
  }

  /** @internal */
  committer(): Committer {
    this.#checkNotClosed();
    if (!this.#committer) throw new TypeError("this needs a consumer with a `group`");
    return this.#committer;
  }

  /** @internal Rejects polls, whose records a transaction would commit without their output. */
  lock(): void {
    if (this.#isPolling) throw new TypeError("a transaction cannot start during a poll");
    if (this.#isLocked) throw new TypeError("this consumer is already in a transaction");
    this.#isLocked = true;
  }

  /** @internal */
  unlock(): void {
    this.#isLocked = false;
  }

  /** @internal Keeps `close` from committing records whose output was not written. */
  abandon(): void {
    if (this.#committer) this.#committer.autoCommit = false;
    this.#callbacks?.lose([...this.#fetcher.cursors.values()]);
  }

  /** Ends the iteration after the current record. */
  stop(): void {
    this.#isStopped = true;
    this.#fetcher.buffer.readable.notify();
  }

  /**
   * Leaves the group. With `autoCommit`, it commits all records but those still being processed. If
   * that commit fails, the consumer still closes, and the promise rejects.
   */
  close(): Promise<void> {
    // The first call waits for the callback.
    if (this.#lifetime.signal.aborted && this.#callbacks?.isCaller) return Promise.resolve();
    return (this.#closing ??= this.#close());
  }

  async #close(): Promise<void> {
    this.stop();
    this.#lifetime.abort();
    const results: PromiseSettledResult<unknown>[] = this.#callbacks
      ? await Promise.allSettled([this.#revokeAll(this.#callbacks)])
      : [];
    // The final commit is queued before the release of the partitions.
    results.push(...(await Promise.allSettled([this.#committer?.close(), this.#member?.close()])));
    this.#fetcher.close();
    this.onClose();
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  #revokeAll(callbacks: CallbackQueue): Promise<void> {
    callbacks.close();
    const expired = () => new DeadlineExceededError("a rebalance callback did not return in time");
    return withTimeout(callbacks.run(), this.cluster.timeoutMs, expired);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
