#!/usr/bin/env python3
"""Flink copies a topic with its exactly-once Kafka sink. Each part runs on three new nodes.

    flink.py [PART]...

incrementing, pooling  that transaction naming strategy, while nodes, a task and Flink fail
timeout                a restore from a savepoint whose transactions have timed out

Needs Java 17 and Maven Central. Builds `ottla` unless OTTLA names a binary.
"""

from __future__ import annotations

import functools
import json
import os
import pathlib
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Callable
from typing import TypeVar

from run_in_ci import HERE, PATIENCE, TARGET, Cluster, binary
from scenarios.nemesis import restart_check

T = TypeVar("T")

WORK = TARGET / "flink"
PARTITIONS = 4

# Records per write: enough to reach every partition and subtask.
BATCH = 100

# The long timeout outlasts a part, so only Flink can end its transactions.
LONG_TIMEOUT_MS, SHORT_TIMEOUT_MS = 900_000, 20_000


class Pipeline:
    """The topics `input` and `output`, and the Flink process that copies one to the other."""

    def __init__(self, cluster: Cluster, directory: pathlib.Path) -> None:
        self.cluster, self.directory = cluster, directory
        self.log = directory / "flink.log"
        self.flink: subprocess.Popen[str] | None = None
        self.written = 0
        # The records that `output` must contain.
        self.expected: set[int] = set()

    def start(self, naming: str, timeout_ms: int, *savepoint: str) -> None:
        options = ["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        options += ["-Dorg.slf4j.simpleLogger.log.org.apache.kafka=warn"]
        options += [f"-Djava.io.tmpdir={self.directory}", "-cp", f"{WORK}/lib/*:{WORK}/classes"]
        job = [",".join(self.cluster.kafka), str(self.directory), naming, str(timeout_ms)]
        with open(self.log, "a") as log:
            self.flink = subprocess.Popen(
                ["java", *options, "Copy", *job, *savepoint],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )

    def kill(self) -> None:
        if self.flink:
            self.flink.kill()
            self.flink.wait()
            self.flink = None

    def request(self, command: str) -> str:
        assert self.flink and self.flink.stdin and self.flink.stdout
        print(command, file=self.flink.stdin, flush=True)
        assert select.select([self.flink.stdout], [], [], PATIENCE)[0], f"`{command}` timed out"
        response: str = self.flink.stdout.readline()
        assert response, "the Flink job failed"
        return response.strip()

    def wait_for(self, what: str, condition: Callable[[], T]) -> T:
        deadline = time.monotonic() + PATIENCE
        while not (result := condition()):
            assert not self.flink or self.flink.poll() is None, "the Flink job failed"
            assert time.monotonic() < deadline, f"timed out waiting for {what}"
            time.sleep(1)
        return result

    def ottla(self, *arguments: str, stdin: str = "") -> str:
        command = [self.cluster.ottla, *arguments, "--bootstrap", str(self.cluster.bootstrap)]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"ottla {' '.join(arguments)}: {done.stderr}"
        return done.stdout

    def read(self, isolation: str) -> Counter[int]:
        options = ["--from", "start", "--until", "end", "--isolation", isolation]
        lines = self.ottla("consume", "output", *options, "--format", "json").splitlines()
        return Counter(int(json.loads(line)["value"]) for line in lines)

    def open_transactions(self) -> set[tuple[str, int]]:
        """Returns their transactional ids and producer epochs."""
        listed = json.loads(self.ottla("transaction", "list", "--format", "json"))["transactions"]
        ongoing = [one for one in listed if one["open_seconds"] is not None]
        return {(one["transactional_id"], one["producer_epoch"]) for one in ongoing}

    def write(self) -> set[int]:
        """Writes new records, and waits until Flink has copied them in open transactions."""
        records = set(range(self.written, self.written + BATCH))
        self.written += BATCH
        self.expected |= records
        lines = "".join(f"{record}:{record}\n" for record in sorted(records))
        self.ottla("produce", "input", "--key-separator", ":", stdin=lines)
        self.wait_for("uncommitted copies", lambda: records <= set(self.read("read-uncommitted")))
        return records

    def savepoint(self) -> str:
        """Takes a savepoint. Flink commits its transactions only at a checkpoint or a restore."""
        return self.wait_for("a savepoint", lambda: self.request("savepoint"))

    def has_committed(self) -> bool:
        """Returns whether all expected records are committed. Fails on any other record."""
        committed = self.read("read-committed")
        extra = committed - Counter(self.expected)
        assert not extra, f"duplicate or aborted records are committed: {sorted(extra)}"
        return set(committed) == self.expected

    def commit(self) -> None:
        """Takes checkpoints until each record is committed once and no transaction is open."""
        self.wait_for("all records", lambda: self.request("checkpoint") and self.has_committed())
        self.wait_for("all transactions to end", lambda: not self.open_transactions())
        # An open transaction could have hidden duplicates.
        assert self.has_committed(), "committed records disappeared"


def survive_failures(naming: str, pipeline: Pipeline) -> None:
    cluster = pipeline.cluster
    pipeline.start(naming, LONG_TIMEOUT_MS)
    pipeline.write()
    pipeline.commit()

    print("  killing each node during a transaction")
    for node, pid in sorted(cluster.pids.items()):
        pipeline.write()
        os.kill(pid, signal.SIGKILL)
        pipeline.commit()
        pipeline.wait_for("a restart", lambda: cluster.pids[node] != pid)  # noqa: B023
        restart_check(cluster, node, "--after")

    print("  failing a task, which restores from the last checkpoint")
    uncommitted = pipeline.write()
    pipeline.request("fail")
    pipeline.write()
    pipeline.commit()
    copies = pipeline.read("read-uncommitted")
    assert any(copies[record] > 1 for record in uncommitted), "the task repeated no record"

    print("  killing Flink, and restoring from a savepoint")
    pipeline.write()
    savepoint = pipeline.savepoint()
    # The restore must commit the savepoint's transactions, and find and abort all later ones.
    for _ in range(2):
        pipeline.write()
        pipeline.savepoint()
    pipeline.write()
    pipeline.kill()
    abandoned = pipeline.open_transactions()
    assert len(abandoned) >= 4, f"too few transactions are open: {abandoned}"
    pipeline.start(naming, LONG_TIMEOUT_MS, savepoint)
    pipeline.wait_for(f"{abandoned} to end", lambda: not abandoned & pipeline.open_transactions())
    pipeline.write()
    pipeline.commit()


def restore_after_timeout(pipeline: Pipeline) -> None:
    """As on Kafka, the job loses the records of the expired transactions, and continues."""
    pipeline.start("INCREMENTING", SHORT_TIMEOUT_MS)
    pipeline.write()
    pipeline.commit()
    pipeline.expected -= pipeline.write()
    savepoint = pipeline.savepoint()
    pipeline.kill()
    assert pipeline.open_transactions(), "no transaction is open"
    pipeline.wait_for("the timeout", lambda: not pipeline.open_transactions())
    pipeline.start("INCREMENTING", SHORT_TIMEOUT_MS, savepoint)
    pipeline.write()
    pipeline.commit()
    assert "ProducerFencedException" in pipeline.log.read_text(), "the late commit was not fenced"


PARTS: dict[str, Callable[[Pipeline], None]] = {
    "incrementing": functools.partial(survive_failures, "INCREMENTING"),
    "pooling": functools.partial(survive_failures, "POOLING"),
    "timeout": restore_after_timeout,
}


def passes(part: str, ottla: str) -> bool:
    print(part)
    started, directory = time.monotonic(), pathlib.Path(tempfile.mkdtemp(prefix="ottla-flink-"))
    cluster = Cluster(ottla, str(directory / "nodes"))
    pipeline = Pipeline(cluster, directory)
    try:
        for topic in ["input", "output"]:
            pipeline.ottla("topic", "create", topic, "--partitions", str(PARTITIONS))
        PARTS[part](pipeline)
    except (AssertionError, BrokenPipeError, subprocess.CalledProcessError):
        print(f"{traceback.format_exc()}  FAILED; the logs are in {directory}")
        return False
    finally:
        pipeline.kill()
        cluster.stop()
    shutil.rmtree(directory)
    print(f"  passed in {time.monotonic() - started:.0f} s")
    return True


def install() -> None:
    """Fetches Flink if pom.xml has changed, and compiles the job."""
    pom, installed = HERE / "flink" / "pom.xml", WORK / "pom.xml"
    if not installed.exists() or installed.read_text() != pom.read_text():
        shutil.rmtree(WORK, ignore_errors=True)
        options = ["-q", "-B", "-f", str(pom), f"-DoutputDirectory={WORK.resolve()}/lib"]
        subprocess.run(["mvn", "dependency:copy-dependencies", *options], check=True)
        shutil.copy(pom, installed)
    options = ["-J-XX:TieredStopAtLevel=1", "-cp", f"{WORK}/lib/*", "-d", f"{WORK}/classes"]
    subprocess.run(["javac", *options, HERE / "flink" / "Copy.java"], check=True)


def main() -> None:
    parts = sys.argv[1:] or list(PARTS)
    if unknown := set(parts) - set(PARTS):
        sys.exit(f"no part {', '.join(unknown)}; there are {', '.join(PARTS)}")
    # Exit through the cleanup handlers, which stop the child processes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    install()
    ottla = binary()
    if failed := [part for part in parts if not passes(part, ottla)]:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
