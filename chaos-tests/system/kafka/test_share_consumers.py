"""Java share consumers take the records of a topic as jobs, while a node is killed."""

import pytest

from system.harness.process import LineProcess
from system.harness.wait import wait_until

from .programs import java_tool

TOPIC, GROUP, JOBS, WORKERS = "shared", "sharers", 400, 2

# A consumer that cannot parse the response to its last request closes only after 30 s.
CLOSE_SECONDS = 24


@pytest.mark.quick
def test_share_consumers_finish_all_jobs_through_a_kill(cluster, stack):
    def send(jobs):
        cluster.cli("produce", TOPIC, stdin="".join(f"{job}\n" for job in jobs))

    def done():
        return {int(line) for worker in workers for line in worker.lines}

    def unfinished():
        queue = cluster.cli.json("queue", "describe", GROUP)
        return [queue[name] for name in ["waiting", "working", "later", "dead_letters"]]

    cluster.cli("topic", "create", TOPIC, "--partitions", "2")
    flags = ["--topic", TOPIC, "--group", GROUP]
    command = java_tool("consumer.ConsoleShareConsumer", cluster.kafka, *flags)
    workers = [stack.enter_context(LineProcess(command)) for _ in range(WORKERS)]
    send(range(JOBS // 2))
    wait_until("the first job", done)
    cluster.kill(3)
    send(range(JOBS // 2, JOBS))
    wait_until("all jobs", done, set(range(JOBS)))
    wait_until("an empty queue", unfinished, [0, 0, 0, 0])
    for worker in workers:
        worker.terminate()
        worker.wait(CLOSE_SECONDS)
