import { Condition } from "../async.js";
import type { TopicPartition } from "../record.js";

export interface Partition extends TopicPartition {
  readonly topicId: Uint8Array;
}

/** Identifies a partition in sets and maps. */
export type PartitionKey = `${string}/${string}/${number}`;

export function keyOf({ topic, topicId, partition }: Partition): PartitionKey {
  return `${topic}/${Buffer.from(topicId).toString("hex")}/${partition}`;
}

export function parseKey(key: PartitionKey): Partition {
  const [topic, id, partition] = key.split("/") as [string, string, string];
  return { topic, topicId: Buffer.from(id, "hex"), partition: Number(partition) };
}

export function nameOf({ topic, partition }: TopicPartition): string {
  return `${topic}-${partition}`;
}

export const UNKNOWN = -1n;

/** The progress in one partition. Each offset is that of a next record. */
export class Cursor {
  readonly partition: Partition;
  delivered = UNKNOWN;
  processed = UNKNOWN;
  committed = UNKNOWN;
  /** Unlike `delivered`, this does not advance over transaction markers. */
  afterLastRecord = UNKNOWN;
  chunks = 0;
  readonly chunkFreed = new Condition();
  /** The progress of this member before it lost the partition. */
  beforeLoss?: Cursor;
  isRevoked = false;
  fetching?: AbortController;

  constructor(readonly key: PartitionKey) {
    this.partition = parseKey(key);
  }

  get topicPartition(): TopicPartition {
    return { topic: this.partition.topic, partition: this.partition.partition };
  }
}

/** Marks an offset that only records where a group started. A seek takes precedence over it. */
export const START_METADATA = "ottla-start";
