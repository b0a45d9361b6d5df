import type { Cluster, Route } from "./cluster.js";

const CHECK_INTERVAL_MS = 1_000;

/**
 * Cancels the long polls on a node that has lost its partitions and cannot report that. All polls
 * share one check, because a consumer has a poll for each partition.
 */
export class LongPolls {
  readonly #byAddress = new Map<string, Map<AbortController, Route>>();
  #isScheduled = false;

  constructor(private readonly cluster: Cluster) {}

  /** Watches the attempt until it is aborted. */
  add(address: string, route: Route, attempt: AbortController): void {
    if (attempt.signal.aborted) return;
    const polls = this.#byAddress.get(address) ?? new Map();
    this.#byAddress.set(address, polls.set(attempt, route));
    attempt.signal.addEventListener("abort", () => {
      polls.delete(attempt);
      if (!polls.size) this.#byAddress.delete(address);
    });
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || !this.#byAddress.size) return;
    this.#isScheduled = true;
    setTimeout(async () => {
      await this.#check().catch((error) =>
        this.cluster.log.debug(`cannot check the nodes: ${error}`),
      );
      this.#isScheduled = false;
      this.#schedule();
    }, CHECK_INTERVAL_MS).unref();
  }

  async #check(): Promise<void> {
    if (!this.#byAddress.size) return;
    const live = await this.cluster.liveNodes();
    const since = performance.now();
    const checks = [...this.#byAddress]
      .filter(([address]) => !live.includes(address))
      .flatMap(([address, polls]) =>
        Array.from(polls, async ([attempt, route]) => {
          if ((await route(since).catch(() => undefined)) !== address) attempt.abort();
        }),
      );
    await Promise.all(checks);
  }
}
