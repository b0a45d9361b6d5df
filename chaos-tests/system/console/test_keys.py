"""The key lookup on a topic's page."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from selenium.webdriver.common.by import By

from system.harness.dev import DevCluster

from .browser import Browser
from .pages import at, produce_json

pytestmark = pytest.mark.console

INDEXED = "--config", "key.index=true", "--config", "retention.ms=-1"
MARKUP = " <img src=x onerror=alert(1)>/é?a=b&c+%20#"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DevCluster]:
    """Three nodes with a read-only console."""
    records: list[dict] = [
        {"key": key, "value": json.dumps({"type": "Deposited", "cents": 1250 + number})}
        for number in range(70)
        for key in ("alice", "bob")
    ]
    records += [
        {"key": "bob", "value": None},
        {"key": MARKUP, "value": "<b>bold</b>"},
        {"key": "", "value": ""},
        {"key": "two\nlines", "value": "multiline"},
        {"key": {"base64": "AP8="}, "value": "not UTF-8"},
    ]
    with DevCluster(tmp_path_factory.mktemp("keys"), env={"OTTLA_CONSOLE_WRITES": "false"}) as dev:
        dev.cli("topic", "create", "accounts", "--partitions", "1", *INDEXED)
        dev.cli("produce", "accounts", "--input", "json", stdin="\n".join(map(json.dumps, records)))
        yield dev


@pytest.fixture(autouse=True)
def no_browser_errors(browser: Browser) -> Iterator[None]:
    yield
    assert browser.errors() == []


def look_up(browser: Browser, key: str) -> None:
    browser.fill("Key", key)
    browser.press("Look up")


def test_pages_through_a_history(browser: Browser, cluster: DevCluster) -> None:
    for node in cluster.nodes:
        browser.open(at(cluster, "topics/accounts/keys?key=alice", node))
        browser.see("version 138", '"cents": 1319', "50 records loaded")
    browser.check("key")
    browser.press("Load more")
    browser.see("70 records loaded")
    browser.see_no_more("Load more")
    places = [one.text for one in browser.driver.find_elements(By.CLASS_NAME, "place")]
    assert places == [f"0/{offset}" for offset in range(138, -1, -2)]


def test_tells_absent_deleted_and_empty_apart(browser: Browser, cluster: DevCluster) -> None:
    browser.open(at(cluster, "topics/accounts"))
    browser.press("Key lookup")
    look_up(browser, "Alice")
    browser.see("This key has no record")
    look_up(browser, "bob")
    browser.see("tombstone", "version 140")
    look_up(browser, "")
    browser.see("version 142")
    assert "tombstone" not in browser.text()


def test_links_to_any_key(browser: Browser, cluster: DevCluster) -> None:
    browser.open(at(cluster, "topics/accounts/keys"))
    look_up(browser, MARKUP)
    browser.see("version 141")
    browser.open(browser.driver.current_url)
    browser.see("version 141", MARKUP, "<b>bold</b>")
    for offset, key in (141, MARKUP), (143, b"two\nlines".hex()), (144, "00ff"):
        browser.open(at(cluster, "topics/accounts"))
        browser.find(f'//details[@data-key="0/{offset}"]/summary', "the record").click()
        browser.press("Key history")
        browser.see(f"version {offset}")
        assert browser.field("Key").get_property("value") == key
    look_up(browser, "00f")
    browser.see('Invalid key "00f"')


def test_waits_for_the_index(browser: Browser, tmp_path: Path) -> None:
    with DevCluster(tmp_path / "ottla", "--nodes=1") as cluster:
        produce_json(cluster, "orders", [{"key": "alice", "value": "2 pizzas"}])
        browser.open(at(cluster, "topics/orders/keys?key=alice"))
        browser.see("has no key index")
        assert "Key lookup" not in browser.text()
        # The index cannot pass an open transaction.
        transaction = {"transactional_id": "checkout"}
        started = browser.rpc("InitTransactions", transaction | {"timeout_ms": 120_000}, "checkout")
        transaction["producer"] = started["producer"]
        write = {"topic": "orders", "records": {"records": [{"value": [120]}]}}
        browser.rpc("Produce", transaction | write, "orders/0")
        cluster.cli("topic", "alter", "orders", "--config=key.index=checking", *INDEXED[2:])
        browser.press("Look up")
        browser.see("The key index is being built")
        browser.picture("key-index-building")
        browser.rpc("EndTransaction", transaction | {"commit": False}, "checkout")
        browser.see("version 0", "2 pizzas")
        assert "being built" not in browser.text()


def test_needs_read_access(browser: Browser, tmp_path: Path) -> None:
    with DevCluster(tmp_path / "ottla", "--nodes=1", "--secure") as cluster:
        cluster.cli("topic", "create", "accounts", *INDEXED)
        cluster.cli("user", "create", "clerk", "--new-password-file=-", stdin="correct horse")
        cluster.cli("acl", "add", "clerk", "describe", "--topic=accounts")
        browser.open(at(cluster, "topics/accounts/keys?key=alice"))
        browser.fill("User", "clerk")
        browser.fill("Password", "correct horse")
        browser.press("Log in")
        browser.see("ACCESS_DENIED")
        assert "no record" not in browser.text()
        cluster.cli("acl", "add", "clerk", "read", "--topic=accounts")
        browser.press("Look up")
        browser.see("This key has no record", "Key lookup")
