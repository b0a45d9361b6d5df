"""A steady load of committed and aborted transactions."""

import itertools
import threading
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager

from confluent_kafka import Producer

from system.harness.wait import TIMEOUT, paced

# Records per transaction: enough to reach every partition.
BATCH = 40


class Source(AbstractContextManager["Source"]):
    """Writes `{"id": N}` to `events` until the end of a `with` block."""

    def __init__(self, config: Mapping[str, str]) -> None:
        self.committed: set[int] = set()
        self.aborted: set[int] = set()
        self._producer = Producer({**config, "transactional.id": "source"})
        self._stopping = threading.Event()
        self._writer = ThreadPoolExecutor(1).submit(self._write)

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._writer.result()

    def _write(self) -> None:
        self._producer.init_transactions(TIMEOUT)
        for number in paced(itertools.count(), per_second=5):
            ids = range(number * BATCH, (number + 1) * BATCH)
            self._producer.begin_transaction()
            for one in ids:
                self._producer.produce("events", f'{{"id": {one}}}', key=str(one))
            # An abort discards unsent records.
            assert not self._producer.flush(TIMEOUT), "records were not delivered"
            if number % 3 == 0:
                self.aborted.update(ids)
                self._producer.abort_transaction(TIMEOUT)
            else:
                self._producer.commit_transaction(TIMEOUT)
                self.committed.update(ids)
            if self._stopping.is_set():
                return
