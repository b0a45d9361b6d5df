"""How a Python consumer ends, and the controls that it offers."""

import asyncio
import contextlib
import ctypes
import gc
from datetime import UTC, datetime

import ottla
import pytest

from system.harness.wait import wait_until

from .test_python_records import texts

pytestmark = pytest.mark.sdk


@pytest.fixture
def letters(client, topic):
    with client.producer() as producer:
        for second, text in enumerate("abcd"):
            producer.send(topic, text, timestamp_ms=START_MS + 1000 * second)
    return topic


START_MS = int(datetime.now(UTC).timestamp() - 60) * 1000


def next_of_group(client, topic):
    with client.consumer(topic, group=topic) as consumer:
        return consumer.poll()[0].text()


@pytest.mark.quick
def test_a_cancelled_handler_is_not_committed(node, client, letters):
    async def handle(consumer):
        async for record in consumer:
            if record.text() == "b":
                asyncio.current_task().cancel()
                await asyncio.Event().wait()

    async def main():
        async with (
            ottla.AsyncClient(node.bootstrap) as own,
            own.consumer(letters, group=letters) as it,
        ):
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.create_task(handle(it))

    asyncio.run(main())
    assert next_of_group(client, letters) == "b"


@pytest.mark.quick
def test_a_consumer_closes_although_every_await_is_cancelled(node, letters):
    async def main():
        async with ottla.AsyncClient(node.bootstrap) as client:
            consumer, started = client.consumer(letters, group=letters), asyncio.Event()

            async def stream():
                async with consumer:
                    async for _ in consumer:
                        started.set()

            task = asyncio.create_task(stream())
            await started.wait()
            while task.cancel():
                await asyncio.sleep(0)
            wait_until("the member to leave", lambda: consumer._core.group.state.phase, "ended")

    asyncio.run(main())


@pytest.mark.quick
def test_an_unreachable_consumer_leaves_and_a_stopped_one_commits(client, letters):
    assert texts(client.consumer(letters, group=letters), 2) == ["a", "b"]
    gc.collect()
    with client.consumer(letters, group=letters) as consumer:
        for record in consumer:
            assert record.text() == "b"
            consumer.stop()
    assert next_of_group(client, letters) == "c"


@pytest.mark.quick
def test_callbacks_can_seek_and_commit(client, letters):
    calls, partition = [], (letters, 0)

    def assigned(partitions):
        calls.append(("assigned", partitions))
        if len(calls) == 1:
            consumer.seek(*partition, 1)

    def revoked(partitions):
        consumer.commit()
        calls.append(("revoked", partitions))

    options = {"on_assigned": assigned, "on_revoked": revoked, "auto_commit": False}
    with client.consumer(letters, group=letters, **options) as consumer:
        assert consumer.poll(max_records=1)[0].text() == "b"
        consumer.pause()
        consumer.subscribe(pattern="none")
        wait_until("the revocation", lambda: (consumer.poll(0), len(calls)), ([], 2))
        consumer.subscribe(letters)
        assert texts(consumer, 2) == ["c", "d"]
    assert calls == [("assigned", [partition]), ("revoked", [partition])] * 2
    assert next_of_group(client, letters) == "d"


@pytest.mark.quick
def test_pause_seek_lag_and_chosen_offsets(client, letters):
    client.create_partitions(letters, 2)
    client.send(letters, "other", partition=1)
    partition = letters, 0
    with client.consumer(partitions=[partition], group=letters, auto_commit=False) as consumer:
        assert consumer.lag() == {partition: 4}
        assert texts(consumer, 2) == ["a", "b"]
        consumer.pause(partition)
        assert consumer.poll(0) == []
        consumer.resume()
        seen = []
        for record in consumer:
            seen.append(record.text())
            consumer.pause()
            consumer.resume()
            if len(seen) == 3:
                break
        assert seen == ["b", "c", "d"]
        consumer.seek_to_time(datetime.fromtimestamp(START_MS / 1000 + 1.5, UTC))
        assert (texts(consumer, 1), consumer.lag()) == (["c"], {partition: 1})
        consumer.commit({partition: 1})
        with pytest.raises(ottla.PartitionsLostError):
            consumer.commit({(letters, 1): 1})
    assert texts(client.consumer(partitions=[partition], group=letters), 1) == ["b"]
    with pytest.raises(ottla.NotFoundError):
        client.consumer(partitions=[(letters, 2)]).poll()


@pytest.mark.quick
def test_compressed_batches_stay_within_the_buffer(client, topic):
    client.create_partitions(topic, 12)
    with client.producer(compression="zstd", linger=60) as producer:
        for number in range(1_200):
            producer.send(topic, bytes(5_000), partition=number % 12)
    consumer, offsets = client.consumer(topic, buffer_bytes=400_000), [0] * 12
    while sum(offsets) < 1_200:
        for record in consumer.poll(max_records=7):
            assert record.offset == offsets[record.partition]
            offsets[record.partition] += 1
        assert consumer._core._fetcher._used_bytes < 440_000


@pytest.mark.quick
def test_mistakes_are_named(client, caplog):
    with pytest.raises(TypeError, match=r"\*topics"):
        client.consumer(["orders"])
    with client.consumer("odrers", group="typo"), client.worker("typo", topics="jbos"):
        for name in "odrers", "jbos":
            wait_until("a warning", lambda it=name: f"{it} does not exist" in caplog.text)


def test_a_deleted_topic_does_not_hide_new_partitions_of_another(client, topic):
    client.create_topic(f"{topic}-old", partitions=1)
    with client.consumer(f"{topic}-old", topic) as consumer:
        client.delete_topic(f"{topic}-old")
        with pytest.raises(ottla.NotFoundError):
            consumer.poll(30)
        client.create_partitions(topic, 2)
        client.send(topic, "new", partition=1)
        assert texts(consumer, 1) == ["new"]


@pytest.mark.parametrize("session_timeout", [None, 60])
def test_a_consumer_that_holds_the_gil_advances(client, letters, caplog, session_timeout):
    lost, attempts = [], 0
    options = {"session_timeout": session_timeout, "on_lost": lost.extend}
    for record in client.consumer(letters, group=letters, **options):
        if record.text() == "b":
            break
        assert (attempts := attempts + 1) <= 2
        # The fault under test: no other thread runs for longer than the default session.
        ctypes.PyDLL(None).sleep(13)
    assert bool(lost) == ("was blocked" in caplog.text) == (session_timeout is None)


@pytest.mark.quick
def test_a_failed_callback_runs_again_and_an_abort_returns_to_its_seek(client, letters):
    errors = [ZeroDivisionError]

    def assigned(_):
        if errors:
            raise errors.pop()
        consumer.seek(letters, 0, 2)

    options = {"start": "latest", "auto_commit": False, "on_assigned": assigned}
    consumer, producer = (
        client.consumer(letters, group=letters, **options),
        client.producer(transactional_id=letters),
    )
    with pytest.raises(ZeroDivisionError):
        consumer.poll()
    with pytest.raises(RuntimeError, match="during a transaction"), producer.transaction(consumer):
        assert texts(consumer, 2) == ["c", "d"]
        consumer.commit()
    assert texts(consumer, 1) == ["c"]


@pytest.mark.quick
def test_neither_a_pause_nor_a_timeout_skips_new_records(node, client, letters):
    async def main():
        async with ottla.AsyncClient(node.bootstrap) as own:
            consumer = own.consumer(
                letters, group=letters, start="latest", on_assigned=lambda _: consumer.pause()
            )
            while not (consumer._core._starts and not consumer._core.listener.events):
                assert await consumer.poll(0.01) == []
            client.send(letters, "new")
            records = aiter(consumer)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(records), 0.01)
            await consumer.resume()
            assert (await anext(records)).text() == "new"

    asyncio.run(main())


@pytest.mark.quick
@pytest.mark.parametrize("reads_on", [True, False])
def test_an_automatic_commit_does_not_pass_a_failed_output(client, letters, reads_on):
    with (
        pytest.raises(ottla.RecordTooLargeError),
        client.consumer(letters, group=letters) as consumer,
        client.producer() as producer,
    ):
        for record in consumer:
            if record.text() == "b":
                producer.send(letters, bytes(2_000_000))
            if record.text() == "d" and not reads_on:
                consumer.stop()
    assert next_of_group(client, letters) in ("a", "b")


@pytest.mark.quick
def test_an_output_failure_that_was_handled_does_not_stop_commits(client, letters):
    with client.consumer(letters, group=letters) as consumer:
        for _ in consumer:
            with pytest.raises(ottla.RecordTooLargeError):
                client.send(letters, bytes(2_000_000))
            consumer.stop()
    assert next_of_group(client, letters) == "b"


@pytest.mark.quick
def test_a_start_at_the_end_survives_a_restart_before_the_first_commit(client, letters):
    options = {"group": letters, "start": "latest", "auto_commit": False}
    with client.consumer(letters, **options) as consumer:
        while not (seen := consumer.poll(timeout=0.1)):
            client.send(letters, "new")
    with client.consumer(letters, **options) as consumer:
        assert consumer.poll(timeout=30)[0].offset == seen[0].offset
