"""Receives the `order.*` notifications that the cluster pushes, and verifies their signatures."""

import argparse
import json
import os
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer

from standardwebhooks import Webhook, WebhookVerificationError

MAX_WEBHOOK_BYTES = 8 * 1024 * 1024


def report(event: str, **fields: object) -> None:
    print(json.dumps({"event": event, **fields}), flush=True)


class Receiver(BaseHTTPRequestHandler):
    timeout = 10

    def do_POST(self) -> None:
        self.send_response(self.receive())
        self.send_header("Content-Length", "0")
        self.end_headers()

    def receive(self) -> HTTPStatus:
        """The cluster retries the job unless the status is 2xx."""
        length = self.headers.get("Content-Length", "")
        if not length.isdecimal() or int(length) > MAX_WEBHOOK_BYTES:
            return HTTPStatus.BAD_REQUEST
        body = self.rfile.read(int(length))
        try:
            message = Webhook(os.environ["WEBHOOK_SECRET"]).verify(body, dict(self.headers))
        except WebhookVerificationError as error:
            report("unverified", reason=str(error))
            return HTTPStatus.UNAUTHORIZED
        # A retry has the same id, so a receiver can use it to skip duplicates.
        notification = json.loads(message["data"]["value"])
        report("received", id=self.headers["webhook-id"], text=notification.get("text"))
        return HTTPStatus.OK

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """`report` replaces the access log."""


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("port", type=int)
args = parser.parse_args()
if not os.environ.get("WEBHOOK_SECRET"):
    parser.error("set WEBHOOK_SECRET")

with HTTPServer(("127.0.0.1", args.port), Receiver) as server:
    report("listening", port=server.server_port)
    server.serve_forever()
