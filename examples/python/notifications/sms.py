"""Delivers the jobs of the queue `sms`. Each user gets at most one message per interval."""

import argparse
import json
import time

import ottla

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--interval", type=float, default=10, help="seconds; default: 10")
args = parser.parse_args()

# This limit is per process. Several workers would keep it in a shared store.
blocked_until: dict[str, float] = {}


def report(event: str, **fields: object) -> None:
    """Stands in for the call to an SMS provider."""
    print(json.dumps({"event": event, **fields}), flush=True)


def deliver(job: ottla.Job) -> None:
    global blocked_until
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
    blocked_until[user] = now + args.interval


with ottla.Client() as client:
    client.worker("sms").run(deliver)
