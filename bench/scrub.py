#!/usr/bin/env python3
"""Measures what scrubbing costs live writes, and how much the repair of one bad batch copies.

Uses three nodes of the binary that OTTLA names, or of a new release build.
"""

import argparse
import re
import signal
import statistics
import sys
import tempfile
from pathlib import Path

from harness.tools import binary
from harness.wait import wait_until
from tiering import RECORD_BYTES, Cluster, cluster, read_rate

DEFAULT_RATE, SEGMENT_BYTES = 4 << 20, 32 << 20
ROUND_SECONDS = 4


def integrity(nodes: Cluster, field: str) -> int:
    return sum(node[field] for node in nodes.ottla("cluster", "health")["integrity"])


def live_writes(nodes: Cluster, rounds: int) -> None:
    def p99(rate: int) -> float:
        nodes.ottla("cluster", "config", f"--set=scrub_bytes_per_second={rate}")
        before = integrity(nodes, "scrubbed_bytes")
        report = nodes.produce("live", ROUND_SECONDS, 500)
        if integrity(nodes, "scrubbed_bytes") - before < 0.8 * 3 * rate * ROUND_SECONDS:
            sys.exit("the scrubbers did not keep their rate")
        return float(report["measured"]["latency_ms"]["p99"])

    # The second run without scrubbing shows how much of a difference is noise.
    results = [(p99(DEFAULT_RATE), p99(0), p99(0)) for _ in range(rounds)]
    print(f"Live writes: p99 {statistics.median(it[1] for it in results):.1f} ms alone")
    for name, column in ("while all nodes scrub (goal: at most +10%)", 0), ("alone again", 2):
        low, median, high = statistics.quantiles(it[column] / it[1] - 1 for it in results)
        print(f"  {name}: {median:+.0%}; half of the rounds are within {low:+.0%} to {high:+.0%}")


def repair(nodes: Cluster, folder: Path) -> None:
    leader = nodes.ottla("topic", "describe", "history")["partitions"][0]["leader"]
    node = folder / f"dev/node-{leader}"
    segment = max(node.glob(f"data/partitions/*/{0:020}.log"), key=lambda it: it.stat().st_size)
    data = bytearray(segment.read_bytes())
    data[len(data) // 2] ^= 1
    segment.write_bytes(data)
    nodes.ottla(
        "cluster",
        "config",
        "--set=scrub_bytes_per_second=1GiB",
        "--set=scrub_interval_ms=1s",
    )

    def fetched() -> list[str]:
        log = "".join(it.read_text() for it in node.glob("*.log"))
        return re.findall(r"SEGMENT_REPAIRED.*fetched=(\d+)", log)

    wait_until("repair", fetched)
    read_rate(nodes, "history")
    print(f"Repair of one bit: {fetched()[0]} bytes fetched (goal: at most {len(data)})")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dir", help="where the cluster stores its data")
    parser.add_argument("--rounds", type=int, choices=range(3, 41), default=15, metavar="3..40")
    args = parser.parse_args()
    args.ottla = binary(release=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with (
        tempfile.TemporaryDirectory(prefix="ottla-scrub-", dir=args.dir) as folder,
        # The first pass starts when the rate is set, so that it covers the history.
        cluster(args, Path(folder), {"OTTLA_SCRUB_BYTES_PER_SECOND": "0"}) as nodes,
    ):
        nodes.create("history", [f"segment.bytes={SEGMENT_BYTES}"], partitions=1)
        nodes.create("live", [])
        records = 2 * args.rounds * ROUND_SECONDS * DEFAULT_RATE // RECORD_BYTES
        nodes.produce("history", records / 30_000, 30_000, "--linger=100ms")
        live_writes(nodes, args.rounds)
        repair(nodes, Path(folder))


if __name__ == "__main__":
    main()
