"""Console workflows that need a node of their own."""

from __future__ import annotations

import base64
import re

import pytest

from system.harness.dev import DevCluster
from system.harness.http import HttpServer

from . import registry
from .browser import NARROW
from .pages import at, produce_json

pytestmark = pytest.mark.console

PROMPT_UPLOADS = {"OTTLA_REMOTE_UPLOAD_INTERVAL_MS": "1s", "OTTLA_LOG_RETENTION_CHECK_MS": "1s"}


@pytest.fixture
def start_node(stack, tmp_path):
    def start(*flags, env=None):
        return stack.enter_context(DevCluster(tmp_path / "ottla", "--nodes=1", *flags, env=env))

    return start


@pytest.fixture
def schemas():
    with HttpServer(registry.Handler) as server:
        yield {"OTTLA_SCHEMA_REGISTRY_URL": server.url}


def test_sees_totals_and_throughput(browser, start_node):
    cluster = start_node()

    def tile(name: str) -> str:
        return browser.find(f'//dt[.="{name}"]/../dd', name).text

    cluster.cli("topic", "create", "a", "b", "--partitions", "2")
    browser.open(at(cluster))
    browser.until("the totals", lambda: (tile("Topics"), tile("Partitions")) == ("2", "4"))
    assert tile("Version") in cluster.cli("--version")
    browser.until("an idle cluster", lambda: tile("Produced").endswith(" B/s"))
    cluster.cli("produce", "a", stdin=f"{'.' * 1000}\n" * 500)
    browser.until("writes", lambda: tile("Produced").endswith(" kB/s"))
    assert tile("Consumed") == "0 B/s"
    cluster.cli("consume", "a", "--until", "end")
    browser.until("reads", lambda: tile("Consumed").endswith(" kB/s"))
    browser.see("Consumer lag (records): 0 now, peak 0")
    browser.check("overview")


def test_decodes_with_schemas(browser, start_node, schemas):
    cluster = start_node(env=schemas)
    values = ["\0\0\0\0\1\x08lamp", "\0\0\0\0\2raw", "plain"]
    produce_json(cluster, "avro", [{"value": value} for value in values])
    browser.open(at(cluster, "topics/avro"))
    browser.see('{"item":"lamp"}', "plain")
    browser.find('//details[@data-key="0/1"]/summary', "the record").click()
    browser.see("Cannot decode: schema 2", "404", "raw")


def test_decodes_only_for_readers(browser, start_node, schemas):
    cluster = start_node("--secure", env=schemas)
    browser.open(at(cluster))
    call = """
        const [headers, done] = arguments;
        const body = JSON.stringify({ topic: "avro", items: [{ data: "AAAAAAECeA==" }] });
        fetch("decode", { method: "POST", headers, body }).then((response) => done(response.status));
    """
    login = base64.b64encode(f"admin:{cluster.password}".encode()).decode()
    assert browser.driver.execute_async_script(call, {}) == 403
    assert browser.driver.execute_async_script(call, {"authorization": f"Basic {login}"}) == 200


def test_follows_a_mirror(browser, start_node):
    cluster = start_node()
    browser.open(at(cluster))
    browser.press("Mirrors")
    browser.see("No mirrors")
    with DevCluster(cluster.directory.with_name("source"), "--nodes=1") as source:
        source.cli("topic", "create", "orders", "--partitions", "1")
        source.cli("produce", "orders", stdin="one\ntwo\n")
        cluster.cli("mirror", "create", "east", "--source", source.kafka)
        browser.until("the copy", lambda: "copying 100% 0 " in browser.row("east"))
        browser.press("east")
        browser.see(f"Source: {source.kafka}, over PLAINTEXT")
        assert "copying 1 100% 0 " in browser.row("orders")
        browser.press("Pause")
        browser.see("Paused mirror east")
        assert "paused" in browser.row("orders")
        browser.press("Resume")
        browser.see("Resumed mirror east")
    browser.see("1 partition cannot be copied", "Failing partitions")
    assert "retrying" in browser.row("orders/0")
    browser.check("mirror")
    browser.press("Runbook")
    browser.see("OttlaMirrorFailing", "ottla mirror describe")


def test_sees_what_is_in_the_bucket(browser, start_node):
    cluster = start_node(env=PROMPT_UPLOADS)
    tiered = ["--config", "remote.storage.enable=true", "--config", "local.retention.ms=1"]
    cluster.cli("topic", "create", "history", "--partitions", "1", *tiered)
    cluster.cli("produce", "history", stdin="long ago\n")
    browser.open(at(cluster, "topics/history/partitions"))
    row = '//div[@aria-label="Tiered storage"]//tr[td]'
    evicted = re.compile(r"0 0 B [1-9]\d+ B 1 0 B .* none")
    browser.until("the eviction", lambda: evicted.fullmatch(browser.find(row, "a row").text))
    browser.check("tiering")
    browser.open(at(cluster, "topics/history"))
    browser.see("long ago")
    browser.press("Topics")
    browser.see("In the bucket")


def test_only_looks(browser, start_node):
    """Without access control, and without `dev` or an option that says otherwise."""
    cluster = start_node(env={"OTTLA_CONSOLE_WRITES": "false"})
    cluster.cli("topic", "create", "orders")
    browser.open(at(cluster, "topics"))
    browser.see("read-only", "orders")
    assert "Create a topic" not in browser.text()
    # The page hides what is refused; this does not ask the page.
    call = """
        const done = arguments[0];
        import("/console/call.js").then(({ call }) => call("DeleteTopic", { name: "orders" }))
            .then(() => done("deleted"), (error) => done(error.reason));
    """
    assert browser.driver.execute_async_script(call) == "ACCESS_DENIED"


def test_logs_in(browser, start_node):
    cluster = start_node("--secure")
    browser.open(at(cluster, "topics"))
    browser.fill("User", "admin")
    browser.fill("Password", "wrong")
    browser.press("Log in")
    browser.see("password")
    browser.check("login")
    browser.fill("Password", cluster.password)
    browser.press("Log in")
    browser.see("0 topics")
    browser.press("Create a topic")
    browser.fill("Name", "secured")
    browser.press("Create topic")
    browser.see("Created topic secured")
    browser.size(NARROW)
    browser.press("Log out admin")
    browser.see("Password")
