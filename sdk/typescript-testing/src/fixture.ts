import { spawn, type ChildProcess } from "node:child_process";
import type { Socket } from "node:net";
import { createInterface } from "node:readline";

const MAX_STDERR_LENGTH = 8 * 1024;

/** The cluster did not start, or a command failed. */
export class ClusterError extends Error {
  override readonly name = "ClusterError";
}

export type Event =
  | {
      event: "node";
      node: number;
      dir: string;
      grpc: string;
      kafka: string;
      rest: string;
      http: string;
    }
  | { event: "administrator"; user: string; password_file: string }
  | { event: "ready"; bootstrap: string }
  | { event: "done"; node: number }
  | { event: "error"; message: string };

/** Errors and warnings are JSON, except for usage errors and panics. */
function message(line: string): string {
  try {
    const { error, warning } = JSON.parse(line);
    return error ?? warning ?? line;
  } catch {
    return line;
  }
}

/** An `ottla dev --fixture` process, which cleans up when its standard input closes. */
export class Fixture {
  readonly #child: ChildProcess;
  readonly #lines: AsyncIterator<string>;
  readonly #exit: Promise<string>;
  #waiters = 0;

  constructor(binary: string, flags: string[], env: NodeJS.ProcessEnv) {
    // In its own session, it survives a signal to the runner's process group, and cleans up.
    const child = spawn(binary, ["dev", "--fixture", "--format=json", ...flags], {
      env,
      detached: true,
    });
    let stderr = "";
    createInterface(child.stderr).on("line", (line) => {
      const text = `${message(line)}\n`;
      // Warnings, such as one about a skipped declaration, appear in no error.
      process.stderr.write(text);
      stderr = (stderr + text).slice(-MAX_STDERR_LENGTH);
    });
    // A write fails only if the process has ended, which `next` reports.
    child.stdin.on("error", () => {});
    this.#child = child;
    this.#lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    this.#exit = new Promise((resolve) => {
      child.on("error", (error) =>
        resolve(`cannot run ottla; set OTTLA to its path: ${error.message}`),
      );
      child.on("close", (code, signal) =>
        resolve(`ottla exited with ${code ?? signal}: ${stderr}`),
      );
    });
  }

  /** Only a wait keeps the runner alive, so that a cluster that was not closed cannot hang it. */
  async #wait<T>(result: Promise<T>): Promise<T> {
    const handles = [this.#child, this.#child.stdout as Socket, this.#child.stderr as Socket];
    if (!this.#waiters++) for (const handle of handles) handle.ref();
    try {
      return await result;
    } finally {
      if (!--this.#waiters) for (const handle of handles) handle.unref();
    }
  }

  async next(): Promise<Event> {
    const line = await this.#wait(this.#lines.next());
    if (line.done) throw new ClusterError(await this.#wait(this.#exit));
    return JSON.parse(line.value);
  }

  /** Returns the node that the command concerned. Responses arrive in the order of the commands. */
  async command(line: string): Promise<number> {
    this.#child.stdin!.write(`${line.replace(/\s/g, " ")}\n`);
    const event = await this.next();
    if (event.event === "done") return event.node;
    throw new ClusterError(
      event.event === "error" ? event.message : `unexpected event ${event.event}`,
    );
  }

  async close(): Promise<void> {
    this.#child.stdin!.destroy();
    await this.#wait(this.#exit);
  }
}
