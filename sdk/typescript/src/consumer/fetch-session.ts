import { abortable, checkSignal } from "../async.js";
import type { Cluster, Route } from "../cluster.js";
import { LogService, type IsolationLevel } from "../generated/ottla/v1/log_service_pb.js";
import { request } from "../transport.js";
import type { FetchBuffer } from "./buffer.js";
import { Chunk } from "./chunk.js";
import type { Cursor } from "./cursor.js";

// An idle partition's poll ends once per period, in a random slot. A wakeup for each poll would
// cost more CPU, and one for all would be a burst. Nodes wait at most five minutes.
const SLOT_MS = 10_000;
const SLOTS = 24;
const PERIOD_MS = SLOTS * SLOT_MS;
const MAX_FETCH_BYTES = 1024 * 1024;

/**
 * The consecutive fetches of one partition. A partition that is behind reserves memory for a large
 * response. One that has caught up would hold that memory indefinitely, so it polls for a small share.
 */
export class FetchSession {
  readonly #route: Route;
  readonly #phaseMs = SLOT_MS * Math.floor(Math.random() * SLOTS);
  #isBehind = false;
  #failedAt = 0;
  /** With it, a node detects that offsets were reused after a loss. */
  #leaderEpoch: number | undefined;

  constructor(
    private readonly cluster: Cluster,
    private readonly buffer: FetchBuffer,
    private readonly cursor: Cursor,
    private readonly isolation: IsolationLevel,
  ) {
    const { topic, partition, topicId } = cursor.partition;
    this.#route = cluster.leader(topic, partition, topicId);
  }

  #longPollMs(): number {
    return SLOT_MS + PERIOD_MS - (Math.round(performance.now() + this.#phaseMs) % PERIOD_MS);
  }

  /** Adds a response to the buffer. It does not retry, because a failed node must not hold memory. */
  async fetch(
    offset: bigint,
    partitions: number,
    signal: AbortSignal,
  ): Promise<{ nextOffset: bigint; throttleMs: number }> {
    const { cursor, isolation } = this;
    const { budget } = this.buffer;
    const maxBytes = Math.min(
      MAX_FETCH_BYTES,
      Math.ceil(budget.limit / (this.#isBehind ? 1 : partitions)),
    );
    const reserved = this.#isBehind ? maxBytes : 0;
    const waitMs = this.#isBehind ? 0 : this.#longPollMs();
    const sent = {
      ...request(LogService.method.fetch, {
        ...cursor.partition,
        offset,
        isolation,
        maxBytes,
        maxDecodedBytes: maxBytes,
        maxWaitMs: waitMs,
        lastLeaderEpoch: this.#leaderEpoch,
      }),
      decode: (response: Buffer) => new Chunk(cursor, response),
    };
    await budget.reserve(reserved, signal);
    try {
      const address = await abortable(this.#route(this.#failedAt), signal);
      const chunk = await this.cluster.attempt(address, sent, {
        route: this.#route,
        waitMs,
        signal,
      });
      checkSignal(signal);
      this.#leaderEpoch = chunk.leaderEpoch;
      const hasAdvanced = chunk.nextOffset > offset;
      this.#isBehind = hasAdvanced && chunk.nextOffset < chunk.endOffset;
      if (hasAdvanced) this.buffer.add(chunk);
      return { nextOffset: hasAdvanced ? chunk.nextOffset : offset, throttleMs: chunk.throttleMs };
    } catch (error) {
      this.#isBehind = false;
      this.#failedAt = performance.now();
      throw error;
    } finally {
      budget.release(reserved);
    }
  }
}
