"""Connected clients with default settings leave partly broken nodes, and survive full restarts."""

import collections
import functools
import http.client
import itertools
import json
import os
import signal
import time
from contextlib import closing, contextmanager, suppress

import pytest

from system.deploy.sandbox import Sandbox
from system.harness.cluster import Cluster
from system.harness.loop import Loop
from system.harness.process import LineProcess
from system.harness.wait import wait_until

from .clients import (
    ALL,
    CURRENT,
    LIBRDKAFKA,
    ClientError,
    Clients,
    driver_command,
    in_parallel,
    next_offsets,
)

pytestmark = pytest.mark.clients

PARTITIONS = 3
MAX_STALL_SECONDS = 15
REST_PORT = 7601


class Load:
    """Each kind of client writes to every partition of its own topic, reads it and commits."""

    def __init__(self, clients, kinds):
        self.times, self.loops = {}, []
        self.written, self.read = collections.Counter(), collections.defaultdict(dict)
        for number, kind in enumerate(kinds):
            topic = f"{kind}-{number}"
            clients.admin.create_topic(topic, PARTITIONS)
            for partition in map(str, range(PARTITIONS)):
                self.times |= {(step, topic, partition): [] for step in ("write", "commit")}
                producer = clients.producer(kind, enable_idempotence="true")
                self.start(self.write, producer, topic, partition)
            self.start(self.consume, clients.consumer(kind, topic, topic), topic)

    def start(self, step, *arguments):
        self.loops.append(Loop(functools.partial(step, *arguments), interval=0.2))

    def write(self, producer, topic, partition):
        producer.send(topic, f"{partition}:{self.written[topic, partition]}")
        self.written[topic, partition] += 1
        self.times["write", topic, partition].append(time.monotonic())

    def start_rest(self, cluster):
        """Each writer stays with its node for as long as that accepts its records."""
        cluster.cli("topic", "create", "rest", f"--partitions={PARTITIONS}")
        hosts = collections.deque(node.host for node in cluster.nodes.values())
        for _ in cluster.nodes:
            hosts.rotate()
            self.start(self.post, hosts.copy(), self.times.setdefault(("REST", hosts[0]), []))
        self.await_progress(time.monotonic())

    def post(self, hosts, times):
        body = {"records": [{"partition": it, "value": "v"} for it in range(PARTITIONS)]}
        headers = {"Content-Type": "application/json"}
        with closing(http.client.HTTPConnection(hosts[0], REST_PORT, timeout=60)) as connection:
            connection.request("POST", "/v1/topics/rest/records", json.dumps(body), headers)
            response = connection.getresponse()
            if response.status == 200:
                times.append(time.monotonic())
            else:
                assert response.status in (503, 504), response.read()
                hosts.rotate()

    def consume(self, consumer, topic):
        if records := consumer.poll():
            for record in records:
                self.read[topic, record.partition][int(record.offset)] = int(record.value)
            # librdkafka retries a commit only twice. The next one covers it.
            with suppress(ClientError):
                consumer.commit(*next_offsets(records))
                for partition in {record.partition for record in records}:
                    self.times["commit", topic, partition].append(time.monotonic())

    def await_progress(self, since):
        def stalled():
            for loop in self.loops:
                loop.check()
            return [key for key, times in self.times.items() if max(times, default=0) < since]

        wait_until("progress of all clients", stalled, [])

    def longest_stall(self, since):
        pairs = ((key, it) for key, times in self.times.items() for it in itertools.pairwise(times))
        return max((end - start, key) for key, (start, end) in pairs if end > since)

    def verify(self):
        for key, count in dict(self.written).items():
            wait_until("all records", lambda key=key, count=count: len(self.read[key]) >= count)
            assert [self.read[key][offset] for offset in range(count)] == list(range(count))

    def close(self):
        for loop in self.loops:
            loop.stopped.set()


def start_load(stack, cluster, directory, kinds):
    clients = stack.enter_context(closing(Clients(cluster.kafka, directory)))
    load = stack.enter_context(closing(Load(clients, kinds)))
    load.await_progress(time.monotonic())
    return load


@pytest.mark.timeout(1500)
def test_clients_survive_50_restarts_of_the_cluster(stack, tmp_path):
    cluster = stack.enter_context(Cluster(tmp_path))
    load = start_load(stack, cluster, tmp_path, CURRENT + [LIBRDKAFKA] * 4)
    for number in range(50):
        for node in cluster.nodes.values():
            node.process.send_signal(signal.SIGKILL if number % 5 else signal.SIGTERM)
        in_parallel(lambda node: node.process.wait(), cluster.nodes.values())
        in_parallel(lambda node: node.start(), cluster.nodes.values())
        load.await_progress(time.monotonic())
    load.verify()


@contextmanager
def hung_disk(host, node, _):
    # The shell thaws the disk even if the test is killed.
    script = 'fsfreeze -f "$0"; echo; read -r _; fsfreeze -u "$0"'
    shell = LineProcess([*host.prefix(), "setsid", "sh", "-c", script, node.data.parent])
    try:
        shell.next()
        yield
    finally:
        assert shell.finish() == 0


@contextmanager
def isolation(host, _, peers):
    host.ip(*(f"neighbour replace {it} lladdr 02:00:00:00:00:99 dev eth0" for it in peers))
    yield
    host.ip(*(f"neighbour delete {it} dev eth0" for it in peers))


@contextmanager
def blocked_port(host, node, peers):
    rules = [f"to {it} ipproto 6 sport {node.grpc.split(':')[1]} blackhole" for it in peers]
    host.ip(*(f"rule add {rule}" for rule in rules))
    yield
    host.ip(*(f"rule delete {rule}" for rule in rules))


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("fault", [hung_disk, isolation, blocked_port])
def test_clients_leave_a_partly_broken_node(stack, tmp_path, fault):
    # The sandbox has no route to the repositories.
    for kind in ALL:
        driver_command(kind)
    cluster, hosts = Cluster(tmp_path, host="10.0.0.{}"), {}
    sandbox = stack.enter_context(closing(Sandbox({})))
    sandbox.create_networks()
    for node in cluster.nodes.values():
        host = hosts[node.id] = sandbox.add_host(f"node-{node.id}")
        disk, image = node.data, node.data.with_suffix(".img")
        host.run("mkfs.ext4", "-q", image, "1G")
        host.run("mount", "-o", "loop,X-mount.mkdir", image, disk)
        node.prefix, node.data = host.prefix(), disk / "data"
        node.options |= {"data_dir": node.data, "rest_listen": f"{node.host}:{REST_PORT}"}
    stack.enter_context(sandbox.inside.entered())
    stack.enter_context(cluster)
    load = start_load(stack, cluster, tmp_path, CURRENT)
    load.start_rest(cluster)

    node = cluster.nodes[cluster.cli.json("cluster", "info")["controller"]]
    peers = [peer.host for peer in cluster.nodes.values() if peer != node]
    started = time.monotonic()
    with fault(hosts[node.id], node, peers):
        load.await_progress(started + 2 * MAX_STALL_SECONDS)
        assert cluster.cli.json("cluster", "health", status=1)["fenced_nodes"] == [node.id]
    cluster.cli.wait_healthy()
    load.verify()
    seconds, client = load.longest_stall(started)
    print(f"{fault.__name__}: the longest stall took {seconds:.1f} s, in {client}")
    assert seconds <= MAX_STALL_SECONDS
