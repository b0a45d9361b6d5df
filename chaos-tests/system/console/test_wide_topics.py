"""The cost of tailing and browsing a topic with many partitions, counted in requests."""

import json
from collections import Counter
from collections.abc import Iterable

import pytest

from system.harness.dev import DevCluster

from .browser import Browser
from .pages import at, open_as

pytestmark = pytest.mark.console

PARTITIONS = 200
START_MS = 1_700_000_000_000


@pytest.fixture(scope="module", autouse=True)
def tenant(browser: Browser, secured: DevCluster) -> None:
    secured.cli("acl", "add", "tenant", "all", "--transactional-id-prefix=a.")
    open_as(browser, secured, "tenant", "topics")


def produce(cluster: DevCluster, topic: str, numbers: Iterable[int]) -> None:
    """Spreads records over the partitions. Record N has the timestamp of second N."""
    records = ({"key": str(n), "value": "v", "timestamp": START_MS + 1000 * n} for n in numbers)
    cluster.cli("produce", topic, "--input=json", stdin="\n".join(map(json.dumps, records)))


def create(cluster: DevCluster, topic: str, partitions: int) -> None:
    flags = [f"--partitions={partitions}", "--replication-factor=1", "--config=retention.ms=-1"]
    cluster.cli("topic", "create", topic, *flags)


@pytest.fixture(scope="module")
def wide(secured: DevCluster) -> str:
    create(secured, "a.spread", PARTITIONS)
    produce(secured, "a.spread", range(2000))
    return "topics/a.spread"


def keys(browser: Browser) -> list[int]:
    script = "return [...document.querySelectorAll('.key')].map((key) => Number(key.textContent))"
    return browser.driver.execute_script(script)


def see_keys(browser: Browser, expected: range) -> None:
    browser.until(f"the keys in {expected}", lambda: keys(browser) == list(expected))


def requests(browser: Browser) -> Counter[str]:
    return Counter(browser.requested_methods())


def test_browsing_reads_only_the_partitions_on_the_page(
    browser: Browser, secured: DevCluster, wide: str
) -> None:
    browser.open(at(secured, wide))
    see_keys(browser, range(1999, 1949, -1))
    assert requests(browser).total() < PARTITIONS / 2
    browser.press("Load more")
    see_keys(browser, range(1999, 1899, -1))
    assert requests(browser)["ListOffsets"] == 0


def test_a_time_is_looked_up_per_node(browser: Browser, secured: DevCluster, wide: str) -> None:
    browser.open(at(secured, f"{wide}?from=time&at=2023-11-14T22:46:30Z"))
    see_keys(browser, range(1990, 2000))
    assert requests(browser).total() < 20


def test_a_tail_reads_neither_idle_nor_blocked_partitions(
    browser: Browser, secured: DevCluster
) -> None:
    create(secured, "a.pending", 60)
    produce(secured, "a.pending", range(600))
    transaction = {"transactional_id": "a.writer"}
    started = browser.rpc("InitTransactions", transaction | {"timeout_ms": 120_000}, "transaction")
    transaction["producer"] = started["producer"]
    write = {"topic": "a.pending", "records": {"records": [{"key": list(b"600")}]}}
    browser.rpc("Produce", transaction | write, "a.pending/0")
    browser.open(at(secured, "topics/a.pending?from=live"))
    browser.see("Waiting for new records", "hidden until an open transaction")
    browser.until("several polls", lambda: requests(browser)["DescribeLogs"] >= 12)
    idle = requests(browser)
    browser.rpc("EndTransaction", transaction | {"commit": True}, "transaction")
    see_keys(browser, range(600, 601))
    assert idle["ListOffsets"] == idle["Search"] == 0


def test_a_tail_continues_without_a_leader_and_catches_up(
    browser: Browser, secured: DevCluster
) -> None:
    create(secured, "a.outage", 60)
    produce(secured, "a.outage", range(600))
    browser.open(at(secured, "topics/a.outage?from=live"))
    browser.see("Waiting for new records")
    partitions = browser.rpc("DescribeTopic", {"name": "a.outage"}, "")["topic"]["partitions"]
    led_by = {one["leader_id"]: f"--partition={one['partition']}" for one in partitions}
    with secured.frozen(3):
        browser.see("partitions without a leader")
        secured.cli("produce", "a.outage", led_by[1], "--key=1", stdin="v")
        see_keys(browser, range(1, 0, -1))
    secured.restart(3)
    secured.cli("produce", "a.outage", led_by[3], "--key=2", stdin="v")
    see_keys(browser, range(2, 0, -1))
    browser.see_no_more("without a leader")


def test_a_tail_skips_a_backlog(browser: Browser, secured: DevCluster) -> None:
    create(secured, "a.backlog", 1)
    browser.open(at(secured, "topics/a.backlog?from=live"))
    browser.see("Waiting for new records")
    hide = "Object.defineProperty(document, 'hidden', {value: arguments[0], configurable: true})"
    browser.driver.execute_script(hide, True)
    produce(secured, "a.backlog", range(5000))
    browser.driver.execute_script(hide, False)
    see_keys(browser, range(4999, 4499, -1))
    assert requests(browser)["Search"] < 30


def test_a_byte_limit_causes_no_gaps(browser: Browser, secured: DevCluster) -> None:
    create(secured, "a.limited", 1)
    produce(secured, "a.limited", range(20))
    script = """
        const [criteria, isBackwards] = arguments;
        const { Cursor } = await import(new URL("reader.js", location));
        const { findRecords } = await import(new URL("partition.js", location));
        const { signal } = new AbortController();
        const topic = "a.limited";
        const read = (partition, offset, until, limit) =>
            findRecords({ topic, partition, offset, until, ...limit }, criteria, signal);
        const range = { partition: 0, low: 0, high: 20, isBackwards, maxBytes: 350 };
        const [cursor, pieces] = [new Cursor(read, range), []];
        while (cursor.hasMore) pieces.push((await cursor.piece()).map((one) => one.offset));
        return pieces;
    """
    for criteria in [{}, {"filter": {"pattern": "#"}, "text": "v"}]:
        for is_backwards in [False, True]:
            pieces = browser.driver.execute_script(script, criteria, is_backwards)
            assert max(map(len, pieces)) == 3
            offsets = [offset for piece in pieces for offset in piece]
            assert offsets == sorted(range(20), reverse=is_backwards)
