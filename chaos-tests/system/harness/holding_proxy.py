"""A Kafka proxy on loopback that delivers requests after their client has left the connection."""

import socket
import threading
from contextlib import suppress


def read_frame(source: socket.socket) -> bytes:
    """Returns a frame with its length, or nothing at the end of the stream."""
    with suppress(OSError):
        if length := source.recv(4, socket.MSG_WAITALL):
            return length + source.recv(int.from_bytes(length), socket.MSG_WAITALL)
    return b""


class Link:
    """One connection. Once it holds requests, the node does not see the client's close."""

    def __init__(self, client: socket.socket, node: socket.socket) -> None:
        self.client, self.node = client, node
        self.held: list[bytes] = []
        # Released for each response to a held request, or once the node has closed the connection.
        self.handled = threading.Semaphore(0)
        self.is_released = False

    def copy_responses(self) -> None:
        while frame := read_frame(self.node):
            if self.is_released:
                self.handled.release()
            with suppress(OSError):
                self.client.sendall(frame)
        self.handled.release(len(self.held) + 1)
        with suppress(OSError):
            self.client.shutdown(socket.SHUT_RDWR)


class HoldingProxy:
    def __init__(self, port: int) -> None:
        self.target = ("127.0.0.1", port)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.api_keys: tuple[int, ...] = ()
        self.holding: Link | None = None
        self.trigger: int | None = None
        threading.Thread(target=self.accept, daemon=True).start()

    def hold(self, *api_keys: int) -> None:
        """Holds the next request of these APIs, and all requests behind it on its connection."""
        self.api_keys = api_keys

    def release_before(self, api_key: int) -> None:
        """Releases the held requests just before the next request of this API."""
        self.trigger = api_key

    def held_api_keys(self) -> list[int]:
        return [int.from_bytes(it[4:6]) for it in self.holding.held] if self.holding else []

    def release(self) -> None:
        """Delivers the held requests, and waits until the node has handled them."""
        link = self.holding
        assert link, "no request was held"
        link.is_released = True
        link.node.sendall(b"".join(link.held))
        for _ in link.held:
            assert link.handled.acquire(timeout=60)

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self) -> None:
        with suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                threading.Thread(target=self.serve, args=(client,), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(self.target) as node:
            link = Link(client, node)
            responses = threading.Thread(target=link.copy_responses, daemon=True)
            responses.start()
            while frame := read_frame(client):
                api_key = int.from_bytes(frame[4:6])
                if api_key == self.trigger:
                    self.trigger = None
                    self.release()
                if api_key in self.api_keys:
                    self.api_keys, self.holding = (), link
                if self.holding is link:
                    link.held.append(frame)
                else:
                    node.sendall(frame)
            if not link.held:
                node.shutdown(socket.SHUT_RDWR)
            responses.join()
