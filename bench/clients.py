#!/usr/bin/env python3
"""Compares the Python and TypeScript clients with Kafka clients, on the same three nodes.

Each writes keyed 1 KiB records to six partitions with acks=all, and reads them in a group. Also
measures how long a test cluster takes to start. Uses the binary that OTTLA names, or builds one.
"""

import argparse
import json
import os
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from statistics import median

from harness.dev import DevCluster
from harness.process import LineProcess, run
from harness.tools import BUILD_TIMEOUT, ROOT, binary
from servers import cpu_seconds

RECORDS, ROUNDS = 200_000, 3


def compare(command: list[object], peers: list[str]) -> None:
    runs: dict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)
    env = {name: it for name, it in os.environ.items() if not name.startswith("OTTLA_")}
    env["PYTHONPATH"] = str(ROOT / "sdk/python/src")
    with (
        tempfile.TemporaryDirectory(prefix="ottla-clients-") as folder,
        DevCluster(Path(folder), binary=binary(release=True)) as cluster,
    ):
        for number, client in enumerate(["ottla", *peers] * ROUNDS):
            topic = f"load-{number}"
            addresses = cluster.bootstrap if client == "ottla" else cluster.kafka
            cluster.cli("topic", "create", topic, "--partitions=6")
            for mode in "produce", "consume":
                os.sync()
                before = cpu_seconds(cluster.pids)
                report = run(
                    *command,
                    client,
                    mode,
                    addresses,
                    topic,
                    RECORDS,
                    env=env,
                    timeout=BUILD_TIMEOUT,
                )
                cpu = (cpu_seconds(cluster.pids) - before) * 1e6 / RECORDS
                runs[mode, client].append((RECORDS / json.loads(report.stdout)["seconds"], cpu))
            cluster.cli("topic", "delete", topic, "--now")
    for (mode, client), results in sorted(runs.items()):
        rate, cpu = map(median, zip(*results, strict=True))
        own_rate, own_cpu = map(median, zip(*runs[mode, "ottla"], strict=True))
        line = f"{mode} {client:<16}{rate:>9,.0f} records/s{cpu:>6.1f} µs of node CPU each"
        print(
            line
            + f"; ottla: {own_rate / rate:.2f}x the rate, {own_cpu / cpu:.2f}x the CPU"
            * (client != "ottla")
        )


def python() -> None:
    compare(
        [ROOT / "chaos-tests/system/python", ROOT / "bench/sdk/load.py"],
        ["confluent-kafka", "aiokafka"],
    )


def typescript() -> None:
    for step in ["ci"], ["run", "build"]:
        run("npm", *step, cwd=ROOT / "sdk/typescript", timeout=BUILD_TIMEOUT)
    compare(["node", ROOT / "bench/sdk/node.mjs"], ["kafkajs"])


def fixture() -> None:
    def start(nodes: int) -> float:
        command = [binary(release=True), "dev", "--fixture", f"--nodes={nodes}"]
        started = time.monotonic()
        with LineProcess(command) as process:
            while process.next() != "ready":
                pass
            return time.monotonic() - started

    for nodes in 1, 3:
        print(f"a test cluster of {nodes} is ready in {median(map(start, [nodes] * 5)):.2f} s")


def main() -> None:
    parts = {part.__name__: part for part in (python, typescript, fixture)}
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", choices=parts, help="run only this part")
    only = parser.parse_args().only
    for name, part in parts.items():
        if only in (None, name):
            part()
            sys.stdout.flush()


if __name__ == "__main__":
    main()
