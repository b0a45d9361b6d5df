"""Starting, watching and cancelling long operations."""

import pytest

from system.harness.dev import DevCluster

from .pages import at

pytestmark = pytest.mark.console


def test_starts_watches_and_cancels(browser, tmp_path):
    with DevCluster(tmp_path) as cluster:
        cluster.cli("topic", "create", "orders", "--replication-factor=1")
        cluster.cli("produce", "orders", "--compression=none", stdin=("x" * 99_999 + "\n") * 200)
        cluster.cli("cluster", "config", "--set=reassignment_bytes_per_second=64KiB")
        browser.open(at(cluster))
        browser.press("Autopilot")
        browser.fill("Hours", "2")
        browser.press("Start maintenance")
        browser.see("Maintenance of node 1 until 2")
        browser.fill("Topic", "orders")
        browser.fill("Replication factor", "3")
        browser.press("Change replication factor…")
        browser.press("Start", within="//dialog")
        browser.see("Replication factor 3 for orders")
        browser.see("running")
        browser.check("autopilot")

        browser.press("Topics")
        browser.see("1 → 3")
        browser.see("writable")
        browser.open(at(cluster, "autopilot"))
        browser.press("End")
        browser.press("Cancel")
        browser.see("No requests in effect")
        assert (
            len(cluster.cli.json("topic", "describe", "orders")["partitions"][0]["replicas"]) == 1
        )
