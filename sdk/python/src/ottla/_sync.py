"""The synchronous API."""

import functools
import inspect
import math
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Concatenate, Self, Unpack, overload

from ._admin import Admin
from ._base import (
    POLL_STEP,
    RECORDS_PER_STEP,
    BaseClient,
    BaseConsumer,
    BaseProducer,
    BaseWorker,
    ClientCore,
    Core,
    P,
    T,
    factory,
)
from ._clock import monotonic
from ._consumer import ConsumerCore
from ._delivery import Delivery, PendingRecord, SendOptions
from ._handlers import ProcessRunner, ThreadRunner, in_thread
from ._job import BaseJob
from ._keys import KeysCore
from ._producer import ProducerCore
from ._promise import Promise
from ._runtime import result_in_time
from ._serializers import Serializer
from ._signals import stop_on_signals
from ._sync_keys import KeyedTopic
from ._types import Data, Position, Record, require_positive
from ._worker import MIN_TAKE_TIMEOUT, WorkerCore
from .v1.share_service_pb2 import VERDICT_ACCEPT, VERDICT_REJECT, VERDICT_RELEASE, VERDICT_RETURN


class _Resource:
    _core: Core | ClientCore

    def _call(self, work: Coroutine[Any, Any, T]) -> T:
        return self._core.cluster.runtime.call(work)

    def __enter__(self) -> Self:
        if isinstance(self._core, ConsumerCore | WorkerCore):
            try:
                self._call(self._core.open())
            except BaseException:
                self._close(False)
                raise
        return self

    def __exit__(self, error: object, *_: object) -> None:
        self._close(error is None)

    def _close(self, is_clean: bool) -> None:
        if self._core.cluster.runtime.is_running:
            self._call(self._core.close(is_clean))
        elif isinstance(self._core, ClientCore):
            self._core.shut_down()

    def close(self) -> None:
        """Has the same effect as the end of a `with` block."""
        self._close(True)


def _method(
    inner: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    """Exposes a method of the core."""

    @functools.wraps(inner)
    def outer(self: _Resource, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._call(inner(self._core, *args, **kwargs))

    return outer


class Consumer(BaseConsumer, _Resource):
    """An iterable of records, for one thread at a time. Closing it leaves the group."""

    _core: ConsumerCore
    seek = _method(ConsumerCore.seek)
    seek_to_time = _method(ConsumerCore.seek_to_time)
    pause = _method(ConsumerCore.pause)
    resume = _method(ConsumerCore.resume)
    lag = _method(ConsumerCore.lag)
    commit = _method(ConsumerCore.commit)
    subscribe = _method(ConsumerCore.subscribe)

    def poll(self, timeout: float | None = None, max_records: int = 500) -> list[Record]:
        """Waits for records. Returns none after the timeout, or once the consumer is stopped.

        Outside a `with` block, the first call may also take the client's `timeout` to find partitions.
        """
        require_positive(max_records=max_records)
        deadline = math.inf if timeout is None else monotonic() + timeout
        while self._wait_for_records(deadline):
            if records := self._core.buffer.take(max_records):
                return records
        return []

    def __iter__(self) -> Iterator[Record]:
        while self._wait_for_records(math.inf):
            yield from self._core.buffer.iterate(RECORDS_PER_STEP, math.inf)

    def _wait_for_records(self, deadline: float) -> bool:
        core = self._core
        if not core.is_open:
            self._call(core.open())
        while core.start_request():
            if core.listener.events:
                self._run_callbacks()
            elif core.buffer.is_ready:
                return True
            elif (left := deadline - monotonic()) > 0:
                core.buffer.waiter.wait(min(left, POLL_STEP))
            else:
                break
        return False

    def _run_callbacks(self) -> None:
        while self._core.listener.events:
            with self._core.listener.call_next() as result:
                if inspect.isawaitable(result):
                    raise TypeError("an async callback needs AsyncClient")

    def _close(self, is_clean: bool) -> None:
        try:
            self._core.prepare_close()
            self._run_callbacks()
        finally:
            super()._close(is_clean)


class Producer(BaseProducer, _Resource):
    """Writes each record once, in order per partition. Closing it flushes."""

    _core: ProducerCore

    @overload
    def send(self, topic: str, value: Data, **options: Unpack[SendOptions]) -> Delivery: ...

    @overload
    def send(
        self,
        topic: str,
        value: T | None,
        *,
        serializer: Serializer[T],
        **options: Unpack[SendOptions],
    ) -> Delivery: ...

    def send(self, topic: str, value: object, **options: Any) -> Delivery:
        """Buffers a record, and waits only while the buffer is full. See `SendOptions`."""
        record = PendingRecord(topic, value, **options)
        if admission := self._core.append(record):
            try:
                admission.wait(self._limit(record.timeout))
            finally:
                self._core.withdraw(record)
            admission.result()
        return Delivery(record)

    def flush(self, timeout: float | None = None) -> None:
        """Waits for all records sent so far. Raises a failure that no delivery has raised yet."""
        self._core.cluster.runtime.call(self._core.flush(), self._limit(timeout))

    @contextmanager
    def transaction(self, consumer: Consumer | None = None) -> Iterator[None]:
        """Commits the block's records and the consumer's offsets atomically.

        An exception aborts the transaction, and rewinds the consumer to its committed offsets.
        """
        source = consumer._core if consumer else None
        self._transactions.check(source)
        with self._only_transaction(source):
            try:
                self._call(self._transactions.begin())
                yield
                self._call(self._transactions.commit(source))
            except BaseException:
                self._call(self._transactions.abort(source))
                raise


class Job(BaseJob):
    """A record whose lease is renewed until it is settled. Each verdict waits until it is durable."""

    def accept(self) -> None:
        """Marks the job as done."""
        self._settle(VERDICT_ACCEPT).result()

    def release(self, cause: str = "", delay: float | None = None) -> None:
        """Retries the job after `delay` seconds or the queue's backoff, if it has deliveries left."""
        self._settle(VERDICT_RELEASE, cause, delay).result()

    def reject(self, cause: str = "") -> None:
        """Makes the job a dead letter."""
        self._settle(VERDICT_REJECT, cause).result()

    def postpone(self, seconds: float) -> None:
        """Delays the job without using up a delivery."""
        self._settle(VERDICT_RETURN, delay=seconds).result()


class Worker(BaseWorker, _Resource):
    """An iterable of jobs. Closing it releases those that are not settled."""

    _core: WorkerCore

    def take(self, timeout: float | None = None) -> Job | None:
        """Leases one job. Returns None after the timeout, or once the worker is stopped."""
        timeout = None if timeout is None else max(timeout, MIN_TAKE_TIMEOUT)
        taker = self._core.take()
        try:
            taker.wait(timeout)
            taker.settle(None)
            lease = taker.result()
        except BaseException:
            self._core.abandon(taker)
            raise
        return Job(self._core, lease) if lease else None

    def __iter__(self) -> Iterator[Job]:
        while job := self.take():
            yield job

    def run(
        self,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        time_limit: float | None = None,
        processes: bool = False,
        handle_signals: bool = True,
    ) -> None:
        """Processes jobs in threads until `stop`, SIGTERM or SIGINT, finishes those, and closes.

        A job is accepted if the handler returns, and retried if it raises an `Exception` other than
        `Reject` or `Postpone`.

        Args:
            time_limit: Seconds after which a job fails. Its process is killed, but a thread runs on.
            processes: Runs the handler in child processes, which must be able to import it.
            handle_signals: Stops on SIGTERM and SIGINT. The application's own handlers still run.
        """
        require_positive(
            concurrency=concurrency, time_limit=1 if time_limit is None else time_limit
        )
        kind = ProcessRunner if processes else ThreadRunner
        runners = [kind(handler, time_limit) for _ in range(concurrency)]
        with self, stop_on_signals(self.stop, handle_signals), self._start(runners) as ends:
            for ended in ends:
                # Python runs a signal handler only when the main thread wakes up.
                while not ended.wait(POLL_STEP):
                    pass

    @contextmanager
    def _start(
        self, runners: Sequence[ThreadRunner | ProcessRunner]
    ) -> Iterator[list[Promise[None]]]:
        """Gives each runner a thread. The block waits for their ends."""
        try:
            ends = [in_thread(functools.partial(self._work, it)) for it in runners]
            yield ends
        except BaseException:
            self.stop()
            for runner in runners:
                runner.abort()
            raise
        for ended in ends:
            ended.result()

    def _work(self, runner: ThreadRunner | ProcessRunner) -> None:
        try:
            while not self._core.is_stopped:
                try:
                    runner.prepare()
                except RuntimeError:
                    # The signal that stops the worker also ends a process that is still starting.
                    if not self._core.stopped.wait(2 * POLL_STEP):
                        raise
                if job := self.take():
                    try:
                        job._conclude(runner.run(job))
                    except TypeError:
                        # The worker is misconfigured, which must not use up a delivery.
                        job.postpone(0)
                        raise
        finally:
            self.stop()
            runner.close()


class Client(BaseClient, _Resource):
    """The connections to a cluster. Closing it closes its producers, consumers and workers."""

    _core: ClientCore
    producer = factory(ProducerCore, Producer)
    consumer = factory(ConsumerCore, Consumer)
    worker = factory(WorkerCore, Worker)

    @overload
    def send(self, topic: str, value: Data, **options: Unpack[SendOptions]) -> Position: ...

    @overload
    def send(
        self,
        topic: str,
        value: T | None,
        *,
        serializer: Serializer[T],
        **options: Unpack[SendOptions],
    ) -> Position: ...

    def send(self, topic: str, value: object, **options: Any) -> Position:
        """Writes a record, and waits until all in-sync replicas have it. See `SendOptions`."""
        record = PendingRecord(topic, value, **options)
        record.is_awaited = True
        deadline = monotonic() + (
            self._core.send_timeout if record.timeout is None else record.timeout
        )
        if admission := self._core.producer.append(record):
            try:
                admission.wait(deadline - monotonic())
            finally:
                self._core.producer.withdraw(record)
            admission.result()
        record.wait(deadline - monotonic())
        record.is_reported = True
        offset = result_in_time(record)
        return Position(topic, record.partition, offset)

    def keys(self, topic: str) -> KeyedTopic:
        """Returns a handle for reads by key and conditional appends."""
        return KeyedTopic(KeysCore(self._core.cluster, self._core.producer_pool, topic))

    create_topic = _method(Admin.create_topic)
    list_topics = _method(Admin.list_topics)
    describe_topic = _method(Admin.describe_topic)
    end_offsets = _method(Admin.end_offsets)
    alter_topic = _method(Admin.alter_topic)
    create_partitions = _method(Admin.create_partitions)
    delete_topic = _method(Admin.delete_topic)
    configure_queue = _method(Admin.configure_queue)
    bind_queue = _method(Admin.bind_queue)
    unbind_queue = _method(Admin.unbind_queue)
    set_push = _method(Admin.set_push)
    describe_queue = _method(Admin.describe_queue)
    list_queues = _method(Admin.list_queues)
    purge_queue = _method(Admin.purge_queue)
    delete_queue = _method(Admin.delete_queue)
