"""What stored bytes cost one node with 1,000 replicas: memory, descriptors, and reads after a kill.

One partition is written, with transactions, and copied to the others with reflinks. The node then
runs with 512 MiB of memory, including its page cache, and 4,096 descriptors.
"""

import argparse
import os
import re
import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from devices import XFS, Volume, report, volume
from harness.cluster import Cluster
from harness.process import run
from harness.tools import binary

TOPIC, PARTITIONS, MIB = "stored", 1000, 1 << 20

# The segment size, and the number and size of a partition's batches.
CASES = {
    "half-full": (1 << 30, 125_000, 4200),
    "4-tb": (1 << 30, 250_000, 16_000),
    "50000-segments": (8192, 51, 4200),
}


@contextmanager
def limits() -> Iterator[list[str]]:
    """Yields the prefix of a command."""
    group = Path(f"/sys/fs/cgroup/memory/ottla-bench-{os.getpid()}")
    group.mkdir()
    try:
        (group / "memory.limit_in_bytes").write_text(str(512 * MIB))
        yield ["sh", "-c", f'echo $$ >{group}/cgroup.procs && ulimit -n 4096 && exec "$@"', "sh"]
    finally:
        group.rmdir()


def write(cluster: Cluster, partitions: int, batches: int, size: int, window: int = 2000) -> None:
    config = {"bootstrap.servers": cluster.kafka, "batch.num.messages": 1}
    producer, value = Producer(config), os.urandom(size)
    errors: list[object] = []
    first_ms = round(time.time() * 1000) - batches
    for number in range(batches):
        while len(producer) >= window:
            producer.poll(0.01)
        producer.produce(
            TOPIC,
            value,
            partition=number % partitions,
            timestamp=first_ms + number,
            on_delivery=lambda error, _: errors.append(error),
        )
    if producer.flush(300) or any(errors):
        raise SystemExit(f"writes failed: {next(filter(None, errors), 'timed out')}")


def abort_a_transaction(cluster: Cluster) -> None:
    producer = Producer({"bootstrap.servers": cluster.kafka, "transactional.id": "aborts"})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce(TOPIC, b"aborted", partition=0)
    producer.flush()
    producer.abort_transaction()


def read_everywhere(cluster: Cluster, offset: int) -> None:
    """Seeks by time through every segment, and reads an old record of every partition."""
    config = {"bootstrap.servers": cluster.kafka, "group.id": "unused", "enable.auto.commit": False}
    consumer = Consumer(config | {"max.partition.fetch.bytes": 32_768})
    late = round(time.time() * 1000)
    consumer.offsets_for_times([TopicPartition(TOPIC, n, late) for n in range(PARTITIONS)], 120)
    consumer.assign([TopicPartition(TOPIC, n, offset) for n in range(PARTITIONS)])
    seen: set[int] = set()
    while len(seen) < PARTITIONS:
        record = consumer.poll(60)
        if record is None or record.error():
            reason = "timed out" if record is None else record.error()
            raise SystemExit(f"{reason} after {len(seen)} partitions")
        if (partition := record.partition()) is not None and partition not in seen:
            seen.add(partition)
            consumer.pause([TopicPartition(TOPIC, partition)])
    consumer.close()


def restart(cluster: Cluster, disk: Volume, case: str) -> None:
    node = cluster.nodes[1]
    node.kill()
    disk.remount()
    node.log.write_text("")
    started, before = time.monotonic(), disk.totals()[0]
    node.start()
    assert node.process
    node.process.wait_ready(lambda: bool(re.search(r"opened \d+ logs", node.log.read_text())))
    report(case, seconds=time.monotonic() - started, read_mib=(disk.totals()[0] - before) / MIB)
    cluster.cli.wait_healthy()


def usage(cluster: Cluster, case: str) -> None:
    process = cluster.nodes[1].process
    assert process
    process.check_running()
    status = Path(f"/proc/{process.pid}/status").read_text()
    anonymous = int(status.partition("RssAnon:")[2].split()[0]) / 1024
    report(case, anonymous_mib=anonymous, descriptors=len(os.listdir(f"/proc/{process.pid}/fd")))


def measure(name: str, load_bytes: float) -> None:
    segment_bytes, batches, size = CASES[name]
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        disk = stack.enter_context(volume(Path(folder, "disk"), XFS, fuse=False))
        cluster = Cluster(Path(folder), 1, binary=binary(release=True))
        node = cluster.nodes[1]
        node.options["data_dir"] = node.data = disk.mount / "data"
        node.prefix = stack.enter_context(limits())
        stack.enter_context(cluster)
        options = (f"--partitions={PARTITIONS}", f"--config=segment.bytes={segment_bytes}")
        cluster.cli("topic", "create", TOPIC, *options)
        # Batches that arrive together go into one segment.
        write(cluster, 1, batches, size, min(2000, segment_bytes // size))
        abort_a_transaction(cluster)
        node.stop()
        topic = next(node.data.glob(f"partitions/*-{PARTITIONS - 1}")).name.rpartition("-")[0]
        first, *others = (node.data / f"partitions/{topic}-{n}" for n in range(PARTITIONS))
        for other in others:
            shutil.rmtree(other)
            run("cp", "--recursive", "--reflink=always", first, other)
        sizes = [segment.stat().st_size for segment in first.glob("*.log")]
        report(name, gb=sum(sizes) * PARTITIONS / 1e9, segments=len(sizes) * PARTITIONS)
        restart(cluster, disk, f"{name}: clean start")
        usage(cluster, f"{name}: idle")
        read_everywhere(cluster, batches // 2)
        write(cluster, PARTITIONS, PARTITIONS, size)
        usage(cluster, f"{name}: after reads and writes")
        if name == "half-full":
            write(cluster, PARTITIONS, round(load_bytes / 16_000), 16_000)
            restart(cluster, disk, f"{name}: killed under load")
            write(cluster, PARTITIONS, round(load_bytes / 64_000), 16_000)
            time.sleep(60)
            restart(cluster, disk, f"{name}: killed after an idle minute")


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/volumes/run stored", description=__doc__)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--load-bytes", type=float, default=2.5e9, help="written before the kill")
    args = parser.parse_args()
    for name in args.cases:
        measure(name, args.load_bytes)


if __name__ == "__main__":
    main()
