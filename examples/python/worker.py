#!/usr/bin/env python3
"""Takes the records of a topic as jobs, one by one, and prints them as JSON lines.

    ./worker.py --bootstrap localhost:7401 mails

Any number of workers may run. Each job goes to one of them, and to another one if that one dies
before it has accepted it.
"""

import argparse
import json
import queue
import random
from collections.abc import Iterator

import grpc
from cluster import BOOTSTRAP, HEADERS, Backoff, Cluster, error_of

from ottla.v1 import share_service_pb2 as shares

# Jobs that this worker has at the same time.
AT_ONCE = 10


class Worker:
    """A stream of jobs, to any node. Where one breaks, another goes on with the same leases."""

    def __init__(self, cluster: Cluster, topic: str, group: str) -> None:
        self.cluster, self.topic, self.group = cluster, topic, group
        self.requests: queue.Queue[shares.WorkRequest | None] = queue.Queue()
        # What was said of jobs, until it is answered.
        self.unanswered: dict[int, shares.Settlement] = {}
        self.next_id = 0

    def jobs(self) -> Iterator[shares.SharedJob]:
        """Jobs as they come. Each is to be accepted."""
        backoff = Backoff()
        while True:
            known = list({*self.cluster.addresses.values(), *self.cluster.bootstrap})
            random.shuffle(known)
            for address in known:
                try:
                    for job in self._stream(address):
                        backoff = Backoff()
                        yield job
                except grpc.RpcError as rpc_error:
                    error = error_of(rpc_error)
                    if not error.retriable and not error.indefinite:
                        raise error from None
            backoff.pause()

    def _stream(self, address: str) -> Iterator[shares.SharedJob]:
        self.requests = queue.Queue()
        start = shares.WorkStart(group=self.group, topics=[self.topic])
        again = list(self.unanswered.values())
        self.requests.put(
            shares.WorkRequest(start=start, add_credit=AT_ONCE, settlements=again)
        )
        node = self.cluster.node(address)
        for answer in node.shares.Work(iter(self.requests.get, None), metadata=HEADERS):
            for settled in answer.settled:
                self.unanswered.pop(settled.correlation_id, None)
            yield from answer.jobs

    def accept(self, job: shares.SharedJob) -> None:
        """The job is done. Makes room for another."""
        self.next_id += 1
        done = shares.Settlement(
            correlation_id=self.next_id,
            topic=job.topic,
            partition=job.partition,
            offset=job.record.offset,
            deliveries=job.deliveries,
            lease_id=job.lease_id,
            verdict=shares.VERDICT_ACCEPT,
        )
        self.unanswered[self.next_id] = done
        self.requests.put(shares.WorkRequest(settlements=[done], add_credit=1))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--bootstrap", default=BOOTSTRAP)
    parser.add_argument("--group", help="the topic's name, unless it is given")
    parser.add_argument("topic")
    args = parser.parse_args()
    worker = Worker(Cluster(args.bootstrap), args.topic, args.group or args.topic)
    for job in worker.jobs():
        value = job.record.value.decode(errors="replace")
        print(json.dumps({"value": value, "deliveries": job.deliveries}), flush=True)
        worker.accept(job)


if __name__ == "__main__":
    main()
