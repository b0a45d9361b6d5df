"""The default partitioners of Java, librdkafka and sarama."""

import struct
import zlib

_M = 0x5BD1E995
_MASK = 0xFFFFFFFF


def partition_for_key(key: bytes, partitions: int, partitioner: str = "murmur2") -> int:
    """Returns the partition of a key. `partitioner` is the topic's option `key.partitioner`."""
    if partitioner == "crc32":
        return zlib.crc32(key) % partitions
    if partitioner == "fnv1a":
        state = 0x811C9DC5
        for byte in key:
            state = (state ^ byte) * 0x01000193 & _MASK
        return min(state, 2**32 - state) % partitions
    length = len(key)
    state = 0x9747B28C ^ length
    for word in struct.unpack_from(f"<{length >> 2}I", key):
        word = word * _M & _MASK
        state = (state * _M ^ (word ^ word >> 24) * _M) & _MASK
    if length & 3:
        state = (state ^ int.from_bytes(key[length & ~3 :], "little")) * _M & _MASK
    state = (state ^ state >> 13) * _M & _MASK
    return ((state ^ state >> 15) & 0x7FFFFFFF) % partitions
