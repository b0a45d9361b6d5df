"""Each Kafka client produces, and consumes in a group, while a node is killed."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from system.harness.dev import DevCluster
from system.harness.process import LineProcess
from system.harness.wait import paced, wait_until

from .programs import CLIENTS, consumer, producer, program

pytestmark = pytest.mark.quick

RECORDS, RATE, PARTITIONS, KEYS = 2_000, 400, 4, 20


class Workload:
    """One client's producer and two group members."""

    def __init__(self, client, cluster, stack):
        def start(command):
            process = LineProcess(command, cluster.directory / f"{client}.log")
            stack.callback(process.kill)
            return process

        self.cli = cluster.cli
        self.consumers = [start(consumer(client, cluster.kafka, client, client)) for _ in range(2)]
        self.producer = start(producer(client, cluster.kafka, client))

    def consumed(self):
        for member in self.consumers:
            member.check_running()
        return {int(line) for member in self.consumers for line in member.lines}


@pytest.fixture(scope="module")
def workloads(tmp_path_factory):
    """All clients run through the same fault, because each mostly waits."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(program, CLIENTS))
    with (
        DevCluster(tmp_path_factory.mktemp("clients"), "--restart") as cluster,
        ExitStack() as stack,
    ):
        cluster.cli("topic", "create", *CLIENTS, "--partitions", PARTITIONS)
        workloads = {client: Workload(client, cluster, stack) for client in CLIENTS}

        def produce(numbers):
            for number in paced(numbers, RATE):
                for workload in workloads.values():
                    workload.producer.check_running()
                    workload.producer.send([f"key-{number % KEYS}:{number}"])

        produce(range(RECORDS // 3))
        # franz-go takes a disconnect before its first response for a missing login, and exits.
        for client, workload in workloads.items():
            wait_until(f"the first record of {client}", workload.consumed)
        produce(range(RECORDS // 3, RECORDS // 2))
        cluster.kill(2)
        produce(range(RECORDS // 2, RECORDS))
        for workload in workloads.values():
            workload.producer.stdin.close()
        yield workloads


@pytest.mark.parametrize("client", CLIENTS)
def test_records_are_stored_once_and_consumed_through_a_kill(workloads, client):
    workload = workloads[client]
    assert workload.producer.finish() == 0
    wait_until("the group's records", workload.consumed, set(range(RECORDS)))
    values = [int(record["value"]) for record in workload.cli.records(client)]
    for key in range(KEYS):
        assert [it for it in values if it % KEYS == key] == list(range(key, RECORDS, KEYS))
