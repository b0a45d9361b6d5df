"""Recorders for the `eventsourcing` package, which store each aggregate under its key in a topic.

    class Bank(Application):
        def construct_recorder(self):
            return OttlaApplicationRecorder(client, "bank")

`ottla apply event_store.toml` creates the topic, to which only these recorders may write. An
aggregate's versions must be inserted in ascending order, and the aggregates of one insert must
share a partition.
"""

from collections.abc import Sequence
from contextlib import suppress
from itertools import islice, takewhile
from typing import Any
from uuid import UUID

import ottla
from eventsourcing.persistence import (
    AggregateRecorder,
    ApplicationRecorder,
    IntegrityError,
    Notification,
    StoredEvent,
    Subscription,
)


def encode(event: StoredEvent) -> ottla.ProducerRecord:
    headers = {
        "id-type": "uuid" if isinstance(event.originator_id, UUID) else "str",
        "version": str(event.originator_version),
        "type": event.topic,
    }
    return ottla.ProducerRecord(event.state, key=str(event.originator_id), headers=headers)


def decode(record: ottla.Record) -> StoredEvent:
    headers = {name: (value or b"").decode() for name, value in record.headers}
    key = (record.key or b"").decode()
    return StoredEvent(
        originator_id=UUID(key) if headers["id-type"] == "uuid" else key,
        originator_version=int(headers["version"]),
        topic=headers["type"],
        state=record.value or b"",
    )


class OttlaAggregateRecorder(AggregateRecorder):
    def __init__(self, client: ottla.Client, topic: str) -> None:
        self.client, self.topic, self._keys = client, topic, client.keys(topic)

    def insert_events(
        self, stored_events: Sequence[StoredEvent], **kwargs: Any
    ) -> Sequence[int] | None:
        self._append(stored_events)
        return None

    def _append(self, events: Sequence[StoredEvent]) -> range:
        """Returns the offsets of the events."""
        while events:
            latest = {key: self._keys.get(key) for key in {str(it.originator_id) for it in events}}
            versions = {key: decode(it).originator_version for key, it in latest.items() if it}
            for event in events:
                key = str(event.originator_id)
                if key in versions and event.originator_version <= versions[key]:
                    raise IntegrityError(f"{key} is already at version {versions[key]}")
                versions[key] = event.originator_version
            offsets = {key: it.offset if it else None for key, it in latest.items()}
            # The other writer may have inserted only lower versions, so check again.
            with suppress(ottla.ConflictError):
                appended = self._keys.append(map(encode, events), expected_versions=offsets)
                return range(appended.base_offset, appended.last_offset + 1)
        return range(0)

    def select_events(
        self,
        originator_id: UUID | str,
        *,
        gt: int | None = None,
        lte: int | None = None,
        desc: bool = False,
        limit: int | None = None,
    ) -> Sequence[StoredEvent]:
        def is_above(event: StoredEvent) -> bool:
            return gt is None or event.originator_version > gt

        def is_below(event: StoredEvent) -> bool:
            return lte is None or event.originator_version <= lte

        events = map(decode, self._keys.history(str(originator_id), reverse=desc))
        near_bound, far_bound = (is_below, is_above) if desc else (is_above, is_below)
        return list(islice(filter(near_bound, takewhile(far_bound, events)), limit))


class OttlaApplicationRecorder(OttlaAggregateRecorder, ApplicationRecorder):
    """One partition orders all events. A notification's ID is its offset plus one."""

    def __init__(self, client: ottla.Client, topic: str) -> None:
        super().__init__(client, topic)
        if len(client.end_offsets(topic)) != 1:
            raise ValueError(f"topic `{topic}` must have one partition")

    def insert_events(self, stored_events: Sequence[StoredEvent], **kwargs: Any) -> Sequence[int]:
        return [offset + 1 for offset in self._append(stored_events)]

    def max_notification_id(self) -> int | None:
        return self.client.end_offsets(self.topic)[0] or None

    def select_notifications(
        self,
        start: int | None,
        limit: int,
        stop: int | None = None,
        topics: Sequence[str] = (),
        *,
        inclusive_of_start: bool = True,
    ) -> Sequence[Notification]:
        position = start - 1 if start and inclusive_of_start else start or 0
        end = self.max_notification_id() or 0
        end = end if stop is None else min(end, stop)
        if position >= end:
            return []
        with self.subscribe(position) as subscription:
            recorded = islice(subscription, end - position)
            return list(islice((it for it in recorded if not topics or it.topic in topics), limit))

    def subscribe(self, gt: int | None = None, topics: Sequence[str] = ()) -> "OttlaSubscription":
        return OttlaSubscription(self, gt, topics)


class OttlaSubscription(Subscription[OttlaApplicationRecorder]):
    def __init__(
        self, recorder: OttlaApplicationRecorder, gt: int | None, topics: Sequence[str]
    ) -> None:
        super().__init__(recorder, gt, topics)
        self._consumer = recorder.client.consumer(recorder.topic)
        self._consumer.seek(recorder.topic, 0, gt or 0)
        self._records = iter(self._consumer)

    def __next__(self) -> Notification:
        for record in self._records:
            event = decode(record)
            if not self._topics or event.topic in self._topics:
                return Notification(id=record.offset + 1, **vars(event))
        raise StopIteration

    def stop(self) -> None:
        super().stop()
        self._consumer.stop()

    def __exit__(self, *args: object, **kwargs: Any) -> None:
        super().__exit__(*args, **kwargs)
        self._consumer.close()
