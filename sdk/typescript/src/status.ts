// Converts gRPC statuses and other failures to typed errors.

import { fromBinary } from "@bufbuild/protobuf";
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { AnySchema, DurationSchema, durationMs } from "@bufbuild/protobuf/wkt";
import { status, type StatusObject } from "@grpc/grpc-js";
import * as errors from "./errors.js";
import { ErrorReason, type Error as ErrorMessage } from "./generated/ottla/v1/error_pb.js";

const TRANSIENT_CODES = ["UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "UNKNOWN", "INTERNAL"];

// Field numbers of `google.rpc` messages, which neither dependency includes.
const STATUS = { details: 3 };
const ERROR_INFO = { reason: 1, domain: 2, metadata: 3 };
const RETRY_INFO = { delay: 1 };
const MAP_ENTRY = { key: 1, value: 2 };

function fields(message: Uint8Array | undefined, number: number): Uint8Array[] {
  const reader = new BinaryReader(message ?? new Uint8Array());
  const found = [];
  while (reader.pos < reader.len) {
    const [field, type] = reader.tag();
    if (field === number && type === WireType.LengthDelimited) found.push(reader.bytes());
    else reader.skip(type);
  }
  return found;
}

function text(message: Uint8Array | undefined, number: number): string {
  return new TextDecoder().decode(fields(message, number)[0]);
}

function byReason(
  reason: string,
  message: string,
  details: errors.ErrorDetails,
): errors.OttlaError {
  const kind = Object.values(errors).find((it) => it.reasons.includes(reason)) ?? errors.OttlaError;
  return new kind(message, { ...details, reason });
}

export function fromStatus(failure: StatusObject): errors.OttlaError {
  const trailer = failure.metadata.get("grpc-status-details-bin")[0] as Buffer | undefined;
  const details = fields(trailer, STATUS.details).map((it) => fromBinary(AnySchema, it));
  const detail = (name: string) => details.find((it) => it.typeUrl.endsWith(name))?.value;
  const info = detail("/google.rpc.ErrorInfo");
  if (text(info, ERROR_INFO.domain) !== "ottla.v1") {
    const reason = status[failure.code];
    return TRANSIENT_CODES.includes(reason)
      ? new errors.UnavailableError(failure.details, { retriable: true, indefinite: true })
      : new errors.OttlaError(failure.details, { reason, indefinite: true });
  }
  const { retriable, indefinite, ...metadata } = Object.fromEntries(
    fields(info, ERROR_INFO.metadata).map((it) => [
      text(it, MAP_ENTRY.key),
      text(it, MAP_ENTRY.value),
    ]),
  );
  const [delay] = fields(detail("/google.rpc.RetryInfo"), RETRY_INFO.delay);
  return byReason(text(info, ERROR_INFO.reason), failure.details, {
    retriable: retriable === "true",
    indefinite: indefinite !== "false",
    retryAfterMs: delay && durationMs(fromBinary(DurationSchema, delay)),
    metadata,
  });
}

export function fromMessage({ reason, message, ...details }: ErrorMessage): errors.OttlaError {
  return byReason(ErrorReason[reason] ?? "UNSPECIFIED", message, details);
}

/** Wraps an unexpected exception, so that a background task reports it instead of crashing. */
export function toError(cause: unknown): errors.OttlaError {
  if (cause instanceof errors.OttlaError) return cause;
  return new errors.OttlaError(String(cause), { cause, indefinite: true });
}

/** Rethrows the error of a request that cannot have written a record. */
export function throwDefinite(cause: unknown): never {
  throw toError(cause).with({ indefinite: false });
}
