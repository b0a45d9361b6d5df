"""An operator's year, in order. Each test ends by verifying all records. `-s` shows the figures."""

import os
import shutil
from collections import Counter
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from system.harness.ports import port_of
from system.harness.process import run
from system.harness.wait import paced, wait_until

from .application import PARTITIONS, TOPIC, Application
from .site import (
    DISK_BYTES,
    MIB,
    Site,
    dropping,
    leave_free,
    log_bytes,
    network_namespace,
)

pytestmark = [pytest.mark.autopilot, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

# Seconds, from docs/reference/promises.md.
FAILOVER = 15


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with network_namespace(), ExitStack() as stack:
        site = Site(tmp_path_factory.mktemp("site"), stack)
        site.cli("cluster", "autopilot", "--heal-after=40s", "--balance-after=2s")
        site.cli("topic", "create", TOPIC, f"--partitions={PARTITIONS}")
        site.cli("acl", "add", "shop", "read,write", "--topic", TOPIC)
        site.cli("acl", "add", "shop", "read", "--group=shop")
        site.cli("topic", "create", "bulk", "--partitions=20")
        for partition in range(20):
            lines = ("x" * 100_000 + "\n") * (40 + 6 * partition)
            site.cli(
                "produce", "bulk", f"--partition={partition}", "--compression=none", stdin=lines
            )
        site.app = Application(site.kafka)
        site.app.start()
        stack.callback(site.app.stop)
        yield site


@pytest.fixture(autouse=True)
def settled(site):
    site.settle()
    site.app.verify()


def longest_wait(site):
    seconds = site.app.verify()
    print(f"longest wait of a write: {seconds:.1f} s")
    return seconds


def busiest(site):
    return site.nodes[Counter(it["leader"] for it in site.partitions(TOPIC)).most_common()[0][0]]


def until_outside_isr(site, node):
    wait_until(
        f"the failover of node {node.id}",
        lambda: all(node.id not in it["isr"] for it in site.partitions(TOPIC)),
        interval=1,
    )


def test_two_nodes_join(site):
    necessary = sum(log_bytes(site.nodes[1]).values()) * 3 * 2 / 5
    sizes = {it["partition"]: it["log_bytes"] for it in site.partitions("bulk")}
    for node in (4, 5):
        site.nodes[node].start()

    def leader_counts():
        return list(Counter(it["leader"] for it in site.partitions(TOPIC)).values())

    wait_until("even leaders", leader_counts, [PARTITIONS // 5] * 5, interval=1)
    site.settle()
    wait = longest_wait(site)
    used = [shutil.disk_usage(it.data).used / DISK_BYTES for it in site.nodes.values()]
    copied = sum(sizes[partition] for partition in site.copies("bulk"))
    print(f"disk use: {min(used):.0%} to {max(used):.0%}; copied {copied / necessary:.2f}x")
    assert max(used) - min(used) <= 0.10
    assert 0 < copied <= 1.3 * necessary
    assert wait <= 1


@pytest.mark.parametrize("steps", [range(200, 15, -10), [1]], ids=["slowly", "at_once"])
def test_one_disk_fills(site, steps):
    node = busiest(site)
    for free_mib in paced(steps, 2):
        leave_free(node, free_mib * MIB)

    def is_full():
        # The autopilot frees space by moving replicas away.
        leave_free(node, steps[-1] * MIB)
        return any(it["name"] == "DISK_FULL" for it in site.conditions())

    wait_until("a full disk", is_full, interval=1)
    wait = longest_wait(site)
    leave_free(node, None)
    assert wait <= 3


def test_all_disks_fill(site):
    site.cli("topic", "create", "small")
    for node in site.nodes.values():
        leave_free(node, 24 * MIB)
    wait_until("waiting writes", lambda: len(site.app.producer) > 100)
    site.expect("DISK_FULL")
    assert b"low on space" in site.cli.run("topic", "delete", "small").stderr
    for node in site.nodes.values():
        leave_free(node, None)
    longest_wait(site)


def test_two_nodes_die_in_turn(site):
    # Three voters survive the death of only one of them.
    dead = [site.cli.json("cluster", "info")["controller"], 5]
    topics = [it["name"] for it in site.cli.json("topic", "list")["topics"]]
    for node in dead:
        site.nodes[node].kill()
        wait_until(
            "three copies",
            lambda node=node: all(
                len(it["isr"]) == 3 and node not in it["replicas"]
                for topic in topics
                for it in site.partitions(topic)
            ),
            interval=2,
        )
    wait = longest_wait(site)
    for node in dead:
        site.nodes[node].start()
    assert wait <= FAILOVER


def test_a_disk_is_replaced(site):
    node = site.nodes[2]
    node.stop()
    shutil.rmtree(node.data)
    site.retire_disk(node)
    node.start("--join")
    site.settle()
    assert longest_wait(site) <= FAILOVER


def test_a_node_gets_another_ip_address(site):
    node = site.nodes[site.cli.json("cluster", "info")["controller"]]
    node.kill()
    site.assign_ip(node, "127.0.2.1")
    node.start()
    site.settle()
    assert longest_wait(site) <= FAILOVER


def test_a_disk_hangs(site):
    node = busiest(site)
    run("fsfreeze", "--freeze", node.data.parent)
    try:
        until_outside_isr(site, node)
        assert longest_wait(site) <= FAILOVER
    finally:
        run("fsfreeze", "--unfreeze", node.data.parent)


@pytest.mark.parametrize("size", ["0:", "1300:"], ids=["all_packets", "large_packets"])
def test_a_firewall_blocks_one_direction(site, size):
    node = busiest(site)
    others = ",".join(it.grpc for it in site.nodes.values() if it is not node)
    with (
        pytest.MonkeyPatch.context() as patch,
        dropping(node, "--dport", port_of(node.grpc), "-m", "length", "--length", size),
    ):
        patch.setitem(site.cli.env, "OTTLA_BOOTSTRAP", others)
        site.expect("LINK_DOWN", f"cannot reach node {node.id}")
        assert longest_wait(site) <= FAILOVER
        # A stall is reported after 15 s.
        for _ in paced(range(10), 0.5):
            assert 'condition="COMMITS_STALLED",alert="OttlaCommitsStalled"} 0' in site.metrics(
                node
            )


def test_a_firewall_blocks_a_kafka_port(site):
    node = busiest(site)
    with dropping(node, "--dport", port_of(node.kafka)):
        site.expect("KAFKA_UNREACHABLE", node.kafka)
        assert node.kafka in site.cli("cluster", "check", status=1)
    longest_wait(site)


def test_certificates_expire_and_are_renewed(site):
    site.issue_certificates("--days=10")
    site.expect("CERTIFICATE_EXPIRING", "in 9 days")
    file = site.nodes[4].options["tls_certificate"]
    old = x509.load_pem_x509_certificate(file.read_bytes())
    validity = old.not_valid_before_utc, datetime.now(UTC) + timedelta(seconds=20)
    new = x509.CertificateBuilder(
        old.issuer, old.subject, old.public_key(), 1, *validity, list(old.extensions)
    )
    key = serialization.load_pem_private_key((site.certs / "ca.key").read_bytes(), None)
    file.write_bytes(new.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))
    expired = 'condition="CERTIFICATE_EXPIRED",alert="OttlaCertificateCritical"} 1'
    wait_until("the expiry", lambda: expired in site.metrics(site.nodes[4]), interval=1)
    site.issue_certificates()
    site.settle()
    assert longest_wait(site) <= FAILOVER


def test_the_ca_is_rotated(site):
    site.create_ca()
    site.app.stop()
    site.app.start()
    # The short validity shows when the nodes have loaded the files.
    site.issue_certificates("--days=10")
    wait_until("five warnings", lambda: len(site.conditions()), 5, interval=1)
    shutil.copy(site.certs / "ca.pem", site.trusted)
    site.issue_certificates()
    site.nodes[4].stop()
    site.nodes[4].start()
    site.settle()
    assert longest_wait(site) <= FAILOVER


def test_the_password_is_lost(site):
    site.cli("user", "password", "admin", "--new-password-file=-", stdin="a forgotten password")
    wait_until("the lockout", lambda: site.cli.run("topic", "list", status=None).returncode)
    site.as_node("user", "password", "admin", "--new-password-file=-")
    site.cli.wait_healthy()
    assert longest_wait(site) <= 1


def test_a_restore_is_interrupted_beside_applications(site, tmp_path):
    cli, app = site.cli, site.app
    # Records after the backup would be lost with the topic.
    app.is_paused = True
    app.verify()

    def committed():
        return sum(
            it["committed"] or 0 for it in cli.json("group", "describe", "shop")["partitions"]
        )

    wait_until("the commits", lambda: committed() == len(app.written), interval=1)
    cli("backup", "create", tmp_path)
    cli("topic", "delete", TOPIC, "bulk", "--now")
    repeated = app.deliveries - len(app.read)
    restore = ("backup", "restore", tmp_path)
    wait_until("free space", lambda: cli.run(*restore, "--dry-run", status=None).returncode == 0)
    cli("cluster", "config", "--set=client_quotas=slow:producer_byte_rate=100000")
    with cli.spawn(*restore, "--client-id=slow") as first:
        site.expect("RESTORE_UNFINISHED", TOPIC)
        # The producer fails records for as long as it believes that the topic does not exist.
        app.producer.list_topics(TOPIC, timeout=30)
        app.is_paused = False
        wait_until("waiting writes", lambda: len(app.producer) > 100)
        first.kill()
    wait_until("more waiting writes", lambda: len(app.producer) > 300)
    cli(*restore)
    longest_wait(site)
    read = app.read.copy()
    stored = {int(it["value"]): (it["partition"], it["offset"]) for it in cli.records(TOPIC)}
    assert read.items() <= stored.items()
    assert app.deliveries - len(app.read) <= repeated, "the group lost its offsets"


def test_a_node_is_removed(site):
    site.cli("cluster", "drain", 5)
    site.cli("cluster", "remove", 5)
    assert site.nodes[5].process.wait(60) == 78
    assert longest_wait(site) <= FAILOVER
