"""Restarts and quotas cost consumers no error, no rebalance and no repeated record."""

import collections
import signal
import time

import pytest

from system.harness.loop import Loop
from system.harness.wait import wait_until

from .. import word_count
from .clients import (
    CURRENT,
    JAVA_3,
    PARTITIONS,
    Feeder,
    await_balance,
    in_parallel,
    next_offsets,
)

pytestmark = pytest.mark.clients


class Member(Loop):
    """A poll-and-commit loop that catches no error."""

    def __init__(self, consumer):
        self.consumer, self.values = consumer, []
        super().__init__(self.step)

    def step(self):
        if records := self.consumer.poll():
            self.consumer.commit(*next_offsets(records))
            self.values += [record.value for record in records]

    def await_records(self, total):
        name = self.consumer.name
        wait_until(f"records in {name}", lambda: self.check() or len(self.values) >= total)


def test_groups_survive_a_rolling_restart(cluster, clients):
    """Each group has a member that keeps committing, and one that is busy with a single batch for
    the whole restart."""
    clients.admin.create_topic("input", PARTITIONS)
    pairs = [[clients.consumer(client, "input", client) for _ in range(2)] for client in CURRENT]
    in_parallel(lambda pair: await_balance(*pair), pairs)
    before = {consumer.name: consumer.rebalances() for pair in pairs for consumer in pair}
    feeder = Feeder(clients, "input", PARTITIONS)
    active = [Member(consumer) for consumer, _ in pairs]
    batches = [wait_until("a batch", busy.poll) for _, busy in pairs]

    cluster.rolling_restart()

    for member in active:
        member.await_records(len(member.values) + 10)
    feeder.stop()
    for member, (_, busy), batch in zip(active, pairs, batches):
        held = [record.value for record in batch]
        assert not set(held) & set(member.values), f"{member.consumer.name} is a second reader"
        busy.commit(*next_offsets(batch))
        resumed = Member(busy)

        def values(held=held, members=(member, resumed)):
            return held + [value for one in members for value in one.check() or one.values]

        wait_until("all records", lambda: len(set(values())) == feeder.count)
        member.stop()
        resumed.stop()
        repeated = [value for value, count in collections.Counter(values()).items() if count > 1]
        assert not repeated, f"the group of {busy.name} read these twice: {repeated}"
    after = {consumer.name: consumer.rebalances() for pair in pairs for consumer in pair}
    assert after == before, f"rebalances: {before}, then {after}"


def test_streams_keeps_its_state_in_a_rolling_restart(cluster, clients):
    for topic in ["sentences", "counts"]:
        clients.admin.create_topic(topic, PARTITIONS)
    instance = word_count.start(clients.bootstrap, clients.directory / "streams")

    def events():
        lines = (clients.directory / "streams.log").read_text().splitlines()
        return [line for line in lines if line.startswith("event: ")]

    try:
        feeder = Feeder(clients, "sentences", PARTITIONS)
        wait_until("the first counts", lambda: len(word_count.counts(cluster)) > 20)
        before = events()
        assert before[-1] == "event: RUNNING", before
        cluster.rolling_restart()
        goal = feeder.count + 20
        wait_until("more input", lambda: feeder.check() or feeder.count > goal)
        feeder.stop()
        expected = {str(number): [1] for number in range(feeder.count)}
        wait_until("each word to be counted once", lambda: word_count.counts(cluster) == expected)
        assert events() == before, f"the restart caused {events()[len(before) :]}"
    finally:
        instance.kill()


def test_static_members_restart_without_a_rebalance(cluster, clients):
    """First the group's leader restarts, then the other member, at a new coordinator."""
    clients.admin.create_topic("input", PARTITIONS)

    def start(client, instance):
        return clients.consumer(client, "input", client, group_instance_id=instance)

    def form_group(client):
        leader = start(client, 0)
        await_balance(leader)
        pair = [leader, start(client, 1)]
        await_balance(*pair)
        return pair

    def restart(client, instance):
        pair = groups[client]
        other = pair[1 - instance]
        before = other.rebalances()
        pair[instance].close()
        pair[instance] = start(client, instance)
        await_balance(*pair)
        other.poll()
        assert other.rebalances() == before, f"{client} rebalanced when member {instance} restarted"

    groups = dict(zip(CURRENT, in_parallel(form_group, CURRENT)))
    in_parallel(lambda client: restart(client, 0), CURRENT)
    cluster.rolling_restart()
    in_parallel(lambda client: restart(client, 1), CURRENT)


def test_polling_a_leaderless_partition_raises_nothing(cluster, clients):
    cluster.cli("topic", "create", "single", "--partitions", "3", "--replication-factor", "1")
    consumers = [clients.consumer(client, "single", client) for client in CURRENT]
    read = [set() for _ in consumers]
    polls = [
        Loop(lambda one=one, records=records: records.update(one.poll()))
        for one, records in zip(consumers, read)
    ]
    producer = clients.producer(JAVA_3)

    def write_and_read():
        goal = len(read[0]) + 3
        producer.send("single", "0:a", "1:b", "2:c")
        pairs = list(zip(polls, read))
        wait_until("records", lambda: all(poll.check() or len(got) == goal for poll, got in pairs))

    write_and_read()
    for node in cluster.nodes:
        cluster.restart(node, signal.SIGTERM)
        write_and_read()


def test_a_fetch_quota_only_throttles(clients):
    rate, records, size, consumers = 200_000, 150, 10_000, 4
    clients.admin.create_topic("input", 1)
    clients.producer(JAVA_3).send("input", *[f"0:{'x' * size}"] * records)
    for client in CURRENT:
        clients.admin.limit_fetches(client, rate)

    def read_all(client):
        started = time.monotonic()
        members = [
            Member(clients.consumer(client, "input", f"{client}-{number}", client_id=client))
            for number in range(consumers)
        ]
        for member in members:
            member.await_records(records)
            member.stop()
        # The last response to each consumer is delivered before its delay.
        least = consumers * records * size / rate / 3
        assert time.monotonic() - started > least, f"{client} was not throttled"

    in_parallel(read_all, CURRENT)
