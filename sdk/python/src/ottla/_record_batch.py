"""Compressed record batches in Kafka's v2 format. See docs/internals/formats.md."""

import struct
from typing import Any, Literal, get_args

from ._delivery import PendingRecord
from .v1.log_service_pb2 import ProducerPlace

# In the order of their numbers, from 1.
Compression = Literal["gzip", "snappy", "lz4", "zstd"]

TRANSACTIONAL = 0x10


def _varint(value: int) -> bytes:
    value, encoded = value << 1 ^ value >> 63, bytearray()
    while value > 0x7F:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def _sized(data: bytes | None) -> bytes:
    return _varint(-1) if data is None else _varint(len(data)) + data


def _record(record: PendingRecord, offset_delta: int, base_timestamp: int) -> bytes:
    headers = record.headers or ()
    parts = [b"\0", _varint(record.timestamp_ms - base_timestamp), _varint(offset_delta)]
    parts += [_sized(record.key), _sized(record.value), _varint(len(headers))]
    parts += [_sized(it["name"]) + _sized(it["value"]) for it in headers]
    return _sized(b"".join(parts))


class BatchEncoder:
    def __init__(self, compression: Compression, is_transactional: bool) -> None:
        if compression not in (names := get_args(Compression)):
            raise ValueError(f"compression must be one of {names}, not {compression!r}")
        try:
            import cramjam
            import google_crc32c
        except ImportError as error:
            raise ImportError("compression needs the extra `ottla[compression]`") from error
        self._codec: Any = getattr(cramjam, compression)
        self._name, self._crc = compression, google_crc32c.value
        self._attributes = names.index(compression) + 1 | TRANSACTIONAL * is_transactional

    def _compress(self, data: bytes) -> bytes:
        if self._name == "snappy":
            return bytes(self._codec.compress_raw(data))
        if self._name == "lz4":
            # Kafka's Java client rejects linked blocks.
            stream = self._codec.Compressor(block_linked=False, content_checksum=False)
            stream.compress(data)
            return bytes(stream.finish())
        return bytes(self._codec.compress(data))

    def encode(self, records: list[PendingRecord], producer: ProducerPlace) -> bytes:
        first, latest = records[0].timestamp_ms, max(it.timestamp_ms for it in records)
        body = struct.pack(">hiqq", self._attributes, len(records) - 1, first, latest)
        body += struct.pack(
            ">qhii",
            producer.producer_id,
            producer.producer_epoch,
            producer.base_sequence,
            len(records),
        )
        body += self._compress(b"".join(_record(it, at, first) for at, it in enumerate(records)))
        # The leader epoch, the format's version and the checksum count towards the length.
        header = struct.pack(">ibI", -1, 2, self._crc(body))
        return struct.pack(">qi", 0, len(header) + len(body)) + header + body
