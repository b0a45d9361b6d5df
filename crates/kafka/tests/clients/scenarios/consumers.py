"""Restarts and quotas cost consumers no error, no rebalance and no repeated record."""

import collections
import signal
import time

import streams

from . import nemesis
from .clients import (
    CURRENT,
    JAVA_3,
    Feeder,
    Loop,
    in_parallel,
    next_offsets,
    wait_until,
)

PARTITIONS = 4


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


def await_balance(*consumers):
    """Polls until the consumers, of a topic that is still empty, have equal shares."""

    def has_share(consumer):
        assert not consumer.poll()
        return len(consumer.assignment()) == PARTITIONS // len(consumers)

    wait_until("a balanced group", lambda: all(in_parallel(has_share, consumers)))


def groups_survive_a_rolling_restart(cluster, clients):
    """Each group has a member that keeps committing, and one that is busy with a single batch for
    the whole restart."""
    clients.admin.create_topic("input", PARTITIONS)
    pairs = [[clients.consumer(client, "input", client) for _ in range(2)] for client in CURRENT]
    in_parallel(lambda pair: await_balance(*pair), pairs)
    before = {consumer.name: consumer.rebalances() for pair in pairs for consumer in pair}
    feeder = Feeder(clients, "input", PARTITIONS)
    active = [Member(consumer) for consumer, _ in pairs]
    batches = [wait_until("a batch", busy.poll) for _, busy in pairs]

    nemesis.rolling_restart(cluster)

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


def streams_keeps_its_state_in_a_rolling_restart(cluster, clients):
    streams.install()
    for topic in ["sentences", "counts"]:
        clients.admin.create_topic(topic, PARTITIONS)
    instance = streams.Instance("streams", clients.bootstrap, clients.directory)

    def events():
        lines = (clients.directory / "streams.log").read_text().splitlines()
        return [line for line in lines if line.startswith("event: ")]

    try:
        feeder = Feeder(clients, "sentences", PARTITIONS)
        wait_until("the first counts", lambda: len(streams.counts(cluster)) > 20)
        before = events()
        assert before[-1] == "event: RUNNING", before
        nemesis.rolling_restart(cluster)
        goal = feeder.count + 20
        wait_until("more input", lambda: feeder.check() or feeder.count > goal)
        feeder.stop()
        expected = {str(number): [1] for number in range(feeder.count)}
        wait_until("each word to be counted once", lambda: streams.counts(cluster) == expected)
        assert events() == before, f"the restart caused {events()[len(before) :]}"
    finally:
        instance.end(signal.SIGKILL)


def static_members_restart_without_a_rebalance(cluster, clients):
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
    nemesis.rolling_restart(cluster)
    in_parallel(lambda client: restart(client, 1), CURRENT)


def polling_a_leaderless_partition_raises_nothing(cluster, clients):
    cluster.command("topic", "create", "single", "--partitions", "3", "--replication-factor", "1")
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
    for node in sorted(cluster.pids):
        nemesis.restart(cluster, node, signal.SIGTERM)
        write_and_read()


def a_fetch_quota_only_throttles(cluster, clients):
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
