#!/usr/bin/env python3
"""Writes each `KEY:VALUE` line of standard input to a topic."""

import argparse
import sys

import ottla

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--bootstrap")
parser.add_argument("topic")
args = parser.parse_args()

with ottla.Client(args.bootstrap) as client, client.producer() as producer:
    for line in sys.stdin.buffer:
        key, separator, value = line.rstrip(b"\r\n").partition(b":")
        producer.send(args.topic, value if separator else key, key=key if separator else None)
