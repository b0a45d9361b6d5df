"""How long a restarted follower needs to rejoin, while a producer uses half of the capacity.

Relays between the nodes add a round trip of 2 ms, and exponential jitter with a mean of 2 ms.
"""

import argparse
import asyncio
import random
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import compare
from devices import report, volume
from harness.cluster import Cluster
from harness.ports import port_of, reserve_ports
from harness.tools import binary

ONE_WAY_SECONDS = 0.001


async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    loop, due = asyncio.get_running_loop(), 0.0
    with suppress(OSError):
        while (chunk := await reader.read(1 << 20)) and not writer.is_closing():
            due = max(due + 1e-6, loop.time() + ONE_WAY_SECONDS * (1 + random.expovariate(1)))
            loop.call_at(due, writer.write, chunk)
    loop.call_at(due + 1e-6, writer.close)


async def relay(port: int, target: int) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            responses, requests = await asyncio.open_connection("127.0.0.1", target)
        except OSError:
            return writer.close()
        await asyncio.gather(forward(reader, requests), forward(responses, writer))

    await asyncio.start_server(serve, "127.0.0.1", port)


def add_delay(cluster: Cluster) -> None:
    loop = asyncio.new_event_loop()
    for node, port in zip(cluster.nodes.values(), reserve_ports(3), strict=True):
        loop.run_until_complete(relay(port, port_of(node.grpc)))
        node.options["advertise"] = f"127.0.0.1:{port}"
        for other in cluster.nodes.values():
            other.options[f"voters.{node.id}"] = node.options["advertise"]
    threading.Thread(target=loop.run_forever, daemon=True).start()


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/volumes/run catch_up", description=__doc__)
    parser.add_argument("--mb", type=int, default=25, help="MB/s of a volume; 0 is unlimited")
    parser.add_argument("--iops", type=int, default=600)
    parser.add_argument("--downtime", type=int, default=12, help="in seconds")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        cluster = Cluster(Path(folder), binary=binary(release=True))
        for node in cluster.nodes.values():
            disk = stack.enter_context(volume(Path(folder, f"disk-{node.id}")))
            disk.limit(args.mb * 10**6, args.iops)
            node.options["data_dir"] = node.data = disk.mount / "data"
        add_delay(cluster)
        brokers = compare.Cluster(stack.enter_context(cluster).kafka.split(","), [])
        clients, case = compare.Clients(Path(folder)), compare.Case("java", 30, 1, 0)
        stack.callback(clients.jvm.kill)
        brokers.create("load", case)
        clients.run(brokers, "load", case._replace(rate=3000), 5)
        full = clients.run(brokers, "load", case, 10)
        case = case._replace(rate=round(full.completed / full.seconds / 2))
        load = ThreadPoolExecutor().submit(clients.run, brokers, "load", case, 4 * args.downtime)
        time.sleep(2)
        cluster.nodes[3].stop()
        time.sleep(args.downtime)
        started = time.monotonic()
        cluster.nodes[3].start()
        cluster.cli.restart_check(3, "--after")
        report(
            "catch-up",
            in_sync_after_s=time.monotonic() - started,
            downtime_s=args.downtime,
            written_mb_s=case.rate * compare.RECORD_BYTES / 1e6,
            p99_ms=load.result().p99_ms,
        )


if __name__ == "__main__":
    main()
