"""The partitioner of Kafka's Java client, which all Ottla clients use."""

import struct

_M = 0x5BD1E995
_MASK = 0xFFFFFFFF


def partition_for_key(key: bytes, partitions: int) -> int:
    """Returns the partition of a key, by its murmur2 hash."""
    length = len(key)
    state = 0x9747B28C ^ length
    for word in struct.unpack_from(f"<{length >> 2}I", key):
        word = word * _M & _MASK
        state = (state * _M ^ (word ^ word >> 24) * _M) & _MASK
    if length & 3:
        state = (state ^ int.from_bytes(key[length & ~3 :], "little")) * _M & _MASK
    state = (state ^ state >> 13) * _M & _MASK
    return ((state ^ state >> 15) & 0x7FFFFFFF) % partitions
