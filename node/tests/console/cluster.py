"""Clusters to look at, and what happens in them while somebody looks."""

from __future__ import annotations

import json
import os
import pathlib
import queue
import signal
import subprocess
import sys

EXAMPLES = pathlib.Path(__file__).resolve().parents[3] / "examples" / "python"


class Cluster:
    """`ottla dev`: nodes that come back when they are killed."""

    def __init__(
        self, ottla: str, directory: pathlib.Path, *more: str, env: dict[str, str] | None = None
    ) -> None:
        self.ottla = ottla
        self.pids: dict[int, int] = {}
        self.pages: dict[int, str] = {}
        self.kafka: dict[int, str] = {}
        command = [ottla, "dev", "--any-port", "--dir", str(directory), "--format", "json", *more]
        self.process = subprocess.Popen(
            command, env=os.environ | (env or {}), stdout=subprocess.PIPE, text=True
        )
        assert self.process.stdout
        for line in self.process.stdout:
            event = json.loads(line)
            if event["event"] == "node":
                self.pids[event["node"]] = event["pid"]
                self.pages[event["node"]] = event["http"]
                self.kafka[event["node"]] = event["kafka"]
            elif event["event"] == "administrator":
                self.password = pathlib.Path(event["password_file"]).read_text().strip()
            elif event["event"] == "ready":
                self.bootstrap = event["bootstrap"]
                return
        sys.exit("`ottla dev` ended")

    def run(self, *arguments: str, text: str | bytes = "") -> str:
        data = text if isinstance(text, bytes) else text.encode()
        env = os.environ | {"OTTLA_BOOTSTRAP": self.bootstrap}
        done = subprocess.run(
            [self.ottla, *arguments], env=env, input=data, stdout=subprocess.PIPE, check=True
        )
        return done.stdout.decode()

    def member(self, topic: str, group: str) -> subprocess.Popen[bytes]:
        """Reads until it is ended."""
        env = os.environ | {"OTTLA_BOOTSTRAP": self.bootstrap}
        command = [self.ottla, "consume", topic, "--group", group, "--from", "start"]
        return subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL)

    def kill(self, node: int) -> None:
        os.kill(self.pids[node], signal.SIGKILL)

    def freeze(self, node: int) -> None:
        """It says nothing until it is thawed."""
        os.kill(self.pids[node], signal.SIGSTOP)

    def thaw(self, node: int) -> None:
        os.kill(self.pids[node], signal.SIGCONT)

    def fail_jobs(self, topic: str, stubs: pathlib.Path) -> None:
        """A worker that can do none of the jobs there are."""
        subprocess.run([sys.executable, EXAMPLES / "generate.py", stubs], check=True)
        sys.path.insert(0, str(stubs))
        import grpc
        from ottla.v1 import share_service_pb2 as shares
        from ottla.v1 import share_service_pb2_grpc as service

        left = self.run("consume", topic, "--until", "end").count("\n")
        requests: queue.Queue[shares.WorkRequest | None] = queue.Queue()
        start = shares.WorkStart(group=topic, topics=[topic])
        requests.put(shares.WorkRequest(start=start, add_credit=left))
        with grpc.insecure_channel(self.bootstrap.split(",")[0]) as channel:
            stub = service.ShareGroupServiceStub(channel)
            for answer in stub.Work(iter(requests.get, None)):
                rejected = [
                    shares.Settlement(
                        topic=job.topic,
                        partition=job.partition,
                        offset=job.record.offset,
                        deliveries=job.deliveries,
                        verdict=shares.VERDICT_REJECT,
                        cause="the mailbox is <b>full</b>",
                    )
                    for job in answer.jobs
                ]
                if rejected:
                    requests.put(shares.WorkRequest(settlements=rejected))
                left -= len(answer.settled)
                if left == 0:
                    requests.put(None)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()
