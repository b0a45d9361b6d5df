#!/usr/bin/env python3
"""Measures a mirror of three Kafka brokers on three Ottla nodes, with default settings.

  catch-up   the rate of copying a backlog, compared with Kafka's read rate and Ottla's write rate,
             and the nodes' peak memory for two backlog sizes
  lag        the time from a record's acknowledgement by Kafka until it is read from Ottla

Uses the binary that OTTLA names, or builds a release binary. Needs java and mvn.
"""

import argparse
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from harness.dev import DevCluster
from harness.tools import CACHE, ROOT, binary
from harness.wait import TIMEOUT, wait_until
from kafka import Kafka, OttlaAtKafkaPort
from raw_client import Partition
from servers import peak_bytes

if Path(sys.prefix).resolve() != (CACHE / "venv").resolve():
    python = ROOT / "chaos-tests/system/python"
    os.execv(python, [str(python), *sys.argv])

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, OffsetSpec  # type: ignore[attr-defined]
from confluent_kafka.cimpl import Message, NewTopic

PARTS = ["catch-up", "lag"]
RECORD_BYTES = 1024
BACKLOG_PARTITIONS = 12
LAG_WARM_UP_SECONDS = 5

# Seconds for the whole run.
LIMIT = 30 * 60


class Cluster:
    """Either system, through Kafka's protocol."""

    def __init__(self, addresses: list[str]) -> None:
        self.config = {
            "bootstrap.servers": ",".join(addresses),
            # A topic that a client created would block the mirrored one.
            "allow.auto.create.topics": "false",
            # Clients outlive their nodes, and would log the lost connections.
            "log_level": "2",
        }
        self.admin = AdminClient({**self.config})

    def create(self, topic: str, partitions: int) -> None:
        # The brokers of kafka.py would otherwise delete the backlog.
        new = NewTopic(topic, partitions, config={"retention.bytes": "-1"})
        self.admin.create_topics([new])[topic].result()
        wait_until(f"leaders of {topic}", lambda: self.records(topic) is not None)

    def records(self, topic: str) -> int | None:
        """The sum of the high watermarks, or None if a partition is not available yet."""
        found = self.admin.list_topics(timeout=TIMEOUT).topics.get(topic)
        if not found or not found.partitions:
            return None
        latest = {TopicPartition(topic, index): OffsetSpec.latest() for index in found.partitions}
        try:
            futures = self.admin.list_offsets(latest).values()
            return sum(int(future.result().offset) for future in futures)
        except KafkaException:
            return None

    def partitions(self, topic: str) -> list[Partition]:
        metadata = self.admin.list_topics(topic, TIMEOUT)
        found = metadata.topics[topic].partitions
        leaders = [metadata.brokers[found[index].leader] for index in sorted(found)]
        return [Partition((str(it.host), it.port), topic, n) for n, it in enumerate(leaders)]


class Target(Cluster):
    def __init__(self, nodes: DevCluster) -> None:
        super().__init__(nodes.kafka.split(","))
        self.pids, self.cli = nodes.pids, nodes.cli

    def mirror(self, source: Cluster, topic: str) -> None:
        address = source.config["bootstrap.servers"]
        self.cli("mirror", "create", "bench", "--topics", topic, "--source", address)


@contextmanager
def new_target(args: argparse.Namespace) -> Iterator[Target]:
    """New nodes, so that their peak memory is that of one measurement."""
    with (
        tempfile.TemporaryDirectory(prefix="ottla-mirror-", dir=args.dir) as folder,
        DevCluster(Path(folder), binary=args.ottla) as nodes,
    ):
        yield Target(nodes)


class Rate(NamedTuple):
    total_bytes: int
    seconds: float
    client_cpu_seconds: float

    def per_second(self) -> float:
        return self.total_bytes / self.seconds

    def __str__(self) -> str:
        rate, cpu = self.per_second() / 1e6, self.client_cpu_seconds / self.seconds
        return f"{rate:.0f} MB/s ({self.seconds:.1f} s; this script used {cpu:.2f} cores)"


def timed(transfer: Callable[[], int]) -> Rate:
    # Earlier dirty pages must not be written during the measurement.
    os.sync()
    started, cpu = time.monotonic(), time.process_time()
    total_bytes = transfer()
    return Rate(total_bytes, time.monotonic() - started, time.process_time() - cpu)


def flush(producer: Producer) -> None:
    if producer.flush(TIMEOUT):
        sys.exit("writes to Kafka timed out")


def fill(kafka: Cluster, topic: str, megabytes: int) -> int:
    """Creates a backlog with librdkafka's default batching, and returns its number of records."""
    kafka.create(topic, BACKLOG_PARTITIONS)
    producer, value = Producer({**kafka.config}), os.urandom(RECORD_BYTES)
    count = megabytes * 1_000_000 // RECORD_BYTES
    for number in range(count):
        producer.produce(topic, value, str(number))
        # Below the capacity of the producer's queue.
        if number % 50_000 == 0:
            flush(producer)
    flush(producer)
    if kafka.records(topic) != count:
        sys.exit(f"Kafka has {kafka.records(topic)} of {count} records")
    return count


def read_rate(kafka: Cluster, topic: str) -> Rate:
    partitions = kafka.partitions(topic)
    with ThreadPoolExecutor(len(partitions)) as pool:

        def read() -> int:
            return sum(pool.map(lambda it: sum(map(len, it.batches())), partitions))

        # The first read also warms up the JVMs.
        return max((timed(read) for _ in range(3)), key=Rate.per_second)


def write_rate(kafka: Cluster, ottla: Cluster, topic: str, total_bytes: int) -> Rate:
    ottla.create(topic, BACKLOG_PARTITIONS)
    partitions = ottla.partitions(topic)
    requests = [
        [ours.request(batch) for batch in theirs.batches()]
        for theirs, ours in zip(kafka.partitions(topic), partitions, strict=True)
    ]
    with ThreadPoolExecutor(len(partitions)) as pool:

        def write() -> int:
            list(pool.map(Partition.produce, partitions, requests))
            return total_bytes

        return timed(write)


def copy_backlog(
    args: argparse.Namespace, kafka: Cluster, megabytes: int
) -> tuple[Rate, Rate, int]:
    """Returns Kafka's read rate, the mirror's rate, and the highest peak memory of a node."""
    topic = f"backlog-{megabytes}"
    count = fill(kafka, topic, megabytes)
    read = read_rate(kafka, topic)
    with new_target(args) as ottla:

        def copy() -> int:
            ottla.mirror(kafka, topic)
            wait_until("complete copy", lambda: ottla.records(topic), count, interval=0.05)
            return read.total_bytes

        return read, timed(copy), peak_bytes(ottla.pids)


def catch_up(args: argparse.Namespace, kafka: Cluster) -> None:
    small, large = args.backlogs
    *_, small_peak = copy_backlog(args, kafka, small)
    read, copy, large_peak = copy_backlog(args, kafka, large)
    with new_target(args) as ottla:
        write = write_rate(kafka, ottla, f"backlog-{large}", read.total_bytes)
    ratio = copy.per_second() / min(read.per_second(), write.per_second())
    print(f"""\
Catch-up: {large} MB of uncompressed 1 KiB records in {BACKLOG_PARTITIONS} partitions, with one \
replica on Kafka and three on Ottla
  Kafka's read rate   {read}
      whole batches from the page cache, one connection per partition, best of three
  Ottla's write rate  {write}
      the same batches from memory, acks=all, one pipelined connection per partition
  catch-up rate       {copy}
      from the start of `ottla mirror create` until all records are committed
  ratio               {ratio:.2f} of the lower rate (goal: at least 0.7)
  peak memory         {small_peak / 1e6:.0f} MB with a backlog of {small} MB, \
{large_peak / 1e6:.0f} MB with {large} MB
      the highest VmHWM of a node, on new nodes for each backlog""")


def lag(args: argparse.Namespace, kafka: Cluster) -> None:
    topic = "steady"
    kafka.create(topic, args.partitions)
    producer = Producer({**kafka.config})
    # A partition's first write also syncs its leader epoch, in both systems.
    for index in range(args.partitions):
        producer.produce(topic, b"", partition=index)
    flush(producer)
    with new_target(args) as ottla:
        ottla.mirror(kafka, topic)
        wait_until("first records on Ottla", lambda: ottla.records(topic) == args.partitions)
        config = {**ottla.config, "group.id": "bench", "enable.auto.commit": False}
        with closing(Consumer(config)) as consumer:
            indexes = range(args.partitions)
            consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in indexes])
            lags, seconds = measure_lags(args, topic, producer, consumer)
    p50, p99 = (lags[int(len(lags) * share)] * 1e3 for share in (0.5, 0.99))
    print(f"""\
Steady lag: {len(lags)} records of 1 KiB in {args.partitions} partitions, acknowledged at \
{len(lags) / seconds:.0f} per second
  p50 {p50:.0f} ms, p99 {p99:.0f} ms (goal: at most 1000 ms), maximum {lags[-1] * 1e3:.0f} ms
      for each record, from the producer's delivery report until a consumer of Ottla has it, so the
      consumer's fetch is included; librdkafka, after {LAG_WARM_UP_SECONDS} s of warm-up""")


def measure_lags(
    args: argparse.Namespace, topic: str, producer: Producer, consumer: Consumer
) -> tuple[list[float], float]:
    """Returns the sorted lags after the warm-up, and the seconds that their writes took."""
    acknowledged: dict[int, float] = {}
    received: dict[int, float] = {}

    def note(times: dict[int, float], error: object, message: Message) -> None:
        if error:
            sys.exit(f"{topic}: {error}")
        if key := message.key():
            times.setdefault(int(key), time.monotonic())

    def delivered(error: object, message: Message) -> None:
        note(acknowledged, error, message)

    first, count = args.rate * LAG_WARM_UP_SECONDS, args.rate * (LAG_WARM_UP_SECONDS + args.seconds)
    value, sent, started = os.urandom(RECORD_BYTES), 0, time.monotonic()
    while min(len(acknowledged), len(received)) < count:
        elapsed = time.monotonic() - started
        if elapsed > count / args.rate + TIMEOUT:
            sys.exit(f"{topic}: only {len(received)} of {count} records reached Ottla")
        while sent < min(count, elapsed * args.rate):
            producer.produce(topic, value, str(sent), sent % args.partitions, on_delivery=delivered)
            sent += 1
        producer.poll(0)
        if (message := consumer.poll(0.001)) is not None:
            note(received, message.error(), message)
    lags = sorted(received[number] - acknowledged[number] for number in range(first, count))
    return lags, max(acknowledged.values()) - started - LAG_WARM_UP_SECONDS


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", choices=PARTS, help="run only this part")
    parser.add_argument("--dir", help="where the clusters store their data")
    parser.add_argument(
        "--backlogs", nargs=2, type=int, default=[400, 1600], metavar="MB", help="two sizes"
    )
    parser.add_argument("--partitions", type=int, default=1000, help="for the lag")
    parser.add_argument("--rate", type=int, default=1000, help="records per second, for the lag")
    parser.add_argument("--seconds", type=int, default=30, help="for the lag")
    args = parser.parse_args()
    if min(*args.backlogs, args.partitions, args.rate, args.seconds) < 1:
        parser.error("all numbers must be positive")
    if args.backlogs[0] >= args.backlogs[1]:
        parser.error("the first backlog must be smaller than the second")
    args.ottla = binary(release=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"not done after {LIMIT} s"))
    signal.alarm(LIMIT)
    with closing(Kafka(args)) as brokers:
        if missing := brokers.missing():
            sys.exit(missing)
        version = OttlaAtKafkaPort(args).version()
        print(f"{version} mirrors {brokers.version()}, all on {os.cpu_count()} CPUs", flush=True)
        brokers.start()
        kafka = Cluster(brokers.addresses)
        for name, part in zip(PARTS, [catch_up, lag], strict=True):
            if args.only in (None, name):
                part(args, kafka)
                sys.stdout.flush()


if __name__ == "__main__":
    main()
