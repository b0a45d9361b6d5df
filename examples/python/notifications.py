#!/usr/bin/env python3
"""Sends notifications by email, SMS and webhook, from one topic with three filtered queues.

    OTTLA_PUSH_ALLOW=http://127.0.0.1:8080 ottla dev
    export WEBHOOK_SECRET=whsec_$(openssl rand -base64 32)
    ./notifications.py setup http://127.0.0.1:8080/
    ./notifications.py receive 8080 & ./notifications.py email & ./notifications.py sms &
    echo '{"user": "ada", "kind": "order.paid", "channels": ["email"], "text": "Thanks"}' |
        ./notifications.py send

Email and SMS go to the channels that a notification lists, the most urgent first. Each user gets
at most one SMS per interval. The cluster pushes all `order.*` notifications to the webhook.
"""

import argparse
import json
import os
import signal
import sys
import time
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer

from cluster import BOOTSTRAP, Cluster, OttlaError
from ottla.v1 import share_service_pb2 as shares
from ottla.v1 import topic_service_pb2 as topics
from ottla.v1.types_pb2 import RecordFilter
from rest import send
from standardwebhooks import Webhook, WebhookVerificationError
from worker import Worker

TOPIC = "notifications"

BINDINGS = {
    "email": RecordFilter(value=json.dumps({"channels": ["email"]})),
    "sms": RecordFilter(value=json.dumps({"channels": ["sms"]})),
    "webhook": RecordFilter(pattern="order.*"),
}

MAX_WEBHOOK_BYTES = 8 * 1024 * 1024


def setup(url: str) -> None:
    """Does the same as `ottla topic create` and `ottla queue bind`, `set` and `push`."""
    cluster = Cluster(BOOTSTRAP)

    def call(service: str, method: str, request: object) -> None:
        cluster.ask_any(
            lambda node, seconds: getattr(getattr(node, service), method)(request, timeout=seconds)
        )

    try:
        topic = topics.CreateTopicRequest(name=TOPIC, partitions=1, request_id=os.urandom(16))
        call("topics", "CreateTopic", topic)
    except OttlaError as error:
        if error.reason != "TOPIC_ALREADY_EXISTS":
            raise
    for queue, binding in BINDINGS.items():
        options = shares.ShareGroupOptions(priorities=True)
        call(
            "shares", "AlterShareGroup", shares.AlterShareGroupRequest(group=queue, options=options)
        )
        bind = shares.BindShareGroupRequest(group=queue, topic=TOPIC, add=[binding], replace=True)
        call("shares", "BindShareGroup", bind)
    push = shares.Push(url=url, secrets=[os.environ["WEBHOOK_SECRET"]])
    call("shares", "AlterPush", shares.AlterPushRequest(group="webhook", push=push))


def publish() -> None:
    """Writes each notification once, whatever the number of its channels."""
    records = []
    for notification in map(json.loads, sys.stdin):
        headers = {
            "ottla-routing-key": notification["kind"],
            "ottla-priority": str(notification.get("priority", 0)),
        }
        records.append({"key": notification["user"], "json": notification, "headers": headers})
    send(TOPIC, *records)


def report(event: str, **fields: object) -> None:
    """Stands in for the call to an email or SMS provider."""
    print(json.dumps({"event": event, **fields}), flush=True)


def deliver(channel: str, interval: float) -> None:
    # This limit is per process. Several workers would keep it in a shared store.
    blocked_until: dict[str, float] = {}
    with Worker(Cluster(BOOTSTRAP), group=channel) as worker:
        signal.signal(signal.SIGTERM, lambda *_: worker.stop())
        for job in worker.jobs():
            user, now = job.record.key.decode(errors="replace"), time.monotonic()
            blocked_until = {name: end for name, end in blocked_until.items() if end > now}
            # The binding guarantees a JSON object.
            text = json.loads(job.record.value).get("text")
            if not text:
                worker.reject(job, "the notification has no text")
            elif user in blocked_until:
                # Unlike sleeping, this does not delay other users. Unlike `release`, it does not
                # use up a delivery.
                report("postponed", text=text)
                worker.postpone(job, blocked_until[user] - now)
            else:
                report("sent", user=user, text=text, deliveries=job.deliveries, at=now)
                blocked_until[user] = now + interval
                worker.accept(job)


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
    commands.add_parser("setup", help="create the topic and the queues").add_argument("url")
    commands.add_parser("send", help="send the JSON lines of standard input")
    commands.add_parser("email", help="deliver emails")
    sms = commands.add_parser("sms", help="deliver text messages")
    sms.add_argument("--interval", type=float, default=10, help="seconds per user; default: 10")
    commands.add_parser("receive", help="receive webhooks").add_argument("port", type=int)
    args = parser.parse_args()
    if args.command in ("setup", "receive") and not os.environ.get("WEBHOOK_SECRET"):
        parser.error("set WEBHOOK_SECRET")
    match args.command:
        case "setup":
            setup(args.url)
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
