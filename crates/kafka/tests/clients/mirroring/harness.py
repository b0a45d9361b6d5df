"""The servers of one part, and the `ottla` command."""

import contextlib
import json
import os
import subprocess
import time

from beside import servers
from run_in_ci import PATIENCE, TARGET, Cluster

from .clients import Client, Java


def wait_for(what, read, expected):
    """Polls until `read` returns `expected`."""
    deadline = time.monotonic() + PATIENCE
    while (found := read()) != expected:
        assert time.monotonic() < deadline, f"{what}: expected {expected}, found {found}"
        time.sleep(0.2)


def wait_for_copy(source, target):
    """Waits until the target has all offsets of an idle source, and starts where it does."""

    def differences():
        theirs, ours = source.ranges(), target.ranges()
        if not theirs:
            return "the source is unavailable"
        return {key: (it, ours.get(key)) for key, it in theirs.items() if ours.get(key) != it}

    wait_for("the partitions whose offsets differ", differences, {})


class Cli:
    """Runs `ottla` against one cluster, and records all output in a file."""

    def __init__(self, ottla, transcript, **environment):
        self.ottla, self.transcript = ottla, transcript
        self.environment = os.environ | environment

    def run(self, *arguments, fails=False):
        command = [self.ottla, *map(str, arguments)]
        done = subprocess.run(
            command,
            check=False,
            cwd=self.transcript.parent,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=PATIENCE,
        )
        entry = f"$ ottla {' '.join(command[1:])}\n{done.stdout}{done.stderr}"
        with self.transcript.open("a") as transcript:
            transcript.write(entry)
        assert done.returncode == int(fails), f"exit status {done.returncode}: {entry}"
        return done

    def json(self, *arguments, fails=False):
        return json.loads(self.run(*arguments, "--format", "json", fails=fails).stdout)

    def rejects(self, *arguments, cause):
        error = self.run(*arguments, fails=True).stderr
        assert cause in error, f"the error does not mention {cause!r}: {error}"

    def health(self, mirror):
        """The mirror's state, and all its problems and partition errors."""
        found = self.json("mirror", "describe", mirror)
        errors = [one["error"] for topic in found["topics"] for one in topic["partitions"]]
        return found["state"], found["problems"] + [error for error in errors if error]


class Harness(contextlib.ExitStack):
    """Starts processes, and stops them on exit."""

    def __init__(self, ottla, directory):
        super().__init__()
        self.ottla, self.directory = ottla, directory
        self.jars = servers.jars(TARGET.parent / "kafka-broker")

    def kafka(self, secured=False, **options):
        broker = servers.Kafka(self.jars, self.directory / "kafka", secured, **options)
        self.enter_context(broker).wait()
        return broker

    def cluster(self, name):
        """Three nodes that restart when they are killed, with `cli` and `client` attributes."""
        cluster = Cluster(self.ottla, str(self.directory / name))
        self.callback(cluster.stop)
        cluster.cli = self.cli(OTTLA_BOOTSTRAP=cluster.bootstrap)
        cluster.client = Client(",".join(cluster.kafka))
        return cluster

    def cli(self, **environment):
        return Cli(self.ottla, self.directory / "commands.log", **environment)

    def java(self):
        return self.enter_context(contextlib.closing(Java(self.jars, self.directory)))
