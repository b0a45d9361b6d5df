"""A reverse proxy that serves a node's HTTP port under a path prefix."""

from __future__ import annotations

import contextlib
import http.client
import http.server
from collections.abc import Iterator

from system.harness.http import HttpServer

HOP_BY_HOP = {"connection", "content-length", "transfer-encoding"}


@contextlib.contextmanager
def prefixed(upstream: str, prefix: str) -> Iterator[str]:
    """Yields the proxy's URL, including the prefix. Paths outside the prefix return 404."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def forward(self) -> None:
            if not self.path.startswith(f"{prefix}/"):
                self.send_error(404)
                return
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            with contextlib.closing(http.client.HTTPConnection(upstream)) as connection:
                path = self.path.removeprefix(prefix)
                connection.request(self.command, path, body, dict(self.headers))
                response = connection.getresponse()
                content = response.read()
            # The browser cancels requests when it leaves a page.
            with contextlib.suppress(ConnectionError):
                self.send_response(response.status)
                for name, value in response.getheaders():
                    if name.lower() not in HOP_BY_HOP:
                        self.send_header(name, value)
                self.end_headers()
                self.wfile.write(content)

        do_GET = do_POST = forward

        def log_message(self, *_: object) -> None:
            pass

    with HttpServer(Handler) as server:
        yield server.url + prefix
