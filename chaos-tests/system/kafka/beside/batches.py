"""Record batches: written as clients write them, and read as far as answers are compared."""

import gzip
import struct
from dataclasses import dataclass
from typing import Any

HEADER = struct.Struct(">qiibIhiqqqhii")
AFTER_LENGTH, AFTER_CRC = 12, 21

GZIP = 1


def crc_table() -> list[int]:
    table = []
    for value in range(256):
        for _ in range(8):
            value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
        table.append(value)
    return table


TABLE = crc_table()


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc = TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def varint(value: int) -> bytes:
    value = value << 1 ^ value >> 63
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*out, value])


@dataclass
class Batch:
    """What a producer sends. `count` and `last` say something wrong if they are given."""

    values: list[bytes]
    timestamp: int = 1_000
    producer: tuple[int, int, int] = (-1, -1, -1)
    key: bytes | None = None
    attributes: int = 0
    magic: int = 2
    base_offset: int = 0
    count: int | None = None
    last: int | None = None
    max_timestamp: int | None = None
    offset_step: int = 1

    def encode(self, compress: bool = True) -> bytes:
        """In gzip, if its attributes say so: all other compression needs more than Python."""
        records = b""
        for index, value in enumerate(self.values):
            key = varint(-1) if self.key is None else varint(len(self.key)) + self.key
            # Each record is a second younger than the one before it.
            place = b"\0" + varint(index * 1_000) + varint(index * self.offset_step)
            body = place + key + varint(len(value)) + value + varint(0)
            records += varint(len(body)) + body
        if compress and self.attributes & 7 == GZIP:
            records = gzip.compress(records, mtime=0)
        count = len(self.values) if self.count is None else self.count
        last = len(self.values) - 1 if self.last is None else self.last
        youngest = self.timestamp + 1_000 * max(0, len(self.values) - 1)
        times = struct.pack(">qq", self.timestamp, self.max_timestamp or youngest)
        producer = struct.pack(">qhi", *self.producer)
        after_crc = struct.pack(">hi", self.attributes, last) + times + producer
        after_crc += struct.pack(">i", count) + records
        checked = struct.pack(">ibI", -1, self.magic, crc32c(after_crc)) + after_crc
        return struct.pack(">qi", self.base_offset, len(checked)) + checked


def damaged(batch: bytes) -> bytes:
    """With a wrong last byte."""
    return batch[:-1] + bytes([batch[-1] ^ 1])


def seen(data: bytes) -> list[dict[str, Any]]:
    """Stored batches as they are compared. Clients ignore a last one that is cut off."""
    found = []
    while len(data) >= HEADER.size:
        header = HEADER.unpack_from(data)
        end = AFTER_LENGTH + header[1]
        names = "base_offset _ epoch magic _ attributes last first_time max_time"
        names += " producer producer_epoch sequence count"
        batch = dict(zip(names.split(), header, strict=True))
        del batch["_"]
        batch["records"] = data[HEADER.size : end]
        if end > len(data):
            break
        if crc32c(data[AFTER_CRC:end]) != header[4]:
            batch["damaged"] = True
        found.append(batch)
        data = data[end:]
    return found
