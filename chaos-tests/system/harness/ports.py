"""Loopback ports."""

import atexit
import socket


def reserve_ports(count: int) -> list[int]:
    """Binds ports without listening, so that the kernel gives them to no other process while a
    server is down. The server can still bind them, because it also sets SO_REUSEADDR."""
    sockets = [socket.socket() for _ in range(count)]
    for one in sockets:
        one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        one.bind(("127.0.0.1", 0))
        atexit.register(one.close)
    return [one.getsockname()[1] for one in sockets]


def port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


def is_listening(port: int, host: str = "127.0.0.1") -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0
