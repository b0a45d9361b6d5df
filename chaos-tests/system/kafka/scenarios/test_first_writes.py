"""An idempotent producer writes to a partition that does not know it."""

import pytest

from system.harness.wait import wait_until

from .clients import CURRENT, JAVA_3, JAVA_4

pytestmark = pytest.mark.clients


@pytest.mark.parametrize("client", [JAVA_3, JAVA_4])
def test_no_record_overtakes_one_that_waits_at_a_frozen_leader(cluster, clients, client):
    def leaders(topic):
        described = cluster.cli.json("topic", "describe", topic)
        return [partition["leader"] for partition in described["partitions"]]

    cluster.cli("topic", "create", "orders", "--partitions=1")
    for topic in ["known", "new"]:
        cluster.cli("topic", "create", topic, "--partitions=3")
    [frozen] = leaders("orders")
    producer = clients.producer(client)
    # The producer needs an id, a connection to each node, and the old leader's address.
    producer.send("known", "0:x", "1:x", "2:x")
    producer.connect("orders")
    others = [f"{index}:x" for index, leader in enumerate(leaders("known")) if leader != frozen]

    with cluster.frozen(frozen):
        producer.enqueue("orders", "0:first")
        wait_until("a new leader", lambda: leaders("orders")[0] not in (frozen, None))
        # A write to a new topic refreshes the metadata.
        producer.send("new", "0:x")
        producer.enqueue("orders", "0:second")
        # The new leader has received the second record once it acknowledges a later one.
        producer.send("known", *others)
    assert producer.enqueued_offsets() == ["0", "1"]


@pytest.mark.parametrize("client", CURRENT)
def test_a_producer_continues_in_a_recreated_topic(cluster, clients, client):
    # Small batches, so that several are in flight.
    producer = clients.producer(client, enable_idempotence="true", batch_size=100)
    values = [f"{number:03}" for number in range(100)]
    for _ in range(2):
        cluster.cli("topic", "create", "orders", "--partitions=1")
        producer.send("orders", *(f"0:{value}" for value in values))
        assert [record["value"] for record in cluster.cli.records("orders")] == values
        cluster.cli("topic", "delete", "orders", "--now")
