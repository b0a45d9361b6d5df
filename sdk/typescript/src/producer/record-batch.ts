// Builds compressed batches in Kafka's v2 format. See docs/internals/formats.md.

import { promisify } from "node:util";
import zlib from "node:zlib";
import { fromBinary } from "@bufbuild/protobuf";
import { RecordSetSchema, type Record as RecordMessage } from "../generated/ottla/v1/types_pb.js";

export type Compression = "gzip" | "zstd";

const CODECS = {
  gzip: { id: 1, compress: zlib.gzip },
  zstd: { id: 4, compress: (zlib as { zstdCompress?: typeof zlib.gzip }).zstdCompress },
};

const MAGIC = 2;
const TRANSACTIONAL = 0x10;
const HEADER_BYTES = 61;
const LENGTH_AT = 8;
const CRC_AT = 17;
const MAX_VARINT_BYTES = 8;

const CRC32C_TABLE = Int32Array.from({ length: 256 }, (_, crc) => {
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  return crc;
});

function crc32c(bytes: Buffer): number {
  let crc = -1;
  for (let at = 0; at < bytes.length; at++)
    crc = CRC32C_TABLE[(crc ^ bytes[at]!) & 0xff]! ^ (crc >>> 8);
  return ~crc;
}

export function requireCompression(name: Compression): void {
  if (!Object.hasOwn(CODECS, name))
    throw new TypeError(`compression must be "gzip" or "zstd", not "${name}"`);
  if (!CODECS[name].compress) throw new TypeError(`${name} compression needs Node 22.15`);
}

/** Writes a zigzag varint. Doubling the whole value could exceed the precision of a number. */
function putVarint(target: Buffer, at: number, value: number): number {
  const magnitude = value < 0 ? -value - 1 : value;
  target[at] = (magnitude % 64) * 2 + Number(value < 0);
  for (let rest = Math.floor(magnitude / 64); rest; rest = Math.floor(rest / 128)) {
    target[at++]! |= 128;
    target[at] = rest % 128;
  }
  return at + 1;
}

function putBytes(target: Buffer, at: number, bytes: Uint8Array | undefined): number {
  at = putVarint(target, at, bytes?.length ?? -1);
  if (bytes) target.set(bytes, at);
  return at + (bytes?.length ?? 0);
}

function encodeRecords(records: RecordMessage[], contentBytes: number): Buffer {
  const fields = records.reduce((sum, it) => sum + 7 + 2 * it.headers.length, 0);
  const target = Buffer.allocUnsafe(contentBytes + fields * MAX_VARINT_BYTES);
  let end = 0;
  records.forEach(({ key, value, headers, timestampMs }, index) => {
    // The record follows its length, so it is written further on, and then moved.
    const start = end + MAX_VARINT_BYTES;
    let at = target.writeUInt8(0, start); // attributes
    at = putVarint(target, at, Number(timestampMs! - records[0]!.timestampMs!));
    at = putVarint(target, at, index);
    at = putBytes(target, putBytes(target, at, key), value);
    at = putVarint(target, at, headers.length);
    for (const it of headers) at = putBytes(target, putBytes(target, at, it.name), it.value);
    end = putVarint(target, end, at - start);
    end += target.copy(target, end, start, at);
  });
  return target.subarray(0, end);
}

/** Takes results of `encodeRecord`. The compression runs in Node's thread pool. */
export async function encodeBatch(
  encoded: Buffer[],
  compression: Compression,
  producer: { producerId: bigint; producerEpoch: number; baseSequence: number },
  isTransactional: boolean,
): Promise<Buffer> {
  const source = Buffer.concat(encoded);
  const { records } = fromBinary(RecordSetSchema, source);
  const times = records.map((it) => it.timestampMs!);
  const maxTime = times.reduce((max, it) => (it > max ? it : max));
  const { id, compress } = CODECS[compression];
  const body = await promisify(compress!)(encodeRecords(records, source.length));
  const batch = Buffer.concat([Buffer.alloc(HEADER_BYTES), body]);
  let at = batch.writeInt32BE(batch.length - LENGTH_AT - 4, LENGTH_AT);
  at = batch.writeInt32BE(-1, at); // leader epoch
  batch.writeInt8(MAGIC, at);
  at = batch.writeInt16BE(id | (isTransactional ? TRANSACTIONAL : 0), CRC_AT + 4);
  at = batch.writeInt32BE(records.length - 1, at); // last offset delta
  at = batch.writeBigInt64BE(times[0]!, at);
  at = batch.writeBigInt64BE(maxTime, at);
  at = batch.writeBigInt64BE(producer.producerId, at);
  at = batch.writeInt16BE(producer.producerEpoch, at);
  at = batch.writeInt32BE(producer.baseSequence, at);
  batch.writeInt32BE(records.length, at);
  batch.writeInt32BE(crc32c(batch.subarray(CRC_AT + 4)), CRC_AT);
  return batch;
}
