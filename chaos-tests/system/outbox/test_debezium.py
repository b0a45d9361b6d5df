"""The recipe of docs/develop/outbox.md publishes the events of committed transactions, in order."""

import json
import re

import pytest

from system.harness import connect
from system.harness.cluster import Cluster
from system.harness.dev import DevCluster
from system.harness.process import run
from system.harness.tools import ROOT
from system.harness.wait import wait_until

from .recipe import TOPIC, Recipe

pytestmark = pytest.mark.outbox


@pytest.fixture
def cluster(tmp_path, stack):
    """Unlike `ottla dev`, these nodes do not create topics automatically."""
    return stack.enter_context(Cluster(tmp_path))


@pytest.fixture
def recipe(cluster, tmp_path, stack):
    return Recipe(stack, cluster.kafka, tmp_path)


def check_events(cluster, recipe):
    """Compares the topic with the table of orders, and returns the number of duplicates."""
    orders = recipe.orders()
    records, events = [], {}

    def missing():
        connect.check_tasks(recipe.log)
        # The topic does not exist before the first event.
        records[:] = cluster.cli.records(TOPIC, status=None)
        for record in records:
            headers = {header["name"]: header["value"] for header in record["headers"]}
            assert headers["type"] == "OrderPlaced"
            events[headers["id"]] = (record["key"], json.loads(record["value"])["order"])
        return len(set(orders) - set(events.values()))

    wait_until("the number of missing events", missing, 0, interval=1)
    # A stable sort keeps the order in which each key's events arrived.
    assert sorted(events.values(), key=lambda event: event[0]) == orders
    return len(records) - len(events)


def test_committed_events_arrive_in_order(cluster, recipe):
    recipe.place_orders(20)
    worker = recipe.start_worker()
    recipe.create_connector()
    assert check_events(cluster, recipe) == 0
    assert len(cluster.cli.json("topic", "describe", TOPIC)["partitions"]) == 3

    for node in cluster.nodes.values():
        recipe.place_orders(200)
        node.kill()
        recipe.place_orders(200)
        assert check_events(cluster, recipe) == 0
        node.start()
        cluster.cli.restart_check(node.id, "--after")

    # Until its first offset commit, the connector would restart with another snapshot.
    wait_until("an offset commit", lambda: cluster.cli.records("connect-offsets"), interval=1)
    recipe.place_orders(200)
    worker.kill()
    recipe.place_orders(200)
    recipe.database.execute("DELETE FROM outbox")
    recipe.start_worker()
    check_events(cluster, recipe)


def test_without_topic_creation_the_connector_waits(cluster, recipe):
    """Confirms the page's warning."""
    recipe.connector = re.sub(r'.*"topic\.creation\..*\n', "", recipe.connector)
    recipe.place_orders(20)
    recipe.start_worker()
    recipe.create_connector()
    refusal = f"{TOPIC}=UNKNOWN_TOPIC_OR_PARTITION"
    wait_until("the worker's warning", lambda: refusal in recipe.log.read_text())

    def states():
        status = json.loads(run("curl", f"http://{recipe.address}/connectors/outbox/status").stdout)
        return [task["state"] for task in status["tasks"]]

    wait_until("the state of the task", states, ["RUNNING"])
    assert TOPIC not in cluster.cli("topic", "list")
    cluster.cli("topic", "create", TOPIC)
    assert check_events(cluster, recipe) == 0


def test_on_a_secured_cluster(tmp_path, stack):
    cluster = stack.enter_context(DevCluster(tmp_path / "cluster", "--secure"))
    recipe = Recipe(stack, cluster.kafka, tmp_path)
    page = (ROOT / "docs/develop/kafka-clients.md").read_text()
    login = re.search(r"security\.protocol=.*?(?=```)", page, re.DOTALL)[0]
    login = login.replace("alice", "admin").replace("…", cluster.password)
    lines = login.replace("/etc/ottla/certs/ca.pem", str(cluster.ca)).splitlines(keepends=True)
    recipe.properties += "".join(it + line for it in ("", "producer.", "admin.") for line in lines)
    recipe.place_orders(20)
    recipe.start_worker()
    recipe.create_connector()
    assert check_events(cluster, recipe) == 0
