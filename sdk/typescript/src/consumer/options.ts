import type { Cancellable } from "../async.js";
import { IsolationLevel } from "../generated/ottla/v1/log_service_pb.js";
import type { Position, TopicPartition } from "../record.js";
import { rejectUnknown, requireIntegers, requireName } from "../validate.js";
import type { RebalanceCallbacks } from "./callbacks.js";
import type { Subscription } from "./coordinator.js";

// A consumer that waits for records shows this often that it is alive.
export const POLL_STEP_MS = 500;
const MIN_SESSION_TIMEOUT_MS = 4_000;
const MAX_SESSION_TIMEOUT_MS = 1_800_000;

export interface ConsumerOptions extends RebalanceCallbacks {
  group?: string;
  /** Reads only these partitions of each topic. A `group` stores the offsets, and must have no members. */
  partitions?: readonly number[];
  /** How long a member keeps its partitions without a heartbeat: 4 s to 30 minutes. Default: the node's. */
  sessionTimeoutMs?: number;
  /** Also subscribes the group to the topics whose whole name matches this RE2 expression. */
  pattern?: string;
  /** Where to start in a partition without a committed offset. Default: `earliest`. */
  start?: "earliest" | "latest";
  /** Commits a record once the application asks for the next one. Default: true. */
  autoCommit?: boolean;
  /** Omits open and aborted transactions. Default: true. */
  readCommitted?: boolean;
  /** Continues after records that retention deleted before they were read. Default: false. */
  skipDeleted?: boolean;
  /** Keeps the member's partitions across a quick restart. */
  instanceId?: string;
  /** Limits prefetching. One record per partition may exceed it. Default: 32 MiB. */
  bufferBytes?: number;
  /** The time without a poll after which other members get the partitions. Default: 5 minutes. */
  maxPollIntervalMs?: number;
}

export interface PollOptions extends Cancellable {
  /** A member returns fewer after their processing has blocked its heartbeats. Default: 500. */
  maxRecords?: number;
  /** How long to wait for records once the consumer is open. Default: no limit. */
  timeoutMs?: number;
}

export interface SeekOptions extends Cancellable {
  /** Default: all assigned partitions. */
  partitions?: readonly TopicPartition[];
}

export function subscriptionOf(topics: string[], pattern: string | undefined): Subscription {
  if (pattern !== undefined && typeof pattern !== "string")
    throw new TypeError("pattern must be a string");
  if (!topics.length && !pattern) throw new TypeError("a consumer needs a topic or a pattern");
  return { topics: topics.map(requireName), pattern };
}

export function requirePartition({ topic, partition }: TopicPartition): void {
  requireName(topic);
  requireIntegers(0, { partition: partition ?? NaN });
}

export function requirePosition({ topic, partition, offset }: Position): void {
  requirePartition({ topic, partition });
  if (typeof offset !== "bigint" || BigInt.asUintN(63, offset) !== offset) {
    throw new RangeError(`offset must be a non-negative bigint, not ${offset}`);
  }
}

/** Validates the options, and applies their defaults. */
export function settingsOf(topics: string[], options: ConsumerOptions) {
  const {
    group,
    pattern,
    start = "earliest",
    autoCommit = true,
    readCommitted = true,
    skipDeleted = false,
    instanceId,
    bufferBytes = 32 * 1024 * 1024,
    maxPollIntervalMs = 300_000,
    partitions,
    sessionTimeoutMs,
    onAssigned,
    onRevoked,
    onLost,
    ...rest
  } = options;
  rejectUnknown(rest);
  requireIntegers(1, { bufferBytes });
  requireIntegers(2 * POLL_STEP_MS, { maxPollIntervalMs });
  requireIntegers(MIN_SESSION_TIMEOUT_MS, { sessionTimeoutMs }, MAX_SESSION_TIMEOUT_MS);
  if (partitions !== undefined && !(Array.isArray(partitions) && partitions.length))
    throw new TypeError("partitions must be an array of at least one number");
  for (const partition of partitions ?? []) requireIntegers(0, { partition });
  const callbacks = { onAssigned, onRevoked, onLost };
  for (const [name, value] of Object.entries(callbacks)) {
    if (value !== undefined && typeof value !== "function")
      throw new TypeError(`${name} must be a function`);
  }
  for (const [name, value] of Object.entries({
    pattern,
    instanceId,
    sessionTimeoutMs,
    ...callbacks,
  })) {
    if (value && (!group || partitions))
      throw new TypeError(`\`${name}\` needs a \`group\`, and no \`partitions\``);
  }
  if (start !== "earliest" && start !== "latest")
    throw new TypeError(`start must be "earliest" or "latest", not "${start}"`);
  const subscription = subscriptionOf(topics, pattern);
  const isolation = readCommitted ? IsolationLevel.READ_COMMITTED : IsolationLevel.READ_UNCOMMITTED;
  return {
    autoCommit,
    callbacks: onAssigned || onRevoked || onLost ? callbacks : undefined,
    group:
      group === undefined
        ? undefined
        : {
            group: requireName(group),
            instanceId,
            maxPollIntervalMs,
            sessionTimeoutMs,
            subscription,
          },
    fetch: { startsAtEnd: start === "latest", isolation, skipDeleted, bufferBytes, partitions },
  };
}
