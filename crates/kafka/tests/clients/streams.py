#!/usr/bin/env python3
"""Kafka Streams counts words exactly once (`exactly_once_v2`) while nodes are killed, one after the
other, and one of its two instances.

Each count that it writes must be there once: for a word that was written three times 1, 2 and 3.
Builds `ottla` unless OTTLA names a binary.
"""

from __future__ import annotations

import concurrent.futures
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict

from run_in_ci import HERE, PATIENCE, TARGET, Cluster, binary, run

PARTITIONS = 4

# A sentence has so many words, and so many are written a second, in all.
WORDS, RATE, SENTENCES = 5, 50, 2_500

# One of the two instances is killed after so many, and a node after each of these.
INSTANCE_DIES, NODES_DIE = 1_000, {500: 1, 1_250: 2, 2_000: 3}


def sentence(number: int) -> list[str]:
    return [f"word-{number * (place + 1) % 31}" for place in range(WORDS)]


class Instance:
    """One of the application, with a state directory of its own."""

    def __init__(self, name: str, kafka: str, directory: pathlib.Path, *settings: str) -> None:
        options = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        options += ["-cp", f"{TARGET / 'streams'}/lib/*"]
        program = str(HERE / "streams" / "WordCount.java")
        command = ["java", *options, program, kafka, str(directory / name), *settings]
        with open(directory / f"{name}.log", "a") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def end(self, how: signal.Signals) -> None:
        self.process.send_signal(how)
        self.process.wait(PATIENCE)


def write(cluster: Cluster, reached: dict[int, threading.Event]) -> None:
    """Writes all sentences, and tells when it has written so many."""
    where = ["--key-separator", ":", "--bootstrap", str(cluster.bootstrap)]
    command = [cluster.ottla, "produce", "sentences", *where]
    writer = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True)
    assert writer.stdin
    begun = time.monotonic()
    for number in range(SENTENCES):
        time.sleep(max(0.0, begun + number / RATE - time.monotonic()))
        writer.stdin.write(f"{number}:{' '.join(sentence(number))}\n")
        writer.stdin.flush()
        if number in reached:
            reached[number].set()
    writer.stdin.close()
    if writer.wait(PATIENCE) != 0:
        raise RuntimeError("the sentences were not written")


def counts(cluster: Cluster) -> dict[str, list[int]]:
    """What was committed of each word, in its order."""
    where = ["--bootstrap", str(cluster.bootstrap), "--from", "start", "--until", "end"]
    command = [cluster.ottla, "consume", "counts", "--isolation", "read-committed", *where]
    output = subprocess.run(
        [*command, "--format", "json"], check=True, stdout=subprocess.PIPE, text=True
    ).stdout
    found = defaultdict(list)
    for record in map(json.loads, output.splitlines()):
        found[record["key"]].append(int(record["value"]))
    return found


def count(cluster: Cluster, directory: pathlib.Path) -> str | None:
    """Returns what is wrong."""
    kafka = ",".join(cluster.kafka)
    for topic in ["sentences", "counts"]:
        cluster.command("topic", "create", topic, "--partitions", str(PARTITIONS))
    instances = {name: Instance(name, kafka, directory) for name in ["one", "other"]}
    reached = {number: threading.Event() for number in [INSTANCE_DIES, *NODES_DIE]}
    pool = concurrent.futures.ThreadPoolExecutor()
    try:
        writing = pool.submit(write, cluster, reached)
        for number in sorted(reached):
            if not reached[number].wait(PATIENCE):
                return f"sentence {number} is not written"
            if number == INSTANCE_DIES:
                instances["one"].end(signal.SIGKILL)
                instances["one"] = Instance("one", kafka, directory)
            else:
                os.kill(cluster.pids[NODES_DIE[number]], signal.SIGKILL)
        writing.result()
        written = Counter(word for number in range(SENTENCES) for word in sentence(number))
        wanted = {word: list(range(1, times + 1)) for word, times in written.items()}
        deadline = time.monotonic() + PATIENCE
        while (found := counts(cluster)) != wanted and time.monotonic() < deadline:
            time.sleep(1)
        for word, numbers in wanted.items():
            if found[word] != numbers:
                there = f"{len(found[word])} counts, up to {max(found[word], default=0)}"
                return f"{word} was written {len(numbers)} times, and has {there}"
        return None
    finally:
        for instance in instances.values():
            instance.end(signal.SIGTERM)


def install() -> None:
    folder = TARGET / "streams"
    folder.mkdir(parents=True, exist_ok=True)
    shutil.copy(HERE / "streams" / "pom.xml", folder)
    run(["mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=lib"], cwd=folder)


def main() -> None:
    install()
    directory = pathlib.Path(tempfile.mkdtemp(prefix="ottla-streams-"))
    begun = time.monotonic()
    cluster = Cluster(binary(), str(directory / "nodes"))
    try:
        wrong = count(cluster, directory)
    finally:
        cluster.stop()
    if wrong:
        sys.exit(f"{wrong}\nwhat everybody said is in {directory}")
    shutil.rmtree(directory)
    print(f"{SENTENCES * WORDS} words, each counted once, in {time.monotonic() - begun:.0f} s")


if __name__ == "__main__":
    main()
