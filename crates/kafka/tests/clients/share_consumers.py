"""Kafka's share consumers take the records of a topic as jobs, while a node is killed."""

import json
import os
import signal
import subprocess
import threading
import time

TOPIC, GROUP, JOBS, WORKERS = "shared", "sharers", 400, 2

# One that closes waits so long, in seconds, for an answer that it does not understand.
GIVES_UP = 30


class Worker:
    """Prints the jobs that it has accepted."""

    def __init__(self, command, log):
        self.done = []
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for line in self.process.stdout:
            self.done.append(int(line))

    def closes(self):
        """Whether it does so when it is asked to, and not only when it gives up."""
        self.process.terminate()
        try:
            self.process.wait(timeout=0.8 * GIVES_UP)
            return True
        except subprocess.TimeoutExpired:
            return False

    def stop(self):
        self.process.kill()
        self.process.wait()


def until(look, patience):
    deadline = time.monotonic() + patience
    while not look():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


def send(cluster, jobs):
    text = "".join(f"{job}\n" for job in jobs)
    command = [cluster.ottla, "produce", TOPIC, "--bootstrap", cluster.bootstrap]
    subprocess.run(command, input=text, check=True, text=True, stderr=subprocess.DEVNULL)


def problem(java, cluster, log, patience):
    """Returns what is wrong; None for nothing."""
    cluster.command("topic", "create", TOPIC, "--partitions", "2")
    where = ",".join(cluster.kafka)
    flags = ["--topic", TOPIC, "--group", GROUP]
    command = java.tool("consumer.ConsoleShareConsumer", where, *flags)
    workers = [Worker(command, log) for _ in range(WORKERS)]
    try:
        send(cluster, range(JOBS // 2))
        if not until(lambda: any(worker.done for worker in workers), patience):
            return "no worker has a job"
        os.kill(cluster.pids[3], signal.SIGKILL)
        send(cluster, range(JOBS // 2, JOBS))
        everything = set(range(JOBS))
        if not until(lambda: {job for one in workers for job in one.done} == everything, patience):
            return f"done are {[len(worker.done) for worker in workers]} of {JOBS} jobs"

        def left():
            asked = ["queue", "describe", GROUP, "--format", "json"]
            command = [cluster.ottla, *asked, "--bootstrap", cluster.bootstrap]
            queue = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
            return [queue[name] for name in ["waiting", "working", "later", "dead_letters"]]

        if not until(lambda: left() == [0, 0, 0, 0], patience):
            return f"waiting, worked on, later and dead are {left()}"
        if not all(worker.closes() for worker in workers):
            return "a worker does not close"
    finally:
        for worker in workers:
            worker.stop()
    return None
