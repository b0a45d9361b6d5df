import type { Cluster } from "../cluster.js";
import { ClosedError } from "../errors.js";
import type { Data, Position } from "../record.js";
import { flushOnShutdown } from "../shutdown.js";
import { rejectUnknown, requireIntegers } from "../validate.js";
import { Accumulator } from "./accumulator.js";
import { requireCompression, type Compression } from "./record-batch.js";
import type { SendOptions, TypedSendOptions, WaitOptions } from "./send-options.js";
import {
  closeAfterBody,
  TransactionManager,
  type Transaction,
  type TransactionOptions,
} from "./transactions.js";

export interface ProducerOptions {
  /** How long a batch waits for more records. Default: 5 ms. */
  lingerMs?: number;
  /** Default: 1 MiB, or the topic's limit if that is lower. */
  batchBytes?: number;
  /** Limits unacknowledged records. The last one may exceed it. Default: 32 MiB. */
  bufferBytes?: number;
  /** How long a record is retried. Default: 120 s. */
  deliveryTimeoutMs?: number;
  /** Compresses each batch. `zstd` needs Node 22.15. Default: none. */
  compression?: Compression;
  /** Enables transactions, and fences earlier producers with this ID. */
  transactionalId?: string;
  /** Default: 60 s. */
  transactionTimeoutMs?: number;
  /** After an `enqueue`, an unhandled SIGTERM or SIGINT first flushes for up to 5 s. Default: true. */
  handleSignals?: boolean;
}

async function outsideTransaction(): Promise<never> {
  throw new TypeError("a transactional producer writes only through `transaction()`");
}

/** Writes each record once, in the order of the calls within each partition. */
export class Producer implements AsyncDisposable {
  readonly #records: Accumulator;
  readonly #transactions?: TransactionManager;
  readonly #handleSignals: boolean;
  #releaseSignals?: () => void;
  #closing?: Promise<void>;

  constructor(
    cluster: Cluster,
    options: ProducerOptions,
    private readonly onClose: () => void,
  ) {
    const {
      lingerMs = 5,
      batchBytes = 1024 * 1024,
      bufferBytes = 32 * 1024 * 1024,
      deliveryTimeoutMs = 120_000,
      compression,
      transactionalId,
      transactionTimeoutMs = 60_000,
      handleSignals = true,
      ...rest
    } = options;
    rejectUnknown(rest);
    requireIntegers(0, { lingerMs });
    requireIntegers(1, { batchBytes, bufferBytes, deliveryTimeoutMs, transactionTimeoutMs });
    if (lingerMs >= deliveryTimeoutMs)
      throw new RangeError("lingerMs must be less than deliveryTimeoutMs");
    if (compression !== undefined) requireCompression(compression);
    const settings = {
      lingerMs,
      batchBytes,
      bufferBytes,
      deliveryTimeoutMs,
      compression,
      transactionalId,
    };
    this.#handleSignals = handleSignals;
    this.#records = new Accumulator(cluster, settings);
    if (transactionalId)
      this.#transactions = new TransactionManager(cluster, settings, transactionTimeoutMs);
  }

  /** Resolves when all in-sync replicas have the record. An abort does not withdraw it. */
  send<T>(topic: string, value: T, options: TypedSendOptions<T>): Promise<Position>;
  send(topic: string, value: Data, options?: SendOptions): Promise<Position>;
  send(topic: string, value: Data, options?: SendOptions): Promise<Position> {
    return this.#transactions ? outsideTransaction() : this.#records.send(topic, value, options);
  }

  /** Buffers a record, and waits while the buffer is over half full. `flush` reports a failure. */
  enqueue<T>(topic: string, value: T, options: TypedSendOptions<T>): Promise<void>;
  enqueue(topic: string, value: Data, options?: SendOptions): Promise<void>;
  enqueue(topic: string, value: Data, options?: SendOptions): Promise<void> {
    if (this.#transactions) return outsideTransaction();
    if (this.#handleSignals && !this.#closing) this.#releaseSignals ??= flushOnShutdown(this);
    return this.#records.enqueue(topic, value, options);
  }

  /** Waits for all records so far. Rejects if an enqueued record has failed since the last flush. */
  flush(options: WaitOptions = {}): Promise<void> {
    return this.#records.flush(options);
  }

  /** Commits the records of `body` atomically, or aborts them if it throws. */
  async transaction<T>(
    body: (transaction: Transaction) => T | Promise<T>,
    options: TransactionOptions = {},
  ): Promise<T> {
    if (this.#closing) throw new ClosedError("the producer is closed");
    if (!this.#transactions)
      throw new TypeError("transactions need a producer with a `transactionalId`");
    return this.#transactions.run(body, options);
  }

  /** Flushes, or waits for the open transaction. */
  close(): Promise<void> {
    return closeAfterBody(this.#transactions, () => (this.#closing ??= this.#close()));
  }

  #close(): Promise<void> {
    return this.#records
      .close()
      .finally(() => this.#transactions?.finish())
      .finally(this.#releaseSignals)
      .finally(this.onClose);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
