import { setImmediate } from "node:timers/promises";
import { abortable, checkSignal, sleep, type Cancellable } from "../async.js";
import { leaseClock } from "../clock.js";
import type { Cluster } from "../cluster.js";
import { ClosedError } from "../errors.js";
import { IsolationLevel } from "../generated/ottla/v1/log_service_pb.js";
import type { ConsumedRecord, Position, TopicPartition } from "../record.js";
import { rejectUnknown, requireIntegers, requireName } from "../validate.js";
import { Coordinator, type Subscription } from "./coordinator.js";
import { Fetcher } from "./fetcher.js";
import { GroupMember } from "./member.js";

const DISCOVERY_INTERVAL_MS = 5_000;
// A consumer that waits for records shows this often that it is alive.
const POLL_STEP_MS = 500;
// Promises alone never yield to the event loop, so a backlog would stop heartbeats and fetches.
const YIELD_INTERVAL_MS = 5;

export interface ConsumerOptions {
  group?: string;
  /** Also subscribes the group to the topics whose whole name matches this RE2 expression. */
  pattern?: string;
  /** Where to start in a partition without a committed offset. Default: `earliest`. */
  start?: "earliest" | "latest";
  /** Commits a record once the application asks for the next one. Default: true. */
  autoCommit?: boolean;
  /** Omits open and aborted transactions. Default: true. */
  readCommitted?: boolean;
  /** Continues after records that retention deleted before they were read. Default: false. */
  skipDeleted?: boolean;
  /** Keeps the member's partitions across a quick restart. */
  instanceId?: string;
  /** Limits prefetching. One response per partition may exceed it. Default: 32 MiB. */
  bufferBytes?: number;
  /** The time without a poll after which other members get the partitions. Default: 5 minutes. */
  maxPollIntervalMs?: number;
}

export interface PollOptions extends Cancellable {
  /** Default: 500. */
  maxRecords?: number;
  /** How long to wait for records once the consumer is open. Default: no limit. */
  timeoutMs?: number;
}

function subscriptionOf(topics: string[], pattern: string | undefined): Subscription {
  if (pattern !== undefined && typeof pattern !== "string")
    throw new TypeError("pattern must be a string");
  if (!topics.length && !pattern) throw new TypeError("a consumer needs a topic or a pattern");
  return { topics: topics.map(requireName), pattern };
}

/** An iterator of records, for one loop at a time. */
export class Consumer implements AsyncIterable<ConsumedRecord>, AsyncDisposable {
  readonly #fetcher: Fetcher;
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
    const {
      group,
      pattern,
      start = "earliest",
      autoCommit = true,
      readCommitted = true,
      skipDeleted = false,
      instanceId,
      bufferBytes = 32 * 1024 * 1024,
      maxPollIntervalMs = 300_000,
      ...rest
    } = options;
    rejectUnknown(rest);
    requireIntegers(1, { bufferBytes });
    requireIntegers(2 * POLL_STEP_MS, { maxPollIntervalMs });
    if ((pattern || instanceId) && !group)
      throw new TypeError("`pattern` and `instanceId` need a `group`");
    if (start !== "earliest" && start !== "latest")
      throw new TypeError(`start must be "earliest" or "latest", not "${start}"`);
    const subscription = subscriptionOf(topics, pattern);
    const coordinator =
      group === undefined
        ? undefined
        : new Coordinator(cluster, {
            group: requireName(group),
            instanceId,
            maxPollIntervalMs,
            subscription,
          });
    const isolation = readCommitted
      ? IsolationLevel.READ_COMMITTED
      : IsolationLevel.READ_UNCOMMITTED;
    this.#fetcher = new Fetcher(
      cluster,
      { startsAtEnd: start === "latest", isolation, skipDeleted, bufferBytes },
      coordinator,
    );
    this.#member = coordinator && new GroupMember(cluster, coordinator, this.#fetcher, autoCommit);
  }

  /** The partitions that this consumer owns. */
  get assignment(): TopicPartition[] {
    return Array.from(this.#fetcher.cursors.values(), ({ partition: { topic, partition } }) => ({
      topic,
      partition,
    }));
  }

  /** Starts to join the group or, without one, fixes the start offsets. The first poll does this too. */
  async open({ signal }: Cancellable = {}): Promise<void> {
    if (this.#closing) throw new ClosedError("the consumer is closed");
    await abortable((this.#opening ??= this.#open()), signal);
  }

  async #open(): Promise<void> {
    if (this.#member) return this.#member.start();
    try {
      await this.#fetcher.discover(this.topics, true, this.#lifetime.signal);
      void this.#rediscover();
    } catch (error) {
      this.#opening = undefined;
      if (!this.#isStopped) throw error;
    }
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
  async poll({ maxRecords = 500, timeoutMs, signal }: PollOptions = {}): Promise<ConsumedRecord[]> {
    requireIntegers(1, { maxRecords });
    requireIntegers(0, { timeoutMs });
    // The second poll would mark the records of the first as processed.
    if (this.#isPolling) throw new TypeError("this consumer is already being polled");
    if (this.#isLocked) throw new TypeError("cannot poll during a transaction");
    const { buffer } = this.#fetcher;
    buffer.advance();
    this.#isPolling = true;
    try {
      if (!this.#isStopped) await this.open({ signal });
      const deadline = performance.now() + (timeoutMs ?? Infinity);
      if (leaseClock() >= this.#yieldAt) {
        await setImmediate();
        this.#yieldAt = leaseClock() + YIELD_INTERVAL_MS;
      }
      while (!this.#isStopped) {
        checkSignal(signal);
        if (this.#member?.error) throw this.#member.error;
        const records = buffer.take(maxRecords, leaseClock());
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
          now < this.#yieldAt && !this.#isStopped && !this.#isPolling && !this.#isLocked;
        last = (canSkipPoll && buffer.take(1, now)[0]) || (await this.poll({ maxRecords: 1 }))[0];
        // A stream adapter can end the iteration during the poll.
        return last && !hasEnded ? { done: false, value: last } : end();
      },
      return: async () => end(),
    };
  }

  /** Commits all records that were returned so far. */
  async commit({ signal }: Cancellable = {}): Promise<void> {
    checkSignal(signal);
    if (this.#isLocked) throw new TypeError("cannot commit during a transaction");
    await abortable(this.member().commit(), signal, true);
  }

  /** Continues an assigned partition at this offset. */
  async seek({ topic, partition, offset }: Position): Promise<void> {
    if (typeof offset !== "bigint" || BigInt.asUintN(63, offset) !== offset) {
      throw new RangeError(`offset must be a non-negative bigint, not ${offset}`);
    }
    await this.open();
    const cursor = [...this.#fetcher.cursors.values()].findLast(
      (it) => it.partition.topic === topic && it.partition.partition === partition,
    );
    if (!cursor) throw new RangeError(`${topic}-${partition} is not assigned`);
    this.#fetcher.read(cursor, offset);
  }

  /** Replaces the subscription of a group member. */
  subscribe(
    topics: string | readonly string[],
    { pattern }: Pick<ConsumerOptions, "pattern"> = {},
  ): void {
    this.member().subscribe(subscriptionOf([topics].flat(), pattern));
  }

  /** @internal */
  member(): GroupMember {
    if (this.#closing) throw new ClosedError("the consumer is closed");
    if (!this.#member) throw new TypeError("this needs a consumer with a `group`");
    return this.#member;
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

  /** @internal */
  disableAutoCommit(): void {
    if (this.#member) this.#member.autoCommit = false;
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
    return (this.#closing ??= this.#close());
  }

  async #close(): Promise<void> {
    this.stop();
    this.#lifetime.abort();
    try {
      await this.#member?.close();
    } finally {
      this.#fetcher.close();
      this.onClose();
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
