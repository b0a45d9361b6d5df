import type { Header } from "./generated/ottla/v1/types_pb.js";
import { withoutBigints } from "./json.js";
import type { Serializer } from "./serializer.js";
import { runInTrace } from "./tracing.js";

/** A key, a value or a header value. Strings are encoded as UTF-8. Null differs from empty. */
export type Data = Uint8Array | string | null;

/** Use pairs to repeat a name. */
export type Headers = Readonly<Record<string, Data>> | Iterable<readonly [string, Data]>;

export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

export interface Position extends TopicPartition {
  readonly offset: bigint;
}

export interface RecordFields {
  offset: bigint;
  timestampMs: bigint;
  key?: Uint8Array;
  value?: Uint8Array;
  headers: Header[];
}

function view(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** A record that was read. Its buffers share the memory of a response, so copy those you retain. */
export class ConsumedRecord implements Position {
  readonly offset: bigint;
  readonly timestampMs: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: readonly (readonly [string, Buffer | null])[];

  constructor(
    readonly topic: string,
    readonly partition: number,
    fields: RecordFields,
  ) {
    this.offset = fields.offset;
    this.timestampMs = Number(fields.timestampMs);
    this.key = fields.key ? view(fields.key) : null;
    this.value = fields.value ? view(fields.value) : null;
    this.headers = fields.headers.map((it) => [
      view(it.name).toString(),
      it.value ? view(it.value) : null,
    ]);
  }

  /** Returns the value of the last header with this name. */
  header(name: string): Buffer | null | undefined {
    return this.headers.findLast((it) => it[0] === name)?.[1];
  }

  /** Decodes the value as UTF-8. A null value is empty. */
  text(): string {
    return this.value?.toString() ?? "";
  }

  /** Parses the value as JSON. */
  json(): unknown {
    return JSON.parse(this.text());
  }

  /** Decodes the value, which must not be null. */
  decode<T>(serializer: Serializer<T>): T {
    if (this.value) return serializer.decode(this.value);
    throw new TypeError(`record ${this.offset} of ${this.topic}-${this.partition} has no value`);
  }

  /** Calls `work` in the OpenTelemetry context of the record's producer, if there is one. */
  withTraceContext<T>(work: () => T): T {
    return runInTrace(this, work);
  }

  toJSON(): unknown {
    return withoutBigints(this);
  }
}
