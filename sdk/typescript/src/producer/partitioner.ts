const SEED = 0x9747b28c;
const MULTIPLIER = 0x5bd1e995;

/** Kafka's murmur2, without the sign bit. */
export function hashKey(key: Uint8Array): number {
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

/** Returns the partition of a key, as Kafka's Java client and all Ottla clients do. */
export function partitionForKey(key: Uint8Array | string, partitions: number): number {
  return hashKey(typeof key === "string" ? Buffer.from(key) : key) % partitions;
}
