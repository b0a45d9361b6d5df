"""Fetches and produces whole batches over Kafka's protocol, without decoding records.

A client library spends more CPU time per record than a broker does, and would be the bottleneck.
"""

import socket
import struct
from collections.abc import Iterable, Iterator
from contextlib import closing

PRODUCE, FETCH = (0, 3), (1, 4)  # API key and version
TIMEOUT_SECONDS = 60
FETCH_WAIT_MS = 500

# For each partition.
FETCH_BYTES = 4 << 20
PRODUCE_BYTES_IN_FLIGHT = 2 << 20

# Base offset, length, leader epoch, magic, CRC, attributes, last offset delta.
BATCH_HEADER = struct.Struct(">qiibIhi")
LENGTH_END, EPOCH_END = 12, 16


class Connection:
    def __init__(self, address: tuple[str, int]) -> None:
        self.socket = socket.create_connection(address, TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.buffer = memoryview(bytearray(2 * FETCH_BYTES))

    def close(self) -> None:
        self.socket.close()

    def receive(self) -> memoryview:
        """Returns a response without its header. It is valid until the next call."""
        return self.read(int.from_bytes(self.read(4), "big"))[4:]

    def read(self, length: int) -> memoryview:
        received = 0
        while received < length:
            if not (count := self.socket.recv_into(self.buffer[received:length])):
                raise ConnectionError("the broker closed the connection")
            received += count
        return self.buffer[:length]


def frame(api: tuple[int, int], body: bytes) -> bytes:
    header = struct.pack(">hhih", *api, 0, -1)
    return struct.pack(">i", len(header) + len(body)) + header + body


class Partition:
    """A partition at its leader."""

    def __init__(self, leader: tuple[str, int], topic: str, index: int) -> None:
        self.leader, self.name = leader, f"{topic}-{index}"
        # A list of one topic with one partition starts alike in all requests and responses.
        self.key = struct.pack(f">ih{len(topic)}sii", 1, len(topic), topic.encode(), 1, index)

    def check(self, response: memoryview) -> memoryview:
        """Returns what follows the partition's error code."""
        (error,) = struct.unpack_from(">h", response, len(self.key))
        if error:
            raise RuntimeError(f"{self.name}: Kafka error code {error}")
        return response[len(self.key) + 2 :]

    def batches(self) -> Iterator[memoryview]:
        """Reads the whole partition. Each batch is valid until the next one is taken."""
        offset, end = 0, 1
        with closing(Connection(self.leader)) as connection:
            while offset < end:
                limits = struct.pack(">iiiib", -1, FETCH_WAIT_MS, 1, FETCH_BYTES, 0)
                position = struct.pack(">qi", offset, FETCH_BYTES)
                connection.socket.sendall(frame(FETCH, limits + self.key + position))
                # The response starts with the throttle time.
                partition = self.check(connection.receive()[4:])
                end, _stable_end, _aborted, length = struct.unpack_from(">qqii", partition)
                rest = partition[24 : 24 + length]
                while len(rest) >= BATCH_HEADER.size:
                    base, length, *_, last_delta = BATCH_HEADER.unpack_from(rest)
                    if LENGTH_END + length > len(rest):
                        break
                    yield rest[: LENGTH_END + length]
                    offset, rest = base + last_delta + 1, rest[LENGTH_END + length :]

    def request(self, batch: memoryview) -> bytes:
        """Encodes a Produce request with acks=all for a batch that has no producer id."""
        unassigned = struct.pack(">qii", 0, len(batch) - LENGTH_END, -1)
        options = struct.pack(">hhi", -1, -1, TIMEOUT_SECONDS * 1000)
        records = struct.pack(">i", len(batch)) + unassigned + batch[EPOCH_END:]
        return frame(PRODUCE, options + self.key + records)

    def produce(self, requests: Iterable[bytes]) -> None:
        """Sends requests without waiting for each response, and returns once all have succeeded."""
        in_flight: list[int] = []
        with closing(Connection(self.leader)) as connection:
            for request in requests:
                while sum(in_flight) > PRODUCE_BYTES_IN_FLIGHT:
                    self.check(connection.receive())
                    in_flight.pop(0)
                connection.socket.sendall(request)
                in_flight.append(len(request))
            for _ in in_flight:
                self.check(connection.receive())
