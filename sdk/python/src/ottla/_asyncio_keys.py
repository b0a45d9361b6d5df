"""The asyncio API for keys."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping

from ._keys import MAX_PAGE_RECORDS, K, Key, KeysCore, encode_append
from ._types import Appended, ProducerRecord, Record, require_positive
from ._update import Projection, S, Update

Decision = Iterable[ProducerRecord] | Awaitable[Iterable[ProducerRecord]]


async def _resolve(decision: Decision) -> Iterable[ProducerRecord]:
    return await decision if isinstance(decision, Awaitable) else decision


class AsyncKeyedTopic:
    """Like `KeyedTopic`. `decide` may be async, and a cancelled append may still be written."""

    def __init__(self, core: KeysCore) -> None:
        self._core, self._call = core, core.cluster.runtime.call_async

    async def get(self, key: Key) -> Record | None:
        """Returns the key's latest record, which may be a tombstone."""
        return await self._call(self._core.get(key))

    async def history(
        self,
        key: Key,
        *,
        start: int | None = None,
        reverse: bool = False,
        page_size: int = MAX_PAGE_RECORDS,
        allow_incomplete: bool | None = None,
    ) -> AsyncIterator[Record]:
        """Yields the key's records, oldest first unless `reverse`. `start` is an inclusive offset.

        If records may have been deleted, it logs a warning. With `allow_incomplete=False`, it raises
        `OffsetOutOfRangeError` instead.
        """
        require_positive(page_size=page_size)
        while True:
            page = await self._call(self._core.read(key, start, reverse, page_size))
            self._core.check_history(page, allow_incomplete)
            for record in page.records:
                yield record
            if (start := page.next_offset) is None:
                return

    async def append(
        self,
        records: Iterable[ProducerRecord],
        *,
        expected_versions: Mapping[K, int | None] | None = None,
        expected_end: int | None = None,
        partition: int | None = None,
    ) -> Appended:
        """Writes all records if all conditions hold. See `KeyedTopic.append`."""
        request = encode_append(records, expected_versions, expected_end, partition)
        return await self._call(self._core.append(request))

    async def update(
        self, key: Key, decide: Callable[[Record | None], Decision]
    ) -> Appended | None:
        """Decides on the latest record, appends and retries. See `KeyedTopic.update`."""
        update = Update(self._core, key)
        while not update.is_done:
            latest = await self.get(key)
            request = update.encode(
                await _resolve(decide(latest)), latest.offset if latest else None
            )
            await self._call(update.attempt(request))
        return update.result

    async def update_from_history(
        self,
        key: Key,
        initial: S,
        apply: Callable[[S, Record], S],
        decide: Callable[[S], Decision],
        *,
        snapshot_version: int | None = None,
        allow_incomplete: bool = False,
    ) -> Appended | None:
        """Decides on all of the key's records. See `KeyedTopic.update_from_history`."""
        update = Update(self._core, key)
        projection = Projection(initial, apply, snapshot_version, allow_incomplete)
        while not update.is_done:
            if projection.advance(await self._call(self._core.read(key, projection.start))):
                request = update.encode(
                    await _resolve(decide(projection.state)), projection.version
                )
                await self._call(update.attempt(request))
        return update.result
