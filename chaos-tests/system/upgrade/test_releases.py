"""Upgrades a released cluster under load, rolls it back, upgrades it again and raises its level."""

from threading import Timer
from time import monotonic

import pytest

from system.harness import tools
from system.harness.cluster import Cluster
from system.harness.ports import reserve_ports

from .load import Load
from .states import KINDS, TRANSACTION_TIMEOUT_MS, Lease, User

# Each release's commit and feature level.
RELEASES = {"8c945b70": 7, "6479a63a": 6, "ebea149": 5, "8fab3b9": 4}
JOURNAL_LEVEL = TIERING_LEVEL = 5
RESTORE_LEVEL = 6
TIMEOUT = 1800


def feature_level(cluster):
    return cluster.cli.json("cluster", "features")["feature_level"]


def is_deletion_permanent(cluster):
    cluster.cli("topic", "create", "temporary")
    return cluster.cli("topic", "delete", "temporary").startswith("permanently deleted")


def roll(cluster, load, binary, victim, options=None):
    """Restarts each node with `binary`. The victim is killed, so it leaves a journal to replay."""
    has_journal = feature_level(cluster) >= JOURNAL_LEVEL
    for node in cluster.nodes.values():
        cluster.cli.restart_check(node.id)
        if node.id == victim:
            node.kill()
            journals = (file.read_bytes() for file in node.data.glob("journal-*"))
            assert any(map(any, journals)) == has_journal
        else:
            node.stop()
        load.wait_for_progress()
        node.binary = binary
        node.options |= options or {}
        node.start()
        cluster.cli.restart_check(node.id, "--after")
        load.wait_for_progress()
    cluster.cli.wait_healthy()


def enable_logins(node):
    """Adds a listener with access control, and returns its address."""
    address = f"127.0.0.1:{reserve_ports(1)[0]}"
    node.stop()
    node.options |= {
        "access_control": "on",
        "authentication": ["node"],
        "kafka_listen": None,
        "listeners.users.kafka_listen": address,
        "listeners.users.authentication": ["scram"],
    }
    node.start()
    return address


@pytest.mark.upgrade
# A signal cannot interrupt librdkafka while it waits for nodes that have exited.
@pytest.mark.timeout(TIMEOUT, method="thread")
@pytest.mark.parametrize(("release", "level"), RELEASES.items())
def test_upgrade_and_rollback(release, level, tmp_path, stack):
    deadline = monotonic() + TIMEOUT
    old, new = tools.released(release), tools.binary()
    (tmp_path / "bucket").mkdir()
    tiering = {
        "remote_storage_url": f"file://{tmp_path}/bucket",
        "remote_upload_interval_ms": 500,
        "log_retention_check_ms": 300,
    }
    options = {"transaction_max_timeout_ms": TRANSACTION_TIMEOUT_MS}
    options |= tiering if level >= TIERING_LEVEL else {}
    cluster = stack.enter_context(Cluster(tmp_path, options=options, binary=old))
    # That timeout exits without any teardown.
    reaper = Timer(deadline - monotonic() - 10, cluster.__exit__)
    reaper.start()
    stack.callback(reaper.cancel)
    cluster.cli.binary = new
    load, states = Load(cluster, stack), []

    def add_states(writer):
        for kind in KINDS:
            if kind.level <= feature_level(cluster):
                name = f"{kind.__name__.lower()}-{writer}"
                states.append(kind(cluster, name, stack, tmp_path))

    def check_states():
        for state in states:
            state.check()

    for victim, (writer, next_binary) in enumerate({"old": new, "new": old}.items(), start=1):
        add_states(writer)
        check_states()
        roll(cluster, load, next_binary, victim)
    check_states()
    roll(cluster, load, new, victim=3, options=tiering)
    assert feature_level(cluster) == level
    assert is_deletion_permanent(cluster) == (level < RESTORE_LEVEL)

    cluster.cli("cluster", "features", "--upgrade")
    assert feature_level(cluster) > level
    assert not is_deletion_permanent(cluster)
    add_states("raised")
    check_states()
    roll(cluster, load, new, victim=1)
    check_states()
    for state in states:
        state.finish()
    cluster.cli.binary = old
    load.finish()

    address = enable_logins(cluster.nodes[1])
    for user in states:
        if isinstance(user, User):
            user.log_in(address)


@pytest.mark.upgrade
@pytest.mark.timeout(TIMEOUT)
@pytest.mark.parametrize("release", RELEASES)
def test_an_old_coordinator_keeps_leases_when_a_new_node_stops(release, tmp_path, stack):
    cluster = stack.enter_context(Cluster(tmp_path, binary=tools.released(release)))
    node = cluster.nodes[1]
    node.stop()
    node.binary = cluster.cli.binary = tools.binary()
    node.start()
    cluster.cli.wait_healthy()
    # Workers choose their node at random, and queues have different coordinators.
    leases = [Lease(cluster, f"lease-{index}", stack, tmp_path) for index in range(20)]
    node.stop()
    for lease in leases:
        lease.finish()


@pytest.mark.upgrade
@pytest.mark.timeout(TIMEOUT)
def test_moves_work_before_the_level_is_raised_and_restores_after(tmp_path):
    with Cluster(tmp_path, binary=tools.released("6479a63a")) as cluster:
        cli, lines = cluster.cli, "".join(f"{n:01000}\n" for n in range(8000))
        cli("topic", "create", "t", "--replication-factor=1")
        cli("produce", "t", "--compression=none", stdin=lines)
        cli("backup", "create", tmp_path / "backup")
        cli.binary = tools.binary()
        for node in cluster.nodes.values():
            node.stop()
            node.binary = cli.binary
            node.start()
            cli.wait_healthy()
        cli("topic", "alter", "t", "--replication-factor=3")
        assert len(cli.json("topic", "describe", "t")["partitions"][0]["isr"]) == 3

        restore = ("backup", "restore", tmp_path / "backup", "--topic=t", "--as=copy")
        assert "feature level" in cli.run(*restore, status=None).stderr
        cli("cluster", "features", "--upgrade")
        cli(*restore)
        assert cli("consume", "copy", "--until=end") == lines
