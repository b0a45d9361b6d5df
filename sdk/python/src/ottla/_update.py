"""The steps of an update. Coroutines run in the I/O thread, and other methods in the caller's."""

import asyncio
import math
from collections.abc import Callable, Iterable
from copy import deepcopy
from functools import reduce
from typing import Generic, TypeVar

from ._clock import monotonic
from ._cluster import backoff
from ._errors import ConflictError, OffsetOutOfRangeError
from ._keys import Key, KeysCore, Page, encode_append, encode_key
from ._types import Appended, ProducerRecord, Record
from .v1.key_service_pb2 import AppendRequest

S = TypeVar("S")


class Update:
    """The attempts to append to one key."""

    def __init__(self, core: KeysCore, key: Key) -> None:
        self._core, self._key = core, encode_key(key)
        self._pauses, self._deadline = backoff(), math.inf
        self.is_done = False
        self.result: Appended | None = None

    def encode(self, records: Iterable[ProducerRecord], version: int | None) -> AppendRequest:
        return encode_append(records, {self._key: version}, default_key=self._key)

    async def attempt(self, request: AppendRequest) -> None:
        try:
            self.result = await self._core.append(request) if request.records else None
            self.is_done = True
        except ConflictError:
            # From the first conflict, because a long history may take any time to load.
            self._deadline = min(self._deadline, monotonic() + self._core.cluster.timeout)
            if (left := self._deadline - monotonic()) <= 0:
                raise
            await asyncio.sleep(min(next(self._pauses), left))


class Projection(Generic[S]):
    """The state of a key, from its records before `start`."""

    def __init__(
        self,
        initial: S,
        apply: Callable[[S, Record], S],
        snapshot_version: int | None,
        allow_incomplete: bool,
    ) -> None:
        self._first = 0 if snapshot_version is None else snapshot_version + 1
        self._allow_incomplete = allow_incomplete
        self._initial, self._apply = initial, apply
        self._reset()

    def _reset(self) -> None:
        # `apply` may change the state in place.
        self.state = deepcopy(self._initial)
        self.version: int | None = None
        self.start = self._first

    def advance(self, page: Page) -> bool:
        """Applies the page that starts at `start`, and returns whether the state is current."""
        if not (page.is_complete or self._allow_incomplete):
            raise page.incomplete_error()
        end = 0 if page.version is None else page.version + 1
        if self._first > max(end, page.cleaned_offset):
            raise OffsetOutOfRangeError("the snapshot is newer than the key's last record")
        if self.version is not None and (page.version is None or page.version < self.version):
            # The records that were applied have been deleted.
            self._reset()
            return False
        self.state, self.version = reduce(self._apply, page.records, self.state), page.version
        self.start = max(self._first, end if page.next_offset is None else page.next_offset)
        return page.next_offset is None
