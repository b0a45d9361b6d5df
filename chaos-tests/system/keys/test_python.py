"""Reads by key and conditional appends with the Python package."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from time import monotonic

import ottla
import pytest
from ottla import ProducerRecord
from ottla._transport import Transport
from ottla.v1.key_service_pb2 import AppendRequest, ReadKeyRequest
from ottla_testing import Cluster

from system.harness.tools import binary
from system.harness.wait import TIMEOUT

from .topics import PARTITIONS, create_indexed

pytestmark = pytest.mark.sdk


def records(*values, key="a"):
    return [ProducerRecord(str(value), key=key) for value in values]


def values(history):
    return [record.json() for record in history]


def add(total, record):
    return total + record.json()


def increment(latest):
    return [ProducerRecord(str(latest.json() + 1 if latest else 0))]


def connection_lost():
    return ottla.UnavailableError("connection lost", retriable=True, indefinite=True)


@pytest.fixture
def keys(client, topic):
    keys = client.keys(topic)
    # Waits for the leader, so that an intercepted attempt is not rejected.
    assert keys.get("a") is None
    return keys


@pytest.fixture
def intercept(monkeypatch):
    """Passes the next request of a type to a handler, with a function that sends it."""
    handlers, call = {}, Transport.call

    async def intercepted(transport, address, request, *rest):
        def send():
            return call(transport, address, request, *rest)

        handler = handlers.pop(type(request), None)
        return await (handler(request, send) if handler else send())

    monkeypatch.setattr(Transport, "call", intercepted)
    yield handlers.__setitem__
    assert not handlers


@pytest.mark.quick
def test_history_is_paged_in_both_directions(keys):
    assert list(keys.history("a")) == []
    assert keys.append(records(*range(5))) == (ottla.partition_for_key(b"a", PARTITIONS), 0, 4)
    assert values(keys.history("a", page_size=2)) == [0, 1, 2, 3, 4]
    assert values(keys.history("a", page_size=2, reverse=True)) == [4, 3, 2, 1, 0]
    assert values(keys.history("a", start=3)) == [3, 4]
    assert values(keys.history("a", start=0, reverse=True)) == [0]


def test_any_key_keeps_its_fields(keys):
    for key in b"", b"\xff\0", "é":
        tombstone = ProducerRecord(None, key=key, headers={"why": "closed"}, timestamp_ms=7)
        appended, found = keys.append([tombstone]), keys.get(key)
        assert (found.offset, found.value) == (appended.last_offset, None)
        assert (found.headers, found.timestamp_ms) == ([("why", b"closed")], 7)


@pytest.mark.quick
def test_a_conflict_has_the_current_state(client):
    keys = client.keys(create_indexed(client, 1))
    keys.append(records(0), expected_versions={"a": None}, expected_end=0)
    for conditions, expected in (
        ({"expected_versions": {"a": None}}, (b"a", 0, None)),
        ({"expected_versions": {"a": 0, "b": 0}}, (b"b", None, None)),
        ({"expected_end": 0}, (None, None, 1)),
    ):
        with pytest.raises(ottla.ConflictError) as raised:
            keys.append(records(1, 2), **conditions)
        conflict = raised.value
        assert (conflict.key, conflict.current_version, conflict.current_end) == expected
    both = records(1) + records(2, key="b")
    assert keys.append(both, expected_versions={"a": 0, "b": None}) == (0, 1, 2)


def test_only_the_expected_end_works_without_an_index(client):
    client.create_topic("plain", partitions=3)
    keys = client.keys("plain")
    for partition in range(3):
        assert keys.append(records(0), partition=partition, expected_end=0) == (partition, 0, 0)
    with pytest.raises(ottla.InvalidRequestError, match="key.index=true"):
        keys.get("a")


def test_invalid_calls_write_nothing(client, topic, keys):
    for error, call in (
        (ottla.InvalidRequestError, lambda: keys.append([])),
        (ottla.InvalidRequestError, lambda: keys.append(records(0, key=None))),
        (
            ottla.InvalidRequestError,
            lambda: keys.append(ProducerRecord("", key=it) for it in "abcd"),
        ),
        (ottla.RecordTooLargeError, lambda: keys.append(records("x" * 2**21))),
        (ottla.NotFoundError, lambda: keys.append(records(0), partition=PARTITIONS)),
        (ottla.NotFoundError, lambda: client.keys("missing").get("a")),
        (ValueError, lambda: keys.append(records(0), expected_versions={"a": -1})),
        (ValueError, lambda: list(keys.history("a", page_size=0))),
        (TypeError, lambda: keys.get(None)),
        (TypeError, lambda: keys.update("a", lambda _: "text")),
        (ZeroDivisionError, lambda: keys.update("a", lambda _: records(1 / 0))),
    ):
        with pytest.raises(error):
            call()
    assert keys.update("a", lambda _: []) is None
    assert not any(client.end_offsets(topic))


@pytest.mark.parametrize("partitions", [1, 7])
def test_a_recreated_topic_needs_a_new_handle(client, topic, keys, partitions):
    client.delete_topic(topic)
    create_indexed(client, partitions, topic)
    new = client.keys(topic)
    for key in "abcdef":
        expected = ottla.partition_for_key(key.encode(), partitions)
        assert new.update(key, increment).partition == expected
    for call in lambda: keys.get("a"), lambda: keys.append(records(1)):
        with pytest.raises(ottla.NotFoundError, match="created again"):
            call()


@pytest.mark.quick
def test_an_update_applies_each_record_once_in_the_callers_thread(keys):
    keys.append(records(*range(1_001)))
    applied, threads = [], set()

    def apply(length, record):
        threads.add(threading.current_thread())
        applied.append(record.offset)
        return length + 1

    def decide(length):
        threads.add(threading.current_thread())
        if length == 1_001:
            keys.append(records(-1))
        yield ProducerRecord(str(length))

    assert keys.update_from_history("a", 0, apply, decide).last_offset == 1_002
    assert (applied, keys.get("a").json()) == (list(range(1_002)), 1_002)
    assert threads == {threading.current_thread()}


def test_an_update_forgets_deleted_records(dev, topic, keys):
    partition = keys.append(records(1, 2)).partition

    def apply(state, record):
        state.append(record.json())
        return state

    def decide(state):
        if state:
            dev.cli("topic", "delete-records", topic, "--partition", partition, "--before=2")
        return records(state)

    keys.update_from_history("a", [], apply, decide, allow_incomplete=True)
    assert values(keys.history("a")) == [[]]


def test_endless_conflicts_end_after_the_timeout(dev, topic, keys):
    def decide(_):
        keys.append(records(0))
        return records(1)

    with ottla.Client(dev.bootstrap, timeout=5) as client, pytest.raises(ottla.ConflictError):
        client.keys(topic).update("a", decide)
    assert set(values(keys.history("a"))) == {0}


@pytest.mark.quick
def test_a_retry_after_a_lost_response_returns_the_first_result(keys, intercept):
    async def lose_response(_, send):
        await send()
        await asyncio.to_thread(keys.update, "a", increment)
        raise connection_lost()

    intercept(AppendRequest, lose_response)
    assert keys.update("a", increment).last_offset == 0
    assert values(keys.history("a")) == [0, 1]


def test_a_delayed_attempt_may_still_reach_a_future_end(keys, intercept):
    async def lose_request(*_):
        raise connection_lost()

    intercept(AppendRequest, lose_request)
    with pytest.raises(ottla.OttlaError, match="CONDITION_FAILED") as raised:
        keys.append(records(1), expected_end=5)
    assert raised.value.indefinite and not isinstance(raised.value, ottla.ConflictError)


def test_a_retry_stays_in_its_partition_if_the_topic_grows(client, intercept):
    async def lose_response(_, send):
        await send()
        await asyncio.to_thread(client.create_partitions, "growing", 6)
        raise connection_lost()

    client.create_topic("growing", partitions=1)
    client.keys("growing").append(records(1))
    intercept(AppendRequest, lose_response)
    assert client.keys("growing").append(records(2)) == (0, 1, 1)


def test_a_conflict_is_definite_after_a_lost_request(keys, intercept):
    async def lose_request(*_):
        await asyncio.to_thread(keys.append, records(1))
        raise connection_lost()

    intercept(AppendRequest, lose_request)
    with pytest.raises(ottla.ConflictError) as raised:
        keys.append(records(2), expected_versions={"a": None})
    assert not raised.value.indefinite
    assert values(keys.history("a")) == [1]


@pytest.mark.parametrize(("kind", "written"), [(AppendRequest, [0]), (ReadKeyRequest, [])])
def test_an_update_is_indefinite_only_if_it_may_have_written(keys, intercept, kind, written):
    async def fail(_, send):
        await send()
        raise ottla.OttlaError("failed", indefinite=True)

    intercept(kind, fail)
    with pytest.raises(ottla.OttlaError) as raised:
        keys.update("a", increment)
    assert raised.value.indefinite == bool(written)
    keys.append(records(7))
    assert values(keys.history("a")) == [*written, 7]


def test_a_producer_id_is_reused_until_its_last_epoch(keys, intercept, monkeypatch):
    monkeypatch.setattr("ottla._keys.MAX_EPOCH", 1)
    used = []

    async def observe(request, send):
        used.append(request.producer)
        return await send()

    for _ in range(3):
        intercept(AppendRequest, observe)
        keys.append(records(0))
    assert [it.producer_epoch for it in used] == [0, 1, 0]
    assert used[0].producer_id == used[1].producer_id != used[2].producer_id


@pytest.mark.parametrize("kind", [AppendRequest, ReadKeyRequest])
def test_a_throttled_call_waits(keys, intercept, kind):
    async def throttle(_, send):
        response = await send()
        response.throttle_ms = 500
        return response

    intercept(kind, throttle)
    started = monotonic()
    keys.update("a", increment)
    assert monotonic() - started >= 0.5


@pytest.mark.quick
def test_competing_tasks_do_not_overdraw(dev, topic):
    async def withdraw(balance):
        assert threading.current_thread() is threading.main_thread()
        return [ProducerRecord("-30")] if balance >= 30 else []

    async def main():
        async with ottla.AsyncClient(dev.bootstrap) as client:
            keys = client.keys(topic)
            await keys.append(records(100), expected_versions={"a": None})
            updates = [keys.update_from_history("a", 0, add, withdraw) for _ in range(5)]
            assert (await asyncio.gather(*updates)).count(None) == 2
            history = keys.history("a", reverse=True, page_size=3)
            assert [it.json() async for it in history] == [-30, -30, -30, 100]
            await asyncio.gather(*(keys.update("b", increment) for _ in range(3)))
            assert (await keys.get("b")).json() == 2

    asyncio.run(main())


def test_competing_writers_survive_a_leader_kill(stack, intercept):
    cluster = stack.enter_context(Cluster(3, binary=binary()))
    client = stack.enter_context(ottla.Client(cluster.bootstrap, timeout=TIMEOUT))
    topic = create_indexed(client, 1)
    keys = client.keys(topic)

    async def kill_after_commit(_, send):
        try:
            await send()
        except ottla.OttlaError:
            intercept(AppendRequest, kill_after_commit)
            raise
        await asyncio.to_thread(cluster.kill_leader, topic)
        raise connection_lost()

    def write(number):
        if number == 30:
            intercept(AppendRequest, kill_after_commit)
        return keys.update("a", increment).last_offset

    with ThreadPoolExecutor(4) as pool:
        acknowledged = sorted(pool.map(write, range(100)))
    assert [(it.json(), it.offset) for it in keys.history("a")] == list(enumerate(acknowledged))


@pytest.mark.quick
def test_an_incomplete_history_needs_a_snapshot_or_consent(dev, topic, keys, caplog):
    partition, seen = keys.append(records(100, -90, 50)).partition, []
    dev.cli("topic", "delete-records", topic, "--partition", partition, "--before=2")

    def fold(initial, **options):
        keys.update_from_history("a", initial, add, lambda it: seen.append(it) or [], **options)

    for version in None, 0, 3:
        with pytest.raises(ottla.OffsetOutOfRangeError):
            fold(0, snapshot_version=version)
    fold(10, snapshot_version=1)
    fold(0, allow_incomplete=True)
    assert seen == [60, 50]
    assert values(keys.history("a")) == [50]
    assert "below offset 2" in caplog.text
    with pytest.raises(ottla.OffsetOutOfRangeError):
        next(keys.history("a", allow_incomplete=False))
