#!/usr/bin/env python3
"""Moves an amount between two accounts in a transaction: readers see both records, or neither."""

import argparse

import ottla

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--bootstrap")
for name in "topic", "payer", "payee":
    parser.add_argument(name)
parser.add_argument("amount", type=int)
args = parser.parse_args()

with ottla.Client(args.bootstrap) as client:
    producer = client.producer(transactional_id="transfers")
    with producer.transaction():
        producer.send(args.topic, str(-args.amount), key=args.payer)
        producer.send(args.topic, str(args.amount), key=args.payee)
