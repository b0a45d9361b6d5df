"""The administration of topics and queues."""

import asyncio
import os
import secrets
from collections.abc import Iterable, Mapping
from typing import Any, Literal, TypedDict, Unpack

from ._clock import monotonic
from ._cluster import Cluster, address_of, backoff
from ._errors import AlreadyExistsError, DeadlineExceededError, NotFoundError, OttlaError
from ._transport import M
from ._types import Filter, encode_filters
from .v1 import log_service_pb2 as logs
from .v1 import share_service_pb2 as shares
from .v1 import topic_service_pb2 as wire

Config = Mapping[str, str | int | bool]

OVERFLOW = {"reject": shares.OVERFLOW_REJECT, "dead_letter": shares.OVERFLOW_DEAD_LETTER}


class QueueOptions(TypedDict, total=False):
    """The fields of `ShareGroupOptions` in share_service.proto."""

    lease_ms: int
    max_deliveries: int
    first_pause_ms: int
    longest_pause_ms: int
    ordered: bool
    priorities: bool
    priority_step_ms: int
    repeat_window_ms: int
    dead_letter_topic: str
    begins_at_end: bool
    begin_within_ms: int
    keep_ms: int
    ttl_ms: int
    max_length: int
    overflow: Literal["reject", "dead_letter"]
    idle_timeout_ms: int


def _texts(config: Config | None) -> dict[str, str]:
    return {
        name: str(it).lower() if isinstance(it, bool) else str(it)
        for name, it in (config or {}).items()
    }


class Admin:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    async def _change_topic(self, request: Any, kind: type[M]) -> M:
        request.request_id = os.urandom(16)
        return await self.cluster.call_fenced(request, kind, final=["UNKNOWN_TOPIC"])

    async def create_topic(
        self,
        name: str,
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        config: Config | None = None,
        exist_ok: bool = False,
    ) -> None:
        """Creates a topic. Omitted values get the cluster's defaults."""
        request = wire.CreateTopicRequest(
            name=name,
            partitions=partitions,
            replication_factor=replication_factor,
            configs=_texts(config),
        )
        try:
            await self._change_topic(request, wire.CreateTopicResponse)
        except AlreadyExistsError:
            if not exist_ok:
                raise

    async def list_topics(self) -> list[str]:
        """Returns the names of the topics that the user may describe."""
        return [
            it.name
            for it in (
                await self.cluster.call(wire.ListTopicsRequest(), wire.ListTopicsResponse)
            ).topics
        ]

    async def describe_topic(self, name: str) -> wire.DescribeTopicResponse:
        """Returns a topic's partitions and its effective options."""
        return await self.cluster.describe_topic(name)

    async def end_offsets(self, topic: str) -> list[int]:
        """Returns the offset after the last committed record of each partition."""

        async def end(number: int) -> int:
            request = logs.ListOffsetsRequest(
                topic=topic, partition=number, position=logs.OFFSET_POSITION_LATEST
            )
            return (
                await self.cluster.call(
                    request, logs.ListOffsetsResponse, self.cluster.leader(topic, number)
                )
            ).offset

        partitions = (await self.describe_topic(topic)).topic.partitions
        return await asyncio.gather(*map(end, range(len(partitions))))

    async def alter_topic(
        self, name: str, config: Config | None = None, *, unset: Iterable[str] = ()
    ) -> None:
        """Sets options of a topic, or returns them to their defaults."""
        await self._change_topic(
            wire.AlterTopicConfigRequest(name=name, set=_texts(config), unset=unset),
            wire.AlterTopicConfigResponse,
        )

    async def create_partitions(self, topic: str, total: int, *, consent: bool = False) -> None:
        """Adds partitions. New records of existing keys may then go to another partition.

        That needs `consent` if the topic is compacted and has records, or if an ordered queue has
        unfinished jobs in it.
        """
        await self._change_topic(
            wire.CreatePartitionsRequest(name=topic, partitions=total, consent=consent),
            wire.CreatePartitionsResponse,
        )

    async def delete_topic(self, name: str) -> None:
        """Deletes a topic."""
        await self._change_topic(wire.DeleteTopicRequest(name=name), wire.DeleteTopicResponse)

    async def configure_queue(
        self, name: str, *topics: str, **options: Unpack[QueueOptions]
    ) -> None:
        """Creates a queue if necessary, subscribes it to the topics, and sets the given options."""
        fields: dict[str, Any] = dict(options)
        if "overflow" in options:
            fields["overflow"] = OVERFLOW[options["overflow"]]
        for topic in topics:
            await self.describe_topic(topic)
        await self.cluster.call_fenced(
            shares.AlterShareGroupRequest(group=name, topics=topics, options=fields),
            shares.AlterShareGroupResponse,
        )

    async def bind_queue(
        self, name: str, topic: str, *filters: Filter, replace: bool = False
    ) -> None:
        """Makes the records that match any filter jobs of the queue, which is created if necessary."""
        await self.describe_topic(topic)
        await self.cluster.call_fenced(
            shares.BindShareGroupRequest(
                group=name, topic=topic, add=encode_filters(filters), replace=replace
            ),
            shares.BindShareGroupResponse,
        )

    async def unbind_queue(self, name: str, topic: str, *filters: Filter) -> None:
        """Removes these filters, or all. Jobs that were already written stay."""
        await self.cluster.call_fenced(
            shares.BindShareGroupRequest(
                group=name, topic=topic, remove=encode_filters(filters), replace=not filters
            ),
            shares.BindShareGroupResponse,
        )

    async def set_push(
        self,
        name: str,
        url: str | None,
        *,
        secret: str | None = None,
        headers: Mapping[str, str] | None = None,
        max_concurrency: int | None = None,
    ) -> None:
        """Makes the cluster send a queue's jobs to a URL, as signed webhooks. `None` stops that."""
        lines = [f"{header}: {value}" for header, value in (headers or {}).items()]
        if any("\n" in line for line in lines):
            raise ValueError("a header must not contain a line break")
        push = shares.Push(
            url=url,
            secrets=[secret] if secret else [],
            headers=None if headers is None else "\n".join(lines),
            max_concurrency=max_concurrency,
        )
        await self.cluster.call_fenced(
            shares.AlterPushRequest(group=name, push=None if url is None else push),
            shares.AlterPushResponse,
        )

    async def describe_queue(self, name: str) -> shares.DescribeShareGroupResponse:
        """Returns a queue's options and bindings, and its counts in `group`."""
        return await self.cluster.call(
            shares.DescribeShareGroupRequest(group=name), shares.DescribeShareGroupResponse
        )

    async def list_queues(self) -> list[str]:
        """Returns the names of all queues. Fails rather than omit those of a missing node."""
        deadline, pauses = monotonic() + self.cluster.timeout, backoff()
        while monotonic() < deadline:
            nodes = [
                address_of(it.endpoint)
                for it in (await self.cluster.discover()).nodes
                if not it.fenced
            ]
            calls = [
                self.cluster.transport.call(
                    it,
                    shares.ListShareGroupsRequest(),
                    shares.ListShareGroupsResponse,
                    deadline - monotonic(),
                )
                for it in nodes
            ]
            lists = []
            for result in await asyncio.gather(*calls, return_exceptions=True):
                if not isinstance(result, BaseException):
                    lists.append(result)
                elif not (isinstance(result, OttlaError) and result.retriable):
                    raise result
            covered = {number for it in lists for number in it.coverage.partitions}
            if (
                lists
                and len(lists) == len(nodes)
                and len(covered) == max(it.coverage.total for it in lists)
            ):
                return sorted({queue.group for it in lists for queue in it.groups})
            await asyncio.sleep(next(pauses))
        raise DeadlineExceededError("a coordinator of queues did not respond", retriable=True)

    async def purge_queue(self, name: str, topic: str) -> int:
        """Cancels the queue's jobs from a topic, except leased ones. Returns their number."""
        request = shares.CancelJobsRequest(group=name, topic=topic, request_id=secrets.randbits(64))
        return (await self.cluster.call_fenced(request, shares.CancelJobsResponse)).cancelled

    async def delete_queue(self, name: str) -> None:
        """Deletes a queue that has no workers. Its topics stay."""
        try:
            await self.cluster.call_fenced(
                shares.DeleteShareGroupRequest(group=name), shares.DeleteShareGroupResponse
            )
        except NotFoundError as error:
            # Otherwise an earlier attempt has deleted it.
            if not error.indefinite:
                raise
