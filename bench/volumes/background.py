"""The p99 of live writes at a third of the capacity, alone and beside each kind of background work.

The work has its own topic, and no segment is cached. `disk_mb_s` shows that it was running.
`floor` is perfectly paced work: another program reads a quarter of the bandwidth in even steps.
"""

import argparse
import mmap
import os
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import compare
from devices import Volume, report, volume
from harness.cluster import Cluster
from harness.process import Process
from harness.tools import binary
from writes import flush

ALTER = "topic alter old --config"

# The commands that start and end each kind of work.
WORK = {
    "alone": ("", ""),
    "floor": ("", ""),
    "scrub": (
        "cluster config --set scrub_bytes_per_second=1GiB --set scrub_interval_ms=1s",
        "cluster config --set scrub_bytes_per_second=0",
    ),
    "backlog": ("consume old --from start", ""),
    "upload": (
        f"{ALTER} remote.storage.enable=true",
        f"{ALTER} remote.storage.enable=false --config remote.log.delete.on.disable=true",
    ),
    "move": ("topic alter old --replication-factor 3", ""),
    "compaction": (f"{ALTER} cleanup.policy=compact", f"{ALTER} cleanup.policy=delete"),
    "retention": (f"{ALTER} retention.ms=1s", ""),
}


def evict(disk: Volume) -> None:
    for segment in disk.mount.glob("data/partitions/*/*.log"):
        with segment.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextmanager
def even_reads(disks: list[Volume], bytes_per_second: float) -> Iterator[None]:
    stop = threading.Event()

    def read(disk: Volume) -> None:
        step, due = mmap.mmap(-1, 256 << 10), time.monotonic()
        with open(os.open(disk.device, os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as device:
            while not stop.wait(due - time.monotonic()):
                due = time.monotonic() + len(step) / bytes_per_second
                os.preadv(device.fileno(), [step], 0)

    with ThreadPoolExecutor() as pool:
        readers = pool.map(read, disks)
        try:
            yield
        finally:
            stop.set()
        list(readers)


def transferred(disks: list[Volume]) -> float:
    return sum(read + written for read, _, written in map(Volume.totals, disks)) / len(disks)


def settle(disks: list[Volume]) -> None:
    """Waits until the work of the previous case has ended."""
    for _ in range(30):
        before = transferred(disks)
        time.sleep(2)
        flush(disks)
        if transferred(disks) - before < 1e6:
            return
    raise SystemExit("the volumes stay busy")


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/volumes/run background", description=__doc__)
    parser.add_argument("--mb", type=int, default=25, help="bandwidth of a volume, in MB/s")
    parser.add_argument("--iops", type=int, default=600)
    parser.add_argument("--seconds", type=int, default=40)
    parser.add_argument("--cases", nargs="+", choices=WORK, default=list(WORK))
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        options = {
            "remote_storage_url": f"file://{folder}/bucket",
            "remote_upload_interval_ms": 1000,
            "log_cleaner_backoff_ms": 1000,
            "log_retention_check_ms": 1000,
        }
        cluster = Cluster(Path(folder), options=options, binary=binary(release=True))
        disks = [stack.enter_context(volume(Path(folder, f"disk-{n}"))) for n in cluster.nodes]
        for node, disk in zip(cluster.nodes.values(), disks, strict=True):
            node.options["data_dir"] = node.data = disk.mount / "data"
        brokers = compare.Cluster(stack.enter_context(cluster).kafka.split(","), [])
        clients, cli = compare.Clients(Path(folder)), cluster.cli
        stack.callback(clients.jvm.kill)
        shape = ("--partitions=12", "--replication-factor=2", "--config=segment.bytes=16MiB")
        cli("topic", "create", "old", *shape)
        clients.run(brokers, "old", compare.Case("java", 12, 1, 40_000), args.seconds // 2)
        # Small batches are written twice, so the capacity is half of the bandwidth.
        live = compare.Case("java", 100, 3, round(args.mb * 1e6 / 2 / 3 / compare.RECORD_BYTES))
        brokers.create("live", live)
        clients.run(brokers, "live", live, 10)
        for name in args.cases:
            settle(disks)
            for disk in disks:
                evict(disk)
                disk.limit(args.mb * 10**6, args.iops)
            start, end = WORK[name]
            command = [cli.binary, *start.split()] if start else ["true"]
            before, started = transferred(disks), time.monotonic()
            with Process(command, env=cli.env, stdout=subprocess.DEVNULL) as work:
                with even_reads(disks if name == "floor" else [], args.mb * 1e6 / 4):
                    result = clients.run(brokers, "live", live, args.seconds)
                rate = (transferred(disks) - before) / (time.monotonic() - started) / 1e6
                for disk in disks:
                    disk.limit(0, 0)
                if work.poll() if name == "backlog" else work.wait():
                    raise SystemExit(f"`{start}` failed")
            report(name, p50_ms=result.p50_ms, p99_ms=result.p99_ms, disk_mb_s=rate)
            if end:
                cli(*end.split())


if __name__ == "__main__":
    main()
