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
        self.announced: set[Cursor] = set()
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
        change, cursors, handled = self.events.popleft()
        try:
            # A later event reports the partitions that were lost meanwhile.
            is_stale = change == "assigned" or change == "revoked" and not handled.is_done
            current = set(filter(self._owns, cursors) if is_stale else cursors)
            current = current if change == "assigned" else current & self.announced
            self.announced ^= current
            partitions = sorted(it.partition.name for it in current)
            callback = self._callbacks[change]
            yield callback(partitions) if callback and partitions else None
        finally:
            handled.settle(None)
