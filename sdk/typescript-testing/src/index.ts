/// <reference lib="esnext.disposable" preserve="true" />

import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { findBinary } from "./binary.js";
import { Fixture, type Event } from "./fixture.js";

export { ClusterError } from "./fixture.js";

// Test machines often have little free space.
const DEFAULT_OPTIONS = { disk_refuse_free_bytes: 0, disk_alert_free_bytes: 0 };

export interface ClusterOptions {
  /** Default: 1. */
  nodes?: number;
  /** Enables TLS, and creates an administrator. */
  secure?: boolean;
  /** Node options, as in ottla.toml. */
  options?: Readonly<Record<string, string | number | boolean>>;
  /** Declaration files or directories, as for `ottla apply`. */
  apply?: string | URL | readonly (string | URL)[];
  /** Default: `OTTLA`, or the binary in this package. */
  binary?: string;
}

/** A node's log file and its `HOST:PORT` addresses, which stay the same across restarts. */
export type Node = Readonly<Record<"grpc" | "kafka" | "rest" | "http" | "log", string>>;

/** A real Ottla cluster. It runs until `close` or the end of this process, however that ends. */
export class Cluster implements AsyncDisposable {
  /** The gRPC addresses of all nodes, separated by commas. */
  readonly bootstrap: string = "";
  /** The Kafka addresses of all nodes. */
  readonly kafka: string[] = [];
  /** The URL of the first node's REST API. */
  readonly rest: string;
  /** By ID, from 1. */
  readonly nodes = new Map<number, Node>();
  /** The variables with which clients and the `ottla` command connect and log in. */
  readonly env: Record<string, string> = {};

  /** Starts the nodes, and waits until they are ready. */
  static async start(settings: ClusterOptions = {}): Promise<Cluster> {
    const {
      nodes = 1,
      secure,
      options,
      apply = [],
      binary = process.env.OTTLA || findBinary(),
      ...rest
    } = settings;
    const [unknown] = Object.keys(rest);
    if (unknown !== undefined) throw new TypeError(`unknown option \`${unknown}\``);
    const env = Object.fromEntries(
      Object.entries(process.env).filter(([it]) => !it.startsWith("OTTLA_")),
    );
    for (const [name, value] of Object.entries({ ...DEFAULT_OPTIONS, ...options })) {
      env[`OTTLA_${name.toUpperCase()}`] = String(value);
    }
    const flags = [`--nodes=${nodes}`, ...(secure ? ["--secure"] : [])];
    for (const path of [apply].flat()) {
      flags.push(`--apply=${typeof path === "string" ? resolve(path) : fileURLToPath(path)}`);
    }
    const fixture = new Fixture(binary, flags, env);
    try {
      const events: Event[] = [];
      while (events.at(-1)?.event !== "ready") events.push(await fixture.next());
      return new Cluster(binary, fixture, events);
    } catch (error) {
      await fixture.close();
      throw error;
    }
  }

  private constructor(
    readonly binary: string,
    private readonly fixture: Fixture,
    events: Event[],
  ) {
    for (const event of events) {
      if (event.event === "node") {
        const { grpc, kafka, rest, http } = event;
        this.nodes.set(event.node, { grpc, kafka, rest, http, log: join(event.dir, "ottla.log") });
        this.kafka.push(kafka);
      } else if (event.event === "administrator") {
        this.env.OTTLA_USER = event.user;
        this.env.OTTLA_PASSWORD_FILE = event.password_file;
        this.env.OTTLA_TLS_CA = join(event.password_file, "../certs/ca.pem");
      } else if (event.event === "ready") {
        this.bootstrap = this.env.OTTLA_BOOTSTRAP = event.bootstrap;
      }
    }
    this.rest = `${this.env.OTTLA_TLS_CA ? "https" : "http"}://${this.nodes.get(1)!.rest}`;
  }

  /** Waits until a running node leads the partition, and returns it. */
  leader(topic: string, partition = 0): Promise<number> {
    return this.fixture.command(`leader ${topic} ${partition}`);
  }

  /** Kills a node with SIGKILL. Its data stays. */
  async kill(node: number): Promise<void> {
    await this.fixture.command(`kill ${node}`);
  }

  /** Kills the partition's leader, and returns it. */
  async killLeader(topic: string, partition = 0): Promise<number> {
    const node = await this.leader(topic, partition);
    await this.kill(node);
    return node;
  }

  /** Stops a node with its connections open, until `resume` or the disposal of the result. */
  async freeze(node: number): Promise<AsyncDisposable> {
    await this.fixture.command(`freeze ${node}`);
    return { [Symbol.asyncDispose]: () => this.resume(node) };
  }

  /** Ends a freeze. If no other node is down, waits until the cluster is healthy. */
  async resume(node: number): Promise<void> {
    await this.fixture.command(`resume ${node}`);
  }

  /** Kills a node if it runs, starts it, and waits as `resume` does. */
  async restart(node: number): Promise<void> {
    await this.fixture.command(`restart ${node}`);
  }

  /** Kills the nodes, and deletes their data. */
  close(): Promise<void> {
    return this.fixture.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
