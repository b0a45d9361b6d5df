// Each gRPC message follows a compression flag and a 32-bit length.

const PREFIX_BYTES = 5;
const MAX_MESSAGE_BYTES = 100 * 1024 * 1024;

export function prefixOf(message: Buffer): Buffer {
  const prefix = Buffer.allocUnsafe(PREFIX_BYTES);
  prefix.writeUInt32BE(message.length, prefix.writeUInt8(0));
  return prefix;
}

/** Reassembles the messages of a response. */
export class MessageDecoder {
  readonly #prefix = Buffer.alloc(PREFIX_BYTES);
  #target = this.#prefix;
  #filled = 0;

  *push(data: Buffer): Generator<Buffer> {
    for (let at = 0; ; ) {
      const target = this.#target;
      const copied = data.copy(target, this.#filled, at);
      at += copied;
      this.#filled += copied;
      if (this.#filled < target.length) return;
      this.#filled = 0;
      if (target === this.#prefix) {
        const size = target.readUInt32BE(1);
        if (target[0]) throw new Error("the response is compressed");
        if (size > MAX_MESSAGE_BYTES) throw new Error(`a response of ${size} bytes is too large`);
        // A slice of Node's pool would retain more memory than the consumer accounts for.
        this.#target = Buffer.allocUnsafeSlow(size);
      } else {
        this.#target = this.#prefix;
        yield target;
      }
    }
  }
}
