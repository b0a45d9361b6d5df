#!/usr/bin/env python3
"""Measures tiered storage on three nodes and a MinIO server with TLS, all on this machine.

  upload    the nodes' CPU time per GB written, with and without tiering
  read      a cold read compared with a parallel download, and its effect on live writes
  drain     the time to drain a node, with a history of two sizes
  objects   memory and metadata size at two numbers of objects, in a local directory

Uses the binary that OTTLA names, or target/release/ottla. Needs openssl, curl, and micromamba or
minio.
"""

import argparse
import json
import os
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

from kafka import OttlaAtKafkaPort
from minio import BUCKET, PREFIX, USER, Minio
from raw_client import Partition
from servers import HERE, cpu_seconds, peak_bytes, until

RECORDS_PER_SECOND, RECORD_BYTES = 20_000, 1024
TIERED = ["remote.storage.enable=true"]
EVICTED = [*TIERED, "local.retention.ms=1", "segment.bytes=32MiB"]

# So that a run does not wait five minutes for its last upload and eviction.
PROMPT = {"OTTLA_REMOTE_UPLOAD_INTERVAL_MS": "10s", "OTTLA_LOG_RETENTION_CHECK_MS": "1s"}

# Seconds for the whole run.
LIMIT = 60 * 60


class Proxy:
    """Forwards TCP connections, and delays the first bytes of each request."""

    def __init__(self, port: int) -> None:
        self.delay, self.target = 0.0, ("127.0.0.1", port)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            client, server = self.listener.accept()[0], socket.create_connection(self.target)
            responded = threading.Event()
            for ends in ((client, server, True), (server, client, False)):
                threading.Thread(target=self.copy, args=(*ends, responded), daemon=True).start()

    def copy(
        self, source: socket.socket, to: socket.socket, is_request: bool, responded: threading.Event
    ) -> None:
        to.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        buffer = memoryview(bytearray(1 << 20))
        with suppress(OSError):
            while count := source.recv_into(buffer):
                if not is_request:
                    responded.set()
                elif responded.is_set():
                    responded.clear()
                    time.sleep(self.delay)
                to.sendall(buffer[:count])
            to.shutdown(socket.SHUT_WR)


class Cluster:
    def __init__(self, nodes: OttlaAtKafkaPort, kafka: list[str], pids: list[int]) -> None:
        self.nodes, self.kafka, self.pids = nodes, kafka, pids

    def ottla(self, *arguments: object) -> Any:
        command = [self.nodes.args.ottla, *map(str, arguments), "--bootstrap", self.nodes.bootstrap]
        done = subprocess.run([*command, "--format", "json"], check=True, stdout=subprocess.PIPE)
        return json.loads(done.stdout.splitlines()[-1])

    def create(
        self, topic: str, options: list[str], partitions: int = 3, replicas: int = 3
    ) -> None:
        flags = [f"--partitions={partitions}", f"--replication-factor={replicas}"]
        self.ottla("topic", "create", topic, *flags, *(f"--config={it}" for it in options))

    def produce(self, topic: str, seconds: float, rate: int, *flags: str) -> Any:
        load = [f"--duration={seconds * 1000:.0f}ms", "--warm-up=0s", f"--rate={rate}", *flags]
        return self.ottla("bench", "produce", "--topic", topic, *load)

    def write(self, topic: str, megabytes: int) -> int:
        """Returns the bytes that were acknowledged."""
        seconds = megabytes * 1e6 / RECORD_BYTES / RECORDS_PER_SECOND
        report = self.produce(topic, seconds, RECORDS_PER_SECOND)
        return int(report["records"]["acknowledged"]) * RECORD_BYTES

    def status(self, topic: str) -> Any:
        return self.ottla("bucket", "status", topic)["topics"][0]

    def until_uploaded(self, topic: str, local_bytes: float = float("inf")) -> None:
        def is_done() -> bool:
            # Each check starts a process, which would compete with the uploads.
            time.sleep(1)
            status = self.status(topic)
            return bool(status["upload_lag_bytes"] == 0 and status["local_bytes"] <= local_bytes)

        until(f"upload of {topic}", is_done)

    def partitions(self, topic: str) -> list[Partition]:
        found = self.ottla("topic", "describe", topic)["partitions"]
        leaders = [self.kafka[it["leader"] - 1].split(":") for it in found]
        return [Partition((host, int(port)), topic, n) for n, (host, port) in enumerate(leaders)]


@contextmanager
def cluster(args: argparse.Namespace, folder: Path, settings: dict[str, str]) -> Iterator[Cluster]:
    before, nodes = dict(os.environ), OttlaAtKafkaPort(args)
    os.environ.update(PROMPT | settings)
    try:
        with nodes.servers(folder) as (kafka, pids):
            yield Cluster(nodes, kafka, pids)
    finally:
        os.environ.clear()
        os.environ.update(before)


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
    costs: dict[str, list[float]] = {"plain": [], "tiered": []}
    with with_minio(args) as (nodes, _, _):
        for number in range(3):
            for kind, options in (("plain", []), ("tiered", TIERED)):
                topic = f"{kind}-{number}"
                nodes.create(topic, options)
                before = cpu_seconds(nodes.pids)
                written = nodes.write(topic, args.megabytes)
                # Both kinds include the same idle time, in which the last objects are uploaded.
                time.sleep(12)
                costs[kind].append((cpu_seconds(nodes.pids) - before) / written * 1e9)
                if options and nodes.status(topic)["upload_lag_bytes"]:
                    sys.exit("the uploads did not keep up")
                nodes.ottla("topic", "delete", topic)
    plain, tiered = map(statistics.median, costs.values())
    print(f"""\
Upload: {plain:.1f} CPU seconds per GB on all nodes without tiering, {tiered:.1f} with it: \
{tiered / plain - 1:+.0%} (goal: at most +15%)""")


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

        def p99() -> float:
            return float(nodes.produce("live", 10, 500)["measured"]["latency_ms"]["p99"])

        idle = p99()
        with ThreadPoolExecutor(1) as pool:
            busy = pool.submit(p99)
            while not busy.done():
                read_rate(nodes, "history")
        print(f"""\
Live writes: p99 {idle:.0f} ms alone, {busy.result():.0f} ms during cold reads: \
{busy.result() / idle:.1f} times (goal: at most 2)""")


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
    settings = {"OTTLA_REMOTE_OBJECT_BYTES": "1024"}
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
            files = Path(folder).glob("dev/node-1/data/metadata/**/*")
            metadata = sum(file.stat().st_size for file in files)
            print(f"""\
{stored} objects: peak memory of a node {peak_bytes(nodes.pids) / 1e6:.0f} MB, \
metadata on disk {metadata / 1e6:.1f} MB""")


def main() -> None:
    parts = {part.__name__: part for part in (upload, read, drain, objects)}
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", choices=parts, help="run only this part")
    parser.add_argument("--dir", help="where the clusters store their data")
    parser.add_argument("--megabytes", type=int, default=800, help="the size of a history")
    parser.add_argument("--objects", type=int, default=100_000, help="the larger number")
    args = parser.parse_args()
    if min(args.megabytes, args.objects) < 100:
        parser.error("numbers must be at least 100")
    args.ottla = os.environ.get("OTTLA", HERE.parent / "target/release/ottla")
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
