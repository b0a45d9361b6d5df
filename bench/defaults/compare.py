"""Ottla and Kafka in turn, with default topic and client settings and keyed 1 KiB records.

Ottla syncs every write; Kafka does not. Prints one JSON line of medians and ranges per case and
system, and one of their ratios.
The light cases send unbatched records, and also run floor.c: the least that three nodes can do.
"""

import argparse
import json
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from figures import Runs, plot_curve, ratios, summary
from harness.java import jars
from harness.kafka import BROKER
from kafka import WARM_BYTES, Kafka, OttlaAtKafkaPort
from servers import cpu_seconds, peak_bytes
from steps import attribute

HERE = Path(__file__).resolve().parent
RECORD_BYTES = 1024
WARM_UP_SECONDS = 6


class Case(NamedTuple):
    client: str
    partitions: int
    producers: int
    rate: int  # records per second; 0 is unlimited
    consumes: bool = False  # latency is then end to end


CASES = {
    "java-1": Case("java", 1, 1, 0),
    "java-100": Case("java", 100, 1, 0),
    "services": Case("java", 100, 10, 3000, consumes=True),
    "librdkafka-100": Case("librdkafka", 100, 1, 3000),
    "wide-reader": Case("java", 1500, 1, 100, consumes=True),
    "light-300": Case("franz-go", 100, 10, 300, consumes=True),
    "light-3000": Case("franz-go", 100, 10, 3000, consumes=True),
    "light-10000": Case("franz-go", 100, 10, 10000, consumes=True),
    "idle": Case("none", 100, 0, 0),
}


CURVE = {
    f"curve-{rate}": Case("java", 100, 3, rate, consumes=True)
    for rate in (1000, 3000, 10_000, 20_000, 40_000, 80_000)
}


class Result(NamedTuple):
    sent: float
    completed: float
    seconds: float
    p50_ms: float
    p99_ms: float


class Cluster:
    def __init__(self, addresses: list[str], pids: list[int]) -> None:
        self.bootstrap, self.pids = ",".join(addresses), pids

    def create(self, topic: str, case: Case) -> None:
        admin = AdminClient({"bootstrap.servers": self.bootstrap})
        new = NewTopic(topic, case.partitions, 3, config={"min.insync.replicas": "2"})
        admin.create_topics([new])[topic].result()
        # Kafka responds before the replicas have opened their logs.
        time.sleep(2 + case.partitions / 100)
        # A partition's first write syncs its leader epoch file, in both systems.
        producer = Producer({"bootstrap.servers": self.bootstrap})
        for partition in range(case.partitions):
            producer.produce(topic, b"", partition=partition)
        if producer.flush(120):
            raise SystemExit(f"{topic}: the first writes timed out")

    def delete(self, topic: str) -> None:
        admin = AdminClient({"bootstrap.servers": self.bootstrap})
        admin.delete_topics([topic])[topic].result()


class Clients:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        command = ["java", "-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]
        command += ["-cp", f"{jars(*BROKER)}/*", str(HERE / "Load.java")]
        pipe = subprocess.PIPE
        self.jvm = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)

    def run(self, cluster: Cluster, topic: str, case: Case, seconds: int) -> Result:
        load = {"java": self.java, "franz-go": self.franz_go, "librdkafka": librdkafka}[case.client]
        result = load(cluster.bootstrap, topic, case, seconds)
        if result.sent != result.completed:
            raise SystemExit(f"{topic}: {result.completed} of {result.sent} records completed")
        return result

    def java(self, bootstrap: str, topic: str, case: Case, seconds: int) -> Result:
        assert self.jvm.stdout
        words = [bootstrap, topic, case.producers, case.rate, seconds, int(case.consumes)]
        print(*words, file=self.jvm.stdin, flush=True)
        return Result(*map(float, self.jvm.stdout.readline().split()))

    def franz_go(self, bootstrap: str, topic: str, case: Case, seconds: int) -> Result:
        flags = [f"-bootstrap={bootstrap}", f"-topic={topic}", f"-producers={case.producers}"]
        flags += [f"-rate={case.rate}", f"-seconds={seconds}"]
        program = self.built("light", ["go", "-C", "light", "build"])
        return Result(*map(float, subprocess.check_output([program, *flags]).split()[:5]))

    def floor(self, case: Case, seconds: int) -> dict[str, float]:
        program = self.built("floor", ["cc", "-O2", "floor.c"])
        output = subprocess.check_output([program, str(case.rate), str(seconds)], cwd=self.folder)
        figures: dict[str, float] = json.loads(output)
        return figures

    def built(self, name: str, command: list[str]) -> Path:
        program = self.folder / name
        if not program.exists():
            subprocess.run([*command, "-o", program], cwd=HERE, check=True)
        return program


def librdkafka(bootstrap: str, topic: str, case: Case, seconds: int) -> Result:
    producer, value = Producer({"bootstrap.servers": bootstrap}), os.urandom(RECORD_BYTES)
    latencies: list[float] = []

    def delivered(due: float, error: object, _message: object) -> None:
        if not error:
            latencies.append(time.monotonic() - due)

    producer.produce(topic, value)
    producer.flush()
    start, count = time.monotonic(), case.rate * seconds
    for number in range(count):
        due = start + number / case.rate
        while due > time.monotonic():
            producer.poll(0.001)
        producer.produce(topic, value, str(number), on_delivery=partial(delivered, due))
    producer.flush(120)
    elapsed = time.monotonic() - start
    latencies.sort()
    p50, p99 = (latencies[int(len(latencies) * share)] * 1e3 for share in (0.5, 0.99))
    return Result(count, len(latencies), elapsed, p50, p99)


def warm(clients: Clients, kafka: Cluster, total_bytes: float) -> None:
    """Runs the JVMs until they have compiled the paths of large and small batches, and fetches."""
    cases = {
        f"warm-{name}": case
        for name, case in CASES.items()
        if case.partitions <= 100 and case.producers
    }
    for topic, case in cases.items():
        kafka.create(topic, case)
    written = 0.0
    while written < total_bytes:
        for topic, case in cases.items():
            seconds = 5 if case.rate else 20
            written += clients.run(kafka, topic, case, seconds).completed * RECORD_BYTES
    for topic in cases:
        kafka.delete(topic)


def measure(
    clients: Clients, cluster: Cluster, topic: str, case: Case, seconds: int
) -> dict[str, float]:
    # The other system's dirty pages must not be written during this run.
    os.sync()
    before = cpu_seconds(cluster.pids)
    if not case.producers:
        time.sleep(seconds)
        used = cpu_seconds(cluster.pids) - before
        return {"node_cpu_percent": 100 * used / seconds / len(cluster.pids)}
    result = clients.run(cluster, topic, case, seconds)
    return {
        "records_per_second": result.completed / result.seconds,
        "p50_ms": result.p50_ms,
        "p99_ms": result.p99_ms,
        "node_cpu_us_per_record": (cpu_seconds(cluster.pids) - before) * 1e6 / result.completed,
    }


def compare(
    clients: Clients, clusters: dict[str, Cluster], name: str, args: argparse.Namespace
) -> Runs:
    case, topics = (CASES | CURVE)[name], dict.fromkeys(clusters, name)
    runs: Runs = {system: [] for system in clusters}
    for cluster in clusters.values():
        cluster.create(name, case)
        measure(clients, cluster, name, case, min(WARM_UP_SECONDS, args.seconds))
    for index in range(args.rounds):
        for system, cluster in clusters.items():
            runs[system].append(measure(clients, cluster, topics[system], case, args.seconds))
            if runs[system][-1].get("records_per_second", 0) * args.seconds * RECORD_BYTES > 5e8:
                # Otherwise the rounds would fill the disk.
                cluster.delete(topics[system])
                topics[system] = f"{name}-{index}"
                cluster.create(topics[system], case)
        if case.client == "franz-go":
            os.sync()
            runs.setdefault("floor", []).append(clients.floor(case, args.seconds))
    for system, rounds in (runs | ratios(runs)).items():
        figures = summary(rounds)
        if args.steps and case.producers and system in ("ottla", "floor"):
            load: Callable[[], object] = partial(clients.floor, case, args.seconds)
            nodes = clusters[system].pids if system in clusters else []
            if nodes:
                load = partial(clients.run, clusters[system], topics[system], case, args.seconds)
            servers = [pid for cluster in clusters.values() for pid in cluster.pids]
            total = statistics.median(run["node_cpu_us_per_record"] for run in rounds)
            os.sync()
            figures["steps"] = attribute(load, nodes, servers, total, clients.folder)
        if system in clusters:
            figures["peak_mb"] = round(peak_bytes(clusters[system].pids) / 1e6)
        print(json.dumps({"case": name, "system": system, **figures}), flush=True)
    for system, cluster in clusters.items():
        cluster.delete(topics[system])
    return runs


def delay_syncs(folder: Path, milliseconds: float) -> None:
    library = folder / "slow_sync.so"
    build = ["cc", "-shared", "-fPIC", "-O2", f"-DDELAY_US={round(milliseconds * 1000)}"]
    subprocess.run([*build, "-o", library, HERE / "slow_sync.c"], check=True)
    os.environ["LD_PRELOAD"] = str(library)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/defaults/run", description=__doc__)
    parser.add_argument("--ottla", default=HERE.parent.parent / "target/release/ottla")
    parser.add_argument("--baseline", nargs="+", default=[], help="other binaries to compare with")
    parser.add_argument("--dir", help="where the clusters store their data")
    parser.add_argument("--cases", nargs="*", choices=CASES, default=list(CASES))
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=30)
    parser.add_argument("--curve", type=Path, help="also plot latency against throughput here")
    parser.add_argument("--warm-bytes", type=float, default=WARM_BYTES, help="written to Kafka")
    parser.add_argument("--without-kafka", action="store_true")
    parser.add_argument("--steps", action="store_true", help="CPU time by step; see steps.py")
    parser.add_argument("--sync-delay-ms", type=float, help="added to every sync")
    args = parser.parse_args()
    # Deleted topics must free their space.
    os.environ["OTTLA_DELETION_GRACE_MS"] = "0"
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=args.dir)))
        if args.sync_delay_ms:
            delay_syncs(folder, args.sync_delay_ms)
        clients = Clients(folder)
        stack.callback(clients.jvm.kill)
        clusters = {}
        if not args.without_kafka:
            kafka = Kafka(args)
            stack.callback(kafka.close)
            kafka.start()
            clusters["kafka"] = Cluster(kafka.addresses, kafka.pids)
            warm(clients, clusters["kafka"], args.warm_bytes)
        clusters["ottla"] = Cluster(*stack.enter_context(OttlaAtKafkaPort(args).servers(folder)))
        for index, path in enumerate(args.baseline, start=1):
            baseline = OttlaAtKafkaPort(argparse.Namespace(ottla=path))
            (folder / str(index)).mkdir()
            servers = stack.enter_context(baseline.servers(folder / str(index)))
            clusters[f"baseline-{index}"] = Cluster(*servers)
        for name in args.cases:
            compare(clients, clusters, name, args)
        if args.curve:
            plot_curve([compare(clients, clusters, name, args) for name in CURVE], args.curve)


if __name__ == "__main__":
    main()
