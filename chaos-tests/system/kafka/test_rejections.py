"""An operator can see why a client fails, and repair it without a restart."""

import socket
import ssl
import urllib.request

import pytest

from system.harness.cluster import Cluster
from system.harness.ports import port_of
from system.harness.wait import wait_until

from .beside.batches import Batch, damaged
from .beside.cases.fetch import read
from .beside.cases.offsets import place
from .beside.cases.produce import TWO, write
from .beside.peer import CLOSED, Peer, errors
from .beside.protocol import load_protocol

pytestmark = pytest.mark.quick

UNKNOWN_TOPIC, UNKNOWN_TOPIC_ID = 3, 100
SOFTWARE = {"ClientSoftwareName": "library", "ClientSoftwareVersion": "1.2"}


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, 1) as cluster:
        yield cluster


@pytest.fixture
def peer(cluster):
    versions = {"CreateTopics": 7, "ListOffsets": 7}
    peer = Peer(load_protocol(), port_of(cluster.kafka), "app", versions, None)
    peer.quietly("ApiVersions", 3, **SOFTWARE)
    yield peer
    peer.close()


def listed(cluster):
    [client] = cluster.cli.json("cluster", "clients", "library")["clients"]
    return client


def test_rejections_are_listed_counted_and_logged_once(cluster, peer):
    topic, node = peer.topic(max_message_bytes="200"), cluster.nodes[1]
    expected = {"client_id": "beside-kafka", "software_version": "1.2", "connections": 1}
    assert listed(cluster).items() >= expected.items()
    for _ in range(3):
        peer.quietly("Produce", 13, **write(topic, damaged(TWO.encode())))
        peer.quietly("Metadata", 12, Topics=[{"Name": "missing"}])
    peer.connection.send("Produce", 9, write(topic, Batch([bytes(300)]).encode(), Acks=0))
    assert peer.connection.receive() == CLOSED
    peer.quietly("ApiVersions", 3, **SOFTWARE)
    assert peer.quietly("Fetch", 2) == CLOSED
    wait_until("the disconnect", lambda: listed(cluster)["connections"] == 0)

    found = {one["reason"]: one for one in listed(cluster)["rejections"]}
    counts = {
        "CORRUPT_BATCH": 3,
        "AUTO_CREATE_DISABLED": 3,
        "RECORD_TOO_LARGE": 1,
        "UNSUPPORTED_REQUEST": 1,
    }
    assert {reason: one["count"] for reason, one in found.items()} == counts
    assert "Fetch version 2" in found["UNSUPPORTED_REQUEST"]["message"]
    with urllib.request.urlopen(f"http://{node.http}/metrics") as response:
        metrics = response.read().decode()
    wait_until("the last log line", lambda: "UNSUPPORTED_REQUEST" in node.log.read_text())
    for reason, count in counts.items():
        assert f'ottla_client_rejections_total{{reason="{reason}"}} {count}' in metrics
        [line] = [line for line in node.log.read_text().splitlines() if reason in line]
        assert "beside-kafka" in line and found[reason]["remedy"][:20] in line


def test_tls_on_a_plaintext_listener_is_explained(cluster):
    with (
        socket.create_connection(("127.0.0.1", port_of(cluster.kafka))) as plain,
        pytest.raises(OSError),
    ):
        ssl.create_default_context().wrap_socket(plain, server_hostname="localhost")
    wait_until(
        "the reason", lambda: "not use TLS" in cluster.cli("cluster", "clients", "--rejected")
    )


def test_automatic_creation_needs_no_restart(cluster, peer):
    assert UNKNOWN_TOPIC in errors(peer.quietly("Metadata", 12, Topics=[{"Name": "new"}]))
    cluster.cli("cluster", "config", "--set", "auto_create_topics=true")
    assert not any(errors(peer.quietly("Metadata", 12, Topics=[{"Name": "new"}])))


def test_the_id_of_a_deleted_topic_does_not_reach_its_successor(cluster, peer):
    topic = peer.topic()
    session = peer.quietly("Fetch", 18, SessionEpoch=0, **read(topic, 0))["SessionId"]
    cluster.cli("topic", "delete", topic)
    cluster.cli("topic", "create", topic, "--replication-factor=1")
    cluster.cli("produce", topic, stdin="new\n")
    for response in [
        peer.quietly("Fetch", 18, SessionId=session, SessionEpoch=1, MinBytes=1, MaxWaitMs=9_000),
        peer.quietly("Produce", 13, **write(topic, TWO.encode())),
        peer.quietly(
            "OffsetCommit", 10, GroupId="g", Topics=[{"Name": topic, "Partitions": [place(1)]}]
        ),
    ]:
        assert UNKNOWN_TOPIC_ID in errors(response)


def test_a_negative_offset_survives_a_restart_and_is_no_position(cluster, peer):
    topic = peer.topic()
    cluster.cli("produce", topic, stdin="a\nb\n")
    for offset in (1, -2):
        peer.quietly(
            "OffsetCommit", 1, GroupId="g", Topics=[{"Name": topic, "Partitions": [place(offset)]}]
        )
    peer.close()
    cluster.nodes[1].kill()
    cluster.nodes[1].start()
    cluster.cli.wait_healthy()
    [found] = peer.quietly("OffsetFetch", 5, GroupId="g", Topics=None)["Topics"]
    assert found["Partitions"][0]["CommittedOffset"] == -2
    assert cluster.cli("consume", topic, "--group=g", "--until=end") == "a\nb\n"
