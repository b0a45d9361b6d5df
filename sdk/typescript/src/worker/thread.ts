// Runs handlers in worker threads, which leaves the event loop free to renew their leases.

import { MessageChannel, Worker, workerData, type MessagePort } from "node:worker_threads";
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import { abortable, Deferred, withTimeout } from "../async.js";
import { SharedJobSchema } from "../generated/ottla/v1/share_service_pb.js";
import type { Logger } from "../logger.js";
import { ConsumedRecord } from "../record.js";
import type { Lease } from "./leases.js";
import { runHandler, type Outcome } from "./outcome.js";

/** A job in a worker thread. The outcome of its handler settles it. */
export interface ThreadJob extends ConsumedRecord {
  /** The delivery count, including this delivery. */
  readonly deliveries: number;
}

/** Sets the handler of a module whose URL is passed to `Worker.run`. */
export function handleJobs(handler: (job: ThreadJob) => unknown): void {
  const port: MessagePort | undefined = workerData?.ottlaJobs;
  if (!port) throw new TypeError("pass the URL of this module to `Worker.run`");
  if (typeof handler !== "function") throw new TypeError("the handler must be a function");
  if (port.listenerCount("message")) throw new TypeError("this thread already has a handler");
  port.on("message", async (encoded: Uint8Array) => {
    const { topic, partition, record, deliveries } = fromBinary(SharedJobSchema, encoded);
    const job = Object.assign(new ConsumedRecord(topic, partition, record!), { deliveries });
    port.postMessage(await runHandler(handler, job));
  });
  port.postMessage("ready");
}

/** A thread that runs one job at a time, and is replaced after it has ended. */
export class HandlerThread implements Disposable {
  #current?: { thread: Worker; port: MessagePort };
  #response?: Deferred<unknown>;

  constructor(
    private readonly module: URL,
    private readonly startTimeoutMs: number,
    private readonly log: Logger,
  ) {}

  /** Waits until a thread has loaded the module. */
  async start(): Promise<void> {
    if (this.#current) return;
    const { port1: port, port2: ottlaJobs } = new MessageChannel();
    const thread = new Worker(this.module, {
      workerData: { ottlaJobs },
      transferList: [ottlaJobs],
    });
    this.#current = { thread, port };
    const noHandler = () => new Error(`${this.module} did not call \`handleJobs\``);
    let isReady = false;
    const fail = (error: unknown) => {
      if (this.#current?.thread !== thread) return;
      this[Symbol.dispose]();
      if (this.#response) this.#response.reject(error);
      else this.log.error(`an idle thread of ${this.module} failed: ${error}`);
    };
    thread.on("error", fail);
    thread.on("exit", (code) =>
      fail(isReady ? new Error(`the thread exited with ${code}`) : noHandler()),
    );
    port.on("message", (message) => this.#response?.resolve(message));
    await withTimeout(this.#receive(), this.startTimeoutMs, noHandler);
    isReady = true;
  }

  #receive(): Promise<unknown> {
    this.#response = new Deferred();
    return this.#response.promise.finally(() => (this.#response = undefined));
  }

  /** Terminates the thread if the job's signal aborts. */
  async run({ job, lost }: Lease): Promise<Outcome> {
    const terminate = () => this[Symbol.dispose]();
    lost.signal.addEventListener("abort", terminate);
    try {
      await abortable(this.start(), lost.signal);
      // The job's buffers are views, so a clone would copy the whole response.
      this.#current!.port.postMessage(toBinary(SharedJobSchema, job));
      return (await abortable(this.#receive(), lost.signal)) as Outcome;
    } finally {
      lost.signal.removeEventListener("abort", terminate);
    }
  }

  [Symbol.dispose](): void {
    this.#current?.port.removeAllListeners("message").close();
    // This is not awaited, because a native call delays it indefinitely.
    void this.#current?.thread.terminate();
    this.#current = undefined;
  }
}
