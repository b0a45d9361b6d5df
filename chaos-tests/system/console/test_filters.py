"""Record search with the filters of queues."""

import json
from urllib.parse import urlencode

import pytest

from .pages import MARKUP, at, open_as

pytestmark = pytest.mark.console

LARGE = '{"total": [{"numeric": [">=", 1194]}]}'


@pytest.fixture(scope="module", autouse=True)
def orders(browser, secured):
    """Each partition takes several fetches."""
    records = [
        {
            "key": f"orders.{total}.{'paid' if total % 2 else 'open'}",
            "value": json.dumps({"total": total, "note": MARKUP, "padding": "." * 5000}),
            "headers": [{"name": "region", "value": "us" if total % 3 else "eu"}],
        }
        for total in range(1200)
    ]
    secured.cli("topic", "create", "a.orders", "--partitions=3")
    secured.cli("produce", "a.orders", "--input=json", stdin="\n".join(map(json.dumps, records)))
    open_as(browser, secured, "tenant", "topics")


def totals(browser):
    script = "return [...document.querySelectorAll('.key')].map((key) => key.textContent)"
    return sorted(int(key.split(".")[1]) for key in browser.driver.execute_script(script))


def test_combines_filters_and_text(browser, secured):
    browser.open(at(secured, "topics/a.orders"))
    browser.press("Filter by key, headers or value")
    for label, typed, expected in [
        ("Value policy", LARGE, list(range(1194, 1200))),
        ("Routing pattern", "orders.*.paid", [1195, 1197, 1199]),
        ("Header policy", '{"region": ["us"]}', [1195, 1199]),
        ("Contains", "1199", [1199]),
    ]:
        browser.fill(label, typed)
        browser.press("Show records")
        browser.until(
            label, lambda it=expected: " found\n" in browser.text() and totals(browser) == it
        )
    browser.see(MARKUP)
    browser.check("filters")
    browser.fill("Routing key", "orders.1195.paid")
    browser.press("Show records")
    browser.until("no match", lambda: browser.text().endswith("\n0 records found"))
    browser.fill("Value policy", '{"total": 1}')
    browser.press("Show records")
    browser.see("INVALID_")


@pytest.mark.parametrize("position", ["newest", "start"])
def test_continues_without_gaps_or_duplicates(browser, secured, position):
    browser.open(at(secured, f"topics/a.orders?from={position}&pattern=%23.paid"))
    # Reading the whole page's text is slow with this many records.
    browser.find('//p[.="500 records found, search incomplete"]', "the first results")
    browser.press("Continue search")
    browser.find('//p[.="600 records found"]', "all results")
    assert totals(browser) == list(range(1, 1200, 2))


def test_filters_a_live_tail(browser, secured):
    secured.cli("topic", "create", "a.live", "--partitions=1")
    browser.open(at(secured, f"topics/a.live?from=live&{urlencode({'value': LARGE})}"))
    browser.see("Waiting for new records")
    for count in [1, 2]:
        secured.cli("produce", "a.live", stdin=f'not JSON\n{{"total":{count}999}}\n{{"total":1}}\n')
        browser.see(f"Showing the latest {count} record", f'{{"total":{count}999}}')


def test_a_live_tail_of_many_partitions_reads_only_those_with_new_records(browser, secured):
    secured.cli("topic", "create", "a.idle", "--partitions=100", "--replication-factor=1")
    browser.open(at(secured, "topics/a.idle?from=live"))
    browser.see("Waiting for new records")
    browser.driver.execute_script("performance.clearResourceTimings()")
    for count, partition in enumerate([7, 99, 7], 1):
        secured.cli("produce", "a.idle", f"--partition={partition}", stdin=f"value-{count}")
        browser.see(f"Showing the latest {count} record", f"value-{count}")
    urls = browser.driver.execute_script("return performance.getEntries().map(one => one.name)")
    assert 0 < sum(url.endswith("/Search") for url in urls) < 100


def test_searches_while_a_leader_is_frozen(browser, secured):
    secured.cli("topic", "create", "a.single", "--partitions=3", "--replication-factor=1")
    for partition in range(3):
        secured.cli("produce", "a.single", f"--partition={partition}", stdin='{"total":2000}')
    query = urlencode({"value": LARGE})
    with secured.frozen(3):
        browser.open(at(secured, f"topics/a.orders?{query}"))
        browser.see("6 records found\n")
        browser.open(at(secured, f"topics/a.single?{query}"))
        browser.see("2 records found\n", "Skipped 1 partition without a leader")


def test_skips_the_empty_partitions_of_a_wide_topic(browser, secured):
    secured.cli("topic", "create", "a.wide", "--partitions=100", "--replication-factor=1")
    secured.cli("produce", "a.wide", "--partition=99", stdin='{"total":2000}')
    secured.cli("consume", "a.wide", "--until=end")
    browser.open(at(secured, f"topics/a.wide?{urlencode({'value': LARGE})}"))
    browser.see("1 record found\n", "99/0")
    assert len(browser.requested_methods()) < 20
