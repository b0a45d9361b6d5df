import { withToJson } from "./json.js";

export interface ErrorDetails {
  reason?: string;
  retriable?: boolean;
  indefinite?: boolean;
  retryAfterMs?: number;
  metadata?: Readonly<Record<string, string>>;
  cause?: unknown;
}

/** The base class of all errors of the cluster and the network. */
export class OttlaError extends Error {
  /** The reasons that this class represents. The first is the default. */
  static readonly reasons: readonly string[] = ["INTERNAL"];
  /** A stable name, such as `NOT_ENOUGH_REPLICAS`. */
  readonly reason: string;
  /** The same call may succeed later. */
  readonly retriable: boolean;
  /** The operation may have taken effect. If false, it certainly has not. */
  readonly indefinite: boolean;
  /** The minimum backoff that the node requested. */
  readonly retryAfterMs: number;
  /** Details that depend on the reason. */
  readonly metadata: Readonly<Record<string, string>>;

  constructor(message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? {} : { cause: details.cause });
    this.name = new.target.name;
    this.reason = details.reason ?? new.target.reasons[0]!;
    this.retriable = details.retriable ?? false;
    this.indefinite = details.indefinite ?? false;
    this.retryAfterMs = details.retryAfterMs ?? 0;
    this.metadata = details.metadata ?? {};
  }

  /** @internal Returns a copy, because callers that share an error may have different outcomes. */
  with(details: ErrorDetails): OttlaError {
    const kind = this.constructor as typeof OttlaError;
    return new kind(this.message, { ...this, cause: this.cause, ...details });
  }
}

/** An `AbortSignal` cancelled the operation. `cause` is the signal's reason. */
export class AbortError extends OttlaError {
  static override readonly reasons = ["CANCELLED"];
}

/** No response arrived: the connection failed or timed out. */
export class UnavailableError extends OttlaError {
  static override readonly reasons = ["UNAVAILABLE"];
}

/** Retries did not succeed in time. `cause` is the last error. */
export class DeadlineExceededError extends OttlaError {
  static override readonly reasons = ["DEADLINE_EXCEEDED"];
}

/** The client, producer, transaction, consumer or worker was closed. */
export class ClosedError extends OttlaError {
  static override readonly reasons = ["CLOSED"];
}

/** The producer has `bufferBytes` of unacknowledged records. */
export class BufferFullError extends OttlaError {
  static override readonly reasons = ["BUFFER_FULL"];
}

/** The password or token was rejected. */
export class AuthenticationError extends OttlaError {
  static override readonly reasons = ["AUTHENTICATION_FAILED"];
}

/** No ACL allows the operation. */
export class AccessDeniedError extends OttlaError {
  static override readonly reasons = ["ACCESS_DENIED"];
}

/** An argument or a record is invalid. */
export class InvalidRequestError extends OttlaError {
  static override readonly reasons = [
    "INVALID_REQUEST",
    "INVALID_CONFIG",
    "INVALID_PARTITIONS",
    "INVALID_RECORD",
    "INVALID_REPLICATION_FACTOR",
    "INVALID_SUBSCRIPTION",
    "INVALID_TIMESTAMP",
    "INVALID_TOPIC_NAME",
    "INVALID_TRANSACTION_TIMEOUT",
  ];
}

/** The topic, partition, group or queue does not exist. */
export class NotFoundError extends OttlaError {
  static override readonly reasons = ["UNKNOWN_TOPIC", "UNKNOWN_PARTITION", "UNKNOWN_GROUP"];
}

/** A topic has this name. */
export class AlreadyExistsError extends OttlaError {
  static override readonly reasons = ["TOPIC_ALREADY_EXISTS"];
}

/** The record exceeds the topic's `max.message.bytes`. */
export class RecordTooLargeError extends OttlaError {
  static override readonly reasons = ["RECORD_TOO_LARGE"];
}

/** The offset was deleted or never existed. `metadata` has the valid range. */
export class OffsetOutOfRangeError extends OttlaError {
  static override readonly reasons = ["OFFSET_OUT_OF_RANGE"];
}

/** Partitions moved to another member, which gets their uncommitted records again. */
export class PartitionsLostError extends OttlaError {
  static override readonly reasons = ["UNKNOWN_MEMBER", "FENCED_MEMBER_EPOCH"];
}

/** Another client has taken over the transactional ID or the instance ID. */
export class FencedError extends OttlaError {
  static override readonly reasons = ["PRODUCER_FENCED", "FENCED_INSTANCE"];
}

/** The job's lease has ended, so the job may run again. */
export class LeaseLostError extends OttlaError {
  static override readonly reasons = ["JOB_NOT_LEASED"];
}

/** A condition of an append does not hold. Nothing was written. */
export class ConflictError extends OttlaError {
  static override readonly reasons = ["CONDITION_FAILED"];
  /** The key that has another version. Undefined if `expectedEnd` failed. */
  readonly key: Buffer | undefined;
  /** The version of `key`, or null if it has no record. Undefined if `expectedEnd` failed. */
  readonly currentVersion: bigint | null | undefined;
  /** The end of the partition, if `expectedEnd` failed. */
  readonly currentEnd: bigint | undefined;

  constructor(message: string, details: ErrorDetails & { key?: Buffer } = {}) {
    super(message, details);
    const { current_version: version, current_end: end } = this.metadata;
    this.key = details.key;
    if (end) this.currentEnd = BigInt(end);
    else this.currentVersion = version ? BigInt(version) : null;
    withToJson(this);
  }
}
