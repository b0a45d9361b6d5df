#!/usr/bin/env python3
"""Measures how long healthy jobs of a push wait behind those of a broken tenant.

They are written immediately after the broken ones, and then again every few seconds. The queue has
default options and six partitions. Uses the binary that OTTLA names, or builds a release binary.
"""

import json
import tempfile
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from harness.dev import DevCluster
from harness.tools import binary
from harness.wait import wait_until

BROKEN = {"502": 500, "500": 500, "hang": 60, "429": 5}
HEALTHY, PAUSES = 20, (0, 3, 7, 11)

arrivals: set[str] = set()


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        value = json.loads(self.rfile.read(int(self.headers["content-length"])))["data"]["value"]
        arrivals.add(value)
        with suppress(OSError):
            if value == "hang":
                self.rfile.read()
                return
            self.send_response_only(int(value) if value in BROKEN else 200)
            if value == "429":
                self.send_header("retry-after", "30")
            self.end_headers()


def deliver(cluster: DevCluster, topic: str) -> float:
    started = time.monotonic()
    values = {f"{started}-{it}" for it in range(HEALTHY)}
    cluster.cli("produce", topic, stdin="\n".join(values))
    wait_until("the healthy jobs", lambda: values <= arrivals)
    return time.monotonic() - started


def main() -> None:
    ThreadingHTTPServer.request_queue_size = 64
    server = ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"
    with (
        tempfile.TemporaryDirectory(prefix="ottla-push-") as folder,
        DevCluster(Path(folder), env={"OTTLA_PUSH_ALLOW": url}, binary=binary(release=True)) as dev,
    ):
        for kind, count in BROKEN.items():
            dev.cli("topic", "create", kind, "--partitions=6")
            dev.cli("queue", "push", kind, "--url", url)
            deliver(dev, kind)
            jobs = "".join(f"{key}:{kind}\n" for key in range(count))
            dev.cli("produce", kind, "--key-separator=:", stdin=jobs)
            waits = []
            for pause in PAUSES:
                time.sleep(pause)
                waits.append(f"{deliver(dev, kind):.1f} s")
            print(f"behind {count} x {kind}:", ", ".join(waits), flush=True)
            dev.cli("queue", "push", kind, "--paused=true")


if __name__ == "__main__":
    main()
