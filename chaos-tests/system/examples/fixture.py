"""Runs the programs of examples/python."""

import contextlib
import os
import subprocess
import sys
from pathlib import Path

from cluster import Cluster
from ottla.v1 import log_service_pb2 as log
from ottla.v1 import share_service_pb2 as shares
from ottla.v1 import topic_service_pb2 as topics
from ottla.v1 import types_pb2 as types
from worker import Worker

from system.harness.dev import DevCluster
from system.harness.process import LineProcess
from system.harness.tools import ROOT
from system.harness.wait import TIMEOUT, wait_until

EXAMPLES = ROOT / "examples/python"


class Fixture:
    """The cluster, and what one test has started."""

    def __init__(self, dev: DevCluster, cleanup: contextlib.ExitStack) -> None:
        self.dev, self.cleanup = dev, cleanup
        self.env = {
            "PYTHONPATH": os.pathsep.join(sys.path),
            "OTTLA_BOOTSTRAP": dev.bootstrap,
            "OTTLA_REST": dev.nodes[3].rest,
        }
        self.cluster = Cluster(dev.bootstrap)
        cleanup.callback(self.cluster.close)

    def topic(self, name: str, partitions: int = 1) -> None:
        request = topics.CreateTopicRequest(
            name=name, partitions=partitions, request_id=os.urandom(16)
        )
        self.cluster.ask_any(lambda node, limit: node.topics.CreateTopic(request, timeout=limit))

    def queue(self, name: str, **options: int) -> None:
        """Creates a queue, and a topic with the same name."""
        self.topic(name)
        request = shares.AlterShareGroupRequest(group=name, options=options, topics=[name])
        self.cluster.ask_any(
            lambda node, limit: node.shares.AlterShareGroup(request, timeout=limit)
        )

    def produce(self, topic: str, *values: bytes) -> None:
        records = types.RecordSet(records=[types.Record(value=value) for value in values])
        request = log.ProduceRequest(topic=topic, acks=log.ACKS_ALL, records=records)
        self.cluster.ask_leader(
            topic,
            0,
            lambda node, _: node.log.Produce(request, timeout=TIMEOUT),
            again=lambda error: not error.indefinite,
        )

    def counts(self, queue: str) -> shares.ListedShareGroup:
        request = shares.DescribeShareGroupRequest(group=queue)
        return self.cluster.ask_any(
            lambda node, limit: node.shares.DescribeShareGroup(request, timeout=limit)
        ).group

    def drained(self, queue: str) -> shares.ListedShareGroup:
        """Waits until the queue has no unfinished jobs, and returns its counts."""

        def is_drained() -> bool:
            now = self.counts(queue)
            return not (now.ready or now.leased or now.later or now.dead or now.unread)

        wait_until(f"queue {queue} is drained", is_drained)
        return self.counts(queue)

    def worker(self, queue: str, max_jobs: int = 1) -> Worker:
        return self.cleanup.enter_context(Worker(self.cluster, group=queue, max_jobs=max_jobs))

    def start(self, script: str, *arguments: str, log: Path | None = None) -> LineProcess:
        command = [sys.executable, EXAMPLES / script, *arguments]
        return self.cleanup.enter_context(LineProcess(command, log, self.env))

    def listen(self, script: str, *bindings: list[str]) -> list[LineProcess]:
        listeners = [self.start(script, "listen", *arguments) for arguments in bindings]
        assert [listener.next() for listener in listeners] == ["listening"] * len(bindings)
        return listeners

    def run(self, script: str, *arguments: str, stdin: str = "") -> str:
        command = [sys.executable, str(EXAMPLES / script), *arguments]
        return subprocess.check_output(
            command, input=stdin, env=os.environ | self.env, text=True, timeout=TIMEOUT
        )
