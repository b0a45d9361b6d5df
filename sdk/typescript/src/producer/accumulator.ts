import { performance } from "node:perf_hooks";
import {
  abortable,
  abortError,
  checkSignal,
  Condition,
  Deferred,
  Scope,
  withTimeout,
} from "../async.js";
import { topicRecreated, unknownPartition, type Cluster } from "../cluster.js";
import { BufferFullError, ClosedError, type OttlaError } from "../errors.js";
import type { Failure } from "../outputs.js";
import type { Position } from "../record.js";
import { toError } from "../status.js";
import { requireIntegers, requireName } from "../validate.js";
import { unwatchAtExit, watchAtExit } from "./exit.js";
import { partitionForKey } from "./partitioner.js";
import type { Compression } from "./record-batch.js";
import { prepareRecord, type SendOptions, type WaitOptions } from "./send-options.js";
import { Sender, type Identity, type PendingRecord, type SenderContext } from "./sender.js";

// An estimate of the heap objects of a buffered record.
const RECORD_OVERHEAD_BYTES = 192;
const MAX_IDLE_TOPICS = 10_000;
const METADATA_MAX_AGE_MS = 10_000;

export interface Settings {
  lingerMs: number;
  batchBytes: number;
  bufferBytes: number;
  deliveryTimeoutMs: number;
  compression: Compression | undefined;
  transactionalId: string | undefined;
}

class Topic {
  readonly senders = new Map<number, Sender>();
  /** The records that wait for metadata, and all later ones, which must not overtake them. */
  readonly waiting: PendingRecord[] = [];
  loading?: Promise<void>;
  id?: Uint8Array;
  /** Another topic has this name now, so the senders must return their records. */
  isRecreated = false;
  partitions = 0;
  partitioner = "";
  batchBytes = 0;
  refreshAt = 0;
  /** Records without a key fill one batch at a time. */
  stickyPartition = 0;

  constructor(readonly name: string) {}
}

/** Assigns the records of a producer or a transaction to partitions, and limits their memory. */
export class Accumulator {
  readonly #topics = new Map<string, Topic>();
  readonly #space = new Condition();
  readonly #lifetime = new Scope();
  readonly #context: SenderContext;
  #buffered = 0;
  #appended = 0;
  #completed = 0;
  #repartitions = 0;
  #topicsAdded = 0;
  #isClosed = false;
  /** What the next flush throws. */
  #failure?: unknown;
  #reported?: { error: unknown };
  /** The first enqueued record that has failed since the last flush. */
  #unseen?: Failure;

  constructor(
    private readonly cluster: Cluster,
    private readonly settings: Settings,
    identity?: Identity,
  ) {
    const onComplete = this.#complete.bind(this);
    this.#context = { ...settings, cluster, identity, signal: this.#lifetime.signal, onComplete };
    if (!settings.transactionalId) cluster.outputs.producers.add(this);
  }

  get hasRecords(): boolean {
    return this.#appended > 0;
  }

  #wait<T>(work: Promise<T>, { signal, timeoutMs }: WaitOptions): Promise<T> {
    return withTimeout(abortable(work, signal, true), timeoutMs, () =>
      this.cluster.timeoutError("the write", true),
    );
  }

  async send(topic: string, value: unknown, options: SendOptions = {}): Promise<Position> {
    const delivery = new Deferred<Position>();
    this.#append(topic, value, options, delivery);
    return this.#wait(delivery.promise, options);
  }

  async enqueue(topic: string, value: unknown, options: SendOptions = {}): Promise<void> {
    this.#append(topic, value, options);
    const deadline =
      options.timeoutMs === undefined ? Infinity : performance.now() + options.timeoutMs;
    // The other half is for the records of concurrent callers.
    while (this.#buffered > this.settings.bufferBytes / 2) {
      this.#flushSenders();
      if (performance.now() >= deadline) throw this.cluster.timeoutError("the write", true);
      await this.#space.wait(deadline - performance.now(), options.signal);
      if (options.signal?.aborted) throw abortError(options.signal, true);
    }
  }

  #append(name: string, value: unknown, options: SendOptions, delivery?: Deferred<Position>): void {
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
    value: unknown,
    options: SendOptions,
    delivery: Deferred<Position> | undefined,
  ): void {
    const { partition, signal } = options;
    checkSignal(signal);
    if (this.#isClosed) throw new ClosedError("the producer or its transaction has ended");
    const { bytes, key } = prepareRecord(value, options, this.cluster.log);
    if (this.#buffered >= this.settings.bufferBytes) {
      throw new BufferFullError("the producer's buffer is full: await `enqueue` for backpressure", {
        retriable: true,
      });
    }
    let topic = this.#topics.get(name);
    if (!topic) {
      if (++this.#topicsAdded % MAX_IDLE_TOPICS === 0) this.#evictIdleTopics();
      this.#topics.set(requireName(name), (topic = new Topic(name)));
    }
    const size = bytes.length + (key?.length ?? 0) + RECORD_OVERHEAD_BYTES;
    const record = {
      bytes,
      size,
      createdAt: performance.now(),
      delivery,
      partition,
      key,
      order: this.#appended++,
    };
    if (!this.#buffered) watchAtExit(this);
    this.#buffered += size;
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

  #evictIdleTopics(): void {
    if (this.settings.transactionalId) return;
    for (const [name, { loading, senders }] of this.#topics)
      if (!loading && [...senders.values()].every((it) => it.isIdle)) this.#topics.delete(name);
    // Their sequences restart, so with the same ID, new batches would look like retries.
    this.#context.identity = undefined;
  }

  #route(topic: Topic, record: PendingRecord): void {
    if (
      record.partition === undefined &&
      record.key === undefined &&
      !topic.senders.get(topic.stickyPartition)?.fits(record, topic.batchBytes)
    ) {
      topic.stickyPartition = Math.floor(Math.random() * topic.partitions);
    }
    const partition =
      record.partition ??
      (record.key
        ? partitionForKey(record.key, topic.partitions, topic.partitioner)
        : topic.stickyPartition % topic.partitions);
    if (partition >= topic.partitions)
      return this.#complete([record], unknownPartition(topic.name, partition));
    let sender = topic.senders.get(partition);
    if (!sender) {
      sender = new Sender(this.#context, topic.name, topic.id!, partition, (records) =>
        this.#repartition(topic, records),
      );
      topic.senders.set(partition, sender);
    }
    sender.add(record, topic.batchBytes);
  }

  async #refresh(topic: Topic): Promise<void> {
    topic.refreshAt = performance.now() + METADATA_MAX_AGE_MS;
    let found = await this.cluster.topics.get(topic.name, performance.now());
    if (topic.waiting.some((it) => !found.partitions[it.partition ?? 0])) {
      found = (await this.cluster.describeTopic(topic.name)).topic!;
    }
    if (topic.senders.size && Buffer.compare(topic.id!, found.topicId) !== 0) {
      if (!this.settings.transactionalId) return this.#repartition(topic, []);
      const error = topicRecreated(found);
      this.#failTransaction(error);
      throw error;
    }
    topic.partitioner = found.partitioner;
    topic.id = found.topicId;
    topic.partitions = found.partitions.length;
    topic.batchBytes = Math.min(this.settings.batchBytes, found.maxMessageBytes || Infinity);
  }

  #repartition(topic: Topic, records: PendingRecord[]): void {
    for (const record of records) topic.waiting.push(record);
    topic.isRecreated = true;
    this.#repartitions++;
    topic.loading ??= this.#load(topic);
  }

  /** Collects the records of a deleted topic's senders, in the order of their calls. */
  async #retireSenders(topic: Topic): Promise<void> {
    await Promise.all(Array.from(topic.senders.values(), (it) => it.flush()));
    topic.senders.clear();
    topic.waiting.sort((a, b) => a.order - b.order);
    topic.partitions = 0;
    topic.isRecreated = false;
    // Sequences restart, and an older node may have written the previous ones to the new topic.
    this.#context.identity = undefined;
  }

  async #load(topic: Topic): Promise<void> {
    const { waiting } = topic;
    const deadlineOf = (it: PendingRecord) => it.createdAt + this.settings.deliveryTimeoutMs;
    const expired = () => this.cluster.timeoutError(`the lookup of topic \`${topic.name}\``, false);
    for (;;) {
      if (topic.isRecreated) await this.#retireSenders(topic);
      if (!waiting[0]) break;
      try {
        // Other callers share the lookup, so only the wait ends at the deadline.
        const lookup = abortable(this.#refresh(topic), this.#lifetime.signal);
        await withTimeout(lookup, deadlineOf(waiting[0]) - performance.now(), expired);
        if (!topic.isRecreated) break;
      } catch (cause) {
        if (topic.isRecreated) continue;
        const error = toError(cause).with({ indefinite: false });
        const isFinal = !error.retriable || this.#lifetime.signal.aborted;
        // With earlier metadata, the senders retry the records.
        if (topic.partitions && !isFinal) break;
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
    this.#completed += records.length;
    if (!this.#buffered) unwatchAtExit(this);
    this.#space.notify();
    if (!error) return;
    for (const record of records) record.delivery?.reject(error);
    if (!error.retriable) for (const topic of this.#topics.values()) topic.refreshAt = -Infinity;
    // The transaction cannot commit, and later batches could reuse this batch's sequences.
    if (this.settings.transactionalId) return this.#failTransaction(error);
    const isEnqueued = records.some((it) => !it.delivery);
    if (isEnqueued) {
      this.cluster.log.warn(`cannot write ${records.length} records: ${error}`);
      // One error represents all failures, so an indefinite one takes precedence.
      if (!this.#failure || error.indefinite) this.#failure = error;
    }
    const failure = isEnqueued
      ? (this.#unseen ??= { error, isSeen: false })
      : { error, isSeen: true };
    for (const watch of this.cluster.outputs.watches) watch.onFailure(failure);
  }

  #flushSenders(): (Promise<void> | undefined)[] {
    return [...this.#topics.values()].flatMap((topic) =>
      Array.from(topic.senders.values(), (it) => it.flush()),
    );
  }

  /** Waits until all records so far are written or have failed. */
  async drain(): Promise<void> {
    let repartitions;
    do {
      repartitions = this.#repartitions;
      await Promise.all(Array.from(this.#topics.values(), (it) => it.loading));
      await Promise.all(this.#flushSenders());
    } while (repartitions !== this.#repartitions);
  }

  reportUnwritten(): void {
    const count = this.#appended - this.#completed;
    this.cluster.log.error(
      `the process exits with ${count} unacknowledged records: await \`close()\` first`,
    );
  }

  async flush({ signal, timeoutMs, ...rest }: WaitOptions): Promise<void> {
    this.cluster.log.warnUnknown("flush", rest);
    requireIntegers(0, { timeoutMs });
    const reportedBefore = this.#reported;
    await this.#wait(this.drain(), { signal, timeoutMs });
    if (this.#failure) this.#reported = { error: this.#failure };
    if (this.#unseen) this.#unseen.isSeen = true;
    this.#failure = this.#unseen = undefined;
    // A failure that a concurrent flush has thrown may concern this caller's records too.
    if (this.#reported !== reportedBefore) throw this.#reported!.error;
  }

  /** Rejects further records, and flushes. */
  close(signal?: AbortSignal): Promise<void> {
    this.#isClosed = true;
    return this.flush({ signal }).finally(() => this.cluster.outputs.producers.delete(this));
  }

  /** Rejects further records, and fails those that are not acknowledged. */
  abort(cause: unknown): void {
    this.#isClosed = true;
    this.#lifetime.abort(cause);
  }
}
