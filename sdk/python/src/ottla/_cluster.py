"""Routes requests to leaders and coordinators, and retries them.

See docs/internals/writing-a-client.md.
"""

import asyncio
import contextlib
import random
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from google.protobuf.message import Message

from ._clock import monotonic
from ._errors import (
    AuthenticationError,
    DeadlineExceededError,
    NotFoundError,
    OttlaError,
    UnavailableError,
)
from ._outputs import Outputs
from ._partitioner import partition_for_key
from ._promise import log, wait_for_event
from ._runtime import Runtime
from ._transport import M, Transport
from .v1 import group_service_pb2 as groups
from .v1 import metadata_service_pb2 as metadata
from .v1 import topic_service_pb2 as topics
from .v1.types_pb2 import Endpoint

T = TypeVar("T")

# Returns the address for a request, from a lookup that is newer than the given time.
Route = Callable[[float], Awaitable[str]]

# Seconds.
FIRST_ATTEMPT_TIMEOUT = 2
MAX_ATTEMPT_TIMEOUT = 30
ROUTE_CHECK_INTERVAL = 1
AVOID_FAILED_NODE_FOR = 10

# The nodes of `ottla dev`. A smaller cluster has only the first.
DEV_NODES = ["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"]

MAX_CACHED_NAMES = 10_000
ROUTES_PER_CHECK = 50


def backoff() -> Iterator[float]:
    yield 0
    seconds = 0.02
    while True:
        yield seconds * random.uniform(0.5, 1)
        seconds = min(1, 2 * seconds)


def address_of(endpoint: Endpoint) -> str:
    host = f"[{endpoint.host}]" if ":" in endpoint.host else endpoint.host
    return f"{host}:{endpoint.port}"


@dataclass
class _Entry(Generic[T]):
    value: T | None = None
    loaded_at: float = 0
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class Cache(Generic[T]):
    """Concurrent lookups of one name share a request."""

    def __init__(self, load: Callable[[str, T | None], Awaitable[T]]) -> None:
        self._load = load
        self._entries: OrderedDict[str, _Entry[T]] = OrderedDict()

    async def get(self, name: str, since: float) -> T:
        entry = self._entries[name] = self._entries.pop(name, _Entry())
        if len(self._entries) > MAX_CACHED_NAMES:
            self._entries.popitem(last=False)
        if entry.value is None or entry.loaded_at < since:
            async with entry.lock:
                if entry.value is None or entry.loaded_at < since:
                    entry.value = await self._load(name, entry.value)
                    entry.loaded_at = monotonic()
        return entry.value


class Cluster:
    def __init__(
        self, runtime: Runtime, transport: Transport, bootstrap: list[str] | None, timeout: float
    ) -> None:
        self.runtime, self.transport, self.timeout = runtime, transport, timeout
        self.nodes: dict[int, str] = {}
        self.outputs = Outputs()
        self.topics = Cache(self._load_topic)
        self._coordinators = Cache(self._load_coordinator)
        self._bootstrap = bootstrap or DEV_NODES[:1]
        self._fallback = [] if bootstrap else DEV_NODES[1:]
        self._failed_at: dict[str, float] = {}
        self.last_error = "no response"
        self._fenced: set[str] = set()
        self._waiting_fetches = 0
        self._route_checks: dict[str, asyncio.Event] = {}
        self._watcher: asyncio.Task[None] | None = None
        self._turn = random.randrange(len(self._bootstrap))

    def next_node(self) -> str:
        """Rotates among the nodes, because an isolated one has stale metadata."""
        known = list(dict.fromkeys([*self._bootstrap, *self.nodes.values()]))
        recently = monotonic() - AVOID_FAILED_NODE_FOR
        self._failed_at = {node: at for node, at in self._failed_at.items() if at > recently}
        if self._failed_at and not self.nodes:
            known += self._fallback
        usable = [node for node in known if node not in self._failed_at] or known
        self._turn += 1
        return usable[self._turn % len(usable)]

    def avoid(self, address: str) -> None:
        self._failed_at[address] = monotonic()

    async def call(
        self,
        request: Message,
        kind: type[M],
        route: Route | None = None,
        *,
        deadline: float | None = None,
        final: Collection[str] = (),
        token_header: int | None = None,
    ) -> M:
        """Sends an idempotent request to any node, or along `route`. `final` reasons get no retry."""
        deadline = deadline or monotonic() + self.timeout
        since, limit, pauses = 0.0, FIRST_ATTEMPT_TIMEOUT, backoff()
        in_doubt, last, address = False, None, ""
        try:
            async with asyncio.timeout(deadline - monotonic()):
                while True:
                    try:
                        address = await route(since) if route else self.next_node()
                        if route:
                            return await self.send_routed(address, request, kind, route, deadline)
                        timeout = min(limit, deadline - monotonic())
                        return await self.transport.call(
                            address, request, kind, timeout, token_header
                        )
                    except OttlaError as error:
                        log.debug("%s to %s failed: %s", request.DESCRIPTOR.name, address, error)
                        # A failed lookup has sent nothing.
                        in_doubt = error.indefinite = in_doubt or bool(address and error.indefinite)
                        if isinstance(error, UnavailableError):
                            self.avoid(address)
                        if not error.retriable or error.reason in final:
                            raise
                        # A node's reason says more than the expiry of the last attempt.
                        if (
                            not last
                            or monotonic() < deadline
                            or not isinstance(error, UnavailableError)
                        ):
                            last, self.last_error = error, str(error)
                        address, since = "", monotonic()
                        limit = min(MAX_ATTEMPT_TIMEOUT, limit + FIRST_ATTEMPT_TIMEOUT)
                        await asyncio.sleep(max(next(pauses), error.retry_after))
        except TimeoutError:
            if isinstance(last, AuthenticationError):
                last.indefinite = in_doubt or bool(address)
                raise last from last.__cause__
            # If the time ran out during the lookup of the route, the cause is its error.
            cause = last or ("no response" if address else self.last_error)
            message = f"{request.DESCRIPTOR.name} did not succeed in time: {cause}"
            raise DeadlineExceededError(
                message, retriable=True, indefinite=in_doubt or bool(address)
            ) from last

    async def call_fenced(
        self,
        request: Any,
        kind: type[M],
        route: Route | None = None,
        *,
        token: int | None = None,
        deadline: float | None = None,
        final: Collection[str] = (),
    ) -> M:
        """The fencing token keeps an abandoned attempt from taking effect after its retry.

        Without `token`, the first attempt fetches one. A node of an earlier release may execute it.
        """
        in_doubt, has_field = False, "fencing_token" in request.DESCRIPTOR.fields_by_name
        deadline = deadline or monotonic() + self.timeout
        final = [*final, "INVALID_UPDATE_VERSION"]
        while True:
            # Administrative changes take their token as a header.
            header = None if has_field else token or 0
            if has_field:
                request.fencing_token = token or 0
            try:
                return await self.call(
                    request, kind, route, deadline=deadline, final=final, token_header=header
                )
            except OttlaError as error:
                in_doubt = error.indefinite = in_doubt or error.indefinite
                if "fencing_token" not in error.metadata:
                    raise
                token = int(error.metadata["fencing_token"])

    async def send_routed(
        self, address: str, request: Message, kind: type[M], route: Route, deadline: float
    ) -> M:
        """One attempt, which waits for a slow node but not for one that has lost its role."""

        is_fetch = request.DESCRIPTOR.name == "FetchRequest"

        async def rerouted() -> None:
            while True:
                if is_fetch:
                    await self._next_route_check(address)
                else:
                    await asyncio.sleep(ROUTE_CHECK_INTERVAL)
                    # A frozen node cannot name its successor.
                    self.avoid(address)
                since = monotonic() - ROUTE_CHECK_INTERVAL / 2
                try:
                    if await route(since) != address:
                        return
                except OttlaError as error:
                    log.debug("cannot check the route to %s: %s", address, error)

        left = deadline - monotonic()
        timeout = left if is_fetch else min(left, MAX_ATTEMPT_TIMEOUT)
        sent = asyncio.create_task(self.transport.call(address, request, kind, timeout))
        watch = asyncio.create_task(rerouted())
        try:
            await asyncio.wait([sent, watch], return_when=asyncio.FIRST_COMPLETED)
            if sent.done():
                return sent.result()
            watch.result()
            raise UnavailableError(f"{address} was replaced", retriable=True, indefinite=True)
        finally:
            sent.cancel()
            watch.cancel()

    async def _next_route_check(self, address: str) -> None:
        if not self._watcher or self._watcher.done():
            self._watcher = self.runtime.spawn(self._watch_nodes())
        self._waiting_fetches += 1
        try:
            await wait_for_event(self._route_checks.setdefault(address, asyncio.Event()), None)
        finally:
            self._waiting_fetches -= 1

    async def _watch_nodes(self) -> None:
        """Limits the route checks of many waiting fetches, unless their node is fenced."""
        credit = 0
        while True:
            await asyncio.sleep(ROUTE_CHECK_INTERVAL)
            if not self._waiting_fetches:
                return self._route_checks.clear()
            if (credit := credit + ROUTES_PER_CHECK) >= self._waiting_fetches:
                credit = 0
            else:
                with contextlib.suppress(OttlaError):
                    await self.discover()
            for address, check in self._route_checks.items():
                if not credit or address in self._fenced:
                    check.set()

    def leader(self, name: str, target: int | bytes, topic_id: bytes = b"") -> Route:
        """`target` is a partition, or a key, whose partition depends on the current metadata."""

        async def route(since: float) -> str:
            topic = await self.topics.get(name, since)
            is_missing = isinstance(target, int) and target >= len(topic.partitions)
            if topic_id not in (b"", topic.topic_id) or is_missing:
                topic.CopyFrom((await self.describe_topic(name)).topic)
            if topic_id not in (b"", topic.topic_id):
                raise NotFoundError(
                    f"topic `{name}` was deleted and created again",
                    metadata={"topic_id_now": topic.topic_id.hex()},
                )
            count = len(topic.partitions)
            partition = (
                partition_for_key(target, count, topic.partitioner)
                if isinstance(target, bytes)
                else target
            )
            if partition >= count:
                raise NotFoundError(
                    f"topic `{name}` has no partition {partition}", reason="UNKNOWN_PARTITION"
                )
            if address := self.nodes.get(topic.partitions[partition].leader_id):
                return address
            raise OttlaError(
                f"{name}-{partition} has no leader", reason="LEADER_NOT_AVAILABLE", retriable=True
            )

        return route

    def coordinator(self, group: str) -> Route:
        async def route(since: float) -> str:
            return address_of((await self._coordinators.get(group, since)).endpoint)

        return route

    async def describe_topic(self, name: str) -> topics.DescribeTopicResponse:
        """Unlike a node's metadata, this is authoritative."""
        try:
            return await self.call(
                topics.DescribeTopicRequest(name=name),
                topics.DescribeTopicResponse,
                final=["UNKNOWN_TOPIC"],
            )
        except NotFoundError as error:
            error.retriable = error.indefinite = False
            raise

    async def warn_if_missing(self, names: Iterable[str]) -> None:
        """A subscription waits for its topics, which would hide a misspelled name."""
        for name in names:
            try:
                await self.topics.get(name, 0)
            except NotFoundError:
                log.warning("topic %s does not exist: waiting until it is created", name)
            except OttlaError as error:
                log.debug("cannot look up topic %s: %s", name, error)

    async def discover(self, topic: str = "") -> metadata.ClusterMetadata:
        """Updates the addresses of the nodes."""
        found = await self.call(
            metadata.GetMetadataRequest(topics=[topic]), metadata.GetMetadataResponse
        )
        nodes = {
            it.node_id: address_of(it.endpoint) for it in found.metadata.nodes if it.endpoint.port
        }
        self.nodes = nodes | self.nodes if found.metadata.is_stale or not nodes else nodes
        self._fenced = {address_of(it.endpoint) for it in found.metadata.nodes if it.fenced}
        for address in self._fenced:
            self.avoid(address)
        return found.metadata

    async def _load_topic(
        self, name: str, known: metadata.TopicMetadata | None
    ) -> metadata.TopicMetadata:
        found = (await self.discover(name)).topics
        if not found or not known or found[0].topic_id != known.topic_id:
            # Without a controller, a first lookup must do with what the node knows.
            return found[0] if found and not known else (await self.describe_topic(name)).topic
        for old, new in zip(known.partitions, found[0].partitions, strict=False):
            if old.leader_epoch > new.leader_epoch:
                new.CopyFrom(old)
        found[0].partitions.extend(known.partitions[len(found[0].partitions) :])
        return found[0]

    async def _load_coordinator(
        self, group: str, known: groups.FindCoordinatorResponse | None
    ) -> groups.FindCoordinatorResponse:
        if not self.nodes:
            await self.discover()
        found = await self.call(
            groups.FindCoordinatorRequest(group=group), groups.FindCoordinatorResponse
        )
        return known if known and known.coordinator_epoch > found.coordinator_epoch else found
