"""Sends a notification for each line of standard input."""

import argparse
import json
import sys
import uuid

import ottla

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("user")
parser.add_argument("--channels", nargs="+", default=["email"])
parser.add_argument("--kind", default="news")
parser.add_argument("--priority", type=int, default=0, help="0 to 9, the most urgent")
args = parser.parse_args()

with ottla.Client() as client, client.producer() as producer:
    for line in sys.stdin:
        notification = {
            "id": str(uuid.uuid4()),
            "user": args.user,
            "channels": args.channels,
            "text": line.strip(),
        }
        producer.send(
            "notifications",
            json.dumps(notification),
            key=args.user,
            priority=args.priority,
            headers={"ottla-routing-key": args.kind},
        )
