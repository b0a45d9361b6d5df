#!/usr/bin/env python3
"""Sends notifications by email, SMS and webhook, from one topic with three filtered queues.

    OTTLA_PUSH_ALLOW=http://127.0.0.1:8080 ottla dev
    export WEBHOOK_SECRET=whsec_$(openssl rand -base64 32)
    echo "$WEBHOOK_SECRET" > webhook.secret
    ottla apply notifications.toml
    ./notifications.py receive 8080 & ./notifications.py email & ./notifications.py sms &
    echo '{"user": "ada", "kind": "order.paid", "channels": ["email"], "text": "Thanks"}' |
        ./notifications.py send

Email and SMS go to the channels that a notification lists, the most urgent first. Each user gets
at most one SMS per interval. The cluster pushes all `order.*` notifications to the webhook.
"""

import argparse
import json
import os
import sys
import time
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer

import ottla
from standardwebhooks import Webhook, WebhookVerificationError

TOPIC = "notifications"

MAX_WEBHOOK_BYTES = 8 * 1024 * 1024


def publish() -> None:
    """Writes each notification once, whatever the number of its channels."""
    with ottla.Client() as client, client.producer() as producer:
        for notification in map(json.loads, sys.stdin):
            headers = {
                "ottla-routing-key": notification["kind"],
                "ottla-priority": str(notification.get("priority", 0)),
            }
            producer.send(
                TOPIC, json.dumps(notification), key=notification["user"], headers=headers
            )


def report(event: str, **fields: object) -> None:
    """Stands in for the call to an email or SMS provider."""
    print(json.dumps({"event": event, **fields}), flush=True)


def deliver(channel: str, interval: float) -> None:
    # This limit is per process. Several workers would keep it in a shared store.
    blocked_until: dict[str, float] = {}

    def handle(job: ottla.Job) -> None:
        nonlocal blocked_until
        user, now = (job.key or b"").decode(errors="replace"), time.monotonic()
        blocked_until = {name: end for name, end in blocked_until.items() if end > now}
        # The binding guarantees a JSON object.
        if not (text := job.json().get("text")):
            raise ottla.Reject("the notification has no text")
        if user in blocked_until:
            # Unlike sleeping, this does not delay other users.
            report("postponed", text=text)
            raise ottla.Postpone(blocked_until[user] - now)
        report("sent", user=user, text=text, deliveries=job.deliveries, at=now)
        blocked_until[user] = now + interval

    with ottla.Client() as client:
        client.worker(channel).run(handle)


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


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("send", help="send the JSON lines of standard input")
    commands.add_parser("email", help="deliver emails")
    sms = commands.add_parser("sms", help="deliver text messages")
    sms.add_argument("--interval", type=float, default=10, help="seconds per user; default: 10")
    commands.add_parser("receive", help="receive webhooks").add_argument("port", type=int)
    args = parser.parse_args()
    if args.command == "receive" and not os.environ.get("WEBHOOK_SECRET"):
        parser.error("set WEBHOOK_SECRET")
    match args.command:
        case "send":
            publish()
        case "email":
            deliver("email", interval=0)
        case "sms":
            deliver("sms", args.interval)
        case "receive":
            with HTTPServer(("127.0.0.1", args.port), Receiver) as server:
                report("listening", port=server.server_port)
                server.serve_forever()


if __name__ == "__main__":
    main()
