// The arguments of an append, and their encoding.

import { fromBinary } from "@bufbuild/protobuf";
import type { Cancellable } from "../async.js";
import { RecordSetSchema, type Record as RecordMessage } from "../generated/ottla/v1/types_pb.js";
import { encodeRecord, toBytes } from "../producer/encoding.js";
import type { Data, Headers, TopicPartition } from "../record.js";
import { rejectUnknown, requireOffset } from "../validate.js";

/** Strings are encoded as UTF-8. */
export type Key = Uint8Array | string;

/** The offset of a key's last record, which may be a tombstone. Null if the key has no record. */
export type Version = bigint | null;

export interface NewRecord {
  key?: Data;
  /** Null is a tombstone. */
  value: Data;
  headers?: Headers;
  /** Milliseconds since the Unix epoch. Default: now. */
  timestampMs?: number;
}

export interface AppendOptions extends Cancellable {
  /** The versions that up to 1,000 keys must have. Use pairs for binary keys. */
  expectedVersions?: Readonly<Record<string, Version>> | Iterable<readonly [Key, Version]>;
  /** The offset at which `partition` must end. This needs no key index. */
  expectedEnd?: bigint;
  /** Required with `expectedEnd`. Default: the partition of the keys. */
  partition?: number;
}

export interface Appended extends TopicPartition {
  /** The offset of the first record. The others follow without gaps. */
  readonly baseOffset: bigint;
  /** The offset of the last record, which is the new version of its key. */
  readonly lastOffset: bigint;
}

/** Returns a copy, so the caller may reuse its buffer. */
export function encodeKey(key: Key): Buffer {
  const bytes = toBytes(key);
  if (!bytes) throw new TypeError("expected a key, not null");
  return Buffer.from(bytes);
}

export function requireRecords(records: readonly NewRecord[]): readonly NewRecord[] {
  if (Array.isArray(records) && records.every((it) => it?.value !== undefined)) return records;
  throw new TypeError("expected an array of records, such as [{ key, value }]");
}

/** Uses the producer's encoder, which validates and copies each record. */
export function encodeRecords(records: readonly NewRecord[]): RecordMessage[] {
  const encoded = requireRecords(records).map((record) => {
    const { key = null, value, headers, timestampMs = Date.now(), ...rest } = record;
    rejectUnknown(rest);
    return encodeRecord(toBytes(key), toBytes(value), headers, timestampMs);
  });
  return fromBinary(RecordSetSchema, Buffer.concat(encoded)).records;
}

export function encodeConditions(
  versions: AppendOptions["expectedVersions"] = [],
): { key: Buffer; version?: bigint }[] {
  const pairs = Symbol.iterator in versions ? versions : Object.entries(versions);
  return Array.from(pairs, ([key, version]) => ({
    key: encodeKey(key),
    version: version === null ? undefined : requireOffset("a version other than null", version),
  }));
}
