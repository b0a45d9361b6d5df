const SEED = 0x9747b28c;
const MULTIPLIER = 0x5bd1e995;

/** Kafka's murmur2, without the sign bit. */
function murmur2(key: Uint8Array): number {
  let state = SEED ^ key.length;
  let at = 0;
  for (; at + 4 <= key.length; at += 4) {
    const word = key[at]! | (key[at + 1]! << 8) | (key[at + 2]! << 16) | (key[at + 3]! << 24);
    const mixed = Math.imul(word, MULTIPLIER);
    state = Math.imul(state, MULTIPLIER) ^ Math.imul(mixed ^ (mixed >>> 24), MULTIPLIER);
  }
  if (at < key.length) {
    for (let shift = 0; at < key.length; shift += 8) state ^= key[at++]! << shift;
    state = Math.imul(state, MULTIPLIER);
  }
  state = Math.imul(state ^ (state >>> 13), MULTIPLIER);
  return (state ^ (state >>> 15)) & 0x7fffffff;
}

// `zlib.crc32` needs Node 20.15.
function crc32(key: Uint8Array): number {
  let state = -1;
  for (const byte of key) {
    state ^= byte;
    for (let bit = 0; bit < 8; bit++) state = (state >>> 1) ^ (state & 1 ? 0xedb88320 : 0);
  }
  return ~state >>> 0;
}

function fnv1a(key: Uint8Array): number {
  return Math.abs(key.reduce((state, byte) => Math.imul(state ^ byte, 0x01000193), 0x811c9dc5 | 0));
}

/** Returns the partition of a key. `partitioner` is the topic's option `key.partitioner`. */
export function partitionForKey(
  key: Uint8Array | string,
  partitions: number,
  partitioner = "murmur2",
): number {
  const hash = partitioner === "crc32" ? crc32 : partitioner === "fnv1a" ? fnv1a : murmur2;
  return hash(typeof key === "string" ? Buffer.from(key) : key) % partitions;
}
