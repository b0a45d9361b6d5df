"""A group changes its protocol by restarting one instance at a time."""

import collections
import functools

import pytest

from system.harness.loop import Loop
from system.harness.wait import wait_until

from .clients import (
    LIBRDKAFKA,
    ClientError,
    Feeder,
    in_parallel,
    next_offsets,
)

pytestmark = pytest.mark.clients

PARTITIONS, INSTANCES = 6, 3

# The assignor of the classic members, and whether members are static.
GROUPS = {
    "eager": ("range", False),
    "cooperative": ("cooperative-sticky", False),
    "static": ("range", True),
}

# A cooperative member keeps consuming during a classic rebalance, which rejects its commits.
REBALANCING = {"REBALANCE_IN_PROGRESS", "ILLEGAL_GENERATION"}


class Instance(Loop):
    """Commits each batch before it polls again, so a value committed twice had two owners."""

    def __init__(self, clients, group, number, protocol, values):
        assignor, is_static = GROUPS[group]
        settings = {"group_protocol": protocol}
        if protocol == "classic":
            settings["partition_assignment_strategy"] = assignor
        if is_static:
            settings["group_instance_id"] = number
        self.consumer = clients.consumer(LIBRDKAFKA, "input", group, **settings)
        self.group, self.values, self.partitions = group, values, set()
        super().__init__(self.step)

    def step(self):
        if records := self.consumer.poll():
            is_committed = self.commit(records)
            self.values.extend((record.value, is_committed) for record in records)
        self.partitions = set(self.consumer.assignment())

    def commit(self, records):
        try:
            self.consumer.commit(*next_offsets(records))
        except ClientError as error:
            if self.group != "cooperative" or error.name not in REBALANCING:
                raise
            return False
        return True

    def close(self):
        self.stop()
        self.consumer.close()


def test_groups_migrate_between_protocols(cluster, clients):
    """Each group goes to the consumer protocol and back. All nodes restart while they are mixed."""
    clients.admin.create_topic("input", PARTITIONS)
    values = {group: [] for group in GROUPS}

    def start(group, number, protocol):
        return Instance(clients, group, number, protocol, values[group])

    def await_balance(group):
        def is_balanced():
            shares = [one.check() or one.partitions for one in instances[group]]
            is_equal = all(len(share) == PARTITIONS // INSTANCES for share in shares)
            return is_equal and len(set().union(*shares)) == PARTITIONS

        wait_until(f"equal shares in group {group}", is_balanced)

    def await_records(group, total):
        def has_all():
            for one in instances[group]:
                one.check()
            return len({value for value, _ in list(values[group])}) >= total

        wait_until(f"{total} records in group {group}", has_all)

    def restart(group, number, protocol):
        instances[group][number].close()
        instances[group][number] = start(group, number, protocol)
        await_balance(group)
        await_records(group, feeder.count + PARTITIONS)

    instances = {
        group: [start(group, number, "classic") for number in range(INSTANCES)] for group in GROUPS
    }
    in_parallel(await_balance, GROUPS)
    feeder = Feeder(clients, "input", PARTITIONS)
    for protocol in ["consumer", "classic"]:
        for number in range(INSTANCES):
            in_parallel(functools.partial(restart, number=number, protocol=protocol), GROUPS)
            if (protocol, number) == ("consumer", 0):
                cluster.rolling_restart()
    in_parallel(lambda group: await_records(group, feeder.count + 40), GROUPS)
    feeder.stop()
    for group in GROUPS:
        await_records(group, feeder.count)
        for one in instances[group]:
            one.close()
        counts = collections.Counter(value for value, is_committed in values[group] if is_committed)
        repeated = [value for value, count in counts.items() if count > 1]
        assert not repeated, f"group {group} read these twice: {repeated}"
