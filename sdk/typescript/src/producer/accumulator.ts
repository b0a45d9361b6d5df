import { performance } from "node:perf_hooks";
import {
  abortable,
  abortError,
  checkSignal,
  Condition,
  Deferred,
  Scope,
  type Cancellable,
} from "../async.js";
import { unknownPartition, type Cluster } from "../cluster.js";
import { BufferFullError, ClosedError, DeadlineExceededError, type OttlaError } from "../errors.js";
import type { Data, Headers, Position } from "../record.js";
import { toError } from "../status.js";
import { requireIntegers, requireName } from "../validate.js";
import { encodeRecord, toBytes } from "./encoding.js";
import { hashKey } from "./partitioner.js";
import { Sender, type Identity, type PendingRecord, type SenderContext } from "./sender.js";

// An estimate of the heap objects of a buffered record.
const RECORD_OVERHEAD_BYTES = 192;
const METADATA_MAX_AGE_MS = 10_000;

export interface SendOptions extends Cancellable {
  key?: Data;
  headers?: Headers;
  /** Default: by the key's hash, or any partition for a record without a key. */
  partition?: number;
  /** Milliseconds since the Unix epoch. Default: now. */
  timestampMs?: number;
}

export interface Settings {
  lingerMs: number;
  batchBytes: number;
  bufferBytes: number;
  deliveryTimeoutMs: number;
  transactionalId: string | undefined;
}

interface RoutedRecord extends PendingRecord {
  partition: number | undefined;
  keyHash: number | undefined;
}

class Topic {
  readonly senders = new Map<number, Sender>();
  /** The records that wait for metadata, and all later ones, which must not overtake them. */
  readonly waiting: RoutedRecord[] = [];
  loading?: Promise<void>;
  partitions = 0;
  batchBytes = 0;
  refreshAt = 0;
  /** Records without a key fill one batch at a time. */
  stickyPartition = 0;

  constructor(readonly name: string) {}
}

/** Assigns the records of a producer or a transaction to partitions, and limits their memory. */
export class Accumulator {
  hasRecords = false;
  readonly #topics = new Map<string, Topic>();
  readonly #space = new Condition();
  readonly #lifetime = new Scope();
  readonly #context: SenderContext;
  #buffered = 0;
  #isClosed = false;
  /** What the next flush throws. */
  #failure?: unknown;
  #reported?: { error: unknown };

  constructor(
    private readonly cluster: Cluster,
    private readonly settings: Settings,
    identity?: Identity,
  ) {
    const onComplete = this.#complete.bind(this);
    this.#context = { ...settings, cluster, identity, signal: this.#lifetime.signal, onComplete };
  }

  async send(topic: string, value: Data, options: SendOptions = {}): Promise<Position> {
    const delivery = new Deferred<Position>();
    this.#append(topic, value, options, delivery);
    return abortable(delivery.promise, options.signal, true);
  }

  async enqueue(topic: string, value: Data, options: SendOptions = {}): Promise<void> {
    this.#append(topic, value, options);
    // The other half is for the records of concurrent callers.
    while (this.#buffered > this.settings.bufferBytes / 2) {
      this.#flushSenders();
      await this.#space.wait(Infinity, options.signal);
      if (options.signal?.aborted) throw abortError(options.signal, true);
    }
  }

  #append(name: string, value: Data, options: SendOptions, delivery?: Deferred<Position>): void {
    try {
      this.#buffer(name, value, options, delivery);
    } catch (error) {
      if (this.settings.transactionalId && !this.#isClosed) this.#failTransaction(error);
      throw error;
    }
  }

  #failTransaction(error: unknown): void {
    this.#failure ??= error;
    this.#lifetime.abort(error);
  }

  #buffer(
    name: string,
    value: Data,
    options: SendOptions,
    delivery: Deferred<Position> | undefined,
  ): void {
    const { key = null, headers, partition, timestampMs = Date.now(), signal } = options;
    checkSignal(signal);
    if (this.#isClosed) throw new ClosedError("the producer or its transaction has ended");
    if (partition !== undefined) requireIntegers(0, { partition });
    const keyBytes = toBytes(key);
    const bytes = encodeRecord(keyBytes, toBytes(value), headers, timestampMs);
    if (this.#buffered >= this.settings.bufferBytes) {
      throw new BufferFullError("the producer's buffer is full: await `enqueue` for backpressure", {
        retriable: true,
      });
    }
    let topic = this.#topics.get(name);
    if (!topic) this.#topics.set(requireName(name), (topic = new Topic(name)));
    const size = bytes.length + RECORD_OVERHEAD_BYTES;
    const record = {
      bytes,
      size,
      createdAt: performance.now(),
      delivery,
      partition,
      keyHash: keyBytes ? hashKey(keyBytes) : undefined,
    };
    this.#buffered += size;
    this.hasRecords = true;
    // An active producer refreshes in the background. After a pause, the record waits for it.
    const overdueMs = record.createdAt - topic.refreshAt;
    if (topic.loading || overdueMs > METADATA_MAX_AGE_MS || (partition ?? 0) >= topic.partitions) {
      topic.waiting.push(record);
      topic.loading ??= this.#load(topic);
    } else {
      if (overdueMs > 0)
        this.#refresh(topic).catch((error) =>
          this.cluster.log.debug(`cannot refresh topic ${name}: ${error}`),
        );
      this.#route(topic, record);
    }
  }

  #route(topic: Topic, record: RoutedRecord): void {
    if (
      record.partition === undefined &&
      record.keyHash === undefined &&
      !topic.senders.get(topic.stickyPartition)?.fits(record, topic.batchBytes)
    ) {
      topic.stickyPartition = Math.floor(Math.random() * topic.partitions);
    }
    const partition =
      record.partition ?? (record.keyHash ?? topic.stickyPartition) % topic.partitions;
    if (partition >= topic.partitions)
      return this.#complete([record], unknownPartition(topic.name, partition));
    let sender = topic.senders.get(partition);
    if (!sender)
      topic.senders.set(partition, (sender = new Sender(this.#context, topic.name, partition)));
    sender.add(record, topic.batchBytes);
  }

  async #refresh(topic: Topic): Promise<void> {
    topic.refreshAt = performance.now() + METADATA_MAX_AGE_MS;
    let found = await this.cluster.topics.get(topic.name, performance.now());
    if (topic.waiting.some((it) => !found.partitions[it.partition ?? 0])) {
      found = (await this.cluster.describeTopic(topic.name)).topic!;
    }
    topic.partitions = found.partitions.length;
    topic.batchBytes = Math.min(this.settings.batchBytes, found.maxMessageBytes || Infinity);
  }

  /** Other callers share the lookup, so only the wait ends at the deadline. */
  async #refreshUntil(topic: Topic, deadline: number, cause?: OttlaError): Promise<void> {
    const result = new Deferred();
    const timer = setTimeout(
      () => {
        const message = `no metadata for topic \`${topic.name}\`: ${cause?.message ?? "no response"}`;
        result.reject(new DeadlineExceededError(message, { retriable: true, cause }));
      },
      Math.max(0, deadline - performance.now()),
    );
    this.#refresh(topic).then(result.resolve, result.reject);
    await abortable(result.promise, this.#lifetime.signal).finally(() => clearTimeout(timer));
  }

  async #load(topic: Topic): Promise<void> {
    const { waiting } = topic;
    const deadlineOf = (it: RoutedRecord) => it.createdAt + this.settings.deliveryTimeoutMs;
    let lastCause: OttlaError | undefined;
    while (waiting[0]) {
      try {
        await this.#refreshUntil(topic, deadlineOf(waiting[0]), lastCause);
        break;
      } catch (cause) {
        const error = toError(cause).with({ indefinite: false });
        const isFinal = !error.retriable || this.#lifetime.signal.aborted;
        // With earlier metadata, the senders retry the records.
        if (topic.partitions && !isFinal) break;
        if (error.cause) lastCause = toError(error.cause);
        const now = performance.now();
        const failed = waiting.findLastIndex((it) => isFinal || deadlineOf(it) <= now) + 1;
        if (failed) this.#complete(waiting.splice(0, failed), error);
      }
    }
    if (!topic.partitions) this.#topics.delete(topic.name);
    for (const record of topic.waiting.splice(0)) this.#route(topic, record);
    topic.loading = undefined;
    // A blocked `enqueue` can now end the lingering.
    this.#space.notify();
  }

  #complete(records: PendingRecord[], error?: OttlaError): void {
    for (const record of records) this.#buffered -= record.size;
    this.#space.notify();
    if (!error) return;
    for (const record of records) record.delivery?.reject(error);
    if (!error.retriable) for (const topic of this.#topics.values()) topic.refreshAt = -Infinity;
    if (this.settings.transactionalId) {
      // The transaction cannot commit, and later batches could reuse this batch's sequences.
      this.#failTransaction(error);
    } else if (records.some((it) => !it.delivery)) {
      this.cluster.log.warn(`cannot write ${records.length} records: ${error}`);
      // One error represents all failures, so an indefinite one takes precedence.
      if (!this.#failure || error.indefinite) this.#failure = error;
    }
  }

  #flushSenders(): (Promise<void> | undefined)[] {
    return [...this.#topics.values()].flatMap((topic) =>
      Array.from(topic.senders.values(), (it) => it.flush()),
    );
  }

  async flush(signal?: AbortSignal): Promise<void> {
    const loaded = Promise.all(Array.from(this.#topics.values(), (it) => it.loading));
    const reportedBefore = this.#reported;
    await abortable(
      loaded.then(() => Promise.all(this.#flushSenders())),
      signal,
      true,
    );
    if (this.#failure) this.#reported = { error: this.#failure };
    this.#failure = undefined;
    // A failure that a concurrent flush has thrown may concern this caller's records too.
    if (this.#reported !== reportedBefore) throw this.#reported!.error;
  }

  /** Rejects further records, and flushes. */
  close(signal?: AbortSignal): Promise<void> {
    this.#isClosed = true;
    return this.flush(signal);
  }

  /** Rejects further records, and fails those that are not acknowledged. */
  abort(cause: unknown): void {
    this.#isClosed = true;
    this.#lifetime.abort(cause);
  }
}
