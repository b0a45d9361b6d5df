import { AsyncLocalStorage } from "node:async_hooks";
import { abortable, checkSignal, onAbort, withTimeout, type Cancellable } from "../async.js";
import type { Cluster } from "../cluster.js";
import type { Consumer } from "../consumer/consumer.js";
import { OttlaError } from "../errors.js";
import {
  TransactionService,
  type ProducerIdentity,
} from "../generated/ottla/v1/transaction_service_pb.js";
import { request } from "../transport.js";
import { rejectUnknown } from "../validate.js";
import { Accumulator, type Settings } from "./accumulator.js";
import type { Producer } from "./producer.js";

/** Writes records in one transaction, and rejects them once that has ended. */
export type Transaction = Pick<Producer, "send" | "enqueue">;

export interface TransactionOptions extends Cancellable {
  /** Commits the records that this consumer has returned, and rejects its polls meanwhile. An abort rewinds it. */
  consumer?: Consumer;
}

interface BodyScope {
  manager: TransactionManager;
  cluster: Cluster;
  isRunning: boolean;
}

const bodies = new AsyncLocalStorage<BodyScope | undefined>();

/** Closing waits for the owner's transactions, so a call from their body only starts it. */
export function closeAfterBody(
  owner: Cluster | TransactionManager | undefined,
  close: () => Promise<void>,
): Promise<void> {
  const scope = bodies.getStore();
  if (!scope?.isRunning || (owner !== scope.cluster && owner !== scope.manager)) return close();
  bodies.run(undefined, close).catch((error) => scope.cluster.log.error(`cannot close: ${error}`));
  return Promise.resolve();
}

/** Runs the transactions of one producer, one at a time. */
export class TransactionManager {
  #running?: Promise<unknown>;
  /** The abort of a failed transaction, which continues after a signal has ended the call. */
  #aborting: Promise<unknown> = Promise.resolve();
  #identity?: ProducerIdentity;
  /** The coordinator has this identity, and no open transaction. */
  #isSettled = false;

  constructor(
    private readonly cluster: Cluster,
    private readonly settings: Settings,
    private readonly timeoutMs: number,
  ) {}

  run<T>(
    body: (transaction: Transaction) => T | Promise<T>,
    options: TransactionOptions,
  ): Promise<T> {
    const { consumer, signal, ...rest } = options;
    // A consumer in place of the options would silently commit no offsets.
    if ("poll" in options) throw new TypeError("pass the consumer as { consumer }");
    rejectUnknown(rest);
    if (this.#running) throw new TypeError("this producer already has an open transaction");
    if (
      consumer &&
      (consumer.committer().autoCommit || consumer.committer().cluster !== this.cluster)
    ) {
      throw new TypeError(
        "a transaction needs a consumer of the same client with `autoCommit: false`",
      );
    }
    return (this.#running = this.#run(body, consumer, signal).finally(
      () => (this.#running = undefined),
    ));
  }

  async #run<T>(
    body: (transaction: Transaction) => T | Promise<T>,
    consumer?: Consumer,
    signal?: AbortSignal,
  ): Promise<T> {
    const { transactionalId, deliveryTimeoutMs } = this.settings;
    const committer = consumer?.committer();
    let records: Accumulator | undefined;
    let isCommitting = false;
    const scope = { manager: this, cluster: this.cluster, isRunning: true };
    consumer?.lock();
    const detach = signal && onAbort(signal, () => records?.abort(signal.reason));
    try {
      await abortable(this.#aborting, signal);
      const producer = await this.#settle(signal);
      checkSignal(signal);
      this.#isSettled = false;
      records = new Accumulator(this.cluster, this.settings, producer);
      const result = await bodies.run(scope, body, {
        send: records.send.bind(records),
        enqueue: records.enqueue.bind(records),
      });
      scope.isRunning = false;
      await records.close(signal);
      const { producerId, producerEpoch } = producer;
      const identity = { transactionalId, producerId, producerEpoch };
      const hasOffsets =
        committer && (await abortable(committer.commitDelivered(identity, signal), signal));
      if (records.hasRecords || hasOffsets) {
        isCommitting = true;
        const sent = request(TransactionService.method.endTransaction, {
          transactionalId,
          producer,
          commit: true,
        });
        const deadline = performance.now() + deliveryTimeoutMs;
        this.#identity = (await this.cluster.call(sent, { deadline, signal })).producer;
      }
      this.#isSettled = true;
      return result;
    } catch (error) {
      scope.isRunning = false;
      records?.abort(error);
      committer?.rewind();
      if (records) {
        this.#aborting = this.#settle().catch((cause) =>
          this.cluster.log.warn(`cannot abort the transaction of ${transactionalId}: ${cause}`),
        );
        await abortable(this.#aborting, signal).catch(() => {});
      }
      // Whatever was written, only `EndTransaction` can make it visible.
      throw error instanceof OttlaError && error.indefinite && !isCommitting
        ? error.with({ indefinite: false })
        : error;
    } finally {
      detach?.();
      consumer?.unlock();
    }
  }

  /** Waits for the open transaction. The wait is limited, because its body may never return. */
  async finish(): Promise<void> {
    const expired = () => this.cluster.timeoutError("the open transaction", true);
    await withTimeout(
      Promise.allSettled([this.#running]),
      this.timeoutMs + this.cluster.timeoutMs,
      expired,
    );
    await this.#aborting;
  }

  /** Initializes the producer if necessary, which aborts an open transaction and fences its writes. */
  async #settle(signal?: AbortSignal): Promise<ProducerIdentity> {
    if (!this.#isSettled) {
      const build = (fencingToken: bigint) =>
        request(TransactionService.method.initTransactions, {
          transactionalId: this.settings.transactionalId,
          timeoutMs: this.timeoutMs,
          expected: this.#identity,
          fencingToken,
        });
      this.#identity = (await this.cluster.callFenced(build, { signal })).producer;
      this.#isSettled = true;
    }
    return this.#identity!;
  }
}
