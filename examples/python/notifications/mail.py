"""Delivers the jobs of the queue `email`."""

import time
from pathlib import Path

import ottla


def call_provider(idempotency_key: str, user: str, text: str) -> None:
    """Simulates an email provider, which ignores a request whose key it has seen."""
    time.sleep(0.02)
    if Path("outage").exists():
        raise ConnectionError("the provider is down")
    with open("sent.log", "a+") as log:
        log.seek(0)
        if idempotency_key not in log.read():
            print(idempotency_key, user, text, file=log)


def deliver(job: ottla.Job) -> None:
    mail = job.json()
    if not mail.get("text"):
        raise ottla.Reject("the notification has no text")
    print(f"attempt {job.deliveries}: {mail['text']}", flush=True)
    call_provider(mail["id"], mail["user"], mail["text"])
    print(f"sent: {mail['text']}", flush=True)


with ottla.Client() as client:
    client.worker("email").run(deliver)
