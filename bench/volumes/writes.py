"""Ottla and Kafka when the volumes are the limit: default Java producers, keyed 1 KiB records.

Each volume is a fifth of an EBS gp3 by default, so that two CPUs can saturate three nodes. `mb_s`
counts until the volumes have everything, because Kafka would otherwise only fill the page cache.
`--cgroup` uses the kernel's throttle, which works in slices of 100 ms and counts requests before
they are merged.
"""

import argparse
import json
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import compare
from devices import Volume, metric, volume
from figures import Runs, ratios, summary
from harness.cluster import Cluster, Node
from harness.kafka import Kafka
from harness.tools import binary

# Partitions, and the share of a volume's bandwidth that is offered. 0 is unlimited.
CASES = {
    "full-1": (1, 0.0),
    "full-100": (100, 0.0),
    "tenth-100": (100, 0.1),
    "tenth-1000": (1000, 0.1),
    "full-1000": (1000, 0.0),
}
SYSTEMS = ("ottla", "ottla-journal-volume", "kafka")


def start(
    system: str, folder: Path, fuse: bool, stack: ExitStack
) -> tuple[str, list[Volume], Node | None]:
    """Returns the Kafka addresses, the volumes of the data and then the journals, and a node."""
    kinds = ("data", "journal") if system == "ottla-journal-volume" else ("data",)
    mounts = [folder / f"{kind}-{n}" for kind in kinds for n in (1, 2, 3)]
    disks = [stack.enter_context(volume(mount, fuse=fuse)) for mount in mounts]
    if system == "kafka":
        logs = "log.dirs={directory}/data-{node}/logs\n"
        kafka = Kafka(folder, 3, overrides=logs, jvm=["-Xms1g", "-Xmx1g"])
        return stack.enter_context(kafka).bootstrap, disks, None
    cluster = Cluster(folder, binary=binary(release=True))
    for n, node in cluster.nodes.items():
        node.options["data_dir"] = node.data = folder / f"data-{n}/logs"
        node.options["journal_dir"] = folder / f"journal-{n}" if "journal" in kinds else None
    return stack.enter_context(cluster).kafka, disks, cluster.nodes[1]


def flush(disks: list[Volume]) -> None:
    for sync in [subprocess.Popen(["sync", "--file-system", disk.mount]) for disk in disks]:
        sync.wait()


def measure(
    system: str, name: str, clients: compare.Clients, args: argparse.Namespace
) -> dict[str, float]:
    partitions, load = CASES[name]
    rate = round(load * args.mb * 1e6 / compare.RECORD_BYTES)
    case = compare.Case("java", partitions, 3 if rate else 1, rate, consumes=rate > 0)
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        bootstrap, disks, node = start(system, Path(folder), not args.cgroup, stack)
        cluster = compare.Cluster(bootstrap.split(","), [])
        cluster.create(name, case)
        warm_up = args.warm if system == "kafka" else 30 if rate else 4
        clients.run(cluster, name, case._replace(rate=rate or 3000), warm_up)
        flush(disks)
        for disk in disks:
            disk.limit(args.mb * 10**6, args.iops)
        before = disks[0].totals()
        result = clients.run(cluster, name, case, args.seconds)
        ended = time.monotonic()
        flush(disks)
        seconds = result.seconds + time.monotonic() - ended
        _, writes, written = (a - b for a, b in zip(disks[0].totals(), before, strict=True))
        size = result.completed * compare.RECORD_BYTES
        journal = {it: metric(node, f"journal_{it}") for it in ("checkpoints", "bypasses") if node}
        return {
            "mb_s": size / seconds / 1e6,
            "data_volume_bytes_per_byte": written / size,
            "data_volume_writes_per_s": writes / seconds,
            "p50_ms": result.p50_ms,
            "p99_ms": result.p99_ms,
            **journal,
        }


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/volumes/run writes", description=__doc__)
    parser.add_argument("--mb", type=int, default=25, help="bandwidth of a volume, in MB/s")
    parser.add_argument("--iops", type=int, default=600)
    parser.add_argument("--cgroup", action="store_true", help="throttle with cgroups v1")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=90)
    parser.add_argument("--warm", type=int, default=120, help="seconds of load to warm Kafka up")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS)
    args = parser.parse_args()
    clients = compare.Clients(Path(tempfile.gettempdir()))
    try:
        for name in args.cases:
            runs: Runs = {system: [] for system in args.systems}
            for system in args.rounds * args.systems:
                runs[system].append(measure(system, name, clients, args))
            for system, rounds in (runs | ratios(runs)).items():
                print(json.dumps({"case": name, "system": system, **summary(rounds)}), flush=True)
    finally:
        clients.jvm.kill()


if __name__ == "__main__":
    main()
