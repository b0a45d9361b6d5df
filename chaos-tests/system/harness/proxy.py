"""A TCP proxy on loopback that slows requests down, and counts connections and bytes."""

import socket
import threading
import time
from contextlib import suppress


class Proxy:
    def __init__(self, port: int) -> None:
        self.target = ("127.0.0.1", port)
        # Seconds before the first bytes of each request, and the rate that all requests share.
        self.delay, self.request_bytes_per_second = 0.0, 0
        self.request_bytes = self.response_bytes = self.connections = self.peak_connections = 0
        self.lock, self.link_free_at = threading.Lock(), 0.0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            client = self.listener.accept()[0]
            threading.Thread(target=self.serve, args=(client,), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with self.lock:
            self.connections += 1
            self.peak_connections = max(self.peak_connections, self.connections)
        with suppress(OSError), client, socket.create_connection(self.target) as server:
            responded = threading.Event()
            back = (server, client, False, responded)
            threading.Thread(target=self.copy, args=back, daemon=True).start()
            self.copy(client, server, True, responded)
        with self.lock:
            self.connections -= 1

    def copy(
        self, source: socket.socket, to: socket.socket, is_request: bool, responded: threading.Event
    ) -> None:
        buffer = memoryview(bytearray(1 << 20))
        with suppress(OSError):
            to.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while count := source.recv_into(buffer, 16_384 if self.request_bytes_per_second else 0):
                if not is_request:
                    responded.set()
                elif responded.is_set():
                    responded.clear()
                    time.sleep(self.delay)
                if (seconds := self.count(count, is_request)) > 0:
                    time.sleep(seconds)
                to.sendall(buffer[:count])
        with suppress(OSError):
            to.shutdown(socket.SHUT_RDWR)

    def count(self, size: int, is_request: bool) -> float:
        """Returns the seconds until the link has carried these bytes."""
        with self.lock:
            if not is_request:
                self.response_bytes += size
                return 0
            self.request_bytes += size
            now, rate = time.monotonic(), self.request_bytes_per_second
            self.link_free_at = max(self.link_free_at, now) + (size / rate if rate else 0)
            return self.link_free_at - now
