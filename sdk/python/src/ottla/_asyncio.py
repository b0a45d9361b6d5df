"""The asyncio API."""

import asyncio
import functools
import inspect
import math
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any, Concatenate, Self, Unpack, overload

from ._admin import Admin
from ._asyncio_keys import AsyncKeyedTopic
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
from ._handlers import ProcessRunner, reject_generator
from ._job import BaseJob
from ._keys import KeysCore
from ._producer import ProducerCore
from ._runtime import result_in_time
from ._serializers import Serializer
from ._signals import stop_on_signals
from ._sync import Worker
from ._types import Data, Position, Record, require_positive
from ._worker import MIN_TAKE_TIMEOUT, WorkerCore
from .v1.share_service_pb2 import VERDICT_ACCEPT, VERDICT_REJECT, VERDICT_RELEASE, VERDICT_RETURN

# Seconds after which a loop over buffered records lets other tasks run.
MAX_BUSY_TIME = 0.005


class _ResumableIterator(AsyncIterator[T]):
    """Unlike a generator, it continues after a timeout has cancelled a wait."""

    def __init__(self, start: Callable[[], AsyncGenerator[T, None]]) -> None:
        self._start, self._items = start, start()

    async def __anext__(self) -> T:
        try:
            return await anext(self._items)
        except asyncio.CancelledError:
            self._items = self._start()
            raise

    async def aclose(self) -> None:
        await self._items.aclose()


class _Resource:
    _core: Core | ClientCore

    async def _call(self, work: Coroutine[Any, Any, T]) -> T:
        return await self._core.cluster.runtime.call_async(work)

    async def __aenter__(self) -> Self:
        if isinstance(self._core, ConsumerCore | WorkerCore):
            try:
                await self._call(self._core.open())
            except BaseException:
                await self._close(False)
                raise
        return self

    async def __aexit__(self, error: object, *_: object) -> None:
        await self._close(error is None)

    async def _close(self, is_clean: bool) -> None:
        """Continues if the caller is cancelled, which some frameworks do at every await."""
        runtime, core = self._core.cluster.runtime, self._core
        if runtime.is_running:
            start = runtime.submit if isinstance(core, ClientCore) else runtime.clean_up
            await start(core.close(is_clean))
        elif isinstance(core, ClientCore):
            core.shut_down()

    async def close(self) -> None:
        """Has the same effect as the end of a `with` block."""
        await self._close(True)


def _method(
    inner: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    """Exposes a method of the core."""

    @functools.wraps(inner)
    async def outer(self: _Resource, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await self._call(inner(self._core, *args, **kwargs))

    return outer


class AsyncConsumer(BaseConsumer, _Resource):
    """An iterable of records, for one task at a time. Closing it leaves the group."""

    _core: ConsumerCore
    seek = _method(ConsumerCore.seek)
    seek_to_time = _method(ConsumerCore.seek_to_time)
    pause = _method(ConsumerCore.pause)
    resume = _method(ConsumerCore.resume)
    lag = _method(ConsumerCore.lag)
    commit = _method(ConsumerCore.commit)
    subscribe = _method(ConsumerCore.subscribe)

    async def poll(self, timeout: float | None = None, max_records: int = 500) -> list[Record]:
        """Waits for records. Returns none after the timeout, or once the consumer is stopped.

        Outside a `with` block, the first call may also take the client's `timeout` to find partitions.
        """
        require_positive(max_records=max_records)
        deadline = math.inf if timeout is None else monotonic() + timeout
        while await self._wait_for_records(deadline):
            if records := self._core.buffer.take(max_records):
                return records
        return []

    def __aiter__(self) -> AsyncIterator[Record]:
        return _ResumableIterator(self._records)

    async def _records(self) -> AsyncGenerator[Record, None]:
        while await self._wait_for_records(math.inf):
            yield_at = self._core.buffer.polled_at + MAX_BUSY_TIME
            for record in self._core.buffer.iterate(RECORDS_PER_STEP, yield_at):
                yield record

    async def _wait_for_records(self, deadline: float) -> bool:
        core = self._core
        # Otherwise a backlog would keep all other tasks from running.
        await asyncio.sleep(0)
        if not core.is_open:
            await self._call(core.open())
        while core.start_request():
            if core.listener.events:
                await self._run_callbacks()
            elif core.buffer.is_ready:
                return True
            elif (left := deadline - monotonic()) > 0:
                await core.buffer.waiter.wait_async(min(left, POLL_STEP))
            else:
                break
        return False

    async def _run_callbacks(self) -> None:
        while self._core.listener.events:
            with self._core.listener.call_next() as result:
                if inspect.isawaitable(result):
                    await result

    async def _close(self, is_clean: bool) -> None:
        try:
            self._core.prepare_close()
            await self._run_callbacks()
        finally:
            await super()._close(is_clean)


class AsyncProducer(BaseProducer, _Resource):
    """Writes each record once, in order per partition. Closing it flushes."""

    _core: ProducerCore

    @overload
    async def send(self, topic: str, value: Data, **options: Unpack[SendOptions]) -> Delivery: ...

    @overload
    async def send(
        self,
        topic: str,
        value: T | None,
        *,
        serializer: Serializer[T],
        **options: Unpack[SendOptions],
    ) -> Delivery: ...

    async def send(self, topic: str, value: object, **options: Any) -> Delivery:
        """Buffers a record, and waits only while the buffer is full. See `SendOptions`."""
        record = PendingRecord(topic, value, **options)
        if admission := self._core.append(record):
            try:
                await admission.wait_async(self._limit(record.timeout))
            finally:
                self._core.withdraw(record)
            admission.result()
        return Delivery(record)

    async def flush(self, timeout: float | None = None) -> None:
        """Waits for all records sent so far. Raises a failure that no delivery has raised yet."""
        await self._core.cluster.runtime.call_async(self._core.flush(), self._limit(timeout))

    @asynccontextmanager
    async def transaction(self, consumer: AsyncConsumer | None = None) -> AsyncIterator[None]:
        """Commits the block's records and the consumer's offsets atomically.

        An exception aborts the transaction, and rewinds the consumer to its committed offsets.
        """
        source = consumer._core if consumer else None
        self._transactions.check(source)
        with self._only_transaction(source):
            try:
                await self._call(self._transactions.begin())
                yield
                await self._call(self._transactions.commit(source))
            except BaseException:
                await self._core.cluster.runtime.clean_up(self._transactions.abort(source))
                raise


class AsyncJob(BaseJob):
    """A record whose lease is renewed until it is settled. Each verdict waits until it is durable."""

    async def accept(self) -> None:
        """Marks the job as done."""
        await self._settle(VERDICT_ACCEPT)

    async def release(self, cause: str = "", delay: float | None = None) -> None:
        """Retries the job after `delay` seconds or the queue's backoff, if it has deliveries left."""
        await self._settle(VERDICT_RELEASE, cause, delay)

    async def reject(self, cause: str = "") -> None:
        """Makes the job a dead letter."""
        await self._settle(VERDICT_REJECT, cause)

    async def postpone(self, seconds: float) -> None:
        """Delays the job without using up a delivery."""
        await self._settle(VERDICT_RETURN, delay=seconds)


class AsyncWorker(BaseWorker, _Resource):
    """An iterable of jobs. Closing it releases those that are not settled."""

    _core: WorkerCore

    async def take(self, timeout: float | None = None) -> AsyncJob | None:
        """Leases one job. Returns None after the timeout, or once the worker is stopped."""
        timeout = None if timeout is None else max(timeout, MIN_TAKE_TIMEOUT)
        taker = self._core.take()
        try:
            await taker.wait_async(timeout)
            taker.settle(None)
            lease = taker.result()
        except BaseException:
            self._core.abandon(taker)
            raise
        return AsyncJob(self._core, lease) if lease else None

    def __aiter__(self) -> AsyncIterator[AsyncJob]:
        return _ResumableIterator(self._jobs)

    async def _jobs(self) -> AsyncGenerator[AsyncJob, None]:
        while job := await self.take():
            yield job

    async def run(
        self,
        handler: Callable[[AsyncJob], object],
        *,
        concurrency: int = 1,
        time_limit: float | None = None,
        processes: bool = False,
        handle_signals: bool = True,
    ) -> None:
        """Processes jobs in tasks until `stop`, SIGTERM or SIGINT, finishes those, and closes.

        A job is accepted if the handler returns, and retried if it raises an `Exception` other than
        `Reject` or `Postpone`.

        Args:
            time_limit: Seconds after which a job fails. Its process is killed, or its task cancelled.
            processes: Runs the handler in child processes, which must be able to import it.
            handle_signals: Stops on SIGTERM and SIGINT. The application's own handlers still run.
        """
        require_positive(
            concurrency=concurrency, time_limit=1 if time_limit is None else time_limit
        )
        async with self:
            with stop_on_signals(self.stop, handle_signals):
                if processes:
                    runners = [ProcessRunner(handler, time_limit) for _ in range(concurrency)]
                    with Worker(self._core)._start(runners) as ends:
                        for ended in ends:
                            await ended.wait_async()
                    return
                tasks = [self._work(handler, time_limit) for _ in range(concurrency)]
                for error in await asyncio.gather(*tasks, return_exceptions=True):
                    if error:
                        raise error

    async def _work(self, handler: Callable[[AsyncJob], object], time_limit: float | None) -> None:
        try:
            async for job in self:
                try:
                    async with asyncio.timeout(time_limit) as limit:
                        with job.span():
                            if inspect.isawaitable(result := handler(job)):
                                await result
                            reject_generator(result)
                except asyncio.CancelledError:
                    if (task := asyncio.current_task()) and task.cancelling():
                        raise
                    job._conclude(RuntimeError("the handler awaited a cancelled task"))
                except Exception as error:  # noqa: BLE001
                    job._conclude(job._time_out(time_limit) if limit.expired() else error)
                else:
                    job._conclude(job._time_out(time_limit) if limit.expired() else None)
        finally:
            self.stop()


class AsyncClient(BaseClient, _Resource):
    """The connections to a cluster. Closing it closes its producers, consumers and workers."""

    _core: ClientCore
    producer = factory(ProducerCore, AsyncProducer)
    consumer = factory(ConsumerCore, AsyncConsumer)
    worker = factory(WorkerCore, AsyncWorker)

    @overload
    async def send(self, topic: str, value: Data, **options: Unpack[SendOptions]) -> Position: ...

    @overload
    async def send(
        self,
        topic: str,
        value: T | None,
        *,
        serializer: Serializer[T],
        **options: Unpack[SendOptions],
    ) -> Position: ...

    async def send(self, topic: str, value: object, **options: Any) -> Position:
        """Writes a record, and waits until all in-sync replicas have it. See `SendOptions`."""
        record = PendingRecord(topic, value, **options)
        record.is_awaited = True
        deadline = monotonic() + (
            self._core.send_timeout if record.timeout is None else record.timeout
        )
        if admission := self._core.producer.append(record):
            try:
                await admission.wait_async(deadline - monotonic())
            finally:
                self._core.producer.withdraw(record)
            admission.result()
        await record.wait_async(deadline - monotonic())
        record.is_reported = True
        offset = result_in_time(record)
        return Position(topic, record.partition, offset)

    def keys(self, topic: str) -> AsyncKeyedTopic:
        """Returns a handle for reads by key and conditional appends."""
        return AsyncKeyedTopic(KeysCore(self._core.cluster, self._core.producer_pool, topic))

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
