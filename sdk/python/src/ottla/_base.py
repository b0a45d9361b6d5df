"""What the synchronous and the asyncio API share."""

import atexit
import functools
import os
import re
import signal
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Concatenate, ParamSpec, TypeVar

from ._admin import Admin
from ._cluster import Cluster
from ._consumer import ConsumerCore
from ._errors import OttlaError
from ._keys import ProducerPool
from ._producer import ProducerCore
from ._runtime import Runtime, log
from ._transactions import Transactions
from ._transport import Credentials, Transport
from ._types import TopicPartition, require_positive
from ._worker import WorkerCore

Core = ProducerCore | ConsumerCore | WorkerCore
C = TypeVar("C", bound=Core)
P = ParamSpec("P")
T = TypeVar("T")

# Seconds. A consumer that waits for records shows this often that it is alive.
POLL_STEP = 0.5


class ClientCore(Admin):
    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.producer = ProducerCore(cluster, linger=0)
        self.producer_pool = ProducerPool(cluster)
        self._children: list[Core] = [self.producer]
        self._lock = threading.Lock()
        atexit.register(self._close_at_exit)

    def adopt(self, child: Core) -> None:
        with self._lock:
            self._children = [it for it in self._children if not it.is_closed] + [child]

    async def close(self, is_clean: bool) -> None:
        failure, has_lost_output = None, False
        try:
            # Producers first, so that no input is committed before its output is written.
            for child in sorted(self._children, key=lambda it: not isinstance(it, ProducerCore)):
                if isinstance(child, ConsumerCore) and has_lost_output:
                    child.auto_commit = False
                try:
                    # Only a consumer's own `with` block confirms that its last records were processed.
                    await child.close(is_clean and not isinstance(child, ConsumerCore))
                except OttlaError as error:
                    failure = failure or error
                has_lost_output |= isinstance(child, ProducerCore) and bool(child.first_error)
        finally:
            self.cluster.transport.close()
        if failure:
            raise failure

    def shut_down(self) -> None:
        atexit.unregister(self._close_at_exit)
        self.cluster.runtime.close()

    def _close_at_exit(self) -> None:
        if self.cluster.runtime.is_running:
            try:
                # gRPC needs new threads, and hangs where Python forbids them at exit.
                threading.Thread().start()
            except RuntimeError:
                return log.error("a client was not closed, so any buffered records are lost")
            self.cluster.runtime.submit(self.close(False)).result()


class BaseClient:
    def __init__(
        self,
        bootstrap: str | Iterable[str] | None = None,
        *,
        credentials: Credentials | None = None,
        client_id: str = "ottla-python",
        timeout: float = 30,
        silence_timeout: float = 6,
    ) -> None:
        """Creates a client, which connects on first use. Durations are in seconds.

        Args:
            bootstrap: `HOST:PORT` of some nodes. Default: `OTTLA_BOOTSTRAP`, or `127.0.0.1:7401`.
            credentials: Default: `Credentials.from_env()`.
            client_id: Identifies the application for quotas.
            timeout: How long a request is retried. Writes have a `delivery_timeout` instead.
            silence_timeout: When a node counts as frozen. It must cover the transfer of a batch.
        """
        require_positive(timeout=timeout, silence_timeout=silence_timeout)
        if bootstrap is None:
            bootstrap = os.environ.get("OTTLA_BOOTSTRAP") or "127.0.0.1:7401"
        addresses = [
            it.strip() for it in (bootstrap.split(",") if isinstance(bootstrap, str) else bootstrap)
        ]
        if not addresses or not all(re.fullmatch(r"[^/\s]+:\d{1,5}", it) for it in addresses):
            raise ValueError(f"expected addresses of the form HOST:PORT, not {bootstrap!r}")
        runtime = Runtime()
        transport = Transport(
            runtime, credentials or Credentials.from_env(), client_id, silence_timeout
        )
        self._core = ClientCore(Cluster(runtime, transport, addresses, timeout))


def factory(
    core: Callable[Concatenate[Cluster, P], C], wrap: Callable[[C], T]
) -> Callable[Concatenate[BaseClient, P], T]:
    """A method of a client that has the parameters and the documentation of a core's constructor."""

    def create(client: BaseClient, /, *args: P.args, **kwargs: P.kwargs) -> T:
        child = core(client._core.cluster, *args, **kwargs)
        client._core.adopt(child)
        return wrap(child)

    functools.update_wrapper(create, core, assigned=(), updated=())
    create.__doc__ = vars(core)["__init__"].__doc__
    return create


class BaseProducer:
    def __init__(self, core: ProducerCore) -> None:
        self._core, self._transactions = core, Transactions(core)
        self._transaction_lock = threading.Lock()

    @contextmanager
    def _only_transaction(self) -> Iterator[None]:
        if not self._transaction_lock.acquire(blocking=False):
            raise RuntimeError("this producer already has an open transaction")
        try:
            yield
        finally:
            self._transaction_lock.release()


class BaseConsumer:
    def __init__(self, core: ConsumerCore) -> None:
        self._core = core

    @property
    def assignment(self) -> list[TopicPartition]:
        """The partitions that this consumer owns."""
        return self._core.assignment

    def stop(self) -> None:
        """Ends the iteration. Safe in any thread, and in a signal handler."""
        self._core.stop()


class BaseWorker:
    def __init__(self, core: WorkerCore) -> None:
        self._core = core

    def stop(self) -> None:
        """Takes no more jobs. Safe in any thread, and in a signal handler."""
        self._core.stop()


# The workers that the next signal stops, and the handlers that it restores.
_running: list[WorkerCore] = []
_replaced: dict[int, Callable[..., object] | int | None] = {}


def _restore_signals(*_: object) -> None:
    while _replaced:
        number, handler = _replaced.popitem()
        signal.signal(number, signal.SIG_DFL if handler is None else handler)
    for worker in _running:
        worker.stop()


@contextmanager
def stop_on_signals(worker: WorkerCore, is_enabled: bool) -> Iterator[None]:
    """The first SIGTERM or SIGINT stops the worker, and a second one has its usual effect."""
    if not is_enabled or threading.current_thread() is not threading.main_thread():
        yield
        return
    _running.append(worker)
    for number in signal.SIGTERM, signal.SIGINT:
        _replaced.setdefault(number, signal.signal(number, _restore_signals))
    try:
        yield
    finally:
        _running.remove(worker)
        if not _running:
            _restore_signals()
