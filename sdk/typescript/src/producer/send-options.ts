import type { Cancellable } from "../async.js";
import type { Log } from "../logger.js";
import type { Data, Headers } from "../record.js";
import type { Serializer } from "../serializer.js";
import { requireDelay, requireIntegers, requireName } from "../validate.js";
import { encodeRecord, headerPairs, toBytes } from "./encoding.js";

const MAX_PRIORITY = 9;

export interface WaitOptions extends Cancellable {
  /** Ends the wait with `DeadlineExceededError`. Like an abort, that withdraws no record. */
  timeoutMs?: number;
}

export interface SendOptions extends WaitOptions {
  key?: Data;
  headers?: Headers;
  /** Default: by the key's hash, or any partition for a record without a key. */
  partition?: number;
  /** Milliseconds since the Unix epoch. Default: now. */
  timestampMs?: number;
  /** How long queues wait before they deliver the job. Consumers do not wait. */
  delayMs?: number;
  /** From 0 to 9, the most urgent, in queues with `priorities`. */
  priority?: number;
  /** A queue skips duplicates of this ID within its `repeatWindowMs`. It is also the default key. */
  jobId?: string;
}

export interface TypedSendOptions<T> extends SendOptions {
  serializer: Serializer<T>;
}

function withJobHeaders({ headers, delayMs, priority, jobId }: SendOptions): Headers | undefined {
  const added: [string, string][] = [];
  if (delayMs !== undefined) {
    requireDelay(delayMs);
    added.push(["ottla-deliver-at", String(Date.now() + Math.ceil(delayMs))]);
  }
  if (priority !== undefined) {
    requireIntegers(0, { priority }, MAX_PRIORITY);
    added.push(["ottla-priority", String(priority)]);
  }
  if (jobId !== undefined) added.push(["ottla-job-id", requireName(jobId)]);
  if (!added.length) return headers;
  return [
    ...headerPairs(headers).filter((it) => added.every(([name]) => name !== it[0])),
    ...added,
  ];
}

/** Validates the arguments of a send, and encodes its record. */
export function prepareRecord(
  value: unknown,
  options: Partial<TypedSendOptions<unknown>>,
  log: Log,
): { bytes: Buffer; key: Uint8Array | undefined } {
  const {
    jobId,
    key = jobId ?? null,
    headers,
    partition,
    timestampMs = Date.now(),
    delayMs,
    priority,
    serializer,
    timeoutMs,
    signal: _,
    ...rest
  } = options;
  log.warnUnknown("send", rest);
  if (partition !== undefined || timeoutMs !== undefined)
    requireIntegers(0, { partition, timeoutMs });
  const allHeaders = withJobHeaders({ headers, delayMs, priority, jobId });
  const keyBytes = toBytes(key);
  const valueBytes = toBytes(serializer ? serializer.encode(value) : (value as Data));
  return {
    bytes: encodeRecord(keyBytes, valueBytes, allHeaders, timestampMs),
    // The caller may reuse its buffer before the topic's partitioner is known.
    key: keyBytes ? (typeof key === "string" ? keyBytes : Buffer.from(keyBytes)) : undefined,
  };
}
