import { execFileSync } from "node:child_process";
import { EventEmitter, once } from "node:events";
import type { TestContext } from "node:test";
import { Client, credentialsFromEnv, type ClientOptions, type ConsumedRecord } from "ottla";
import { Cluster, type ClusterOptions } from "../../typescript-testing/dist/index.js";

const PATIENCE_MS = 120_000;

/** Starts a cluster with the topic `t` of one partition. */
export async function setup(test: TestContext, settings: ClusterOptions = {}) {
  const cluster = await Cluster.start({
    ...settings,
    options: { auto_create_topics: false, ...settings.options },
  });
  const clients: Client[] = [];
  test.after(async () => {
    await Promise.allSettled(clients.map((it) => it.close()));
    await cluster.close();
  });
  const warnings: string[] = [];
  const events = new EventEmitter();
  const log = (message: string) => {
    test.diagnostic(message.split("\n")[0]!);
    warnings.push(message);
    events.emit("warning");
  };
  const logged = async (pattern: RegExp) => {
    while (!warnings.some((it) => pattern.test(it))) await once(events, "warning");
  };
  const connect = (options?: ClientOptions) => {
    clients.push(
      new Client({
        bootstrap: cluster.bootstrap,
        credentials: credentialsFromEnv(cluster.env),
        timeoutMs: PATIENCE_MS,
        silenceTimeoutMs: PATIENCE_MS,
        logger: { debug() {}, info() {}, warn: log, error: log },
        ...options,
      }),
    );
    return clients.at(-1)!;
  };
  /** Runs the `ottla` command, and blocks the event loop meanwhile. */
  const cli = (line: string, input = "") =>
    execFileSync(cluster.binary, line.split(" "), {
      env: cluster.env,
      input,
      encoding: "utf8",
      stdio: "pipe",
      timeout: PATIENCE_MS,
    });
  /** Runs code with its own `client` in another process, and blocks the event loop meanwhile. */
  const runBlocking = (code: string) => {
    const program = `import { Client } from "ottla"; const client = new Client(); ${code}; await client.close();`;
    execFileSync(process.execPath, ["--input-type=module", "-e", program], {
      env: cluster.env,
      stdio: "pipe",
      killSignal: "SIGKILL",
      timeout: PATIENCE_MS,
    });
  };
  const client = connect();
  await client.createTopic("t", { partitions: 1 });
  const write = (...values: string[]) => Promise.all(values.map((it) => client.send("t", it)));
  return { cluster, client, connect, cli, logged, runBlocking, warnings, write };
}

/** Returns code for `runBlocking` that outlasts a timeout, by the clock of the node. */
export function outlast(timeoutMs: number): string {
  return `await client.createTopic("timer", { partitions: 1, ifNotExists: true });
    await client.send("timer", "", { delayMs: ${timeoutMs} });
    await (await client.worker("timer").take()).accept()`;
}

export function replaceEnv(test: TestContext, variables: Record<string, string>): void {
  const { env } = process;
  process.env = variables;
  test.after(() => (process.env = env));
}

export async function take<T>(source: AsyncIterable<T>, count: number): Promise<T[]> {
  const found = [];
  for await (const item of source) if (found.push(item) === count) break;
  return found;
}

export async function texts(
  source: AsyncIterable<ConsumedRecord>,
  count: number,
): Promise<string[]> {
  return (await take(source, count)).map((it) => it.text());
}
