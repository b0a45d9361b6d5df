"""What people do in the console, each as they would do it."""

from __future__ import annotations

import json
import pathlib
import re
import time
from collections.abc import Callable

from browser import NARROW, Browser
from cluster import Cluster
from selenium.webdriver import ActionChains
from selenium.webdriver.common.keys import Keys

# It would run, if the page took texts of users for markup.
SCRIPT = "<script>document.title='taken over'</script><img src=x onerror=alert(1)>"

MANY = 60


def at(cluster: Cluster, path: str = "", node: int = 1) -> str:
    return f"http://{cluster.pages[node]}/console/#/{path}"


def prepare(cluster: Cluster, directory: pathlib.Path) -> None:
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
    cluster.run("topic", "create", "orders", "--partitions", "3")
    lines = "\n".join(json.dumps(order) for order in orders)
    cluster.run("produce", "orders", "--input", "json", text=lines)
    cluster.run("topic", "create", "mails", "--partitions", "2")
    cluster.run("produce", "mails", text="".join(f"hello {number}\n" for number in range(12)))
    cluster.fail_jobs("mails", directory / "stubs")
    many = [f"many-{number:02}" for number in range(MANY)]
    cluster.run("topic", "create", *many, "--replication-factor", "1")


def looks_at_records(browser: Browser, cluster: Cluster) -> None:
    browser.open(at(cluster))
    browser.press("Topics")
    browser.fill("Find topics", "ord")
    browser.press("orders")
    browser.see("Partition/offset", "customer-", '"order": 119')
    browser.until("the newest first", lambda: '"order": 0,' not in browser.text())
    while '"order": 0,' not in browser.text():
        browser.press("More")
        browser.see_no_more("Reading…")
    browser.press("Show")
    # JSON is laid out, and no number is rounded.
    first = '//div[@class="records"]/details[1]'
    browser.find(f"{first}/summary", "a record").click()
    browser.see('  "total": 12345678901234567890,', SCRIPT, "<b>119</b>", "JSON")
    browser.check("record")
    browser.choose("Show", "From an offset")
    browser.fill("Offset", "5")
    browser.choose("Partition", "1")
    browser.press("Show", within="//form")
    browser.see("1/5")
    assert "1/4\n" not in browser.text()
    browser.choose("Show", "From a time")
    browser.fill("Time", "1h")
    browser.press("Show", within="//form")
    browser.see('"order": 0,')
    browser.fill("Time", "soon")
    browser.press("Show", within="//form")
    browser.see("soon is no time")
    groups = json.loads(cluster.run("group", "list", "--format", "json"))
    assert groups["groups"] == [], "looking makes no group"


def sees_bytes_as_they_are(browser: Browser, cluster: Cluster) -> None:
    cluster.run("topic", "create", "binary", "--partitions", "1")
    cluster.run("produce", "binary", text="\u202etxt.exe\n".encode() + b"\xff\x00\x01 ab\n")
    browser.open(at(cluster, "topics/binary"))
    # Letters that turn others round are told, not followed.
    browser.see("\\u{202e}txt.exe")
    browser.find('//div[@class="records"]/details[1]/summary', "bytes").click()
    browser.see("000000  ff 00 01 20 61 62", "... ab", "binary, 6 B")


def watches_live(browser: Browser, cluster: Cluster) -> None:
    browser.open(at(cluster, "topics/orders?from=live"))
    browser.see("Waiting for new records")
    cluster.run("produce", "orders", text="just now\n")
    browser.see("just now")
    cluster.run("produce", "orders", text="and then\n")
    browser.see("and then", "just now")


def searches(browser: Browser, cluster: Cluster) -> None:
    cluster.run("topic", "create", "long", "--partitions", "1")
    lines = [f"line {number} {'.' * 200}" for number in range(60_000)]
    lines[7] += " NEEDLE"
    cluster.run("produce", "long", text="\n".join(lines))
    browser.open(at(cluster, "topics/long"))
    browser.fill("With this text", "needle")
    browser.field("Ignore case").click()
    browser.press("Show", within="//form")
    browser.see("1 record found", "line 7 ")
    # All of them: it can be stopped.
    browser.fill("With this text", "line")
    browser.press("Show", within="//form")
    browser.see("not searched to the end")


def stops_a_search(browser: Browser, cluster: Cluster) -> None:
    cluster.run("topic", "create", "slow", "--partitions", "1")
    lines = [f"line {number} {'.' * 1000}" for number in range(8_000)]
    cluster.run("produce", "slow", text="\n".join(lines))
    # A second for each of its megabytes.
    cluster.run("cluster", "config", "--set", "client_quotas=console:consumer_byte_rate=1000000")
    try:
        browser.open(at(cluster, "topics/slow"))
        browser.fill("With this text", "nowhere")
        browser.press("Show", within="//form")
        browser.see("0 records found, ", "% searched")
        browser.press("Stop")
        browser.see("0 records found, not searched to the end")
        browser.press("More")
        browser.see("% searched")
    finally:
        cluster.run("cluster", "config", "--unset", "client_quotas")
    browser.until("the rest", lambda: browser.text().endswith("\n0 records found"))


def follows_a_group(browser: Browser, cluster: Cluster) -> None:
    member = cluster.member("orders", "billing")
    try:
        browser.open(at(cluster, "groups"))
        browser.until("the group", lambda: "stable 1 0" in browser.row("billing"))
        browser.press("billing")
        browser.see("0 records behind", "orders/0", "It has 1 member")
        browser.press("Show what would be set")
        browser.see("Would be", "again")
        browser.press("Set these offsets")
        browser.see("GROUP_NOT_EMPTY")
        browser.check("group")
    finally:
        member.terminate()
        member.wait()
    browser.see("It has no members")
    browser.press("Show what would be set")
    browser.press("Set these offsets")
    browser.see("3 offsets set", "records behind, the oldest written")


def sends_dead_letters_back(browser: Browser, cluster: Cluster) -> None:
    browser.open(at(cluster, "queues"))
    browser.until("12 dead letters", lambda: browser.row("mails").endswith("12"))
    browser.press("mails")
    browser.see("12 jobs could not be done", "0 jobs waiting")
    browser.check("queue")
    # Those of another cause are not passed over for good.
    browser.fill("Only with this cause", "spam")
    browser.press("Send them back")
    browser.see("0 jobs sent back")
    browser.fill("Only with this cause", "is <b>full</b>")
    browser.press("Send them back")
    browser.see("12 jobs sent back", "12 jobs waiting")
    # Each goes once.
    browser.press("Send them back")
    browser.see("0 jobs sent back")
    assert cluster.run("queue", "redrive", "mails").startswith("0 jobs")
    browser.press("mails-dead")
    browser.see("hello 3")
    browser.find('//div[@class="records"]/details[1]/summary', "a dead letter").click()
    browser.see("the mailbox is <b>full</b>")
    # A forged origin is ignored.
    cluster.run("topic", "create", "not-mails")
    forged = ["--header", "ottla-failure-topic=not-mails", "--header", "ottla-failure-group=mails"]
    cluster.run("produce", "mails-dead", *forged, text="pay\n")
    browser.open(at(cluster, "queues/mails"))
    browser.press("Send them back")
    browser.see("1 job sent back", "13 jobs waiting")
    assert cluster.run("consume", "not-mails", "--until", "end") == ""


def makes_a_topic(browser: Browser, cluster: Cluster) -> None:
    """By keyboard alone."""
    browser.open(at(cluster, "topics"))
    browser.see("many-00")
    browser.tab_to("Find topics")
    browser.keys("many-5")
    browser.see("10 topics")
    browser.keys(Keys.BACKSPACE * 6)
    browser.see("1 to 50 of")
    browser.tab_to("Next")
    browser.keys(Keys.ENTER)
    browser.see("51 to")
    browser.tab_to("Create a topic")
    browser.keys(Keys.ENTER)
    browser.tab_to("Name")
    browser.keys("made-here", Keys.TAB, "2", Keys.ENTER)
    browser.see("Topic made-here is created", "What happens to old records")
    browser.tab_to("Change retention.ms")
    browser.keys(Keys.ENTER)
    # It is where one types, and what is there is chosen.
    browser.keys("2d", Keys.ENTER)
    browser.see("retention.ms is changed")
    browser.until("its source", lambda: "this topic" in browser.text())
    assert "172800000" in cluster.run("topic", "describe", "made-here", "--format", "json")
    browser.check("options")


def writes_while_a_node_is_killed(browser: Browser, cluster: Cluster) -> None:
    browser.open(at(cluster, "topics/made-here/write"))
    browser.fill("Key", "alice")
    browser.fill("Value", SCRIPT)
    browser.fill("Headers", "source: by hand")
    browser.check("write")
    # Not the node that shows the page.
    cluster.kill(2)
    browser.press("Write it")
    browser.see("Written to partition")
    browser.press("Records")
    browser.see("alice", SCRIPT)
    browser.find('//div[@class="records"]/details[1]/summary', "the record").click()
    browser.see("by hand")
    browser.press("Send it again…")
    browser.press("Write it")
    browser.see("at offset 1")
    read = cluster.run("consume", "made-here", "--until", "end", "--format", "json")
    records = [json.loads(line) for line in read.splitlines()]
    told = [(one["partition"], one["key"], one["value"], one["headers"]) for one in records]
    assert len(told) == 2 and told[0] == told[1], told
    assert told[0][1:3] == ("alice", SCRIPT), told


def stored(cluster: Cluster, topic: str) -> list[dict]:
    lines = cluster.run("consume", topic, "--until", "end", "--format", "json").splitlines()
    fields = ["partition", "key", "value", "headers"]
    return [{name: record[name] for name in fields} for record in map(json.loads, lines)]


def open_resend_form(browser: Browser, cluster: Cluster, topic: str, record: dict) -> None:
    """Writes the record to partition 3 of a new topic, and chooses to send it again."""
    cluster.run("topic", "create", topic, "--partitions", "6", "--replication-factor", "1")
    cluster.run("produce", topic, "--partition", "3", "--input", "json", text=json.dumps(record))
    browser.open(at(cluster, f"topics/{topic}"))
    browser.find('//div[@class="records"]/details[1]/summary', "the record").click()
    browser.press("Send it again…")
    browser.see("As the one at offset 0 of partition 3")


def resends_the_same_bytes(browser: Browser, cluster: Cluster) -> None:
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
        topic = f"resent-{number}"
        open_resend_form(browser, cluster, topic, record)
        browser.press("Write it")
        browser.see("Written to partition")
        found = stored(cluster, topic)
        assert found == [record | {"partition": 3}] * 2, found
    browser.check("resend")


def edits_before_resending(browser: Browser, cluster: Cluster) -> None:
    open_resend_form(browser, cluster, "edited", {"key": "old", "value": None})
    browser.fill("Value", "new")
    browser.press("Write it")
    browser.see("Written to partition 3 at offset 1")
    # A new key goes where the default partitioner puts it.
    browser.fill("Key", "c3")
    browser.press("Write it")
    browser.see("Written to partition 5")
    found = {(one["key"], one["value"]) for one in stored(cluster, "edited")}
    assert found == {("old", None), ("old", "new"), ("c3", "new")}, found


def starts_with_an_empty_form(browser: Browser, cluster: Cluster) -> None:
    open_resend_form(browser, cluster, "private", {"key": "k", "value": "secret"})
    for topic in ["orders", "private"]:
        browser.press("Topics")
        browser.fill("Find topics", topic)
        browser.press(topic)
        browser.press("Write")
        assert browser.field("Value").get_attribute("value") == "", topic


def writes_a_typed_key(browser: Browser, cluster: Cluster) -> None:
    cluster.run("topic", "create", "typed", "--partitions", "1")
    browser.open(at(cluster, "topics/typed/write"))
    browser.press("Write it")
    browser.see("at offset 0")
    browser.fill("Key", "alice")
    browser.press("Write it")
    browser.see("at offset 1")
    browser.field("Without a key").click()
    browser.press("Write it")
    browser.see("at offset 2")
    keys = [one["key"] for one in stored(cluster, "typed")]
    assert keys == [None, "alice", None], keys


def writes_once_per_double_click(browser: Browser, cluster: Cluster) -> None:
    cluster.run("topic", "create", "clicked", "--partitions", "1")
    browser.open(at(cluster, "topics/clicked/write"))
    browser.fill("Value", "double")
    button = browser.find('//button[.="Write it"]', "the button")
    ActionChains(browser.driver).double_click(button).perform()
    browser.see("Written to partition")
    # The second click of a slow double click arrives after the response.
    second = "arguments[0].dispatchEvent(new MouseEvent('click', arguments[1]))"
    browser.driver.execute_script(second, button, {"detail": 2, "bubbles": 1, "cancelable": 1})
    # Two submissions, as by the keyboard, while the first is in flight.
    browser.fill("Value", "in flight")
    browser.driver.execute_script("arguments[0].click(); arguments[0].click()", button)
    browser.see_no_more("at offset 0")
    values = [one["value"] for one in stored(cluster, "clicked")]
    assert values == ["double", "in flight"], values


def asks_how_the_cluster_is(browser: Browser, cluster: Cluster) -> None:
    browser.open(at(cluster))
    browser.see("Healthy")
    cluster.run("topic", "create", "single", "--partitions", "1", "--replication-factor", "1")
    led = json.loads(cluster.run("topic", "describe", "single", "--format", "json"))
    leader = led["partitions"][0]["leader"]
    browser.press(f"Check node {leader}")
    browser.see("would have no leader")
    browser.check("cluster")
    cluster.freeze(3)
    try:
        browser.see("Unhealthy", "Node 3: fenced", "No answer from node 3")
        browser.press("What to do")
        browser.see("ottla cluster info")
    finally:
        cluster.thaw(3)
    browser.press("Cluster")
    browser.see("Healthy")


def prepares_access(browser: Browser, cluster: Cluster) -> None:
    browser.open(at(cluster, "access"))
    browser.see("Access control is off")
    browser.press("Create or change a user")
    form = '//details[summary="Create or change a user"]'
    browser.fill("Name", "alice")
    browser.fill("Password", "correct horse")
    browser.press("Save", within=form)
    browser.see("User alice is saved")
    browser.press("Create or change a user")
    browser.press("Add an ACL")
    browser.fill("User", "alice")
    browser.choose("Operation", "read")
    browser.fill("Name", "orders")
    browser.press("Add it")
    browser.see("The ACL is added")
    browser.press("Add an ACL")
    browser.press("Check what a user may do")
    browser.fill("User", "alice")
    browser.choose("Operation", "write")
    browser.fill("Name", "orders")
    browser.press("Check")
    browser.see("No: ")
    browser.press("Set a quota")
    browser.fill("Client id", "batch")
    browser.fill("Writes, bytes/s", "5MB")
    browser.press("Set it")
    browser.see("The quota of batch is set", "5,000,000")
    browser.check("access")


def sees_how_the_lag_went(browser: Browser, cluster: Cluster) -> None:
    """Nodes take a sample each minute."""
    browser.open(at(cluster, "groups/billing"))
    line = "Records behind in the last hour: .* at most"
    browser.until("a line", lambda: re.search(line, browser.text()), patience=150)
    browser.check("lag")


def only_looks(browser: Browser, cluster: Cluster) -> None:
    """Without access control, and without `dev` or an option that says otherwise."""
    cluster.run("topic", "create", "orders")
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


def logs_in(browser: Browser, cluster: Cluster) -> None:
    browser.open(at(cluster, "topics").replace("http:", "https:").replace("127.0.0.1", "localhost"))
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
    browser.press("Create it")
    browser.see("Topic secured is created")
    browser.size(NARROW)
    browser.press("Log out admin")
    browser.see("Password")


Story = Callable[[Browser, Cluster], None]

OPEN: list[Story] = [
    looks_at_records,
    sees_bytes_as_they_are,
    watches_live,
    searches,
    stops_a_search,
    follows_a_group,
    sends_dead_letters_back,
    makes_a_topic,
    resends_the_same_bytes,
    edits_before_resending,
    starts_with_an_empty_form,
    writes_a_typed_key,
    writes_once_per_double_click,
    writes_while_a_node_is_killed,
    asks_how_the_cluster_is,
    prepares_access,
    sees_how_the_lag_went,
]

OTHERS: list[tuple[Story, list[str], dict[str, str]]] = [
    (only_looks, [], {"OTTLA_CONSOLE_WRITES": "false"}),
    (logs_in, ["--secure"], {}),
]
