import { abortable, backoff, checkSignal, sleep } from "../async.js";
import { unknownPartition, type Cluster } from "../cluster.js";
import {
  DeadlineExceededError,
  NotFoundError,
  OffsetOutOfRangeError,
  type OttlaError,
} from "../errors.js";
import {
  LogService,
  OffsetPosition,
  type IsolationLevel,
} from "../generated/ottla/v1/log_service_pb.js";
import type { TopicPartition } from "../record.js";
import { toError } from "../status.js";
import { request } from "../transport.js";
import { MemoryBudget } from "./budget.js";
import { FetchBuffer } from "./buffer.js";
import type { Coordinator } from "./coordinator.js";
import {
  Cursor,
  keyOf,
  nameOf,
  START_METADATA,
  UNKNOWN,
  type Partition,
  type PartitionKey,
} from "./cursor.js";
import { FetchSession } from "./fetch-session.js";

const ERROR_BACKOFF_MS = 1_000;
const CHUNKS_PER_PARTITION = 2;
const ENDS = { earliest: OffsetPosition.EARLIEST, latest: OffsetPosition.LATEST };

interface Settings {
  startsAtEnd: boolean;
  isolation: IsolationLevel;
  skipDeleted: boolean;
  bufferBytes: number;
  partitions: readonly number[] | undefined;
}

// Limits the start offsets of partitions that are no longer assigned.
const MAX_FORMER_STARTS = 10_000;

interface StartCommitter {
  commitAutomatically(): Promise<void>;
  commitStart(cursor: Cursor, offset: bigint): Promise<void>;
}

/** Prefetches the assigned partitions into a buffer. */
export class Fetcher {
  readonly buffer: FetchBuffer;
  readonly cursors = new Map<PartitionKey, Cursor>();
  /** Where each partition starts until its first commit, also after an abort or a rejoin. */
  readonly #starts = new Map<PartitionKey, bigint>();
  readonly #paused = new Set<string>();

  constructor(
    private readonly cluster: Cluster,
    private readonly settings: Settings,
    private readonly coordinator: Coordinator | undefined,
    private readonly committer: () => StartCommitter | undefined,
  ) {
    // The other half is for the responses to long polls.
    const budget = new MemoryBudget(Math.ceil(settings.bufferBytes / 2));
    this.buffer = new FetchBuffer(budget, (cursor) => this.#restart(cursor));
  }

  owns(cursor: Cursor): boolean {
    return this.cursors.get(cursor.key) === cursor;
  }

  /** Returns the cursors by `nameOf`. Those of a re-created topic replace the earlier ones. */
  byName(): Map<string, Cursor> {
    return new Map(Array.from(this.cursors.values(), (it) => [nameOf(it.partition), it]));
  }

  /** Reads the chosen partitions of the topics, or all. Later ones are read from their start. */
  async discover(topics: string[], isFirst: boolean, signal: AbortSignal): Promise<void> {
    const chosen = this.settings.partitions;
    for (const topic of topics) {
      const { topicId, partitions } = chosen
        ? (await this.cluster.describeTopic(topic, signal)).topic!
        : await abortable(this.cluster.topics.get(topic, performance.now()), signal);
      for (const partition of chosen ?? partitions.keys()) {
        if (!partitions[partition]) throw unknownPartition(topic, partition);
        const key = keyOf({ topic, topicId, partition });
        if (this.cursors.has(key)) continue;
        const cursor = new Cursor(key);
        // Resolved now, so that the caller misses nothing that it writes next.
        if (this.settings.startsAtEnd) {
          const end = isFirst ? "latest" : "earliest";
          this.#starts.set(key, await this.listOffset(cursor.partition, end, signal));
        }
        if (!signal.aborted) this.read(cursor);
      }
    }
  }

  /** Starts or restarts a partition, by default at its committed offset. */
  read(cursor: Cursor, offset: bigint = UNKNOWN): void {
    this.cursors.set(cursor.key, cursor);
    for (const key of this.#starts.keys()) {
      if (this.#starts.size <= this.cursors.size + MAX_FORMER_STARTS) break;
      if (!this.cursors.has(key)) this.#starts.delete(key);
    }
    if (offset !== UNKNOWN) this.#starts.set(cursor.key, offset);
    cursor.delivered = cursor.processed = offset;
    cursor.afterLastRecord = UNKNOWN;
    this.#restart(cursor);
  }

  #restart(cursor: Cursor): void {
    this.stop(cursor);
    if (cursor.isRevoked || !this.owns(cursor)) return;
    cursor.fetching = new AbortController();
    this.#run(cursor, cursor.fetching.signal).catch((error) =>
      this.buffer.fail(cursor, toError(error)),
    );
  }

  /** Drops the prefetched records, so that they take no memory from other partitions. */
  pause(partitions: readonly TopicPartition[]): void {
    const names = partitions.map(nameOf).filter((it) => !this.#paused.has(it));
    for (const name of names) this.#paused.add(name);
    this.#restartNamed(new Set(names));
  }

  resume(partitions: readonly TopicPartition[] | undefined): void {
    const names = partitions?.map(nameOf) ?? [...this.#paused];
    this.#restartNamed(new Set(names.filter((it) => this.#paused.delete(it))));
  }

  #restartNamed(names: Set<string>): void {
    if (!names.size) return;
    for (const cursor of this.cursors.values())
      if (names.has(nameOf(cursor.partition))) this.#restart(cursor);
  }

  stop(cursor: Cursor): void {
    cursor.fetching?.abort();
    this.buffer.drop(cursor);
  }

  close(): void {
    for (const cursor of this.cursors.values()) this.stop(cursor);
    this.cursors.clear();
  }

  async #run(cursor: Cursor, signal: AbortSignal): Promise<void> {
    const { cluster, settings } = this;
    const name = nameOf(cursor.partition);
    const session = new FetchSession(cluster, this.buffer, cursor, settings.isolation);
    let offset = cursor.delivered;
    let outage: { warnAt: number; nextDelay: () => number } | undefined;
    while (!signal.aborted) {
      const startedAt = performance.now();
      try {
        if (offset === UNKNOWN) offset = await this.#initialize(cursor, signal);
        else if (this.#paused.has(name)) return;
        else if (cursor.chunks >= CHUNKS_PER_PARTITION)
          await cursor.chunkFreed.wait(Infinity, signal);
        else {
          const { nextOffset, throttleMs } = await session.fetch(offset, this.cursors.size, signal);
          offset = nextOffset;
          if (throttleMs) await sleep(throttleMs, signal);
        }
        outage = undefined;
      } catch (cause) {
        if (signal.aborted) return;
        const error = toError(cause);
        const message = `cannot read ${name}: ${error}`;
        if (error.retriable) {
          // A long poll that lasted this long has ended the previous outage.
          if (performance.now() - startedAt > cluster.timeoutMs) outage = undefined;
          outage ??= { warnAt: cluster.deadline(), nextDelay: backoff() };
          if (error instanceof DeadlineExceededError || performance.now() > outage.warnAt)
            cluster.log.warnAbout(`read ${cursor.partition.topic}`, message);
          await sleep(Math.max(outage.nextDelay(), error.retryAfterMs), signal);
          continue;
        }
        cluster.log.warn(message);
        const logStart = BigInt(error.metadata.log_start_offset ?? UNKNOWN);
        if (settings.skipDeleted && offset < logStart && error instanceof OffsetOutOfRangeError) {
          offset = logStart;
        } else {
          this.#report(cursor, error);
          await sleep(ERROR_BACKOFF_MS, signal);
        }
      }
    }
  }

  /** Passes a permanent error to the application, once that has taken the partition's records. */
  #report(cursor: Cursor, error: OttlaError): void {
    const isDeleted = error instanceof NotFoundError;
    // A group revokes the partitions of a deleted topic from its members.
    if (cursor.chunks || (isDeleted && this.coordinator && !this.settings.partitions)) return;
    const { topic, partition } = cursor.partition;
    const metadata = { ...error.metadata, topic, partition: String(partition) };
    this.buffer.fail(cursor, error.with({ metadata }));
    if (!isDeleted) return;
    this.cursors.delete(cursor.key);
    cursor.fetching?.abort();
  }

  async #initialize(cursor: Cursor, signal: AbortSignal): Promise<bigint> {
    const { offset, committed, isStored } = await this.firstOffset(cursor, signal);
    checkSignal(signal);
    // A member whose every record outlasts the session could otherwise never commit one.
    const earlier = cursor.beforeLoss;
    const isAhead = earlier && earlier.committed <= committed && offset < earlier.processed;
    cursor.committed = committed;
    if (this.settings.startsAtEnd && !isStored) await this.committer()?.commitStart(cursor, offset);
    checkSignal(signal);
    cursor.beforeLoss = undefined;
    cursor.delivered = cursor.processed = isAhead ? earlier.processed : offset;
    if (isAhead) await this.committer()?.commitAutomatically();
    return cursor.delivered;
  }

  async firstOffset(
    cursor: Cursor,
    signal?: AbortSignal,
  ): Promise<{ offset: bigint; committed: bigint; isStored: boolean }> {
    const found = await this.coordinator?.committed(cursor.partition, signal);
    const stored = found?.offsets[0];
    if (stored?.metadata === START_METADATA) {
      const offset = this.#starts.get(cursor.key) ?? stored.offset;
      return { offset, committed: UNKNOWN, isStored: true };
    }
    if (stored) return { offset: stored.offset, committed: stored.offset, isStored: true };
    if (!this.#starts.has(cursor.key)) {
      const isEnd = this.settings.startsAtEnd && !found?.appeared.length;
      const start = await this.listOffset(cursor.partition, isEnd ? "latest" : "earliest", signal);
      if (!this.#starts.has(cursor.key)) this.#starts.set(cursor.key, start);
    }
    return { offset: this.#starts.get(cursor.key)!, committed: UNKNOWN, isStored: false };
  }

  /** Finds an end of the partition, or the first record from a timestamp on. */
  async listOffset(
    source: Partition,
    target: keyof typeof ENDS | bigint,
    signal?: AbortSignal,
  ): Promise<bigint> {
    const sent = request(LogService.method.listOffsets, {
      ...source,
      ...(typeof target === "bigint"
        ? { position: OffsetPosition.TIMESTAMP, timestampMs: target }
        : { position: ENDS[target] }),
      isolation: this.settings.isolation,
    });
    const route = this.cluster.leader(source.topic, source.partition, source.topicId);
    return (await this.cluster.call(sent, { route, signal })).offset;
  }
}
