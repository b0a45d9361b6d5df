"""The workers and the queue administration of the Python package."""

import asyncio
import signal
import threading

import ottla
import pytest
from ottla_testing import Cluster

from system.harness.tools import binary
from system.harness.wait import TIMEOUT, wait_until

pytestmark = pytest.mark.sdk


@pytest.mark.quick
def test_the_outcome_of_a_handler_settles_its_job(client, topic):
    client.configure_queue(topic, topic, first_pause_ms=0)
    client.send(topic, "job")
    errors, deliveries = [ottla.Postpone(0), OSError("\udcff"), ottla.Reject("no such user")], []
    worker = client.worker(topic)

    def handle(job):
        deliveries.append(job.deliveries)
        if len(errors) == 1:
            worker.stop()
        raise errors.pop(0)

    worker.run(handle)
    assert deliveries == [1, 1, 2]
    wait_until("the dead letter", lambda: client.describe_queue(topic).group.dead_letters)
    assert b"no such user" in client.consumer(f"{topic}-dead").poll()[0].header(
        "ottla-failure-cause"
    )


@pytest.mark.quick
def test_a_signal_finishes_the_started_jobs_and_takes_no_more(client, topic):
    for number in range(5):
        client.send(topic, str(number))
    worker, previous = client.worker(topic), signal.getsignal(signal.SIGTERM)

    def terminate():
        signal.raise_signal(signal.SIGTERM)
        wait_until("the handler of the signal", lambda: worker._core.is_stopped)

    started = threading.Barrier(3, terminate, TIMEOUT)
    worker.run(lambda _: started.wait(), concurrency=3)
    assert signal.getsignal(signal.SIGTERM) == previous
    successor = client.worker(topic)
    assert [(it.text(), it.deliveries) for it in (successor.take(), successor.take())] == [
        ("3", 1),
        ("4", 1),
    ]


@pytest.mark.quick
def test_only_a_job_that_was_taken_uses_up_a_delivery(client, topic):
    assert client.worker(topic).__enter__().take(0.1) is None
    client.send(topic, "job")
    with client.worker(topic) as worker:
        assert worker.take().deliveries == 1
    job = client.worker(topic).take()
    job.accept()
    assert job.deliveries == 2
    with pytest.raises(ottla.LeaseLostError):
        job.accept()


@pytest.mark.quick
def test_queues_are_bound_purged_and_deleted(client, topic):
    name = f"{topic}-sms"
    with pytest.raises(ottla.NotFoundError):
        client.worker(name).take()
    client.bind_queue(name, topic, ottla.Filter(headers={"to": ["sms"]}))
    client.configure_queue(name, max_length=9, overflow="dead_letter")
    for channel in "mail", "sms", "sms":
        client.send(topic, channel, headers={"to": channel})
    client.unbind_queue(name, topic)
    client.send(topic, "late", headers={"to": "sms"})
    wait_until("the filter", lambda: client.describe_queue(name).group.skipped, 2)
    assert (client.purge_queue(name, topic), client.end_offsets(topic)) == (2, [4])
    assert name in client.list_queues() and topic in client.list_topics()
    client.delete_queue(name)
    client.delete_topic(topic)
    assert name not in client.list_queues() and topic not in client.list_topics()


def test_a_blocked_event_loop_keeps_its_lease(node, client, topic):
    client.send(topic, "slow")

    async def main():
        async with ottla.AsyncClient(node.bootstrap) as own:
            worker = own.worker(topic, lease=2)

            async def block(job):
                worker.stop()
                assert client.worker(topic).take(5) is None
                await job.accept()
                done.append(job.deliveries)

            await worker.run(block)

    done = []
    asyncio.run(main())
    assert done == [1]


def test_a_lease_moves_with_its_worker(stack):
    cluster = stack.enter_context(Cluster(3, binary=binary()))
    client = stack.enter_context(ottla.Client(cluster.nodes[1].grpc))
    client.create_topic("jobs")
    worker = client.worker("jobs", lease=3_600)
    # One of the nodes has the worker's stream.
    for node in cluster.nodes:
        client.send("jobs", str(node))
        job = worker.take()
        with cluster.freeze(node):
            job.accept()
        assert (job.text(), job.deliveries) == (str(node), 1)


@pytest.mark.quick
def test_a_job_has_a_delay_a_priority_and_an_id(client, topic):
    client.configure_queue(topic, topic, priorities=True, repeat_window_ms=600_000)
    with client.producer(linger=TIMEOUT) as producer:
        producer.send(topic, "later", delay=3_600)
        for text in "once", "twice":
            producer.send(topic, text, job_id="same")
        producer.send(topic, "urgent", priority=9)
        producer.send(topic, "last")
    worker = client.worker(topic)
    assert [worker.take().text() for _ in range(3)] == ["urgent", "once", "last"]


@pytest.mark.quick
def test_a_hung_handler_loses_its_job_at_the_time_limit(node, client, topic, stack):
    client.configure_queue(topic, topic, first_pause_ms=0)
    client.send(topic, "job")
    worker, jobs, never = client.worker(topic), [], threading.Event()
    stack.callback(never.set)
    worker.run(lambda job: (jobs.append(job), worker.stop(), never.wait()), time_limit=0.5)

    async def main():
        async def hang(job):
            jobs.append(job)
            second.stop()
            await asyncio.Event().wait()

        async with ottla.AsyncClient(node.bootstrap) as own:
            second = own.worker(topic)
            await second.run(hang, time_limit=0.01)

    asyncio.run(main())
    assert [it.is_lost for it in jobs] == [True, True]
    assert client.worker(topic).take().deliveries == 3


@pytest.mark.quick
def test_a_generator_does_not_accept_its_job(client, topic):
    client.send(topic, "job")
    worker = client.worker(topic)
    worker.run(lambda _: (it for it in [worker.stop()]))
    assert client.worker(topic).take().deliveries == 2
