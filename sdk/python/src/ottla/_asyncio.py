"""The asyncio API."""

import asyncio
import functools
import inspect
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager
from time import monotonic
from typing import Any, Concatenate, Self

from ._admin import Admin
from ._asyncio_keys import AsyncKeyedTopic
from ._base import (
    POLL_STEP,
    BaseClient,
    BaseConsumer,
    BaseProducer,
    BaseWorker,
    ClientCore,
    Core,
    P,
    T,
    factory,
    stop_on_signals,
)
from ._batch import Delivery
from ._consumer import ConsumerCore
from ._keys import KeysCore
from ._producer import ProducerCore
from ._types import Data, Headers, Position, Record, require_positive
from ._worker import MIN_TAKE_TIMEOUT, BaseJob, WorkerCore
from .v1.share_service_pb2 import VERDICT_ACCEPT, VERDICT_REJECT, VERDICT_RELEASE, VERDICT_RETURN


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
        try:
            if self._core.cluster.runtime.is_running:
                await self._call(self._core.close(is_clean))
        finally:
            if isinstance(self._core, ClientCore):
                self._core.shut_down()

    async def close(self) -> None:
        """Like the end of a `with` block, but does not commit the last records of a consumer."""
        await self._close(not isinstance(self._core, ConsumerCore))


def _method(
    inner: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    """Exposes a method of the core."""

    @functools.wraps(inner)
    async def outer(self: _Resource, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await self._call(inner(self._core, *args, **kwargs))

    return outer


class AsyncConsumer(BaseConsumer, _Resource):
    """An iterator of records, for one task at a time. Closing it commits and leaves the group."""

    _core: ConsumerCore
    seek = _method(ConsumerCore.seek)
    subscribe = _method(ConsumerCore.subscribe)

    async def poll(self, timeout: float | None = None, max_records: int = 500) -> list[Record]:
        """Waits for records. Returns none after the timeout, or once the consumer is stopped."""
        require_positive(max_records=max_records)
        self._core.put_back()
        return await self._poll(timeout, max_records, False)

    async def _poll(self, timeout: float | None, max_records: int, is_loop: bool) -> list[Record]:
        deadline = math.inf if timeout is None else monotonic() + timeout
        # Otherwise a backlog would keep all other tasks from running.
        await asyncio.sleep(0)
        if not self._core.is_open:
            await self._call(self._core.open())
        while not isinstance(found := self._core.take(max_records, is_loop), list):
            if (left := deadline - monotonic()) <= 0:
                return []
            await asyncio.wait([asyncio.wrap_future(found)], timeout=min(left, POLL_STEP))
        return found

    async def __aiter__(self) -> AsyncIterator[Record]:
        self._core.put_back()
        while found := await self._poll(None, 1, True):
            yield found[0]
            # Faster than a poll, which yields to the event loop.
            for _ in range(100):
                if not isinstance(more := self._core.take(1, True), list) or not more:
                    break
                yield more[0]

    async def commit(self) -> None:
        """Commits all records that were returned so far."""
        await self._call(self._core.commit())


class AsyncProducer(BaseProducer, _Resource):
    """Writes each record once, in order per partition. Closing it flushes."""

    _core: ProducerCore
    flush = _method(ProducerCore.flush)

    async def send(
        self,
        topic: str,
        value: Data,
        *,
        key: Data = None,
        headers: Headers | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
    ) -> Delivery:
        """Adds a record to a batch. Waits only for a topic's metadata, and while the buffer is full."""
        while not isinstance(
            result := self._core.append(topic, value, key, headers, partition, timestamp_ms),
            Delivery,
        ):
            await asyncio.wrap_future(result)
        return result

    @asynccontextmanager
    async def transaction(self, consumer: AsyncConsumer | None = None) -> AsyncIterator[None]:
        """Commits the block's records and the consumer's offsets atomically.

        An exception aborts the transaction, and rewinds the consumer to its committed offsets.
        """
        source = consumer._core if consumer else None
        self._transactions.check(source)
        with self._only_transaction():
            try:
                await self._call(self._transactions.begin())
                yield
                await self._call(self._transactions.commit(source))
            except BaseException:
                await self._call(self._transactions.abort(source))
                raise


class AsyncJob(BaseJob):
    """A record whose lease is renewed until it is settled. Each verdict waits until it is durable."""

    async def accept(self) -> None:
        """Marks the job as done."""
        await asyncio.wrap_future(self._settle(VERDICT_ACCEPT))

    async def release(self, cause: str = "", delay: float | None = None) -> None:
        """Retries the job after `delay` seconds or the queue's backoff, if it has deliveries left."""
        await asyncio.wrap_future(self._settle(VERDICT_RELEASE, cause, delay))

    async def reject(self, cause: str = "") -> None:
        """Makes the job a dead letter."""
        await asyncio.wrap_future(self._settle(VERDICT_REJECT, cause))

    async def postpone(self, seconds: float) -> None:
        """Delays the job without using up a delivery."""
        await asyncio.wrap_future(self._settle(VERDICT_RETURN, delay=seconds))


class AsyncWorker(BaseWorker, _Resource):
    """An iterator of jobs. Closing it releases those that are not settled."""

    _core: WorkerCore

    async def take(self, timeout: float | None = None) -> AsyncJob | None:
        """Leases one job. Returns None after the timeout, or once the worker is stopped."""
        timeout = None if timeout is None else max(timeout, MIN_TAKE_TIMEOUT)
        taker = self._core.take()
        try:
            async with asyncio.timeout(timeout):
                lease = await asyncio.wrap_future(taker)
        except BaseException as error:
            self._core.abandon(taker)
            if isinstance(error, TimeoutError):
                return None
            raise
        return AsyncJob(self._core, lease) if lease else None

    async def __aiter__(self) -> AsyncIterator[AsyncJob]:
        while job := await self.take():
            yield job

    async def run(
        self,
        handler: Callable[[AsyncJob], Awaitable[object]],
        *,
        concurrency: int = 1,
        handle_signals: bool = True,
    ) -> None:
        """Processes jobs in tasks until `stop`, SIGTERM or SIGINT, finishes those, and closes.

        A job is accepted if the handler returns, and retried if it raises anything but `Reject` or
        `Postpone`.
        """
        require_positive(concurrency=concurrency)

        async def work() -> None:
            try:
                async for job in self:
                    try:
                        if inspect.isawaitable(result := handler(job)):
                            await result
                    except asyncio.CancelledError:
                        if (task := asyncio.current_task()) and task.cancelling():
                            raise
                        job._conclude(RuntimeError("the handler awaited a cancelled task"))
                    except Exception as error:  # noqa: BLE001
                        job._conclude(error)
                    else:
                        job._conclude(None)
            finally:
                self.stop()

        async with self:
            with stop_on_signals(self._core, handle_signals):
                tasks = [work() for _ in range(concurrency)]
                for error in await asyncio.gather(*tasks, return_exceptions=True):
                    if error:
                        raise error


class AsyncClient(BaseClient, _Resource):
    """The connections to a cluster. Closing it closes its producers, consumers and workers."""

    _core: ClientCore
    producer = factory(ProducerCore, AsyncProducer)
    consumer = factory(ConsumerCore, AsyncConsumer)
    worker = factory(WorkerCore, AsyncWorker)

    async def send(
        self, topic: str, value: Data, *, key: Data = None, headers: Headers | None = None
    ) -> Position:
        """Writes a record, and waits until all in-sync replicas have it."""
        delivery = await AsyncProducer(self._core.producer).send(
            topic, value, key=key, headers=headers
        )
        return await delivery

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
