"""Passes changes of the assignment to callbacks, which run in the application's thread or task."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Literal, NamedTuple

from ._buffer import Cursor
from ._promise import Promise
from ._types import TopicPartition

RebalanceCallback = Callable[[list[TopicPartition]], object]
Change = Literal["assigned", "revoked", "lost"]


class Event(NamedTuple):
    change: Change
    cursors: list[Cursor]
    handled: Promise[None]


class RebalanceListener:
    def __init__(
        self, callbacks: dict[Change, RebalanceCallback | None], owns: Callable[[Cursor], bool]
    ) -> None:
        self.events: deque[Event] = deque()
        # The assignment as the application knows it.
        self._announced: set[Cursor] = set()
        self.is_closing = False
        self._callbacks, self._owns = callbacks, owns

    def add(self, change: Change, cursors: Iterable[Cursor]) -> Promise[None]:
        """The result is settled once the callback has returned, or immediately without one."""
        event = Event(change, list(cursors), Promise())
        if any(self._callbacks.values()):
            self.events.append(event)
        if not self._callbacks[change]:
            event.handled.settle(None)
        return event.handled

    @contextmanager
    def call_next(self) -> Iterator[object]:
        """Yields what the next callback returns, so that the block can await it."""
        change, cursors, handled = self.events[0]
        # A later event reports the partitions that were lost meanwhile.
        owned = set(filter(self._owns, cursors))
        if change == "assigned":
            # The event stays until its callback succeeds, because that may have to seek.
            yield self._call(change, added := set() if self.is_closing else owned)
            self._announced |= added
            if self.events and self.events[0].handled is handled:
                self.events.popleft()
            return
        self.events.popleft()
        awaits_callback = change == "revoked" and not handled.is_done
        removed = self._announced.intersection(owned if awaits_callback else cursors)
        self._announced -= removed
        try:
            yield self._call(change, removed)
        finally:
            handled.settle(None)

    def _call(self, change: Change, cursors: set[Cursor]) -> object:
        callback = self._callbacks[change]
        return (
            callback(sorted(it.partition.name for it in cursors)) if callback and cursors else None
        )
