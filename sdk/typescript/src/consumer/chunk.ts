import { fromBinary } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { HeaderSchema } from "../generated/ottla/v1/types_pb.js";
import { ConsumedRecord, type RecordFields } from "../record.js";
import type { Cursor } from "./cursor.js";

// Each tag is the field number times 8, plus the wire type.
const FETCH_RESPONSE = {
  highWatermark: 0x10,
  leaderEpoch: 0x20,
  nextOffset: 0x28,
  records: 0x32,
  throttleMs: 0x40,
  lastStableOffset: 0x48,
};
const RECORD_SET = { records: 0x0a };
const RECORD = {
  offset: 0x08,
  timestampMs: 0x10,
  leaderEpoch: 0x18,
  key: 0x22,
  value: 0x2a,
  headers: 0x32,
};

/** A `FetchResponse` that is decoded on demand, so that its memory is its encoded size. */
export class Chunk {
  readonly size: number;
  readonly nextOffset: bigint = 0n;
  /** The offset up to which the partition can be read. */
  readonly endOffset: bigint;
  readonly throttleMs: number = 0;
  readonly leaderEpoch: number = 0;
  readonly #records: BinaryReader;
  #lastPosition = 0;

  constructor(
    readonly cursor: Cursor,
    response: Buffer,
  ) {
    const reader = new BinaryReader(response);
    let records: Uint8Array = Buffer.alloc(0);
    let highWatermark = 0n;
    let lastStableOffset: bigint | undefined;
    while (reader.pos < reader.len) {
      const tag = reader.uint32();
      if (tag === FETCH_RESPONSE.nextOffset) this.nextOffset = BigInt(reader.uint64());
      else if (tag === FETCH_RESPONSE.highWatermark) highWatermark = BigInt(reader.uint64());
      else if (tag === FETCH_RESPONSE.lastStableOffset) lastStableOffset = BigInt(reader.uint64());
      else if (tag === FETCH_RESPONSE.records) records = reader.bytes();
      else if (tag === FETCH_RESPONSE.leaderEpoch) this.leaderEpoch = reader.uint32();
      else if (tag === FETCH_RESPONSE.throttleMs) this.throttleMs = reader.uint32();
      else reader.skip(tag & 7);
    }
    this.endOffset = lastStableOffset ?? highWatermark;
    this.size = response.length;
    this.#records = new BinaryReader(records);
  }

  get isEmpty(): boolean {
    return this.#records.pos >= this.#records.len;
  }

  next(): ConsumedRecord | undefined {
    this.#lastPosition = this.#records.pos;
    while (!this.isEmpty) {
      const tag = this.#records.uint32();
      if (tag === RECORD_SET.records) return this.#decodeRecord();
      this.#records.skip(tag & 7);
    }
    return undefined;
  }

  /** Undoes the last `next`. */
  unread(): void {
    this.#records.pos = this.#lastPosition;
  }

  #decodeRecord(): ConsumedRecord {
    const reader = this.#records;
    const end = reader.uint32() + reader.pos;
    const fields: RecordFields = {
      offset: 0n,
      timestampMs: 0n,
      key: undefined,
      value: undefined,
      headers: [],
    };
    while (reader.pos < end) {
      const tag = reader.uint32();
      if (tag === RECORD.offset) fields.offset = BigInt(reader.uint64());
      else if (tag === RECORD.timestampMs) fields.timestampMs = BigInt(reader.int64());
      else if (tag === RECORD.leaderEpoch) reader.uint32();
      else if (tag === RECORD.key) fields.key = reader.bytes();
      else if (tag === RECORD.value) fields.value = reader.bytes();
      else if (tag === RECORD.headers)
        fields.headers.push(fromBinary(HeaderSchema, reader.bytes()));
      else reader.skip(tag & 7);
    }
    const { topic, partition } = this.cursor.partition;
    return new ConsumedRecord(topic, partition, fields);
  }
}
