"""The pages of nodes, and of reassignments between them."""

import random
import re

import pytest

from .pages import at, open_as

pytestmark = pytest.mark.console


def test_shows_a_node_before_and_while_it_is_frozen(browser, secured):
    secured.cli("topic", "create", "a.orders", "--partitions=60")
    secured.cli("topic", "create", "foreign", "--partitions=1")
    open_as(browser, secured, "operator", "")
    browser.until("roles", lambda: sorted(browser.column(5)) == ["controller", "voter", "voter"])
    browser.press("Node 3")
    browser.see(str(secured.directory), "online", "No known damage", "0 repairs", "1 to 50 of")
    browser.see("of topics that you may not describe")
    browser.fill("Filter replicas", "a.orders/59")
    browser.until("its state", lambda: re.search("leader|follower", browser.row("a.orders/59")))
    browser.check("node")
    with secured.frozen(3):
        browser.see("No response from node 3", "fenced", "a.orders/59 out of sync")
        assert "No known damage" not in browser.text()
    browser.see("No known damage")
    browser.open(at(secured, "nodes/9"))
    browser.see("The cluster has no node 9")
    open_as(browser, secured, "tenant", "nodes/3")
    browser.see("needs the permission to describe the cluster")


def test_follows_a_reassignment(browser, secured):
    def move(replicas):
        secured.cli("topic", "reassign", "a.moved", "--partition=0", f"--replicas={replicas}")

    secured.cli("topic", "create", "a.moved", "--partitions=1", "--replication-factor=1")
    # Only the leader knows the progress, and node 1 serves the page.
    move("2")
    open_as(browser, secured, "operator", "reassignments")
    browser.see("No reassignments in progress")
    lines = (random.randbytes(4000).hex() for _ in range(2000))
    secured.cli("produce", "a.moved", stdin="\n".join(lines))
    secured.cli("cluster", "config", "--set=reassignment_bytes_per_second=66000")
    move("3")
    browser.press("Overview")
    browser.press("1 reassignment in progress")
    progress = re.compile(r"0 2 3\sNode 3: \d\d?%, [\d,]+ records left\s66 kB/s")
    browser.until("the progress", lambda: progress.search(browser.row("a.moved/0")))
    browser.check("reassignments")
    with secured.frozen(2):
        browser.see("No response from node 2", "waiting for a leader")
    open_as(browser, secured, "tenant", "topics")
    browser.press("Reassignments")
    browser.see("a.moved/0 2 3", "Node 3: not in sync yet")
    with secured.frozen(3):
        browser.see("Node 3: waiting, because the node is fenced")
        secured.cli("cluster", "config", "--unset=reassignment_bytes_per_second")
    browser.see("No reassignments in progress")
