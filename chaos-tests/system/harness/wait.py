"""Polling with a deadline, and pacing."""

import time
from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

T = TypeVar("T")

# Seconds for any one step: longer than the default timeouts of the Kafka clients.
TIMEOUT = 180


def wait_until(
    what: str,
    read: Callable[[], T],
    expected: object = ...,
    *,
    timeout: float = TIMEOUT,
    interval: float = 0.1,
) -> T:
    """Polls until `read` returns `expected`, or by default any true value, and returns that."""
    deadline = time.monotonic() + timeout
    while True:
        found = read()
        if found if expected is ... else found == expected:
            return found
        if time.monotonic() > deadline:
            detail = "" if expected is ... else f": expected {expected!r}, found {found!r}"
            raise TimeoutError(f"{what}: timed out after {timeout:.0f} s{detail}")
        time.sleep(interval)


def paced(items: Iterable[T], per_second: float) -> Iterator[T]:
    """Yields the items at a fixed rate, for a load that must outlast a fault."""
    started = time.monotonic()
    for index, item in enumerate(items):
        time.sleep(max(0.0, started + index / per_second - time.monotonic()))
        yield item
