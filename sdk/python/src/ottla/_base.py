"""What the synchronous and the asyncio API share."""

import functools
import os
import re
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Concatenate, ParamSpec, TypeVar

from . import _host
from ._admin import Admin
from ._cluster import Cluster
from ._consumer import ConsumerCore
from ._errors import OttlaError
from ._keys import ProducerPool
from ._producer import ProducerCore
from ._promise import log
from ._runtime import Runtime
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
REQUEST_TIMEOUT = 30
SEND_TIMEOUT = 120

# The records that a loop takes from the buffer at once.
RECORDS_PER_STEP = 250


class ClientCore(Admin):
    def __init__(self, cluster: Cluster, send_timeout: float) -> None:
        super().__init__(cluster)
        self.send_timeout = send_timeout
        self.producer = ProducerCore(
            cluster,
            linger=0,
            delivery_timeout=max(send_timeout, SEND_TIMEOUT),
            handle_signals=False,
        )
        self.producer_pool = ProducerPool(cluster)
        self._children: set[Core] = {self.producer}
        _host.exit_hooks.add(self.close_blocking)

    def adopt(self, child: Core) -> None:
        self._children -= {it for it in list(self._children) if it.is_closed}
        self._children.add(child)

    async def close(self, is_clean: bool) -> None:
        failure = None
        try:
            # Producers first, so that no input is committed before its output is written.
            for child in sorted(self._children, key=lambda it: not isinstance(it, ProducerCore)):
                try:
                    await child.close(is_clean)
                except OttlaError as error:
                    failure = failure or error
            for cleanup in list(self.cluster.runtime.cleanups):
                await cleanup.wait_async()
        finally:
            self.cluster.transport.close()
            self.shut_down()
        if failure:
            raise failure

    def shut_down(self) -> None:
        _host.exit_hooks.discard(self.close_blocking)
        self.cluster.runtime.close()

    def close_blocking(self) -> None:
        if self.cluster.runtime.is_running:
            try:
                # gRPC needs new threads, and hangs where Python forbids them at exit.
                threading.Thread().start()
            except RuntimeError:
                return log.error("a client was not closed, so any buffered records are lost")
            self.cluster.runtime.submit(self.close(False)).wait()
        self.shut_down()


class BaseClient:
    def __init__(
        self,
        bootstrap: str | Iterable[str] | None = None,
        *,
        credentials: Credentials | None = None,
        client_id: str = "ottla-python",
        timeout: float | None = None,
        silence_timeout: float = 6,
        use_proxy: bool = False,
    ) -> None:
        """Creates a client, which connects on first use. Durations are in seconds.

        Args:
            bootstrap: `HOST:PORT` of some nodes. Default: `OTTLA_BOOTSTRAP`, or those of `ottla dev`.
            credentials: Default: `Credentials.from_env()`.
            client_id: Identifies the application for quotas.
            timeout: How long a call is retried. Default: 30, and 120 for `send`.
            silence_timeout: When a node counts as frozen. It must cover the transfer of a batch.
            use_proxy: Connects through the proxy in `grpc_proxy`, `https_proxy` or `http_proxy`.
        """
        request_timeout = REQUEST_TIMEOUT if timeout is None else timeout
        require_positive(timeout=request_timeout, silence_timeout=silence_timeout)

        def create_core() -> ClientCore:
            runtime, login = Runtime(), credentials or Credentials.from_env()
            transport = Transport(runtime, login, client_id, silence_timeout, use_proxy)
            cluster = Cluster(runtime, transport, _addresses(bootstrap), request_timeout)
            return ClientCore(cluster, timeout or SEND_TIMEOUT)

        self._core, self._create_core = create_core(), create_core
        if bootstrap is None:
            _configured_by_environment.add(self)


_configured_by_environment: weakref.WeakSet[BaseClient] = weakref.WeakSet()


def reload_environment() -> None:
    """For test fixtures: reconnects the open clients that got their address from the environment.

    Their producers, consumers and workers are closed, so that none reaches the earlier cluster.
    """
    for client in list(_configured_by_environment):
        if client._core.close_blocking in _host.exit_hooks:
            client._core.close_blocking()
            client._core = client._create_core()


def _addresses(bootstrap: str | Iterable[str] | None) -> list[str] | None:
    if bootstrap is None and not (bootstrap := os.environ.get("OTTLA_BOOTSTRAP")):
        return None
    addresses = [
        it.strip() for it in (bootstrap.split(",") if isinstance(bootstrap, str) else bootstrap)
    ]
    if not addresses or not all(re.fullmatch(r"[^/\s]+:\d{1,5}", it) for it in addresses):
        raise ValueError(f"expected addresses of the form HOST:PORT, not {bootstrap!r}")
    return addresses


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

    def _limit(self, timeout: float | None) -> float:
        return self._core.max_wait if timeout is None else timeout

    @contextmanager
    def _only_transaction(self, consumer: ConsumerCore | None) -> Iterator[None]:
        if not self._transaction_lock.acquire(blocking=False):
            raise RuntimeError("this producer already has an open transaction")
        try:
            if consumer:
                consumer.is_in_transaction = True
            yield
        finally:
            if consumer:
                consumer.is_in_transaction = False
            self._transaction_lock.release()


def _close_unreachable(core: ConsumerCore) -> None:
    if core.cluster.runtime.is_running and not core.is_closed:
        core.cluster.runtime.clean_up(core.close(False))


class BaseConsumer:
    def __init__(self, core: ConsumerCore) -> None:
        self._core = core
        weakref.finalize(self, _close_unreachable, core).atexit = False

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
