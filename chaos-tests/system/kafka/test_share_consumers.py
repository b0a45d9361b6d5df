"""Java share consumers take the records of a topic as jobs."""

import json
import time
from urllib.request import Request, urlopen

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
)

from system.harness.process import LineProcess
from system.harness.wait import TIMEOUT, wait_until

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


@pytest.mark.quick
def test_a_group_starts_by_duration(cluster, stack):
    cluster.cli("topic", "create", TOPIC, "--partitions", "3")
    config = {"bootstrap.servers": cluster.kafka}
    producer, admin = Producer(config), AdminClient(config)
    for partition, ages in enumerate([(90, 30), (80, 20), (70,)]):
        for minutes in ages:
            timestamp = int((time.time() - 60 * minutes) * 1000)
            producer.produce(TOPIC, str(minutes), partition=partition, timestamp=timestamp)
    assert producer.flush(TIMEOUT) == 0
    entry = ConfigEntry(
        "share.auto.offset.reset", "by_duration:PT1H", incremental_operation=AlterConfigOpType.SET
    )
    group = ConfigResource("group", GROUP, incremental_configs=[entry])
    admin.incremental_alter_configs([group])[group].result()
    # This one gets its start without a worker.
    cluster.cli("queue", "set", "early", "--begin-within=1h", "--topic", TOPIC)
    assert cluster.cli.json("queue", "describe", "early")["waiting"] == 2

    flags = ["--topic", TOPIC, "--group", GROUP]
    command = java_tool("consumer.ConsoleShareConsumer", cluster.kafka, *flags)
    worker = stack.enter_context(LineProcess(command))
    wait_until("the recent records", lambda: sorted(map(int, worker.lines)), [20, 30])


@pytest.mark.quick
def test_redriven_and_posted_jobs_have_only_inert_node_headers(cluster, stack):
    def post(value):
        url = f"http://{cluster.nodes[1].rest}/v1/topics/{TOPIC}/records"
        headers = {"content-type": "application/json", "idempotency-key": value}
        urlopen(Request(url, json.dumps({"records": [{"value": value}]}).encode(), headers)).close()

    cluster.cli("topic", "create", TOPIC)
    post("redriven")
    reject = "echo $OTTLA_JOB_HEADERS; exit 65"
    headers = json.loads(cluster.cli("queue", "work", TOPIC, "--max=1", "--", "sh", "-c", reject))
    assert list(headers) == ["ottla-generated-job-id"]
    wait_until("the redrive", lambda: cluster.cli.json("queue", "redrive", TOPIC)["sent"], 1)
    cluster.cli("topic", "delete-records", TOPIC, "--partition=0", "--before=1")
    flags = ["--topic", TOPIC, "--group", TOPIC, "--formatter-property", "print.headers=true"]
    command = java_tool("consumer.ConsoleShareConsumer", cluster.kafka, *flags)
    worker = stack.enter_context(LineProcess(command))
    assert worker.next().endswith(",ottla-replayed-in:\tredriven")
    post("new")
    assert worker.next().startswith("ottla-generated-job-id:new#")
    wait_until("the acceptance", lambda: cluster.cli.json("queue", "describe", TOPIC)["working"], 0)
    assert len(worker.lines) == 2
