#!/usr/bin/env python3
"""Programs written for Kafka, against a cluster of ours: each writes, and reads in a group, while
a node is killed. What was acknowledged must be there once, and the group must have read it. Then
Kafka's share consumers take jobs, while another node is killed. And our messages are compared with
Kafka's definitions of them.

All clients run concurrently. A client that cannot be installed or compiled is a failure. Builds
`ottla` unless OTTLA names a binary.
"""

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

import definitions
import share_consumers

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[3]
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "kafka-clients"

RECORDS, RATE, PARTITIONS, KEYS = 2_000, 400, 4, 20

# A state is waited for so long, in seconds: many times what it takes on a slow machine.
PATIENCE = 120


def run(command, **more):
    subprocess.run(command, check=True, capture_output=True, **more)


class Client:
    """How to start a program that writes lines `key:value` of its input, and one that prints the
    values that a group member reads."""

    name = ""

    def prepare(self):
        """Fetches what it needs."""

    def producer(self, bootstrap, topic):
        raise NotImplementedError

    def consumer(self, bootstrap, topic, group):
        raise NotImplementedError

    def value(self, line):
        """The value in a line of the consumer's output."""
        return line


class Python(Client):
    """A library of Python, behind `python.py`."""

    def __init__(self, name, package):
        self.name, self.package = name, package

    def prepare(self):
        self.python = TARGET / self.name / "bin" / "python"
        if not self.python.exists():
            run([sys.executable, "-m", "venv", TARGET / self.name])
        run([self.python, "-m", "pip", "install", "--quiet", self.package])

    def producer(self, bootstrap, topic):
        return [self.python, HERE / "python.py", self.name, "produce", bootstrap, topic]

    def consumer(self, bootstrap, topic, group):
        return [self.python, HERE / "python.py", self.name, "consume", bootstrap, topic, group]


class Kcat(Client):
    name = "kcat"

    def prepare(self):
        if not shutil.which("kcat"):
            run(["apt-get", "update", "-q"])
            run(["apt-get", "install", "-qy", "kcat"])

    def producer(self, bootstrap, topic):
        options = ["-X", "enable.idempotence=true", "-X", "linger.ms=5"]
        return ["kcat", "-P", "-b", bootstrap, "-t", topic, "-K", ":", *options]

    def consumer(self, bootstrap, topic, group):
        options = ["-X", "auto.offset.reset=earliest", "-X", "session.timeout.ms=6000"]
        return ["kcat", "-b", bootstrap, *options, "-u", "-q", "-G", group, topic]


class Java(Client):
    """Kafka's own client, in its own console tools."""

    name = "java"

    def prepare(self):
        folder = TARGET / "java"
        folder.mkdir(parents=True, exist_ok=True)
        shutil.copy(HERE / "pom.xml", folder)
        self.classes = f"{folder}/lib/*"
        run(["mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=lib"], cwd=folder)

    def jar(self):
        return next((TARGET / "java" / "lib").glob("kafka-clients-*.jar"))

    def tool(self, name, bootstrap, *arguments):
        where = ["--bootstrap-server", bootstrap]
        options = ["-Xmx128m", "-XX:TieredStopAtLevel=1", "-cp", self.classes]
        return ["java", *options, f"org.apache.kafka.tools.{name}", *where, *arguments]

    def producer(self, bootstrap, topic):
        read = ["--property", "parse.key=true", "--property", "key.separator=:"]
        return self.tool("ConsoleProducer", bootstrap, "--topic", topic, *read)

    def consumer(self, bootstrap, topic, group):
        read = ["--topic", topic, "--group", group, "--from-beginning"]
        return self.tool("consumer.ConsoleConsumer", bootstrap, *read)


class Go(Client):
    name = "franz-go"

    def prepare(self):
        self.program = TARGET / "franz-go"
        run(["go", "build", "-o", self.program, "."], cwd=HERE / "franz-go")

    def producer(self, bootstrap, topic):
        return [self.program, "produce", bootstrap, topic]

    def consumer(self, bootstrap, topic, group):
        return [self.program, "consume", bootstrap, topic, group]


class Node(Client):
    name = "kafkajs"

    def prepare(self):
        folder = TARGET / "kafkajs"
        shutil.copytree(HERE / "kafkajs", folder, dirs_exist_ok=True)
        run(["npm", "install", "--silent", "--no-audit", "--no-fund"], cwd=folder)
        self.program = ["node", folder / "client.js"]

    def producer(self, bootstrap, topic):
        return [*self.program, "produce", bootstrap, topic]

    def consumer(self, bootstrap, topic, group):
        return [*self.program, "consume", bootstrap, topic, group]


CLIENTS = [
    Python("confluent-kafka", "confluent-kafka==2.11.1"),
    Python("kafka-python", "kafka-python==3.0.13"),
    Kcat(),
    Java(),
    Go(),
    Node(),
]


class Trial:
    """One client's writes and reads."""

    def __init__(self, client, bootstrap):
        self.client, self.topic = client, f"of-{client.name}"
        self.read, self.log = [], tempfile.TemporaryFile()
        self.has_read = threading.Event()
        self.readers = [self.reader(bootstrap), self.reader(bootstrap)]
        self.writer = subprocess.Popen(
            client.producer(bootstrap, self.topic),
            stdin=subprocess.PIPE,
            stdout=self.log,
            stderr=self.log,
            text=True,
            start_new_session=True,
        )
        self.has_written_a_third = threading.Event()
        threading.Thread(target=self.feed, daemon=True).start()

    def reader(self, bootstrap):
        command = self.client.consumer(bootstrap, self.topic, f"group-{self.client.name}")
        process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=self.log, text=True, start_new_session=True
        )
        threading.Thread(target=self.listen, args=[process], daemon=True).start()
        return process

    def listen(self, process):
        for line in process.stdout:
            self.read.append(int(self.client.value(line)))
            self.has_read.set()

    def feed(self):
        begun = time.monotonic()
        try:
            for number in range(RECORDS):
                time.sleep(max(0.0, begun + number / RATE - time.monotonic()))
                self.writer.stdin.write(f"key-{number % KEYS}:{number}\n")
                self.writer.stdin.flush()
                if number == RECORDS // 3:
                    self.has_written_a_third.set()
            self.writer.stdin.close()
        except BrokenPipeError:
            pass  # It has ended, and its status says why.

    def check(self, ottla, bootstrap):
        """Returns what is wrong; None for nothing."""
        deadline = time.monotonic() + PATIENCE
        try:
            status = self.writer.wait(timeout=PATIENCE)
        except subprocess.TimeoutExpired:
            return "its producer does not end"
        if status != 0:
            return f"its producer ends with {status}"
        everything = set(range(RECORDS))
        while set(self.read) != everything:
            if time.monotonic() > deadline:
                return f"its group has read {len(set(self.read))} of {RECORDS}"
            time.sleep(0.1)
        where = ["--bootstrap", bootstrap, "--from", "start", "--until", "end"]
        command = [ottla, "consume", self.topic, "--format", "json", *where]
        output = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
        values = [int(json.loads(line)["value"]) for line in output.splitlines()]
        if sorted(values) != sorted(everything):
            return f"{len(values)} records, {len(set(values))} of them different, are there"
        last = {}
        for value in values:
            if last.get(value % KEYS, -1) > value:
                return f"{value} comes after {last[value % KEYS]}"
            last[value % KEYS] = value
        return None

    def stop(self):
        for process in [self.writer, *self.readers]:
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)
        for process in [self.writer, *self.readers]:
            try:
                process.wait(timeout=20)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

    def said(self):
        self.log.seek(0)
        return self.log.read().decode(errors="replace")[-2_000:]


class Cluster:
    """`ottla dev`: three nodes, each a process that may be killed."""

    def __init__(self, ottla, directory):
        self.ottla = ottla
        command = [ottla, "dev", "--any-port", "--restart", "--dir", directory, "--format", "json"]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.pids, self.kafka, self.bootstrap = {}, [], None
        while self.bootstrap is None:
            event = json.loads(self.process.stdout.readline())
            if event["event"] == "node":
                self.pids[event["node"]] = event["pid"]
                self.kafka.append(event["kafka"])
            elif event["event"] == "ready":
                self.bootstrap = event["bootstrap"]
        threading.Thread(target=self.follow_restarts, daemon=True).start()

    def follow_restarts(self):
        for event in map(json.loads, self.process.stdout):
            if event["event"] == "node":
                self.pids[event["node"]] = event["pid"]

    def command(self, *arguments):
        run([self.ottla, *arguments, "--bootstrap", self.bootstrap])

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait()


def install_clients() -> None:
    """Installs and compiles all clients, or exits with the output of those that failed."""

    def install(client: Client) -> str:
        try:
            client.prepare()
        except subprocess.CalledProcessError as error:
            output = (error.stdout + error.stderr).decode(errors="replace")
            return f"cannot install {client.name}: {error}\n{output[-2_000:]}\n"
        except OSError as error:
            return f"cannot install {client.name}: {error}\n"
        return ""

    TARGET.mkdir(parents=True, exist_ok=True)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        if errors := "".join(pool.map(install, CLIENTS)):
            sys.exit(errors)


def binary():
    if "OTTLA" in os.environ:
        return os.environ["OTTLA"]
    subprocess.run(["cargo", "build", "--quiet", "--locked", "-p", "ottla"], cwd=ROOT, check=True)
    return str(TARGET.parent / "debug" / "ottla")


def main():
    begun = time.monotonic()
    install_clients()
    prepared_after = time.monotonic() - begun
    directory = tempfile.mkdtemp(prefix="ottla-kafka-clients-")
    ottla = binary()
    cluster, trials, wrong = Cluster(ottla, directory), [], {}
    try:
        for client in CLIENTS:
            cluster.command("topic", "create", f"of-{client.name}", "--partitions", str(PARTITIONS))
        trials = [Trial(client, ",".join(cluster.kafka)) for client in CLIENTS]
        # In the middle of everybody's work. One that ended early says so below. Until its first
        # answer franz-go takes a broker that goes away for one that wants a login, and gives up.
        for trial in trials:
            trial.has_written_a_third.wait(timeout=PATIENCE)
            trial.has_read.wait(timeout=PATIENCE)
        os.kill(cluster.pids[2], signal.SIGKILL)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            checks = pool.map(lambda trial: trial.check(ottla, cluster.bootstrap), trials)
            for trial, problem in zip(trials, checks):
                print(f"{trial.client.name}: {problem or 'all right'}")
                if problem:
                    wrong[trial.client.name] = trial.said()
        java = next(client for client in CLIENTS if isinstance(client, Java))
        if different := definitions.differences(java.jar()):
            wrong["definitions of messages"] = "\n".join(different)
        with tempfile.TemporaryFile() as log:
            problem = share_consumers.problem(java, cluster, log, PATIENCE)
            print(f"java's share consumers: {problem or 'all right'}")
            if problem:
                log.seek(0)
                wrong["java's share consumers"] = log.read().decode()[-2_000:]
    finally:
        for trial in trials:
            trial.stop()
        cluster.stop()
    for name, said in wrong.items():
        print(f"\n{name} said:\n{said}")
    if wrong:
        sys.exit(f"what the nodes said is in {directory}")
    shutil.rmtree(directory)
    took = time.monotonic() - begun
    print(f"{len(CLIENTS)} clients of Kafka, {took:.0f} s, {prepared_after:.0f} of them to fetch them")


if __name__ == "__main__":
    main()
