// Converts gRPC statuses and other failures to typed errors.

import type { IncomingHttpHeaders } from "node:http2";
import { unescape } from "node:querystring";
import { fromBinary } from "@bufbuild/protobuf";
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { AnySchema, DurationSchema, durationMs } from "@bufbuild/protobuf/wkt";
import * as errors from "./errors.js";
import { ErrorReason, type Error as ErrorMessage } from "./generated/ottla/v1/error_pb.js";

// Minifiers rename classes, but not their exports.
for (const [value, kind] of Object.entries(errors)) Object.defineProperty(kind, "name", { value });

const CODES = [
  "OK",
  "CANCELLED",
  "UNKNOWN",
  "INVALID_ARGUMENT",
  "DEADLINE_EXCEEDED",
  "NOT_FOUND",
  "ALREADY_EXISTS",
  "PERMISSION_DENIED",
  "RESOURCE_EXHAUSTED",
  "FAILED_PRECONDITION",
  "ABORTED",
  "OUT_OF_RANGE",
  "UNIMPLEMENTED",
  "INTERNAL",
  "UNAVAILABLE",
  "DATA_LOSS",
  "UNAUTHENTICATED",
];
const CODES_BY_HTTP_STATUS: Record<number, string> = {
  401: "UNAUTHENTICATED",
  403: "PERMISSION_DENIED",
  404: "UNIMPLEMENTED",
};
const TRANSIENT_CODES = ["UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "UNKNOWN", "INTERNAL"];

// Field numbers of `google.rpc` messages, which the protobuf runtime does not include.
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

export function noResponse(message: string, indefinite = true): errors.OttlaError {
  return new errors.UnavailableError(message, { retriable: true, indefinite });
}

function byCode(code: string | undefined, message: string): errors.OttlaError {
  if (!code || TRANSIENT_CODES.includes(code)) return noResponse(message);
  return new errors.OttlaError(message, { reason: code, indefinite: true });
}

export function fromHttpStatus(status: number): errors.OttlaError {
  return byCode(
    CODES_BY_HTTP_STATUS[status],
    `expected a gRPC response, not HTTP status ${status}`,
  );
}

/** Returns undefined if the call succeeded. */
export function fromTrailers(trailers: IncomingHttpHeaders): errors.OttlaError | undefined {
  const code = CODES[Number(trailers["grpc-status"])];
  if (code === "OK") return undefined;
  const message = unescape(String(trailers["grpc-message"] ?? code));
  const trailer = Buffer.from(String(trailers["grpc-status-details-bin"] ?? ""), "base64");
  const details = fields(trailer, STATUS.details).map((it) => fromBinary(AnySchema, it));
  const detail = (name: string) => details.find((it) => it.typeUrl.endsWith(name))?.value;
  const info = detail("/google.rpc.ErrorInfo");
  if (text(info, ERROR_INFO.domain) !== "ottla.v1") return byCode(code, message);
  const { retriable, indefinite, ...metadata } = Object.fromEntries(
    fields(info, ERROR_INFO.metadata).map((it) => [
      text(it, MAP_ENTRY.key),
      text(it, MAP_ENTRY.value),
    ]),
  );
  const [delay] = fields(detail("/google.rpc.RetryInfo"), RETRY_INFO.delay);
  return byReason(text(info, ERROR_INFO.reason), message, {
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

export function isTokenExpired(error: unknown): boolean {
  return error instanceof errors.AuthenticationError && "token_expired" in error.metadata;
}
