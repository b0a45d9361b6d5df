#!/usr/bin/env python3
"""Compares the Python and TypeScript clients with Kafka clients, on the same three nodes.

Each writes keyed 1 KiB records to six partitions with acks=all, and reads them in a group. Also
measures a consumer's idle CPU and its memory, and how long a test cluster takes to start.
Uses the binary that OTTLA names, or builds one.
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
IDLE_SECONDS = 120

PYTHON: list[object] = [ROOT / "chaos-tests/system/python", ROOT / "bench/sdk/load.py"]
ENV = {name: it for name, it in os.environ.items() if not name.startswith("OTTLA_")}
ENV["PYTHONPATH"] = str(ROOT / "sdk/python/src")


def compare(command: list[object], peers: list[str]) -> None:
    runs: dict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)
    client_cpu: dict[tuple[str, str], list[float]] = defaultdict(list)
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
                    env=ENV,
                    timeout=BUILD_TIMEOUT,
                )
                cpu = (cpu_seconds(cluster.pids) - before) * 1e6 / RECORDS
                result = json.loads(report.stdout)
                runs[mode, client].append((RECORDS / result["seconds"], cpu))
                if "cpu" in result:
                    client_cpu[mode, client].append(result["cpu"] * 1e6 / RECORDS)
            cluster.cli("topic", "delete", topic, "--now")
    for (mode, client), results in sorted(runs.items()):
        rate, cpu = map(median, zip(*results, strict=True))
        own_rate, own_cpu = map(median, zip(*runs[mode, "ottla"], strict=True))
        line = f"{mode} {client:<16}{rate:>9,.0f} records/s{cpu:>6.1f} µs of node CPU each"
        if own := client_cpu[mode, client]:
            line += f", {median(own):.1f} µs in the client"
        print(
            line
            + f"; ottla: {own_rate / rate:.2f}x the rate, {own_cpu / cpu:.2f}x the CPU"
            * (client != "ottla")
        )


def node() -> list[object]:
    for step in ["ci"], ["run", "build"]:
        run("npm", *step, cwd=ROOT / "sdk/typescript", timeout=BUILD_TIMEOUT)
    return ["node", ROOT / "bench/sdk/node.mjs"]


def python() -> None:
    compare(PYTHON, ["confluent-kafka", "aiokafka"])


def typescript() -> None:
    compare(node(), ["kafkajs"])


def resources() -> None:
    def measure(command: list[object], mode: str, field: str) -> float:
        arguments = "ottla", mode, cluster.bootstrap, mode, IDLE_SECONDS
        return float(
            json.loads(run(*command, *arguments, env=ENV, timeout=BUILD_TIMEOUT).stdout)[field]
        )

    with (
        tempfile.TemporaryDirectory(prefix="ottla-clients-") as folder,
        DevCluster(Path(folder), "--nodes=1", binary=binary(release=True)) as cluster,
    ):
        cluster.cli("topic", "create", "idle", "--partitions=1000")
        cluster.cli(
            "topic", "create", "memory", "--partitions=12", "--config=compression.type=zstd"
        )
        cluster.cli("produce", "memory", stdin=f"{json.dumps(['pizza'] * 114)}\n" * RECORDS)
        for name, command in ("Python", PYTHON), ("TypeScript", node()):
            growth = measure(command, "memory", "growth_bytes") / 2**20
            print(
                f"{name} grows by {growth:.0f} MiB on compressed batches, with a buffer of 32 MiB"
            )
            share = measure(command, "idle", "cpu_share")
            print(f"{name} uses {share:.1%} of a CPU on 1,000 idle partitions", flush=True)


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
    parts = {part.__name__: part for part in (python, typescript, resources, fixture)}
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
