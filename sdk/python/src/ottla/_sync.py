"""The synchronous API."""

import concurrent.futures
import functools
import inspect
import math
import threading
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from time import monotonic
from typing import Any, Concatenate, Self

from ._admin import Admin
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
from ._sync_keys import KeyedTopic
from ._types import Data, Headers, Position, Record, require_positive
from ._worker import MIN_TAKE_TIMEOUT, BaseJob, WorkerCore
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
        try:
            if self._core.cluster.runtime.is_running:
                self._call(self._core.close(is_clean))
        finally:
            if isinstance(self._core, ClientCore):
                self._core.shut_down()

    def close(self) -> None:
        """Like the end of a `with` block, but does not commit the last records of a consumer."""
        self._close(not isinstance(self._core, ConsumerCore))


def _method(
    inner: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    """Exposes a method of the core."""

    @functools.wraps(inner)
    def outer(self: _Resource, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._call(inner(self._core, *args, **kwargs))

    return outer


class Consumer(BaseConsumer, _Resource):
    """An iterator of records, for one thread at a time. Closing it commits and leaves the group."""

    _core: ConsumerCore
    seek = _method(ConsumerCore.seek)
    subscribe = _method(ConsumerCore.subscribe)

    def poll(self, timeout: float | None = None, max_records: int = 500) -> list[Record]:
        """Waits for records. Returns none after the timeout, or once the consumer is stopped."""
        require_positive(max_records=max_records)
        self._core.put_back()
        return self._poll(timeout, max_records, False)

    def _poll(self, timeout: float | None, max_records: int, is_loop: bool) -> list[Record]:
        deadline = math.inf if timeout is None else monotonic() + timeout
        if not self._core.is_open:
            self._call(self._core.open())
        while not isinstance(found := self._core.take(max_records, is_loop), list):
            if (left := deadline - monotonic()) <= 0:
                return []
            concurrent.futures.wait([found], timeout=min(left, POLL_STEP))
        return found

    def __iter__(self) -> Iterator[Record]:
        self._core.put_back()
        while found := self._core.take(1, True):
            yield from found if isinstance(found, list) else self._poll(None, 1, True)

    def commit(self) -> None:
        """Commits all records that were returned so far."""
        self._call(self._core.commit())


class Producer(BaseProducer, _Resource):
    """Writes each record once, in order per partition. Closing it flushes."""

    _core: ProducerCore
    flush = _method(ProducerCore.flush)

    def send(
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
            result.result()
        return result

    @contextmanager
    def transaction(self, consumer: Consumer | None = None) -> Iterator[None]:
        """Commits the block's records and the consumer's offsets atomically.

        An exception aborts the transaction, and rewinds the consumer to its committed offsets.
        """
        source = consumer._core if consumer else None
        self._transactions.check(source)
        with self._only_transaction():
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
    """An iterator of jobs. Closing it releases those that are not settled."""

    _core: WorkerCore

    def take(self, timeout: float | None = None) -> Job | None:
        """Leases one job. Returns None after the timeout, or once the worker is stopped."""
        timeout = None if timeout is None else max(timeout, MIN_TAKE_TIMEOUT)
        taker = self._core.take()
        try:
            lease = taker.result(timeout)
        except BaseException as error:
            self._core.abandon(taker)
            if isinstance(error, TimeoutError):
                return None
            raise
        return Job(self._core, lease) if lease else None

    def __iter__(self) -> Iterator[Job]:
        while job := self.take():
            yield job

    def run(
        self, handler: Callable[[Job], object], *, concurrency: int = 1, handle_signals: bool = True
    ) -> None:
        """Processes jobs in threads until `stop`, SIGTERM or SIGINT, finishes those, and closes.

        A job is accepted if the handler returns, and retried if it raises anything but `Reject` or
        `Postpone`.
        """
        require_positive(concurrency=concurrency)

        def work(ended: Future[None]) -> None:
            try:
                for job in self:
                    try:
                        result = handler(job)
                    except Exception as error:  # noqa: BLE001
                        job._conclude(error)
                        continue
                    if inspect.isawaitable(result):
                        job.postpone(0)
                        raise TypeError("an async handler needs AsyncClient")
                    job._conclude(None)
                ended.set_result(None)
            except BaseException as error:  # noqa: BLE001
                self.stop()
                ended.set_exception(error)

        with self, stop_on_signals(self._core, handle_signals):
            ends: list[Future[None]] = [Future() for _ in range(concurrency)]
            for ended in ends:
                # Daemons, so that a second signal ends the process despite a stuck handler.
                threading.Thread(target=work, args=[ended], daemon=True).start()
            # Python runs a signal handler only when the main thread wakes up.
            while concurrent.futures.wait(ends, POLL_STEP).not_done:
                pass
            for ended in ends:
                ended.result()


class Client(BaseClient, _Resource):
    """The connections to a cluster. Closing it closes its producers, consumers and workers."""

    _core: ClientCore
    producer = factory(ProducerCore, Producer)
    consumer = factory(ConsumerCore, Consumer)
    worker = factory(WorkerCore, Worker)

    def send(
        self, topic: str, value: Data, *, key: Data = None, headers: Headers | None = None
    ) -> Position:
        """Writes a record, and waits until all in-sync replicas have it."""
        delivery = Producer(self._core.producer).send(topic, value, key=key, headers=headers)
        return delivery.result()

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
