"""What people do in the console, each as they would do it."""

from __future__ import annotations

import base64
import functools
import json
import random
import re
import time
from contextlib import ExitStack

import pytest
from selenium.webdriver import ActionChains
from selenium.webdriver.common.keys import Keys

from system.harness.dev import DevCluster

from .browser import Browser
from .pages import at, post, produce_json
from .proxy import prefixed

pytestmark = pytest.mark.console

# It would run, if the page took texts of users for markup.
SCRIPT = "<script>document.title='taken over'</script><img src=x onerror=alert(1)>"

MANY = 60

AS_ADMINISTRATOR = pytest.mark.parametrize("cluster", ["administrator"], indirect=True)
AS_TENANT = pytest.mark.parametrize("cluster", ["tenant"], indirect=True)


@pytest.fixture(scope="module")
def clusters(tmp_path_factory, browser):
    """Starts each user's cluster on demand. The tenant may use only names that start with `a.`."""

    @functools.cache
    def start(user):
        flags = ["--restart", *(["--secure"] if user == "tenant" else [])]
        cluster = stack.enter_context(DevCluster(tmp_path_factory.mktemp(user), *flags))
        prepare(cluster)
        if user == "tenant":
            cluster.cli("user", "create", user, "--new-password-file=-", stdin="correct horse")
            kinds = ["topic", "group", "transactional-id"]
            cluster.cli("acl", "add", user, "all", *(f"--{kind}-prefix=a." for kind in kinds))
            browser.open(at(cluster))
            browser.fill("User", user)
            browser.fill("Password", "correct horse")
            browser.press("Log in")
            browser.see("a.mails")
        return cluster

    with ExitStack() as stack:
        yield start


@pytest.fixture(params=["administrator", "tenant"])
def cluster(clusters, request):
    return clusters(request.param)


@pytest.fixture(autouse=True)
def no_browser_errors(browser, cluster):
    yield
    assert browser.errors() == []


def prepare(cluster: DevCluster) -> None:
    first = int(time.time() - 120) * 1000
    orders = [
        {
            "timestamp": first + number * 1000,
            "key": f"customer-{number % 7}",
            "value": json.dumps({"order": number, "total": 12345678901234567890, "note": SCRIPT}),
            "headers": [{"name": "trace", "value": f"<b>{number}</b>"}],
        }
        for number in range(120)
    ]
    cluster.cli("topic", "create", "a.orders", "--partitions", "3")
    lines = "\n".join(json.dumps(order) for order in orders)
    cluster.cli("produce", "a.orders", "--input", "json", stdin=lines)
    cluster.cli("topic", "create", "a.mails", "--partitions", "2")
    cluster.cli("produce", "a.mails", stdin="".join(f"hello {number}\n" for number in range(12)))
    verdict = {"verdict": "reject", "cause": "the mailbox is <b>full</b>"}
    for _ in range(12):
        [job] = post(cluster, "queues/a.mails/take", max=1, wait_ms=30_000)["jobs"]
        post(cluster, "queues/a.mails/settle", settlements=[verdict | {"receipt": job["receipt"]}])
    many = [f"a.many-{number:02}" for number in range(MANY)]
    cluster.cli("topic", "create", *many, "--replication-factor", "1")


def stored(cluster: DevCluster, topic: str) -> list[dict]:
    fields = ["partition", "key", "value", "headers"]
    return [{name: record[name] for name in fields} for record in cluster.cli.records(topic)]


def open_resend_form(browser: Browser, cluster: DevCluster, topic: str, record: dict) -> None:
    """Writes the record to partition 3 of a new topic, and chooses to send it again."""
    cluster.cli("topic", "create", topic, "--partitions", "6", "--replication-factor", "1")
    cluster.cli("produce", topic, "--partition", "3", "--input", "json", stdin=json.dumps(record))
    browser.open(at(cluster, f"topics/{topic}"))
    browser.find('//div[@class="records"]/details[1]/summary', "the record").click()
    browser.press("Resend…")
    browser.see("Copy of partition 3, offset 0")


def arbitrary_records() -> list[dict]:
    """Every byte value, every ASCII character, and mixes of characters that forms tend to alter."""
    generator = random.Random(7)
    tricky = ["\r", "\n", "\t", " ", ":", "\0", "\x85", "\xa0", "\u2028", "\ufeff", "é", "😀", "a"]
    samples = [bytes(range(256)), bytes(range(128)), b"\xed\xa0\x80", b"\n\n x \n", b"\t x "]
    samples += ["".join(generator.choices(tricky, k=3)).encode() for _ in range(7)]
    fields = [{"base64": base64.b64encode(sample).decode()} for sample in samples]
    return [{"key": one, "value": one, "headers": [{"name": one, "value": one}]} for one in fields]


def test_looks_at_records(browser: Browser, cluster: DevCluster) -> None:
    browser.open(at(cluster))
    browser.press("Topics")
    browser.fill("Filter topics", "ord")
    browser.press("a.orders")
    browser.see("Partition/offset", "customer-", '"order": 119')
    browser.until("the newest first", lambda: '"order": 0,' not in browser.text())
    while '"order": 0,' not in browser.text():
        browser.press("Load more")
        browser.see_no_more("Loading…")
    browser.press("Show records")
    # JSON is laid out, and no number is rounded.
    first = '//div[@class="records"]/details[1]'
    browser.find(f"{first}/summary", "a record").click()
    browser.see('  "total": 12345678901234567890,', SCRIPT, "<b>119</b>", "JSON")
    browser.check("record")
    browser.choose("Position", "From an offset")
    browser.fill("Offset", "5")
    browser.choose("Partition", "1")
    browser.press("Show records")
    browser.see("1/5")
    assert "1/4\n" not in browser.text()
    browser.choose("Position", "From a time")
    browser.fill("Time", "1h")
    browser.press("Show records")
    browser.see('"order": 0,')
    browser.fill("Time", "soon")
    browser.press("Show records")
    browser.see('Invalid time "soon"')
    groups = cluster.cli.json("group", "list")
    assert groups["groups"] == [], "looking makes no group"


def test_sees_bytes_as_they_are(browser: Browser, cluster: DevCluster) -> None:
    cluster.cli("topic", "create", "a.binary", "--partitions", "1")
    cluster.cli("produce", "a.binary", stdin="\u202etxt.exe\n".encode() + b"\xff\x00\x01 ab\n")
    browser.open(at(cluster, "topics/a.binary"))
    # Letters that turn others round are told, not followed.
    browser.see("\\u{202e}txt.exe")
    browser.find('//div[@class="records"]/details[1]/summary', "bytes").click()
    browser.see("000000  ff 00 01 20 61 62", "... ab", "binary, 6 B")


def test_watches_live(browser: Browser, cluster: DevCluster) -> None:
    browser.open(at(cluster, "topics/a.orders?from=live"))
    browser.see("Waiting for new records")
    cluster.cli("produce", "a.orders", stdin="just now\n")
    browser.see("just now")
    cluster.cli("produce", "a.orders", stdin="and then\n")
    browser.see("and then", "just now")


def test_searches(browser: Browser, cluster: DevCluster) -> None:
    cluster.cli("topic", "create", "a.long", "--partitions", "1")
    lines = [f"line {number} {'.' * 200}" for number in range(60_000)]
    lines[7] += " NEEDLE"
    cluster.cli("produce", "a.long", stdin="\n".join(lines))
    browser.open(at(cluster, "topics/a.long"))
    browser.fill("Contains", "needle")
    browser.field("Ignore case").click()
    browser.press("Show records")
    browser.see("1 record found", "line 7 ")
    # All of them: it can be stopped.
    browser.fill("Contains", "line")
    browser.press("Show records")
    browser.see("search incomplete")


def test_stops_a_search(browser: Browser, cluster: DevCluster) -> None:
    cluster.cli("topic", "create", "a.slow", "--partitions", "1")
    lines = [f"line {number} {'.' * 1000}" for number in range(8_000)]
    cluster.cli("produce", "a.slow", stdin="\n".join(lines))
    # A second for each of its megabytes.
    cluster.cli("cluster", "config", "--set", "client_quotas=console:consumer_byte_rate=1000000")
    try:
        browser.open(at(cluster, "topics/a.slow"))
        browser.fill("Contains", "nowhere")
        browser.press("Show records")
        browser.see("0 records found, ", "% searched")
        browser.press("Stop")
        browser.see("0 records found, search incomplete")
        browser.press("Continue search")
        browser.see("% searched")
    finally:
        cluster.cli("cluster", "config", "--unset", "client_quotas")
    browser.until("the rest", lambda: browser.text().endswith("\n0 records found"))


def test_follows_a_group(browser: Browser, cluster: DevCluster) -> None:
    member = cluster.cli.spawn("consume", "a.orders", "--group", "a.billing", "--from", "start")
    try:
        browser.open(at(cluster, "groups"))
        browser.until("the group", lambda: "stable 1 0" in browser.row("a.billing"))
        browser.press("a.billing")
        browser.see("Lag: 0 records", "a.orders/0", "has 1 active member")
        browser.press("Preview")
        browser.see("New offset", "replayed")
        browser.press("Apply new offsets")
        browser.see("GROUP_NOT_EMPTY")
        browser.check("group")
    finally:
        member.terminate()
        member.wait()
    browser.see("no active members")
    browser.press("Preview")
    browser.press("Apply new offsets")
    browser.see("3 offsets reset", "The oldest unread record is")


def test_sends_dead_letters_back(browser: Browser, cluster: DevCluster) -> None:
    browser.open(at(cluster, "queues"))
    browser.until("12 dead letters", lambda: browser.row("a.mails").endswith("12"))
    browser.press("a.mails")
    browser.see("12 jobs dead-lettered", "0 jobs waiting")
    browser.check("queue")
    # Those of another cause are not passed over for good.
    browser.fill("Failure cause contains", "spam")
    browser.press("Redrive dead letters")
    browser.see("0 jobs redriven")
    browser.fill("Failure cause contains", "is <b>full</b>")
    browser.press("Redrive dead letters")
    browser.see("12 jobs redriven", "12 jobs waiting")
    # Each goes once.
    browser.press("Redrive dead letters")
    browser.see("0 jobs redriven")
    assert cluster.cli("queue", "redrive", "a.mails").startswith("0 jobs")
    browser.press("a.mails-dead")
    browser.see("hello 3")
    browser.find('//div[@class="records"]/details[1]/summary', "a dead letter").click()
    browser.see("the mailbox is <b>full</b>")
    # A forged origin is ignored.
    cluster.cli("topic", "create", "a.not-mails")
    forged = [
        "--header",
        "ottla-failure-topic=a.not-mails",
        "--header",
        "ottla-failure-group=a.mails",
    ]
    cluster.cli("produce", "a.mails-dead", *forged, stdin="pay\n")
    browser.open(at(cluster, "queues/a.mails"))
    browser.press("Redrive dead letters")
    browser.see("1 job redriven", "13 jobs waiting")
    assert cluster.cli("consume", "a.not-mails", "--until", "end") == ""


def test_makes_a_topic(browser: Browser, cluster: DevCluster) -> None:
    """By keyboard alone."""
    browser.open(at(cluster, "topics"))
    browser.see("a.many-00")
    browser.tab_to("Filter topics")
    browser.keys("a.many-5")
    browser.see("10 topics")
    browser.keys(Keys.BACKSPACE * 8)
    browser.see("1 to 50 of")
    browser.tab_to("Next")
    browser.keys(Keys.ENTER)
    browser.see("51 to")
    browser.tab_to("Create a topic")
    browser.keys(Keys.ENTER)
    browser.tab_to("Name")
    browser.keys("a.made-here", Keys.TAB, "2", Keys.ENTER)
    browser.see("Created topic a.made-here", "cleanup.policy")
    browser.tab_to("Edit retention.ms")
    browser.keys(Keys.ENTER)
    # It is where one types, and what is there is chosen.
    browser.keys("2d", Keys.ENTER)
    browser.see("Updated retention.ms")
    browser.until("its source", lambda: "topic override" in browser.text())
    assert "172800000" in cluster.cli("topic", "describe", "a.made-here", "--format", "json")
    browser.check("options")


def test_resends_the_same_bytes(browser: Browser, cluster: DevCluster) -> None:
    def headers(*pairs: tuple[str, str | None]) -> list[dict]:
        return [{"name": name, "value": value} for name, value in pairs]

    records = [
        {"key": "\0" * 7 + "*", "value": "\0\0\0\0\x07avro", "headers": headers(("n", "\0\1"))},
        {"key": "c3", "value": "a;b\r\n", "headers": headers(("app:tenant", "eu"))},
        {"key": "", "value": None, "headers": headers(("null", None), ("empty", ""))},
        {"key": None, "value": "\n\ttext \\u{0}\n", "headers": headers(("padded", " x "))},
        {"key": {"base64": "/wA="}, "value": "\ufeffbom", "headers": headers(("h", "a\nb: c"))},
    ]
    for number, record in enumerate(records):
        topic = f"a.resent-{number}"
        open_resend_form(browser, cluster, topic, record)
        browser.press("Produce record")
        browser.see("Produced to partition")
        found = stored(cluster, topic)
        assert found == [record | {"partition": 3}] * 2, found
    browser.check("resend")


def test_edits_before_resending(browser: Browser, cluster: DevCluster) -> None:
    open_resend_form(browser, cluster, "a.edited", {"key": "old", "value": None})
    browser.fill("Value", "new")
    browser.press("Produce record")
    browser.see("Produced to partition 3 at offset 1")
    # A new key goes where the default partitioner puts it.
    browser.fill("Key", "c3")
    browser.press("Produce record")
    browser.see("Produced to partition 5")
    found = {(one["key"], one["value"]) for one in stored(cluster, "a.edited")}
    assert found == {("old", None), ("old", "new"), ("c3", "new")}, found


def test_starts_with_an_empty_form(browser: Browser, cluster: DevCluster) -> None:
    open_resend_form(browser, cluster, "a.private", {"key": "k", "value": "secret"})
    for topic in ["a.orders", "a.private"]:
        browser.press("Topics")
        browser.fill("Filter topics", topic)
        browser.press(topic)
        browser.press("Produce")
        assert browser.field("Value").get_attribute("value") == "", topic


def test_writes_a_typed_key(browser: Browser, cluster: DevCluster) -> None:
    cluster.cli("topic", "create", "a.typed", "--partitions", "1")
    browser.open(at(cluster, "topics/a.typed/write"))
    browser.press("Produce record")
    browser.see("at offset 0")
    browser.fill("Key", "alice")
    browser.press("Produce record")
    browser.see("at offset 1")
    browser.field("Null key").click()
    browser.press("Produce record")
    browser.see("at offset 2")
    keys = [one["key"] for one in stored(cluster, "a.typed")]
    assert keys == [None, "alice", None], keys


def test_writes_once_per_double_click(browser: Browser, cluster: DevCluster) -> None:
    cluster.cli("topic", "create", "a.clicked", "--partitions", "1")
    browser.open(at(cluster, "topics/a.clicked/write"))
    browser.fill("Value", "double")
    button = browser.find('//button[.="Produce record"]', "the button")
    ActionChains(browser.driver).double_click(button).perform()
    browser.see("Produced to partition")
    # The second click of a slow double click arrives after the response.
    second = "arguments[0].dispatchEvent(new MouseEvent('click', arguments[1]))"
    browser.driver.execute_script(second, button, {"detail": 2, "bubbles": 1, "cancelable": 1})
    # Two submissions, as by the keyboard, while the first is in flight.
    browser.fill("Value", "in flight")
    browser.driver.execute_script("arguments[0].click(); arguments[0].click()", button)
    browser.see_no_more("at offset 0")
    values = [one["value"] for one in stored(cluster, "a.clicked")]
    assert values == ["double", "in flight"], values


@pytest.mark.quick
def test_resends_arbitrary_bytes(browser: Browser, cluster: DevCluster) -> None:
    records = arbitrary_records()
    produce_json(cluster, "a.arbitrary", records)
    browser.open(at(cluster, "topics/a.arbitrary"))
    for offset in range(len(records)):
        browser.find(f'//details[@data-key="0/{offset}"]/summary', "the record").click()
        browser.press("Resend…")
        browser.press("Produce record")
        browser.see(f"at offset {len(records) + offset}.")
        browser.press("Records")
    found = stored(cluster, "a.arbitrary")
    assert found == found[: len(records)] * 2, found


def test_edits_headers(browser: Browser, cluster: DevCluster) -> None:
    headers = [{"name": name, "value": value} for name, value in ["a1", "b\0", "c3"]]
    open_resend_form(browser, cluster, "a.headers", {"key": "k", "value": "v", "headers": headers})
    browser.fill("Header 3 value", "x: y")
    browser.press("Remove header 1")
    browser.press("Produce record")
    browser.see("Produced to")
    assert stored(cluster, "a.headers")[1]["headers"] == [
        headers[1],
        {"name": "c", "value": "x: y"},
    ]


def test_exports_records(browser: Browser, cluster: DevCluster) -> None:
    nulls = {"key": "", "value": None, "headers": [{"name": "h", "value": None}]}
    records = [*arbitrary_records(), nulls]
    produce_json(cluster, "a.exported", records)
    browser.open(at(cluster, "topics/a.exported"))
    lines = browser.download(f"Export {len(records)} records", "a.exported.jsonl")
    consumed = cluster.cli("consume", "a.exported", "--until", "end", "--format", "json").encode()
    assert list(map(json.loads, lines.splitlines())) == list(map(json.loads, consumed.splitlines()))
    cluster.cli("topic", "create", "a.imported", "--partitions", "1")
    cluster.cli("produce", "a.imported", "--input", "json", stdin=lines)
    assert stored(cluster, "a.imported") == stored(cluster, "a.exported")


def test_shows_a_long_header(browser: Browser, cluster: DevCluster) -> None:
    trace = {"name": "trace", "value": "at frame\n" * 100 + "root cause"}
    produce_json(cluster, "a.traced", [{"value": "v", "headers": [trace]}])
    browser.open(at(cluster, "topics/a.traced"))
    browser.find('//details[@data-key="0/0"]/summary', "the record").click()
    browser.see("Header trace", "root cause")


@pytest.mark.quick
def test_parses_or_rejects_offsets(browser: Browser, cluster: DevCluster) -> None:
    produce_json(cluster, "a.counted", [{"value": f"n{number}."} for number in range(1010)])
    browser.open(at(cluster, "topics/a.counted?from=offset&at=1,000"))
    browser.see("10 records loaded", "n1000.")
    for typed in ["1.000", "1,00", "0,100", "1e3", "0x10", "-1", "1 000", "9007199254740993"]:
        browser.fill("Offset", typed)
        browser.press("Show records")
        browser.see(f'Invalid offset "{typed}"')
    browser.open(at(cluster, "topics/a.counted?partition=1"))
    browser.see("The topic has no partition 1")


@pytest.mark.quick
def test_parses_or_rejects_times(browser: Browser, cluster: DevCluster) -> None:
    understood = {
        "2026-12-24": "2026-12-24 00:00:00.000",
        "2026-12-24 00:00": "2026-12-24 00:00:00.000",
        "2026-07-01 08:09:10.5": "2026-07-01 08:09:10.500",
        "2026-12-24T00:00Z": "2026-12-23 19:00:00.000",
        "2026-11-01 01:30-05:00": "2026-11-01 01:30:00.000",
    }
    rejected = ["01.12.2026", "12/01/2026", "2026", "2026-02-30", "2026-12-24 24:00", "1.5h", "1M"]
    # The clock skips the first time and repeats the second.
    rejected += ["2026-03-08 02:30", "2026-11-01 01:30", "0026-01-01", "2026-01-01 00:00+99:00"]
    browser.time_zone("America/New_York")
    try:
        browser.open(at(cluster, "topics/a.mails?from=time&at=1h"))
        expected = {
            typed: f"Starting at {shown} (America/New_York)" for typed, shown in understood.items()
        }
        expected |= {typed: f'Invalid time "{typed}"' for typed in rejected}
        for typed, message in expected.items():
            browser.fill("Time", typed)
            browser.press("Show records")
            browser.see(message)
    finally:
        browser.time_zone("")


def test_names_an_open_transaction(browser: Browser, cluster: DevCluster) -> None:
    cluster.cli("topic", "create", "a.blocked", "--partitions", "1")
    browser.open(at(cluster, "topics/a.blocked"))
    browser.see("No committed records")
    transaction = {"transactional_id": "a.checkout-7"}
    started = browser.rpc("InitTransactions", transaction | {"timeout_ms": 120_000}, "transaction")
    transaction["producer"] = started["producer"]
    write = {"topic": "a.blocked", "records": {"records": [{"value": [120]}]}}
    browser.rpc("Produce", transaction | write, "a.blocked/0")
    cluster.cli("produce", "a.blocked", stdin="one\ntwo\nthree\n")
    browser.press("Show records")
    browser.see("offsets 0 to 3 are hidden until an open transaction (a.checkout-7) ends")
    browser.choose("Position", "Live tail")
    browser.press("Show records")
    browser.see("Waiting for new records", "a.checkout-7")
    browser.rpc("EndTransaction", transaction | {"commit": False}, "transaction")
    browser.see("Showing the latest 3 records", "three")
    browser.see_no_more("open transaction")


def test_previews_an_offset_reset(browser: Browser, cluster: DevCluster) -> None:
    produce_json(cluster, "a.rewound", [{"value": "v"}] * 1500)
    cluster.cli(
        "consume", "a.rewound", "--group", "a.rewinder", "--from", "start", "--until", "end"
    )
    browser.open(at(cluster, "topics/a.rewound"))
    browser.press("Consumers")
    browser.until("only its group", lambda: browser.column(1) == ["a.rewinder"])
    browser.check("consumers")
    browser.press("a.rewinder")
    for choice, label, typed, message in [
        ("Time", "Time", "01.12.2026", "Invalid time"),
        ("Offset", "Offset", "1e3", "Invalid offset"),
        ("Offset", "Offset", "2000", "2,000 is out of range"),
        ("Shift by N records", "Records", "-1,000", "1,000 replayed"),
    ]:
        browser.choose("Reset to", choice)
        browser.fill(label, typed)
        # An edit discards the previous preview.
        browser.see_no_more("Apply new offsets")
        browser.press("Preview")
        browser.see(message)
    browser.press("Apply new offsets")
    browser.see("Lag: 1,000 records")


def test_sorts_topics(browser: Browser, cluster: DevCluster) -> None:
    cluster.cli("topic", "create", "a.wide", "--partitions", "10", "--replication-factor", "1")
    browser.open(at(cluster, "topics"))
    # The order applies to all pages, and compares numbers as numbers.
    browser.press("Partitions")
    browser.until("the largest first", lambda: browser.column(1)[0] == "a.wide")
    browser.press("Partitions")
    browser.until("the smallest first", lambda: browser.column(2)[0] == "1")
    # GetClusterInfo determines which pages a user may see.
    expected = {"GetClusterInfo", "ListTopics", "GetMetadata", "DescribeLogs"}
    assert set(browser.requested_methods()) <= expected
    browser.fill("Filter topics", "a.mails")
    figures = r" \d+ [\d.]+ k?B \d+ writable$"
    browser.until("the size, rate and state", lambda: re.search(figures, browser.row("a.mails")))
    browser.check("topics")


def test_deletes_a_topic(browser: Browser, cluster: DevCluster) -> None:
    cluster.cli("topic", "create", "a.obsolete", "--partitions", "1")
    browser.open(at(cluster, "topics/a.obsolete/options"))
    browser.press("Delete topic…")
    browser.fill("Type a.obsolete to confirm", "a.obsolete")
    browser.press("Delete topic")
    browser.see("Deleted topic a.obsolete")
    assert "a.obsolete" not in cluster.cli("topic", "list")


@AS_ADMINISTRATOR
def test_works_under_a_path_prefix(browser: Browser, cluster: DevCluster) -> None:
    with prefixed(cluster.nodes[1].http, "/tools/ottla") as url:
        browser.open(f"{url}/console/#/topics/a.mails")
        browser.see("hello 3")
        browser.open(f"{url}/console/#/runbooks/OttlaBrokerFenced")
        browser.see("ottla cluster info")


def test_writes_while_a_node_is_killed(browser: Browser, cluster: DevCluster) -> None:
    cluster.cli("topic", "create", "a.written", "--partitions", "2")
    browser.open(at(cluster, "topics/a.written/write"))
    browser.fill("Key", "alice")
    browser.fill("Value", SCRIPT)
    browser.press("Add header")
    browser.fill("Header 1 name", "app:source")
    browser.fill("Header 1 value", " by hand")
    browser.check("write")
    # Not the node that shows the page.
    cluster.kill(2)
    browser.press("Produce record")
    browser.see("Produced to partition")
    browser.press("Records")
    browser.see("alice", SCRIPT)
    browser.find('//div[@class="records"]/details[1]/summary', "the record").click()
    browser.see("by hand")
    browser.press("Resend…")
    browser.press("Produce record")
    browser.see("at offset 1")
    records = cluster.cli.records("a.written")
    told = [(one["partition"], one["key"], one["value"], one["headers"]) for one in records]
    assert len(told) == 2 and told[0] == told[1], told
    assert told[0][1:] == ("alice", SCRIPT, [{"name": "app:source", "value": " by hand"}]), told


@AS_ADMINISTRATOR
def test_asks_how_the_cluster_is(browser: Browser, cluster: DevCluster) -> None:
    browser.open(at(cluster))
    browser.see("Healthy")
    cluster.cli("topic", "create", "a.single", "--partitions", "1", "--replication-factor", "1")
    led = cluster.cli.json("topic", "describe", "a.single")
    leader = led["partitions"][0]["leader"]
    browser.press(f"Check node {leader}")
    browser.see("would have no leader")
    browser.check("cluster")
    with cluster.frozen(3):
        browser.see(
            "Unhealthy", "Fenced nodes: node 3", "Remedy: start the node", "No response from node 3"
        )
        browser.press("Runbook")
        browser.see("ottla cluster info")
    browser.press("Overview")
    browser.see("Healthy")


@AS_ADMINISTRATOR
def test_prepares_access(browser: Browser, cluster: DevCluster) -> None:
    browser.open(at(cluster, "access"))
    browser.see("Access control is disabled")
    browser.press("Create or update a user")
    form = '//details[summary="Create or update a user"]'
    browser.fill("Name", "alice")
    browser.fill("Password", "correct horse")
    browser.press("Save user", within=form)
    browser.see("Saved user alice")
    browser.press("Create or update a user")
    browser.press("Add an ACL")
    browser.fill("User", "alice")
    browser.choose("Operation", "read")
    browser.fill("Resource name", "a.orders")
    browser.press("Add ACL")
    browser.see("Added the ACL")
    browser.press("Add an ACL")
    browser.press("Check a user's access")
    browser.fill("User", "alice")
    browser.choose("Operation", "write")
    browser.fill("Resource name", "a.orders")
    browser.press("Check")
    browser.see("Denied: ")
    browser.press("Set a quota")
    browser.fill("Client ID", "batch")
    browser.fill("Produce (bytes/s)", "5MB")
    browser.press("Save quota")
    browser.see("Saved the quota for batch", "5,000,000")
    browser.check("access")
    browser.press("Remove…")
    browser.see("allow alice to read topic a.orders")
    browser.press("Remove ACL")
    browser.see("Removed the ACL", "No ACLs found")


@AS_ADMINISTRATOR
def test_keeps_a_quota_on_invalid_input(browser: Browser, cluster: DevCluster) -> None:
    browser.open(at(cluster, "access"))
    browser.press("Set a quota")
    # Set after the page has loaded.
    cluster.cli("cluster", "config", "--set", "client_quotas=other:request_rate=70")
    browser.fill("Client ID", "etl")
    for typed, message in [("2,000", "Saved"), ("1.5MB", "Invalid rate"), ("1 mb", '"1 mb"')]:
        browser.fill("Produce (bytes/s)", typed)
        browser.press("Save quota")
        browser.see(message)
    browser.open(at(cluster, "access"))
    assert "2,000" in browser.row("etl") and browser.row("other").endswith("70")


def test_sees_how_the_lag_went(browser: Browser, cluster: DevCluster) -> None:
    """Nodes take a sample each minute."""
    cluster.cli("consume", "a.orders", "--group", "a.billing", "--from", "start", "--max", "1")
    browser.open(at(cluster, "groups/a.billing"))
    line = r"Lag in the last hour \(records\): .* now, peak"
    browser.until("a line", lambda: re.search(line, browser.text()), patience=150)
    browser.check("lag")


@AS_TENANT
def test_sees_only_its_prefix(browser: Browser, cluster: DevCluster) -> None:
    produce_json(cluster, "0.foreign", [{"value": "v"}])
    cluster.cli("consume", "0.foreign", "--group=0.foreign-group", "--until=end")
    cluster.cli("consume", "a.orders", "--group=a.own", "--until=end")
    cluster.cli("queue", "set", "0.foreign")
    for page, own in [("", "a.mails"), ("groups", "a.own"), ("queues", "a.mails")]:
        browser.open(at(cluster, page))
        browser.see(own)
        assert not re.search("foreign|DENIED|Overview|Access", browser.text())
    browser.open(at(cluster, "access"))
    browser.see("needs the permission to describe the cluster")
    assert "No users" not in browser.text()
