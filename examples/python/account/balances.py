"""Replays all events, follows new ones, and prints each new balance."""

import signal
from collections import Counter

import ottla

balances: Counter[str] = Counter()
with ottla.Client() as client, client.consumer("accounts") as consumer:
    signal.signal(signal.SIGINT, lambda *_: consumer.stop())
    for event in consumer:
        account = (event.key or b"").decode()
        balances[account] += event.json()["change"]
        print(f"{account}: {balances[account]}", flush=True)
