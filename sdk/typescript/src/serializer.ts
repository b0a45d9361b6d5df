/** Converts between an application's values and those of records. */
export interface Serializer<T> {
  encode(value: T): Uint8Array | string;
  decode(bytes: Buffer): T;
}

/** Returns a serializer for JSON. `validate`, such as a Zod schema's `parse`, checks what it reads. */
export function json<T = unknown>(validate = (parsed: unknown) => parsed as T): Serializer<T> {
  return {
    encode: (value) => JSON.stringify(value),
    decode: (bytes) => validate(JSON.parse(bytes.toString())),
  };
}
