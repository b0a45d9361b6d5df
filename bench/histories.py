#!/usr/bin/env python3
"""Measures what long histories cost, on one node.

  neighbours  a read by key, beside eight readers of a history in large compressed batches
  tiered      a history of 300 events, 1 MiB apart, from MinIO with 30 ms of latency

Uses the binary that OTTLA names, or builds a release binary. Needs kcat, openssl, and micromamba.
"""

import argparse
import json
import os
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from statistics import quantiles
from typing import Any

from harness.dev import DevCluster
from harness.minio import Minio
from harness.process import run
from harness.proxy import Proxy
from harness.tools import binary
from tiering import EVICTED, PROMPT, Cluster

EVENTS, KEYS, READERS, SECONDS = 300, 2_000, 8, 10
INDEXED = ["key.index=true", "retention.ms=-1"]


class Keys:
    def __init__(self, address: str, topic: str) -> None:
        self.connection, self.topic = (HTTPConnection(address, timeout=60), topic)

    def call(self, path: str, value: str | None = None) -> Any:
        method, body = ("PUT", json.dumps({"value": value})) if value else ("GET", None)
        url = f"/v1/topics/{self.topic}/keys/{path}"
        self.connection.request(method, url, body, {"content-type": "application/json"})
        response = self.connection.getresponse()
        assert response.status == 200, response.read()
        return json.load(response)

    def load(self, key: str) -> float:
        """Returns the seconds that the whole history takes."""
        started, start, count = time.monotonic(), 0, 0
        while start is not None:
            page = self.call(f"{key}/history?max=1000&from={start}")
            start, count = page["next"], count + len(page["records"])
        assert count == EVENTS, count
        return time.monotonic() - started


def read_until(address: str, end: float) -> float:
    keys, seconds = Keys(address, "events"), 0.0
    while time.monotonic() < end:
        seconds = max(seconds, keys.load(str(KEYS // 2)))
    return seconds


def neighbours(folder: Path) -> None:
    def measure(title: str) -> None:
        times, end = [], time.monotonic() + SECONDS
        while (started := time.monotonic()) < end:
            other.call("a")
            times.append(1000 * (time.monotonic() - started))
            time.sleep(0.002)
        cuts = quantiles(times, n=100)
        print(f"get {title}: p50 {cuts[49]:.2f} ms, p99 {cuts[98]:.2f} ms", flush=True)

    with DevCluster(folder, "--nodes=1", binary=binary(release=True)) as cluster:
        for topic in "events", "other":
            Cluster(cluster).create(topic, INDEXED, 1, 1)
        lines = "".join(f"{key}:{os.urandom(9).hex() * 25}\n" for key in range(KEYS))
        (folder / "events").write_text(lines * EVENTS)
        flags = ["-K:", "-Xcompression.codec=zstd", "-Xlinger.ms=500", "-l", folder / "events"]
        run("kcat", "-P", "-b", cluster.kafka, "-t", "events", *flags)
        (folder / "events").unlink()
        address = cluster.nodes[1].rest
        other = Keys(address, "other")
        other.call("a", "1")
        Keys(address, "events").load("0")
        measure("alone")
        with ProcessPoolExecutor(READERS) as pool:
            end = time.monotonic() + SECONDS
            readers = [pool.submit(read_until, address, end) for _ in range(READERS)]
            measure(f"beside {READERS} readers")
        print(f"the slowest history: {max(it.result() for it in readers):.1f} s")


def tiered(folder: Path) -> None:
    with closing(Minio(folder / "minio")) as minio:
        minio.start()
        proxy = Proxy(minio.port)
        env = PROMPT | minio.node_environment(proxy.port)
        with DevCluster(folder / "dev", "--nodes=1", env=env, binary=binary(release=True)) as node:
            Cluster(node).create("events", INDEXED + EVICTED, 1, 1)
            keys = Keys(node.nodes[1].rest, "events")
            for _ in range(EVENTS):
                keys.call("a", "1")
                # Batches of this size make the largest downloads.
                for _ in range(33):
                    keys.call("filler", "x" * 32_000)
            Cluster(node).until_uploaded("events", local_bytes=0)
            proxy.delay, before = 0.03, proxy.response_bytes
            seconds = Keys(node.nodes[1].rest, "events").load("a")
            print(f"tiered: {seconds:.1f} s, {(proxy.response_bytes - before) / 2**20:.0f} MiB")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["neighbours", "tiered"], help="run only this part")
    only = parser.parse_args().only
    for part in neighbours, tiered:
        if only in (None, part.__name__):
            with tempfile.TemporaryDirectory(prefix="ottla-histories-") as folder:
                part(Path(folder))


if __name__ == "__main__":
    main()
