#!/usr/bin/env python3
"""Measures conditional appends and reads by key, beside NATS JetStream.

64 writers each append 100 bytes to a random key of their own, and wait for the result. Both systems
have one partition with three replicas. Uses the binaries that OTTLA and KEY_LOAD name, or builds them.
"""

import argparse
import os
import subprocess
import tempfile
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median

from harness.dev import DevCluster
from harness.ports import reserve_ports
from harness.process import LineProcess, run, stop
from harness.tools import BUILD_TIMEOUT, ROOT, TARGET, binary
from harness.wait import wait_until
from nats import configuration, has_leader
from servers import peak_bytes

ROUNDS, FEW, MANY = 3, 100_000, 10_000_000
NATS = TARGET / "nats-keys"


class Topic:
    """A filled topic, and the process that knows the versions of its keys."""

    def __init__(self, cluster: DevCluster, stack: ExitStack, keys: int, *options: str) -> None:
        name = f"keys-{os.urandom(4).hex()}"
        flags = [f"--config={it}" for it in ("retention.ms=-1", *options)]
        cluster.cli("topic", "create", name, "--partitions=1", *flags)
        command = [binary("key-load", release=True), name, str(keys)]
        self.load = stack.enter_context(LineProcess(command, env=cluster.cli.env))
        self.index_bytes = 0.0

        def is_filled() -> bool:
            self.load.check_running()
            self.index_bytes = max(self.index_bytes, index_memory(cluster))
            return bool(self.load.lines)

        wait_until("the keys", is_filled, timeout=BUILD_TIMEOUT, interval=0.25)
        self.fill_rate = float(self.load.next())

    def measure(self, workload: str) -> float:
        os.sync()
        self.load.send([workload])
        return float(self.load.next())


def index_memory(cluster: DevCluster) -> float:
    lines = []
    for node in cluster.nodes.values():
        with urllib.request.urlopen(f"http://{node.http}/metrics") as response:
            lines += response.readlines()
    return max(float(it.split()[1]) for it in lines if it.startswith(b"ottla_key_index_memory"))


@contextmanager
def ottla() -> Iterator[tuple[DevCluster, ExitStack]]:
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-keys-"))
        yield stack.enter_context(DevCluster(Path(folder), binary=binary(release=True))), stack


def nats(sync_interval: str) -> float:
    ports = reserve_ports(9)
    with tempfile.TemporaryDirectory(prefix="nats-keys-") as folder, ExitStack() as stack:
        for index in range(3):
            text = configuration(index, ports[:3], ports[3:6], ports[6:], folder)
            path = Path(folder, f"{index}.conf")
            path.write_text(
                text.replace("store_dir", f'sync_interval: "{sync_interval}", store_dir')
            )
            stack.callback(
                stop, subprocess.Popen([NATS / "nats-server", "-c", path, "-l", f"{path}.log"])
            )
        wait_until("a JetStream leader", lambda: all(has_leader(it, 3) for it in ports[6:]))
        servers = ",".join(f"nats://127.0.0.1:{port}" for port in ports[:3])
        return float(run(NATS / "nats-keys", "-servers", servers, "-keys", FEW).stdout)


def compare(title: str, workloads: Mapping[str, Callable[[], float]]) -> None:
    """Alternates the workloads, and relates the first one's median to each."""
    rounds = [[measure() for measure in workloads.values()] for _ in range(ROUNDS)]
    medians = [median(it) for it in zip(*rounds, strict=True)]
    print(title)
    for name, value in zip(workloads, medians, strict=True):
        print(f"  {name:<40}{value:>9,.0f}{medians[0] / value:>8.2f}", flush=True)


def rates() -> None:
    packages = ".", "github.com/nats-io/nats-server/v2"
    run(
        "go",
        "build",
        "-o",
        f"{NATS}/",
        *packages,
        cwd=ROOT / "bench/nats-keys",
        timeout=BUILD_TIMEOUT,
    )
    print(run(NATS / "nats-server", "--version").stdout.strip())
    with ottla() as (cluster, stack):
        indexed, plain = Topic(cluster, stack, FEW, "key.index=true"), Topic(cluster, stack, FEW)
        workloads = {
            "conditional": partial(indexed.measure, "conditional"),
            "unconditional": partial(indexed.measure, "unconditional"),
            "unconditional, without an index": partial(plain.measure, "unconditional"),
            "batching producer, without an index": partial(plain.measure, "producer"),
            "NATS, which does not sync by default": partial(nats, "2m"),
            "NATS with sync_interval: always": partial(nats, "always"),
        }
        compare("appends/s", workloads)


def scale() -> None:
    for is_indexed in False, True:
        with ottla() as (cluster, stack):
            many = Topic(cluster, stack, MANY, f"key.index={is_indexed}")
            print(
                f"{MANY:,} keys, key.index={is_indexed}: filled at {many.fill_rate:,.0f} records/s; a node's "
                f"peak memory is {peak_bytes(cluster.pids) / 1e6:.0f} MB, its index's {many.index_bytes / 1e6:.0f} MB"
            )
            if is_indexed:
                topics = {MANY: many, FEW: Topic(cluster, stack, FEW, "key.index=true")}
                compare(
                    "conditional appends/s",
                    {
                        f"{keys:,} keys": partial(it.measure, "conditional")
                        for keys, it in topics.items()
                    },
                )
                compare("p99 in µs", {it: partial(many.measure, it) for it in ("get", "fetch")})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["rates", "scale"], help="run only this part")
    only = parser.parse_args().only
    for part in rates, scale:
        if only in (None, part.__name__):
            part()


if __name__ == "__main__":
    main()
