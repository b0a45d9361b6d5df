"""Request and reply. All clients share one reply topic, and each filters for its own replies.

ottla topic create shout
ottla topic create shout-replies
python patterns/rpc.py serve
python patterns/rpc.py call hello world
"""

import json
import sys
import time
import uuid

from cluster import BOOTSTRAP, Cluster
from ottla.v1.types_pb2 import RecordFilter
from rest import send
from worker import Worker

REQUESTS, REPLIES = "shout", "shout-replies"
TIMEOUT_SECONDS = 60


def serve() -> None:
    with Worker(Cluster(BOOTSTRAP), REQUESTS) as worker:
        for job in worker.jobs():
            headers = {header.name: header.value for header in job.record.headers}
            try:
                topic = headers[b"reply-to"].decode()
                reply_headers = {"correlation-id": headers[b"correlation-id"].decode()}
                send(topic, {"value": job.record.value.decode().upper(), "headers": reply_headers})
            except (KeyError, UnicodeDecodeError) as error:
                worker.reject(job, f"malformed request: {error!r}")
            except OSError as error:
                worker.release(job, str(error))
            else:
                worker.accept(job)


def call(replies: Worker, correlation_id: str, text: str) -> str:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    headers = {"reply-to": REPLIES, "correlation-id": correlation_id}
    send(REQUESTS, {"value": text, "headers": headers})
    while job := replies.take(deadline - time.monotonic()):
        replies.accept(job)
        # An earlier request can be served twice, so its reply can arrive again.
        found = {header.name: header.value for header in job.record.headers}
        if found[b"correlation-id"] == correlation_id.encode():
            return str(job.record.value, "utf-8")
    raise TimeoutError(f"no reply within {TIMEOUT_SECONDS} s")


match sys.argv[1:]:
    case ["serve"]:
        serve()
    case ["call", *texts] if texts:
        client = uuid.uuid4().hex
        own = RecordFilter(headers=json.dumps({"correlation-id": [{"prefix": client}]}))
        with Worker.temporary(Cluster(BOOTSTRAP), REPLIES, own) as replies:
            for number, text in enumerate(texts):
                print(call(replies, f"{client}-{number}", text), flush=True)
    case _:
        sys.exit(__doc__)
