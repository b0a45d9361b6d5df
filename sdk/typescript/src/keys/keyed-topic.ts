import { abortable, backoff, checkSignal, type Cancellable } from "../async.js";
import type { Cluster, Route } from "../cluster.js";
import { ConflictError, OffsetOutOfRangeError, OttlaError } from "../errors.js";
import { KeyService } from "../generated/ottla/v1/key_service_pb.js";
import { withToJson } from "../json.js";
import { partitionForKey } from "../producer/partitioner.js";
import { ConsumedRecord } from "../record.js";
import { throwDefinite } from "../status.js";
import { request, type Request } from "../transport.js";
import { rejectUnknown, requireIntegers, requireOffset } from "../validate.js";
import { encodeConditions, encodeKey, encodeRecords, requireRecords } from "./append.js";
import type { Appended, AppendOptions, Key, NewRecord, Version } from "./append.js";
import type { ProducerPool } from "./producer-pool.js";

const PARTITION_COUNT_MAX_AGE_MS = 1_000;

export interface HistoryOptions extends Cancellable {
  /** Default: oldest first. */
  newestFirst?: boolean;
  /** The offset to start at, inclusive. */
  from?: bigint;
  /** Records per request. Default: 1,000, which is the most that a node returns. */
  pageSize?: number;
  /** If records may have been deleted, false throws `OffsetOutOfRangeError`. Default: a warning. */
  allowIncomplete?: boolean;
}

export interface FoldOptions extends Cancellable {
  /** The initial state is a snapshot that includes the records up to this offset. */
  snapshotVersion?: bigint;
  /** Folds the remaining records if some may have been deleted. Default: `OffsetOutOfRangeError`. */
  allowIncomplete?: boolean;
}

/** Returns the records to append. It runs again after each conflict, so avoid side effects. */
export type Decide<S> = (state: S) => readonly NewRecord[] | Promise<readonly NewRecord[]>;

/** Computes a state from a key's records. */
export interface Reducer<S> {
  /** Returns the state of a key without records. */
  initial(): S;
  /** Returns the state after a record. It may modify and return `state`. */
  apply(state: S, record: ConsumedRecord): S | Promise<S>;
}

interface Page {
  records: ConsumedRecord[];
  version: Version;
  next: bigint | undefined;
  cleanedOffset: bigint;
}

/**
 * Reads a topic by key, and appends to it conditionally. Each request is linearizable. Except for
 * `expectedEnd`, the topic needs `key.index=true`.
 *
 * If the topic is deleted and created again, versions lose their meaning, so a handle that has been
 * used fails with `NotFoundError`.
 */
export class KeyedTopic {
  #topicId?: Uint8Array;
  #hasWarned = false;

  /** @internal */
  constructor(
    private readonly cluster: Cluster,
    private readonly producers: ProducerPool,
    private readonly topic: string,
  ) {}

  /** Returns the key's latest record, which may be a tombstone. Its offset is the key's version. */
  async get(key: Key, { signal, ...rest }: Cancellable = {}): Promise<ConsumedRecord | undefined> {
    rejectUnknown(rest);
    const page = await this.#read(encodeKey(key), {
      newestFirst: true,
      pageSize: 1,
      allowIncomplete: true,
      signal,
    });
    return page.records[0];
  }

  /** Iterates over the key's records, and reads each page when it is needed. */
  async *history(key: Key, options: HistoryOptions = {}): AsyncGenerator<ConsumedRecord, void> {
    const bytes = encodeKey(key);
    let { from } = options;
    do {
      const page = await this.#read(bytes, { ...options, from });
      for (const record of page.records) {
        checkSignal(options.signal);
        yield record;
      }
      from = page.next;
    } while (from !== undefined);
  }

  /**
   * Writes all records to one partition if all conditions hold, and waits for all in-sync replicas.
   * Otherwise it writes nothing, and fails with `ConflictError`. Its retries are idempotent.
   */
  async append(records: readonly NewRecord[], options: AppendOptions = {}): Promise<Appended> {
    const { expectedVersions, expectedEnd, partition: given, signal, ...rest } = options;
    rejectUnknown(rest);
    requireIntegers(0, { partition: given });
    if (expectedEnd !== undefined) {
      requireOffset("expectedEnd", expectedEnd);
      if (given === undefined) throw new TypeError("expectedEnd needs a partition");
    }
    const { topic } = this;
    const encoded = encodeRecords(records);
    const conditions = encodeConditions(expectedVersions);
    const deadline = this.cluster.deadline();
    const partition =
      given ?? (conditions.length ? undefined : await this.#pinPartition(encoded, signal));
    const route = this.#route(partition ?? conditions[0]?.key ?? 0);
    const producer = await this.producers.acquire(deadline, signal);
    try {
      const sent = request(KeyService.method.append, {
        topic,
        topicId: this.#topicId,
        partition,
        records: encoded,
        conditions,
        expectedEnd,
        producer,
      });
      const { baseOffset, ...response } = await this.#call(sent, route, signal, deadline);
      const lastOffset = baseOffset + BigInt(encoded.length - 1);
      return withToJson({ topic, partition: response.partition, baseOffset, lastOffset });
    } catch (error) {
      if (!(error instanceof ConflictError)) throw error;
      const { message, metadata, reason } = error;
      const failed = conditions[Number(metadata.condition)];
      const current = error.currentEnd ?? error.currentVersion ?? -1n;
      // The leader detects an attempt that was written. A delayed one fails too, unless the log has
      // yet to reach what it expects.
      if (error.indefinite && current < ((failed ? failed.version : expectedEnd) ?? -1n)) {
        const details = { reason, indefinite: true, cause: error };
        throw new OttlaError("an earlier attempt may still be written", details);
      }
      throw new ConflictError(message, { metadata, key: failed?.key });
    } finally {
      this.producers.release(producer);
    }
  }

  /**
   * Appends the records that `decide` returns for the key's latest record, or resolves with
   * undefined if it returns none. Records without a key get this one. After a conflict, it reads
   * and decides again, and fails with `ConflictError` only if conflicts continue for `timeoutMs`.
   */
  async update(
    key: Key,
    decide: Decide<ConsumedRecord | undefined>,
    options: Cancellable = {},
  ): Promise<Appended | undefined> {
    const bytes = encodeKey(key);
    return this.#retryConflicts(bytes, options, async () => {
      const latest = await this.get(bytes, options);
      return [latest?.offset ?? null, await decide(latest)];
    });
  }

  /**
   * Like `update`, but decides on the state of all of the key's records, oldest first. After a
   * conflict, only the new records are applied, so `decide` must not modify the state.
   */
  async updateFromHistory<S>(
    key: Key,
    reducer: Reducer<S>,
    decide: Decide<S>,
    { snapshotVersion, allowIncomplete = false, ...options }: FoldOptions = {},
  ): Promise<Appended | undefined> {
    const bytes = encodeKey(key);
    let state = reducer.initial();
    if (snapshotVersion !== undefined) requireOffset("snapshotVersion", snapshotVersion);
    const first = (snapshotVersion ?? -1n) + 1n;
    let from = first;
    return this.#retryConflicts(bytes, options, async () => {
      for (;;) {
        const page = await this.#read(bytes, { ...options, from, allowIncomplete });
        const { records, version, next } = page;
        let end = version === null ? 0n : version + 1n;
        if (end < first && page.cleanedOffset < first)
          throw new OffsetOutOfRangeError("the snapshot is newer than the key's last record");
        if (end < first) end = first;
        if (end < from) {
          // The records that were applied have been deleted.
          [state, from] = [reducer.initial(), first];
          continue;
        }
        for (const record of records) state = await reducer.apply(state, record);
        from = next === undefined || next > end ? end : next;
        if (from === end) return [version, await decide(state)];
      }
    });
  }

  async #retryConflicts(
    key: Buffer,
    { signal, ...rest }: Cancellable,
    prepare: () => Promise<[Version, readonly NewRecord[]]>,
  ): Promise<Appended | undefined> {
    rejectUnknown(rest);
    const nextDelay = backoff();
    let deadline: number | undefined;
    for (;;) {
      const [version, decided] = await prepare();
      const records = requireRecords(decided).map((it) => ({ ...it, key: it.key ?? key }));
      if (!records.length) return undefined;
      try {
        return await this.append(records, { expectedVersions: [[key, version]], signal });
      } catch (error) {
        deadline ??= this.cluster.deadline();
        if (!(error instanceof ConflictError) || performance.now() >= deadline) throw error;
      }
      await this.cluster.pause(nextDelay(), signal);
    }
  }

  async #read(key: Buffer, options: HistoryOptions): Promise<Page> {
    const { newestFirst, from, pageSize = 1_000, allowIncomplete, signal, ...rest } = options;
    rejectUnknown(rest);
    requireIntegers(1, { pageSize });
    if (from !== undefined) requireOffset("from", from);
    const sent = request(KeyService.method.readKey, {
      topic: this.topic,
      topicId: this.#topicId,
      key,
      oldestFirst: !newestFirst,
      fromOffset: from,
      maxRecords: pageSize,
    });
    const page = await this.#call(sent, this.#route(key), signal).catch(throwDefinite);
    const { cleanedOffset } = page;
    if (!allowIncomplete && (newestFirst ? 0n : (from ?? 0n)) < cleanedOffset) {
      const message = `a history in ${this.topic} may lack records below offset ${cleanedOffset}: start after that, or set \`allowIncomplete\``;
      const metadata = { cleaned_offset: String(cleanedOffset) };
      if (allowIncomplete === false) throw new OffsetOutOfRangeError(message, { metadata });
      if (!this.#hasWarned) this.cluster.log.warn(message);
      this.#hasWarned = true;
    }
    const records = page.records.map((it) => new ConsumedRecord(this.topic, page.partition, it));
    return { records, version: page.version ?? null, next: page.nextOffset, cleanedOffset };
  }

  /**
   * A topic without an index can gain partitions, and a retry in another partition would be a
   * duplicate. Returns undefined unless the keys select one partition, which the node then checks.
   */
  async #pinPartition(
    records: { key?: Uint8Array }[],
    signal?: AbortSignal,
  ): Promise<number | undefined> {
    checkSignal(signal);
    const since = performance.now() - (this.#topicId ? PARTITION_COUNT_MAX_AGE_MS : 0);
    const lookup = this.cluster.topics.get(this.topic, since);
    const { partitions, partitioner } = await abortable(lookup, signal).catch(throwDefinite);
    const found = records.flatMap(({ key }) =>
      key ? partitionForKey(key, partitions.length, partitioner) : [],
    );
    return new Set(found).size === 1 ? found[0] : undefined;
  }

  /** Hashes a key for each attempt, because the cached partition count may be stale. */
  #route(target: Uint8Array | number): Route {
    return async (since) => {
      const { partitions, partitioner } = await this.cluster.topics.get(this.topic, since);
      const partition =
        typeof target === "number"
          ? target
          : partitionForKey(target, partitions.length, partitioner);
      return this.cluster.leader(this.topic, partition, this.#topicId)(since);
    };
  }

  async #call<R extends { topicId: Uint8Array; throttleMs: number }>(
    sent: Request<R>,
    route: Route,
    signal?: AbortSignal,
    deadline?: number,
  ): Promise<R> {
    const response = await this.cluster.call(sent, { route, deadline, signal });
    // A view would retain the whole response.
    this.#topicId ??= Uint8Array.from(response.topicId);
    if (response.throttleMs) await this.cluster.pause(response.throttleMs, signal);
    return response;
  }
}
