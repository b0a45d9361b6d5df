import { Condition, Deferred, sleep } from "../async.js";
import type { Cluster } from "../cluster.js";
import type { OttlaError } from "../errors.js";
import { LogService } from "../generated/ottla/v1/log_service_pb.js";
import { ProducerService } from "../generated/ottla/v1/producer_service_pb.js";
import { withToJson } from "../json.js";
import type { Position } from "../record.js";
import { toError } from "../status.js";
import { request } from "../transport.js";
import { appendRecords } from "./encoding.js";
import { encodeBatch, type Compression } from "./record-batch.js";

export const MAX_EPOCH = 32_767;

// One record may be the cause, so the batch is split.
const RECORD_ERRORS = new Set(["RECORD_TOO_LARGE", "INVALID_RECORD", "INVALID_TIMESTAMP"]);

export interface Identity {
  producerId: bigint;
  producerEpoch: number;
}

export interface PendingRecord {
  bytes: Buffer;
  /** The position among the calls of the producer. */
  order: number;
  partition: number | undefined;
  key: Uint8Array | undefined;
  /** The memory that the record is charged for. */
  size: number;
  /** The start of the delivery timeout, as a time of `performance.now()`. */
  createdAt: number;
  /** Absent if the caller does not wait for the acknowledgement. */
  delivery: Deferred<Position> | undefined;
}

/** What the senders of one producer or transaction share. */
export interface SenderContext {
  cluster: Cluster;
  lingerMs: number;
  deliveryTimeoutMs: number;
  compression: Compression | undefined;
  transactionalId: string | undefined;
  identity: Identity | undefined;
  signal: AbortSignal;
  onComplete(records: PendingRecord[], error?: OttlaError): void;
}

class Batch {
  readonly records: PendingRecord[] = [];
  readonly done = new Deferred();
  size = 0;
  isSealed = false;
  isUrgent = false;

  constructor(readonly createdAt: number) {}
}

/** Writes the batches of one partition idempotently, with at most one in flight. */
export class Sender {
  readonly #batches: Batch[] = [];
  readonly #lingering = new Condition();
  #identity?: Identity;
  #sequence = 0;
  #needsNewId = false;
  #isTopicRecreated = false;

  constructor(
    private readonly context: SenderContext,
    private readonly topic: string,
    private readonly topicId: Uint8Array,
    private readonly partition: number,
    /** Takes back the unwritten records if the topic was deleted and created again. */
    private readonly onRecreated: (records: PendingRecord[]) => void,
  ) {}

  get isIdle(): boolean {
    return !this.#batches.length;
  }

  /** Whether the record fits into an open batch. */
  fits(record: PendingRecord, batchBytes: number): boolean {
    const last = this.#batches.at(-1);
    return last !== undefined && !last.isSealed && last.size + record.size <= batchBytes;
  }

  add(record: PendingRecord, batchBytes: number): void {
    if (!this.fits(record, batchBytes)) {
      void this.flush();
      if (this.#batches.push(new Batch(record.createdAt)) === 1)
        setImmediate(() => void this.#drain());
    }
    const batch = this.#batches.at(-1)!;
    batch.records.push(record);
    batch.size += record.size;
  }

  /** Ends the lingering, and resolves when all current records are complete. */
  flush(): Promise<void> | undefined {
    const last = this.#batches.at(-1);
    if (last) last.isUrgent = true;
    this.#lingering.notify();
    return last?.done.promise;
  }

  async #drain(): Promise<void> {
    for (let batch; (batch = this.#batches[0]); this.#batches.shift()) {
      const lingerMs = batch.createdAt + this.context.lingerMs - performance.now();
      if (lingerMs > 0 && !batch.isUrgent)
        await this.#lingering.wait(lingerMs, this.context.signal);
      batch.isSealed = true;
      await this.#write(batch.records, batch.createdAt + this.context.deliveryTimeoutMs);
      batch.done.resolve();
    }
  }

  async #write(records: PendingRecord[], deadline: number): Promise<void> {
    if (this.#isTopicRecreated) return this.onRecreated(records);
    const { topic, topicId, partition } = this;
    const { cluster, signal, onComplete } = this.context;
    let response;
    try {
      this.#identity ??= await this.#initialize(deadline);
      response = await cluster.call(await this.#encode(records, this.#identity), {
        route: cluster.leader(topic, partition, topicId),
        deadline,
        signal,
      });
    } catch (error) {
      return this.#recover(records, deadline, toError(error));
    }
    const { baseOffset, throttleMs } = response;
    this.#sequence = (this.#sequence + records.length) % 2 ** 31;
    records.forEach((it, index) =>
      it.delivery?.resolve(withToJson({ topic, partition, offset: baseOffset! + BigInt(index) })),
    );
    onComplete(records);
    if (throttleMs) await sleep(throttleMs, signal);
  }

  async #encode(records: PendingRecord[], { producerId, producerEpoch }: Identity) {
    const { compression, transactionalId } = this.context;
    const { topic, topicId, partition } = this;
    const target = { topic, topicId, partition, transactionalId };
    const producer = { producerId, producerEpoch, baseSequence: this.#sequence };
    const encoded = records.map((it) => it.bytes);
    if (compression) {
      const value = await encodeBatch(encoded, compression, producer, Boolean(transactionalId));
      return request(LogService.method.produce, {
        ...target,
        payload: { case: "recordBatch", value },
      });
    }
    const sent = request(LogService.method.produce, { ...target, producer });
    return { ...sent, body: appendRecords(sent.body, encoded) };
  }

  async #recover(records: PendingRecord[], deadline: number, error: OttlaError): Promise<void> {
    const { transactionalId, onComplete } = this.context;
    if (!this.#identity) return onComplete(records, error.with({ indefinite: false }));
    // Older nodes ignore the topic ID, so an indefinite attempt may have reached the new topic.
    if (error.metadata.topic_id_now && !error.indefinite && !transactionalId) {
      this.#isTopicRecreated = true;
      return this.onRecreated(records);
    }
    const isOutOfStep = ["OUT_OF_ORDER_SEQUENCE", "INVALID_PRODUCER_EPOCH"].includes(error.reason);
    if (!transactionalId && (error.indefinite || isOutOfStep)) {
      // A new epoch keeps the abandoned batch from being written after later ones.
      const producerEpoch = this.#identity.producerEpoch + 1;
      this.#needsNewId = isOutOfStep || producerEpoch > MAX_EPOCH;
      this.#identity = this.#needsNewId ? undefined : { ...this.#identity, producerEpoch };
      this.#sequence = 0;
      if (!error.indefinite) return this.#write(records, deadline);
    }
    if (!RECORD_ERRORS.has(error.reason) || error.indefinite || records.length === 1) {
      return onComplete(records, error);
    }
    const half = records.length >> 1;
    await this.#write(records.slice(0, half), deadline);
    await this.#write(records.slice(half), deadline);
  }

  async #initialize(deadline: number): Promise<Identity> {
    const { cluster, identity, signal } = this.context;
    if (identity && !this.#needsNewId) return identity;
    const sent = request(ProducerService.method.initProducerId, {});
    return (this.context.identity = await cluster.call(sent, { deadline, signal }));
  }
}
