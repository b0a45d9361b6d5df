"""A login on the Kafka port. Client libraries would hide its end by reconnecting."""

import socket
import ssl
import struct

from system.harness.ports import port_of
from system.harness.wait import TIMEOUT

from .site import Site

METADATA, SASL_HANDSHAKE, SASL_AUTHENTICATE = 3, 17, 36
NO_ERROR = bytes(2)


class Session:
    def __init__(self, site: Site, node: int, user: str) -> None:
        address = "127.0.0.1", port_of(site.cluster.nodes[node].kafka)
        tls = ssl.create_default_context(cafile=site.cluster.ca)
        plain = socket.create_connection(address, TIMEOUT)
        self.socket = site.stack.enter_context(tls.wrap_socket(plain, server_hostname="localhost"))
        self.reader = site.stack.enter_context(self.socket.makefile("rb"))
        login = f"\0{user}\0{site.password}".encode()
        assert self._call(SASL_HANDSHAKE, b"\0\5PLAIN").startswith(NO_ERROR)
        assert self._call(SASL_AUTHENTICATE, len(login).to_bytes(4) + login).startswith(NO_ERROR)

    def _call(self, key: int, body: bytes) -> bytes:
        """Sends version 1 of a request. The response is empty if the node closed the connection."""
        request = struct.pack(">hhih", key, 1, 0, 0) + body
        self.socket.sendall(len(request).to_bytes(4) + request)
        return self.reader.read(int.from_bytes(self.reader.read(4)))[4:]

    def is_open(self) -> bool:
        try:
            return bool(self._call(METADATA, bytes(4)))
        except (ConnectionError, ssl.SSLEOFError):
            return False
