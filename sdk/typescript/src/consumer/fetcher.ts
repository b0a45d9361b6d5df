import { checkSignal, sleep } from "../async.js";
import type { Cluster } from "../cluster.js";
import { NotFoundError, OffsetOutOfRangeError } from "../errors.js";
import {
  LogService,
  OffsetPosition,
  type IsolationLevel,
} from "../generated/ottla/v1/log_service_pb.js";
import { toError } from "../status.js";
import { request } from "../transport.js";
import { FetchBuffer } from "./buffer.js";
import { Chunk } from "./chunk.js";
import type { Coordinator } from "./coordinator.js";
import { Cursor, keyOf, UNKNOWN, type Partition, type PartitionKey } from "./cursor.js";

const FETCH_WAIT_MS = 5_000;
const ERROR_BACKOFF_MS = 1_000;
// Each call is costly in grpc-js. A partition's share of `bufferBytes` also limits a fetch.
const MAX_FETCH_BYTES = 4 * 1024 * 1024;
const CHUNKS_PER_PARTITION = 2;

interface Settings {
  startsAtEnd: boolean;
  isolation: IsolationLevel;
  skipDeleted: boolean;
  bufferBytes: number;
}

/** Prefetches the assigned partitions into a buffer. */
export class Fetcher {
  readonly buffer = new FetchBuffer();
  readonly cursors = new Map<PartitionKey, Cursor>();

  constructor(
    private readonly cluster: Cluster,
    private readonly settings: Settings,
    private readonly coordinator: Coordinator | undefined,
  ) {}

  /** Reads all partitions of the topics. Those that appear later are read from their start. */
  async discover(topics: string[], isFirst: boolean, signal: AbortSignal): Promise<void> {
    for (const topic of topics) {
      const { topicId, partitions } = await this.cluster.topics.get(topic, performance.now());
      for (const { partition } of partitions) {
        const cursor = new Cursor(keyOf({ topic, topicId, partition }));
        if (this.cursors.has(cursor.key)) continue;
        // Resolved now, so that the caller misses nothing that it writes next.
        if (isFirst && this.settings.startsAtEnd)
          cursor.start = await this.#listOffset(cursor.partition, true, signal);
        if (!signal.aborted) this.read(cursor);
      }
    }
  }

  /** Starts or restarts a partition, by default at its committed offset. */
  read(cursor: Cursor, offset: bigint = UNKNOWN): void {
    this.stop(cursor);
    this.cursors.set(cursor.key, cursor);
    cursor.delivered = cursor.processed = offset;
    cursor.afterLastRecord = UNKNOWN;
    if (cursor.isRevoked) return;
    cursor.fetching = new AbortController();
    void this.#run(cursor, offset, cursor.fetching.signal);
  }

  stop(cursor: Cursor): void {
    cursor.fetching?.abort();
    this.buffer.drop(cursor);
  }

  close(): void {
    for (const cursor of this.cursors.values()) this.stop(cursor);
    this.cursors.clear();
  }

  async #run(cursor: Cursor, offset: bigint, signal: AbortSignal): Promise<void> {
    const { topic, partition } = cursor.partition;
    while (!signal.aborted) {
      try {
        if (offset === UNKNOWN) {
          offset = await this.#firstOffset(cursor, signal);
          checkSignal(signal);
          cursor.delivered = cursor.processed = offset;
        } else if (
          cursor.chunks >= CHUNKS_PER_PARTITION ||
          this.buffer.size >= this.settings.bufferBytes
        ) {
          await this.buffer.progress.wait(Infinity, signal);
        } else {
          offset = await this.#fetch(cursor, offset, signal);
        }
      } catch (cause) {
        if (signal.aborted) return;
        const error = toError(cause);
        this.cluster.log.warn(`cannot read ${topic}-${partition}: ${error}`);
        const logStart = BigInt(error.metadata.log_start_offset ?? UNKNOWN);
        if (
          this.settings.skipDeleted &&
          offset < logStart &&
          error instanceof OffsetOutOfRangeError
        ) {
          offset = logStart;
          continue;
        }
        // A group revokes the partitions of a deleted topic.
        const isDeleted = cause instanceof NotFoundError;
        if (!error.retriable && !cursor.chunks && !(isDeleted && this.coordinator)) {
          this.buffer.fail(
            cursor,
            error.with({ metadata: { ...error.metadata, topic, partition: String(partition) } }),
          );
          if (isDeleted) {
            this.cursors.delete(cursor.key);
            return;
          }
        }
        await sleep(ERROR_BACKOFF_MS, signal);
      }
    }
  }

  /** Returns the next offset. */
  async #fetch(cursor: Cursor, offset: bigint, signal: AbortSignal): Promise<bigint> {
    const { topic, topicId, partition } = cursor.partition;
    const { bufferBytes, isolation } = this.settings;
    const share = Math.ceil(bufferBytes / (CHUNKS_PER_PARTITION * this.cursors.size));
    const sent = request(LogService.method.fetch, {
      ...cursor.partition,
      offset,
      isolation,
      maxBytes: Math.min(MAX_FETCH_BYTES, share),
      maxWaitMs: FETCH_WAIT_MS,
    });
    const chunk = await this.cluster.call(
      { ...sent, decode: (response) => new Chunk(cursor, response) },
      {
        route: this.cluster.leader(topic, partition, topicId),
        deadline: this.cluster.deadline() + FETCH_WAIT_MS,
        signal,
      },
    );
    checkSignal(signal);
    if (chunk.nextOffset > offset) {
      this.buffer.add(chunk);
      offset = chunk.nextOffset;
    }
    if (chunk.throttleMs) await sleep(chunk.throttleMs, signal);
    return offset;
  }

  async #firstOffset(cursor: Cursor, signal: AbortSignal): Promise<bigint> {
    let isEnd = false;
    if (this.coordinator) {
      const { offsets, appeared } = await this.coordinator.committed(cursor.partition, signal);
      cursor.committed = offsets[0]?.offset ?? UNKNOWN;
      if (cursor.committed !== UNKNOWN) return cursor.committed;
      isEnd = this.settings.startsAtEnd && !appeared.length;
    }
    if (cursor.start === UNKNOWN)
      cursor.start = await this.#listOffset(cursor.partition, isEnd, signal);
    return cursor.start;
  }

  async #listOffset(source: Partition, isEnd: boolean, signal: AbortSignal): Promise<bigint> {
    const position = isEnd ? OffsetPosition.LATEST : OffsetPosition.EARLIEST;
    const sent = request(LogService.method.listOffsets, {
      ...source,
      position,
      isolation: this.settings.isolation,
    });
    const route = this.cluster.leader(source.topic, source.partition, source.topicId);
    return (await this.cluster.call(sent, { route, signal })).offset;
  }
}
