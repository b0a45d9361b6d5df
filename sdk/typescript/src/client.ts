import { Admin } from "./admin.js";
import { Cluster } from "./cluster.js";
import { Consumer } from "./consumer/consumer.js";
import type { ConsumerOptions } from "./consumer/options.js";
import type { Credentials } from "./credentials.js";
import { ClosedError } from "./errors.js";
import { KeyedTopic } from "./keys/keyed-topic.js";
import { ProducerPool } from "./keys/producer-pool.js";
import { defaultLogger, Log, type Logger } from "./logger.js";
import { Producer, type ProducerOptions } from "./producer/producer.js";
import type { SendOptions, TypedSendOptions } from "./producer/send-options.js";
import { closeAfterBody } from "./producer/transactions.js";
import type { Data, Position } from "./record.js";
import { Transport } from "./transport.js";
import { rejectUnknown, requireIntegers, requireName } from "./validate.js";
import { Worker, type WorkerOptions } from "./worker/worker.js";

export interface ClientOptions {
  /** `HOST:PORT` of some nodes. Default: `OTTLA_BOOTSTRAP`, or those of `ottla dev`. */
  bootstrap?: string | readonly string[];
  /** Default: `credentialsFromEnv()`. */
  credentials?: Credentials;
  /** Identifies the application for quotas. */
  clientId?: string;
  /** How long a request is retried. Producers have `deliveryTimeoutMs` instead. Default: 30 s. */
  timeoutMs?: number;
  /** When a node counts as frozen. It must cover the transfer of a batch. Default: 6 s. */
  silenceTimeoutMs?: number;
  /** Connects through the proxy in `https_proxy`, except to hosts in `no_proxy`. Default: false. */
  useProxy?: boolean;
  /** Default: warnings and errors go to the console. */
  logger?: Logger;
}

type Resource = Producer | Consumer | Worker;

/** The connections to a cluster, which are opened on first use. */
export class Client extends Admin implements AsyncDisposable {
  readonly #resources = new Set<Resource>();
  #appenders?: ProducerPool;
  #producer?: Producer;
  #closing?: Promise<void>;

  constructor(options: ClientOptions = {}) {
    if (typeof options !== "object") throw new TypeError("expected options, such as { bootstrap }");
    const {
      bootstrap,
      credentials,
      useProxy = false,
      clientId = "ottla-typescript",
      timeoutMs = 30_000,
      silenceTimeoutMs = 6_000,
      logger = defaultLogger,
      ...rest
    } = options;
    rejectUnknown(rest);
    requireIntegers(1, { timeoutMs, silenceTimeoutMs });
    const transport = new Transport({
      bootstrap,
      credentials,
      clientId,
      timeoutMs,
      silenceTimeoutMs,
      useProxy,
    });
    super(new Cluster(transport, timeoutMs, new Log(logger)));
  }

  #adopt<T extends Resource>(create: (onClose: () => void) => T): T {
    if (this.#closing) throw new ClosedError("the client is closed");
    const resource = create(() => this.#resources.delete(resource));
    this.#resources.add(resource);
    return resource;
  }

  /** Writes a record, and waits until all in-sync replicas have it. Concurrent calls are batched. */
  send<T>(topic: string, value: T, options: TypedSendOptions<T>): Promise<Position>;
  send(topic: string, value: Data, options?: SendOptions): Promise<Position>;
  async send(topic: string, value: Data, options?: SendOptions): Promise<Position> {
    this.#producer ??= this.producer({ lingerMs: 0 });
    return this.#producer.send(topic, value, options);
  }

  producer(options: ProducerOptions = {}): Producer {
    return this.#adopt((onClose) => new Producer(this.cluster, options, onClose));
  }

  /** Creates a consumer. Without a group, it reads all partitions and commits nothing. */
  consumer(topics: string | readonly string[], options: ConsumerOptions = {}): Consumer {
    return this.#adopt((onClose) => new Consumer(this.cluster, [topics].flat(), options, onClose));
  }

  worker(queue: string, options: WorkerOptions = {}): Worker {
    return this.#adopt((onClose) => new Worker(this.cluster, queue, options, onClose));
  }

  /** Returns a handle for reads by key and conditional appends. */
  keys(topic: string): KeyedTopic {
    this.#appenders ??= new ProducerPool(this.cluster);
    return new KeyedTopic(this.cluster, this.#appenders, requireName(topic));
  }

  /** Closes the client's producers, consumers and workers, and then its connections. */
  close(): Promise<void> {
    return closeAfterBody(this.cluster, () => (this.#closing ??= this.#close()));
  }

  async #close(): Promise<void> {
    const producers = [...this.#resources].filter((it) => it instanceof Producer);
    const readers = [...this.#resources].filter((it) => !(it instanceof Producer)) as (
      | Consumer
      | Worker
    )[];
    for (const reader of readers) reader.stop();
    // Producers first, so that the last commit follows the output of its records.
    const results = await Promise.allSettled(producers.map((it) => it.close()));
    if (results.some((it) => it.status === "rejected")) {
      for (const reader of readers) if (reader instanceof Consumer) reader.abandon();
    }
    results.push(...(await Promise.allSettled(readers.map((it) => it.close()))));
    this.cluster.close();
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
