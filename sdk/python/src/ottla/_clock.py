"""Clocks that keep running while a test freezes time with freezegun."""

import time
from collections.abc import Callable
from functools import partial


def _clock(name: str, fallback: Callable[[], float]) -> Callable[[], float]:
    return partial(time.clock_gettime, getattr(time, name)) if hasattr(time, name) else fallback


monotonic = _clock("CLOCK_MONOTONIC", time.monotonic)
realtime = _clock("CLOCK_REALTIME", time.time)
# A lease must also expire while the machine is suspended.
boottime = _clock("CLOCK_BOOTTIME", monotonic)


def now_ms() -> float:
    return boottime() * 1000
