#!/usr/bin/env python3
"""Measures what a job of a work queue costs the nodes.

  cpu      one worker drains a backlog on three nodes, one job at a time, over gRPC and over REST
  memory   the growth of a node when its queue reads a million waiting jobs with distinct keys

Uses the binary that OTTLA names, or builds a release binary.
"""

import argparse
import json
import re
import signal
import statistics
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from harness.dev import DevCluster
from harness.tools import binary
from harness.wait import wait_until
from servers import cpu_seconds

CPU_JOBS, ROUNDS = 1_500, 5
MEMORY_JOBS, BATCH = 1_000_000, 10_000


class Rest(HTTPConnection):
    def call(self, method: str, path: str, **body: object) -> Any:
        self.request(method, f"/v1/{path}", json.dumps(body), {"Content-Type": "application/json"})
        response = self.getresponse()
        result = json.load(response)
        if response.status != 200:
            sys.exit(f"{method} {path}: {result['error']}")
        return result


@contextmanager
def cluster(nodes: int, **env: str) -> Iterator[DevCluster]:
    with (
        tempfile.TemporaryDirectory(prefix="ottla-jobs-") as folder,
        DevCluster(Path(folder), f"--nodes={nodes}", env=env, binary=binary(release=True)) as it,
    ):
        yield it


def drain(rest: Rest, is_combined: bool) -> None:
    settlements: list[object] = []
    for left in reversed(range(CPU_JOBS)):
        [job] = rest.call("POST", "queues/jobs/take", settlements=settlements)["jobs"]
        settlements = [{"receipt": job["receipt"], "verdict": "accept"}]
        if not is_combined or not left:
            rest.call("POST", "queues/jobs/settle", settlements=settlements)
            settlements = []


def cpu() -> None:
    with cluster(3) as nodes:
        Rest(nodes.nodes[1].rest).call("PUT", "queues/jobs")
        coordinator = nodes.cli.json("queue", "describe", "jobs")["coordinator"]
        near, far = (Rest(nodes.nodes[it].rest) for it in (coordinator, coordinator % 3 + 1))
        # The gRPC client connects to the coordinator, and asks for a job with each settlement.
        workers: dict[str, Callable[[], object]] = {
            "gRPC": partial(nodes.cli, "queue", "work", "jobs", f"--max={CPU_JOBS}", "--", "true"),
            "REST, one request, coordinator": partial(drain, near, True),
            "REST, one request, other node": partial(drain, far, True),
            "REST, two requests, coordinator": partial(drain, near, False),
            "REST, two requests, other node": partial(drain, far, False),
        }
        costs: dict[str, list[float]] = {name: [] for name in workers}
        for name, work in [*workers.items()] * ROUNDS:
            near.call("POST", "topics/jobs/records", records=[{"value": "x" * 1024}] * CPU_JOBS)
            before = cpu_seconds(nodes.pids)
            work()
            costs[name].append((cpu_seconds(nodes.pids) - before) * 1e6 / CPU_JOBS)
    for name, runs in costs.items():
        cost, grpc = statistics.median(runs), statistics.median(costs["gRPC"])
        print(f"{name:<34}{cost:>7,.0f} µs of node CPU per job, {cost / grpc:.2f}x")


def anonymous_bytes(pid: int) -> int:
    return int(re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024


def bytes_per_job(**options: object) -> float:
    # Free memory returns to the system immediately, so that the queue cannot reuse it unseen.
    with cluster(1, MIMALLOC_PURGE_DELAY="0") as nodes:
        rest = Rest(nodes.nodes[1].rest)
        rest.call("PUT", "topics/jobs", partitions=4)
        rest.call("PUT", "queues/jobs")
        for first in range(0, MEMORY_JOBS, BATCH):
            records = [
                {"key": str(it), "value": "x" * 100, "headers": {"ottla-priority": str(it % 10)}}
                for it in range(first, first + BATCH)
            ]
            rest.call("POST", "topics/jobs/records", records=records)
        before = anonymous_bytes(nodes.pids[0])
        # A queue is full only once it holds that many jobs in memory.
        rest.call("PUT", "queues/jobs", options={"max_length": MEMORY_JOBS, **options})
        wait_until("the jobs to be read", lambda: rest.call("GET", "queues/jobs")["full"])
        return (anonymous_bytes(nodes.pids[0]) - before) / MEMORY_JOBS


def memory() -> None:
    options: dict[str, object] = {}
    for name, value in [("priorities", True), ("ttl_ms", 86_400_000), ("ordered", True)]:
        options[name] = value
        print(f"{', '.join(options):<34}{bytes_per_job(**options):>7.0f} bytes per waiting job")


def main() -> None:
    parts = {part.__name__: part for part in (cpu, memory)}
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", choices=parts, help="run only this part")
    only = parser.parse_args().only
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    for name, part in parts.items():
        if only in (None, name):
            part()


if __name__ == "__main__":
    main()
