#!/usr/bin/env python3
"""Measures tiered storage on three nodes and a MinIO server with TLS, all on this machine.

  upload    the nodes' CPU time per GB written, with and without tiering
  read      a cold read compared with a parallel download, and its effect on live writes
  drain     the time to drain a node, with a history of two sizes
  objects   memory and metadata size at two numbers of objects, in a local directory
  costs     the unit costs of docs/operate/sizing.md: CPU time and bytes of writes and reads
  builds    the CPU time of cold reads, in alternation with the binaries of --baseline

Uses the binary that OTTLA names, or builds a release binary. Needs openssl, curl, and micromamba
or minio.
"""

import argparse
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any

from harness.dev import DevCluster
from harness.minio import USER, Minio
from harness.proxy import Proxy
from harness.s3 import BUCKET, PREFIX
from harness.tools import binary
from harness.wait import wait_until
from kafka import OttlaAtKafkaPort
from raw_client import Partition
from servers import cpu_seconds, peak_bytes

RECORDS_PER_SECOND, RECORD_BYTES = 50_000, 1024
COLD_BYTES = 1.2e9
TIERED = ["remote.storage.enable=true"]
EVICTED = [*TIERED, "local.retention.ms=1", "segment.bytes=32MiB"]

# So that a run does not wait five minutes for its last upload and eviction.
PROMPT = {"OTTLA_REMOTE_UPLOAD_INTERVAL_MS": "5s", "OTTLA_LOG_RETENTION_CHECK_MS": "1s"}

# Seconds for the whole run.
LIMIT = 60 * 60


class Cluster:
    def __init__(self, nodes: DevCluster) -> None:
        self.nodes, self.kafka, self.pids = nodes, nodes.kafka.split(","), nodes.pids

    def ottla(self, *arguments: object) -> Any:
        # `ottla bench` ignores OTTLA_BOOTSTRAP.
        return self.nodes.cli.json(*arguments, "--bootstrap", self.nodes.bootstrap, timeout=LIMIT)

    def create(
        self, topic: str, options: list[str], partitions: int = 3, replicas: int = 3
    ) -> None:
        flags = [f"--partitions={partitions}", f"--replication-factor={replicas}"]
        self.ottla("topic", "create", topic, *flags, *(f"--config={it}" for it in options))

    def produce(self, topic: str, seconds: float, rate: int, *flags: str) -> Any:
        load = [f"--duration={seconds * 1000:.0f}ms", "--warm-up=0s", f"--rate={rate}", *flags]
        return self.ottla("bench", "produce", "--topic", topic, *load)

    def write(self, topic: str, megabytes: int) -> None:
        seconds = megabytes * 1e6 / RECORD_BYTES / RECORDS_PER_SECOND
        # Full batches are the cheapest writes, so that uploads have the largest share.
        report = self.produce(topic, seconds, RECORDS_PER_SECOND, "--linger=100ms")
        if report["records"]["acknowledged"] < 0.98 * seconds * RECORDS_PER_SECOND:
            sys.exit(f"this machine cannot write {RECORDS_PER_SECOND} records a second")

    def status(self, topic: str) -> Any:
        return self.ottla("bucket", "status", topic)["topics"][0]

    def until_uploaded(self, topic: str, local_bytes: float = float("inf")) -> None:
        def is_done() -> bool:
            # Each check starts a process, which would compete with the uploads.
            time.sleep(1)
            status = self.status(topic)
            return bool(status["upload_lag_bytes"] == 0 and status["local_bytes"] <= local_bytes)

        wait_until(f"upload of {topic}", is_done)

    def partitions(self, topic: str) -> list[Partition]:
        found = self.ottla("topic", "describe", topic)["partitions"]
        leaders = [self.kafka[it["leader"] - 1].split(":") for it in found]
        return [Partition((host, int(port)), topic, n) for n, (host, port) in enumerate(leaders)]


@contextmanager
def cluster(args: argparse.Namespace, folder: Path, settings: dict[str, str]) -> Iterator[Cluster]:
    with DevCluster(folder / "dev", env=PROMPT | settings, binary=args.ottla) as nodes:
        yield Cluster(nodes)


@contextmanager
def with_minio(args: argparse.Namespace) -> Iterator[tuple[Cluster, Minio, Proxy]]:
    with (
        tempfile.TemporaryDirectory(prefix="ottla-tiering-", dir=args.dir) as folder,
        closing(Minio(Path(folder) / "minio")) as minio,
    ):
        minio.start()
        proxy = Proxy(minio.port)
        with cluster(args, Path(folder), minio.node_environment(proxy.port)) as nodes:
            yield nodes, minio, proxy


def upload(args: argparse.Namespace) -> None:
    def cost(work: Callable[..., object], *arguments: object) -> float:
        """CPU seconds per GB, without what idle nodes use in the same time."""
        before, started = cpu_seconds(nodes.pids), time.monotonic()
        work(*arguments)
        used: float = cpu_seconds(nodes.pids) - before - idle * (time.monotonic() - started)
        return used / int(args.megabytes) * 1e3

    def write_and_upload(topic: str) -> None:
        nodes.write(topic, args.megabytes)
        nodes.until_uploaded(topic)

    def upload_later(topic: str) -> None:
        nodes.ottla("topic", "alter", topic, *(f"--config={it}" for it in TIERED))
        nodes.until_uploaded(topic)

    rounds = []
    with with_minio(args) as (nodes, _, _):
        before = cpu_seconds(nodes.pids)
        time.sleep(3)
        idle = (cpu_seconds(nodes.pids) - before) / 3
        for _ in range(3):
            nodes.create("plain", [])
            nodes.create("tiered", TIERED)
            plain = cost(nodes.write, "plain", args.megabytes)
            rounds.append((plain, cost(upload_later, "plain"), cost(write_and_upload, "tiered")))
            for topic in ("plain", "tiered"):
                nodes.ottla("topic", "delete", topic, "--now")
    plain, later, both = map(statistics.median, zip(*rounds, strict=True))
    print(f"""\
Upload: writes take {plain:.1f} CPU seconds per GB on all nodes. Uploading afterwards adds \
{later / plain:.0%} (goal: at most 15%); at the same time, while MinIO competes for the CPUs and \
the disk, {both / plain - 1:.0%}""")


def download_rate(minio: Minio, proxy: Proxy) -> float:
    objects = [it.relative_to(minio.objects) for it in minio.objects.glob("topics/*/*/*.records")]
    command = ["curl", "--no-progress-meter", "--fail", "--noproxy", "*"]
    command += ["--parallel", "--parallel-immediate", "--parallel-max", "8"]
    command += ["--cacert", str(minio.certificate), "--aws-sigv4", "aws:amz:us-east-1:s3"]
    command += ["--user", f"{USER}:{minio.secret}", "--write-out", "%{size_download}\n"]
    command += ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    for name in objects:
        command += ["-o", os.devnull, f"https://127.0.0.1:{proxy.port}/{BUCKET}/{PREFIX}/{name}"]
    started = time.monotonic()
    sizes = subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout.split()
    return sum(map(int, sizes)) / (time.monotonic() - started)


def read_rate(nodes: Cluster, topic: str) -> float:
    partitions, started = nodes.partitions(topic), time.monotonic()
    with ThreadPoolExecutor(len(partitions)) as pool:
        total_bytes = sum(pool.map(lambda it: sum(map(len, it.batches())), partitions))
    return total_bytes / (time.monotonic() - started)


def read(args: argparse.Namespace) -> None:
    # A quarter of what a node serves, so that every pass is cold.
    os.environ["OTTLA_REMOTE_CACHE_BYTES"] = str(max(args.megabytes * 1_000_000 // 12, 8 << 20))
    with with_minio(args) as (nodes, minio, proxy):
        del os.environ["OTTLA_REMOTE_CACHE_BYTES"]
        nodes.create("history", [*EVICTED, "segment.ms=1s"])
        nodes.create("live", [])
        nodes.write("history", args.megabytes)
        nodes.until_uploaded("history", local_bytes=args.megabytes * 1e5)
        for proxy.delay in (0, 0.03):
            rates = [(read_rate(nodes, "history"), download_rate(minio, proxy)) for _ in range(3)]
            cold, plain = (statistics.median(it) / 1e6 for it in zip(*rates, strict=True))
            print(f"""\
Cold read, {proxy.delay * 1e3:.0f} ms added per request: {cold:.0f} MB/s; eight downloads by curl: \
{plain:.0f} MB/s; ratio {cold / plain:.2f} (goal: at least 0.7)""")

        proxy.delay = 0
        live_writes(nodes, minio, proxy)


def live_writes(nodes: Cluster, minio: Minio, proxy: Proxy) -> None:
    def p99() -> float:
        return float(nodes.produce("live", 5, 500)["measured"]["latency_ms"]["p99"])

    def p99_during(load: Callable[[], object]) -> float:
        is_done = threading.Event()

        def repeat() -> None:
            while not is_done.is_set():
                load()

        running = pool.submit(repeat)
        try:
            return p99()
        finally:
            is_done.set()
            running.result()

    loads = (lambda: read_rate(nodes, "history"), lambda: download_rate(minio, proxy))
    with ThreadPoolExecutor(1) as pool:
        for priority in ("the same", "idle"):
            if priority == "idle" and minio.process:
                yield_cpus([minio.process.pid, os.getpid()])
            rounds = [(p99(), *map(p99_during, loads)) for _ in range(3)]
            alone, cold, plain = map(statistics.median, zip(*rounds, strict=True))
            print(f"""\
Live writes, store and reader at {priority} priority: p99 {alone:.1f} ms alone, {cold:.1f} ms \
during cold reads: {cold / alone:.1f} times (goal: at most 2); {plain:.1f} ms during curl's""")


def yield_cpus(pids: list[int]) -> None:
    """Approximates separate machines: all threads but the caller get only idle CPU time."""
    threads = {int(it.name) for pid in pids for it in Path(f"/proc/{pid}/task").iterdir()}
    for thread in threads - {threading.get_native_id()}:
        with suppress(ProcessLookupError):
            os.sched_setscheduler(thread, os.SCHED_IDLE, os.sched_param(0))


def drain(args: argparse.Namespace) -> None:
    sizes, seconds = (args.megabytes // 4, args.megabytes // 4 * 10), []
    for megabytes in sizes:
        with with_minio(args) as (nodes, _, _):
            nodes.create("history", EVICTED, replicas=2)
            nodes.write("history", megabytes)
            nodes.until_uploaded("history")
            started = time.monotonic()
            nodes.ottla("cluster", "drain", 3)
            seconds.append(time.monotonic() - started)
    print(f"""\
Drain: {seconds[0]:.1f} s with {sizes[0]} MB of history, {seconds[1]:.1f} s with {sizes[1]} MB: \
{seconds[1] / seconds[0]:.2f} times (goal: at most 1.2)""")


def objects(args: argparse.Namespace) -> None:
    # The cache of recent records must be full at both measurements.
    settings = {"OTTLA_REMOTE_OBJECT_BYTES": "1024", "OTTLA_HOT_TAIL_BYTES": str(8 << 20)}
    with (
        tempfile.TemporaryDirectory(prefix="ottla-tiering-", dir=args.dir) as folder,
        cluster(args, Path(folder), settings) as nodes,
    ):
        nodes.create("many", EVICTED, partitions=30)
        stored = 0
        for count in (args.objects // 10, args.objects):
            while stored < count:
                seconds = min(count - stored, 2000) / 500
                nodes.produce("many", seconds, 500, "--batch-bytes=1", "--linger=0ms")
                nodes.until_uploaded("many")
                stored = nodes.status("many")["remote_objects"]
            # The catalog is a copy of the metadata. The Raft log grows until it is purged.
            catalog = max(Path(folder).glob("dev/bucket/catalogs/*/*")).stat().st_size
            files = Path(folder).glob("dev/node-1/data/metadata/**/*")
            directory = sum(file.stat().st_size for file in files)
            print(f"""\
{stored} objects: peak memory of a node {peak_bytes(nodes.pids) / 1e6:.0f} MB, metadata \
{catalog / 1e3:.1f} kB, its directory with the Raft log {directory / 1e6:.1f} MB""")


def costs(args: argparse.Namespace) -> None:
    with with_minio(args) as (nodes, _, _):
        for size in (1024, 100):
            topic = f"records-{size}"
            nodes.create(topic, [*TIERED, "segment.ms=10s"], partitions=12)
            # The Java producer's default batch size. At full load, as idle nodes spend more on each.
            flags = [f"--record-size={size}", "--batch-bytes=16384"]
            started = cpu_seconds(nodes.pids)
            report = nodes.produce(topic, 10, 0, *flags)
            nodes.until_uploaded(topic)
            written = cpu_seconds(nodes.pids)
            read_rate(nodes, topic)
            local = cpu_seconds(nodes.pids) - written
            nodes.ottla("topic", "alter", topic, "--config=local.retention.ms=1")
            nodes.until_uploaded(topic, local_bytes=0)
            evicted = cpu_seconds(nodes.pids)
            read_rate(nodes, topic)
            remote = cpu_seconds(nodes.pids) - evicted
            gigabytes = report["records"]["acknowledged"] * size / 1e9
            stored = nodes.status(topic)["remote_bytes"] / 1e9 / gigabytes
            print(f"""\
Records of {size} bytes, per GB of values: {stored:.2f} GB stored; CPU seconds on all nodes: \
{(written - started) / gigabytes:.1f} to write, {local / gigabytes:.2f} to read from disk, \
{remote / gigabytes:.2f} to read from the bucket""")


def builds(args: argparse.Namespace) -> None:
    def cost(nodes: Cluster) -> float:
        gigabytes: float = nodes.status("history")["remote_bytes"] / 1e9
        before: float = cpu_seconds(nodes.pids)
        read_rate(nodes, "history")
        return float(cpu_seconds(nodes.pids) - before) / gigabytes

    def spread(values: list[float]) -> str:
        return f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})"

    binaries, clusters = [args.ottla, *args.baseline], []
    with ExitStack() as stack:
        for path in binaries:
            nodes, _, _ = stack.enter_context(
                with_minio(argparse.Namespace(dir=args.dir, ottla=path))
            )
            nodes.create("history", [*EVICTED, "segment.ms=10s"], partitions=12)
            # More than the nodes' caches hold, so that every pass is cold.
            written = 0
            while written < COLD_BYTES:
                report = nodes.produce("history", 3, 0, "--batch-bytes=16384")
                written += report["records"]["acknowledged"] * RECORD_BYTES
            nodes.until_uploaded("history", local_bytes=0)
            clusters.append(nodes)
        os.sync()
        rounds = [[cost(nodes) for nodes in clusters] for _ in range(9)]
    for index, path in enumerate(binaries):
        print(f"""\
Cold reads of {path}: {spread([it[index] for it in rounds])} CPU seconds per GB; the current build \
needs {spread([it[0] / it[index] for it in rounds])} times that""")


def main() -> None:
    parts = {part.__name__: part for part in (upload, read, drain, objects, costs, builds)}
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", choices=parts, help="run only this part")
    parser.add_argument("--baseline", nargs="+", type=Path, default=[], help="other binaries")
    parser.add_argument("--dir", help="where the clusters store their data")
    parser.add_argument("--megabytes", type=int, default=800, help="the size of a history")
    parser.add_argument("--objects", type=int, default=100_000, help="the larger number")
    args = parser.parse_args()
    if min(args.megabytes, args.objects) < 100:
        parser.error("numbers must be at least 100")
    args.ottla = binary(release=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"not done after {LIMIT} s"))
    signal.alarm(LIMIT)
    print(f"{OttlaAtKafkaPort(args).version()}, all on {os.cpu_count()} CPUs", flush=True)
    for name, part in parts.items():
        if args.only in (None, name):
            part(args)
            sys.stdout.flush()


if __name__ == "__main__":
    main()
