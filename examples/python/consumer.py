#!/usr/bin/env python3
"""Prints a topic's records until it is stopped. The members of a group share the partitions."""

import argparse
import asyncio
import signal

import ottla


async def main(args: argparse.Namespace) -> None:
    async with (
        ottla.AsyncClient(args.bootstrap) as client,
        client.consumer(args.topic, group=args.group) as consumer,
    ):
        for number in signal.SIGINT, signal.SIGTERM:
            asyncio.get_running_loop().add_signal_handler(number, consumer.stop)
        async for record in consumer:
            print(record.key, record.value, flush=True)


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--bootstrap")
parser.add_argument("--group")
parser.add_argument("topic")
asyncio.run(main(parser.parse_args()))
