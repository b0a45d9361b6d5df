"""Deposits into an account or withdraws from it. The balance never becomes negative."""

import argparse
import json
import sys

import ottla

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("account")
parser.add_argument("command", choices=["deposit", "withdraw"])
parser.add_argument("amount", type=int)
parser.add_argument("--times", type=int, default=1)
args = parser.parse_args()
if args.amount <= 0:
    parser.error("the amount must be positive")


class InsufficientFunds(Exception):
    pass


def apply(balance: int, event: ottla.Record) -> int:
    return balance + int(event.json()["change"])


def decide(balance: int) -> list[ottla.ProducerRecord]:
    """Runs again after a conflict, so it must have no side effects."""
    if args.command == "deposit":
        event = {"type": "deposited", "change": args.amount}
    elif args.amount <= balance:
        event = {"type": "withdrawn", "change": -args.amount}
    else:
        raise InsufficientFunds(f"the balance is {balance}")
    return [ottla.ProducerRecord(json.dumps(event))]


with ottla.Client() as client:
    accounts = client.keys("accounts")
    try:
        for _ in range(args.times):
            accounts.update_from_history(args.account, 0, apply, decide)
            print("confirmed", flush=True)
    except InsufficientFunds as error:
        sys.exit(f"rejected: {error}")
