"""The synchronous API for keys."""

from collections.abc import Callable, Iterable, Iterator, Mapping

from ._keys import MAX_PAGE_RECORDS, K, Key, KeysCore, encode_append
from ._types import Appended, ProducerRecord, Record, require_positive
from ._update import Projection, S, Update


class KeyedTopic:
    """Linearizable reads by key and conditional appends. Threads can share it.

    The version of a key is the offset of its last record. Reads and expected versions need the
    topic option `key.index=true`. If the topic is deleted and created again, versions lose their
    meaning, so a handle that has been used raises `NotFoundError`.
    """

    def __init__(self, core: KeysCore) -> None:
        self._core, self._call = core, core.cluster.runtime.call

    def get(self, key: Key) -> Record | None:
        """Returns the key's latest record, which may be a tombstone."""
        return self._call(self._core.get(key))

    def history(
        self,
        key: Key,
        *,
        start: int | None = None,
        reverse: bool = False,
        page_size: int = MAX_PAGE_RECORDS,
        allow_incomplete: bool | None = None,
    ) -> Iterator[Record]:
        """Yields the key's records, oldest first unless `reverse`. `start` is an inclusive offset.

        If records may have been deleted, it logs a warning. With `allow_incomplete=False`, it raises
        `OffsetOutOfRangeError` instead.
        """
        require_positive(page_size=page_size)
        while True:
            page = self._call(self._core.read(key, start, reverse, page_size))
            self._core.check_history(page, allow_incomplete)
            yield from page.records
            if (start := page.next_offset) is None:
                return

    def append(
        self,
        records: Iterable[ProducerRecord],
        *,
        expected_versions: Mapping[K, int | None] | None = None,
        expected_end: int | None = None,
        partition: int | None = None,
    ) -> Appended:
        """Writes all records to one partition, or raises `ConflictError` and writes none.

        Args:
            expected_versions: The version that each key must have, or None for no record.
            expected_end: The offset at which the partition must end.
            partition: Default: the partition of the keys.
        """
        request = encode_append(records, expected_versions, expected_end, partition)
        return self._call(self._core.append(request))

    def update(
        self, key: Key, decide: Callable[[Record | None], Iterable[ProducerRecord]]
    ) -> Appended | None:
        """Appends the records that `decide` returns for the key's latest record, if there are any.

        Records without a key get this one. After a conflict, it reads and decides again, and raises
        `ConflictError` only once conflicts have continued for the client's `timeout`.
        """
        update = Update(self._core, key)
        while not update.is_done:
            latest = self.get(key)
            request = update.encode(decide(latest), latest.offset if latest else None)
            self._call(update.attempt(request))
        return update.result

    def update_from_history(
        self,
        key: Key,
        initial: S,
        apply: Callable[[S, Record], S],
        decide: Callable[[S], Iterable[ProducerRecord]],
        *,
        snapshot_version: int | None = None,
        allow_incomplete: bool = False,
    ) -> Appended | None:
        """Like `update`, but `apply` first folds the key's records into a deep copy of `initial`.

        After a conflict, only the new records are applied, so `decide` must not change the state.

        Args:
            snapshot_version: `initial` already includes the records up to this offset.
            allow_incomplete: Folds the remaining records if some may have been deleted, instead of
                raising `OffsetOutOfRangeError`.
        """
        update = Update(self._core, key)
        projection = Projection(initial, apply, snapshot_version, allow_incomplete)
        while not update.is_done:
            if projection.advance(self._call(self._core.read(key, projection.start))):
                request = update.encode(decide(projection.state), projection.version)
                self._call(update.attempt(request))
        return update.result
