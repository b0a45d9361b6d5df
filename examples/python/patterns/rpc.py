"""Request and reply. All clients share one reply topic, and each filters for its own replies.

ottla apply patterns/cluster.toml
python patterns/rpc.py serve
python patterns/rpc.py call hello world
"""

import sys
import time
import uuid

import ottla

REQUESTS, REPLIES = "shout", "shout-replies"
TIMEOUT_SECONDS = 60


def serve(client: ottla.Client, job: ottla.Job) -> None:
    if not (topic := job.header("reply-to")):
        raise ottla.Reject("the request has no header `reply-to`")
    headers = {"correlation-id": job.header("correlation-id")}
    client.send(topic.decode(), job.text().upper(), headers=headers)


def call(client: ottla.Client, replies: ottla.Worker, correlation_id: str, text: str) -> str:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    client.send(REQUESTS, text, headers={"reply-to": REPLIES, "correlation-id": correlation_id})
    while job := replies.take(deadline - time.monotonic()):
        job.accept()
        # An earlier request can be served twice, so its reply can arrive again.
        if job.header("correlation-id") == correlation_id.encode():
            return job.text()
    raise TimeoutError(f"no reply within {TIMEOUT_SECONDS} s")


with ottla.Client() as client:
    match sys.argv[1:]:
        case ["serve"]:
            client.worker(REQUESTS).run(lambda job: serve(client, job))
        case ["call", *texts] if texts:
            caller = uuid.uuid4().hex
            own = ottla.Filter(headers={"correlation-id": [{"prefix": caller}]})
            with client.worker(caller, temporary={REPLIES: [own]}) as replies:
                for number, text in enumerate(texts):
                    print(call(client, replies, f"{caller}-{number}", text), flush=True)
        case _:
            sys.exit(__doc__)
