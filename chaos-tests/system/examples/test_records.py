"""The Python examples that produce and consume records."""

import json

import pytest
from cluster import OttlaError, partition_for_key
from ottla.v1 import group_service_pb2 as groups
from ottla.v1 import log_service_pb2 as log
from ottla.v1 import types_pb2 as types
from transfer import Transactions, transfer

from system.harness.dev import DevCluster
from system.harness.process import stop
from system.harness.wait import wait_until

from .fixture import Fixture

pytestmark = pytest.mark.clients

TOPIC, GROUP, PARTITIONS = "orders", "billing", 4
RECORDS = 3_000


class Member:
    """`group_member.py`, and the events that it has printed."""

    def __init__(self, test):
        flags = ["--bootstrap", test.dev.bootstrap, "--group", GROUP]
        self.process = test.start("group_member.py", *flags, TOPIC)

    def events(self):
        events = list(map(json.loads, self.process.lines))
        if not any("left" in event for event in events):
            self.process.check_running()
        return events

    @property
    def records(self):
        return [event for event in self.events() if "offset" in event]

    def partitions(self):
        owned = set()
        for event in self.events():
            owned = set(event.get("reads", owned)) - set(event.get("lost", []))
        return owned


def test_friendly_records(test):
    """The simplest there is: records as they are, no batch, no producer id."""
    test.topic("hello")
    record = types.Record(key=b"k", value=b"hello", headers=[types.Header(name=b"h")])
    records = types.RecordSet(records=[record])
    write = log.ProduceRequest(topic="hello", acks=log.ACKS_ALL, records=records)
    # Whatever may have been written is not sent again: nobody would know it.
    definite = lambda error: not error.indefinite
    call = lambda node, seconds: node.log.Produce(write, timeout=seconds)
    answer = test.cluster.ask_leader("hello", 0, call, again=definite)
    assert (answer.base_offset, answer.record_count) == (0, 1), answer
    fetch = log.FetchRequest(topic="hello", max_wait_ms=1000)
    call = lambda node, seconds: node.log.Fetch(fetch, timeout=seconds)
    found = test.cluster.ask_leader("hello", 0, call)
    (read,) = found.records.records
    assert (read.key, read.value, read.offset) == (b"k", b"hello", 0), read
    assert not read.headers[0].HasField("value"), "null is not empty"


def test_transfers(test):
    """Both records of a transaction are read, or none."""
    test.topic("accounts")
    of = Transactions(test.cluster, "transfers")
    transfer(of, "accounts", "alice", "bob", 12)
    of.send("accounts", 0, b"alice", b"-1000")
    of.end(commit=False)
    transfer(of, "accounts", "bob", "alice", 5)
    seen, offset = [], 0
    while len(seen) < 4:
        committed = log.ISOLATION_LEVEL_READ_COMMITTED
        fetch = log.FetchRequest(
            topic="accounts", offset=offset, max_wait_ms=1000, isolation=committed
        )
        call = lambda node, seconds, fetch=fetch: node.log.Fetch(fetch, timeout=seconds)
        found = test.cluster.ask_leader("accounts", 0, call)
        seen += [(read.key, read.value) for read in found.records.records]
        offset = found.next_offset
    assert seen == [(b"alice", b"-12"), (b"bob", b"12"), (b"bob", b"-5"), (b"alice", b"5")], seen


def test_typed_errors(test):
    """Errors say what can be done about them."""

    def rejection(call):
        with pytest.raises(OttlaError) as raised:
            call()
        assert not raised.value.retriable and not raised.value.indefinite
        return raised.value

    test.topic("short")
    test.produce("short", b"only")
    fetch = log.FetchRequest(topic="short", offset=99)
    call = lambda node, seconds: node.log.Fetch(fetch, timeout=seconds)
    error = rejection(lambda: test.cluster.ask_leader("short", 0, call))
    assert (error.reason, error.numbers["high_watermark"]) == ("OFFSET_OUT_OF_RANGE", "1"), error
    commit = groups.CommitOffsetsRequest(group="g", member_id="nobody", member_epoch=1)
    call = lambda node, seconds: node.groups.CommitOffsets(commit, timeout=seconds)
    error = rejection(lambda: test.cluster.ask_coordinator("g", call))
    assert error.reason == "UNKNOWN_MEMBER", error


def agree_with_the_command_line(cli):
    """A key lives where other clients look for it, and a batch is one that they read."""
    records = cli.records(TOPIC)
    assert len(records) == RECORDS, f"{len(records)} records"
    for record in records:
        assert record["partition"] == partition_for_key(record["key"].encode(), PARTITIONS)
        assert record["headers"] == [{"name": "from", "value": "python"}]
    lines = "".join(f"key-{n}:theirs\n" for n in range(50))
    cli("produce", TOPIC, "--key-separator", ":", stdin=lines)
    for record in cli.records(TOPIC):
        assert record["partition"] == partition_for_key(record["key"].encode(), PARTITIONS), record


def produce_while_a_leader_dies(test, members):
    """Kills the leader of partition 0 during the second third of the records."""
    summary = test.dev.directory / "producer.log"
    producer = test.start("producer.py", "--bootstrap", test.dev.bootstrap, TOPIC, log=summary)
    lines, third = [f"key-{n % 50}:{n}" for n in range(RECORDS)], RECORDS // 3
    producer.send(lines[:third])
    wait_until("the first records", lambda: sum(len(m.records) for m in members) > third // 2)
    leader = test.dev.cli.json("topic", "describe", TOPIC)["partitions"][0]["leader"]
    producer.send(lines[third:-third])
    test.dev.kill(leader)
    producer.send(lines[-third:])
    assert producer.finish() == 0, summary.read_text()
    retries = int(summary.read_text().split(" records written, ")[1].split()[0])
    assert retries > 0, "the kill did not affect the producer"


def check_everything_was_read(members):
    """At least once by the group, and every partition in order."""
    for member in members:
        positions = {}
        for record in member.records:
            before = positions.get(record["partition"], -1)
            # Read anew after a rebalance, or where a commit was lost; never skipped.
            assert record["offset"] <= before + 1 or before == -1, (before, record)
            positions[record["partition"]] = record["offset"]
    places = {(r["partition"], r["offset"]) for m in members for r in m.records}
    ends = {p: max(o for q, o in places if q == p) for p, _ in places}
    missing = [(p, o) for p, end in ends.items() for o in range(end) if (p, o) not in places]
    assert not missing, f"skipped {missing[:5]}"


def check_it_is_there_once(test):
    output = test.run("consumer.py", "--bootstrap", test.dev.bootstrap, TOPIC)
    values = [json.loads(line)["value"] for line in output.splitlines()]
    assert len(values) == RECORDS, f"{len(values)} records, {RECORDS} were acknowledged"
    assert {int(value) for value in values} == set(range(RECORDS))
    by_key = {}
    for value in map(int, values):
        assert by_key.get(value % 50, -1) < value, "a key's records are out of order"
        by_key[value % 50] = value


def test_a_group_reads_through_a_failover(stack, tmp_path):
    test = Fixture(stack.enter_context(DevCluster(tmp_path)), stack)
    test.topic(TOPIC, PARTITIONS)
    first, second = members = [Member(test), Member(test)]
    everything = set(range(PARTITIONS))

    def is_balanced():
        half = first.partitions()
        return len(half) == PARTITIONS // 2 and second.partitions() == everything - half

    wait_until("a balanced group", is_balanced)
    produce_while_a_leader_dies(test, members)
    wait_until(
        "all records", lambda: len({r["value"] for m in members for r in m.records}), RECORDS
    )
    check_everything_was_read(members)
    check_it_is_there_once(test)

    stop(first.process)
    wait_until("the remaining member's partitions", second.partitions, everything)
    agree_with_the_command_line(test.dev.cli)
    wait_until("the new records", lambda: sum(r["value"] == "theirs" for r in second.records) >= 50)
    check_everything_was_read(members)
