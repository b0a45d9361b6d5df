"""Signal handlers that leave those of the application working."""

import asyncio
import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

from ._clock import monotonic

STOP_SIGNALS = signal.SIGTERM, signal.SIGINT

# Seconds for which buffered records may delay SIGTERM's default action.
FLUSH_TIMEOUT = 5

# Each takes a timeout.
flush_hooks: set[Callable[[float], None]] = set()

# What the next signal stops, and the handlers that it restores.
_stop_hooks: list[Callable[[], None]] = []
_replaced: dict[int, Callable[..., object] | int] = {}


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def flush_before_termination() -> None:
    """SIGTERM skips `atexit`, unless the application handles it."""
    if _is_main_thread() and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        signal.signal(signal.SIGTERM, _flush_and_terminate)


def _flush_and_terminate(number: int, _: FrameType | None) -> None:
    # A later handler that calls its predecessor does not expect to be terminated.
    if signal.getsignal(number) is not _flush_and_terminate:
        return
    signal.signal(number, signal.SIG_DFL)
    deadline = monotonic() + FLUSH_TIMEOUT
    try:
        for flush in list(flush_hooks):
            flush(deadline - monotonic())
    finally:
        signal.raise_signal(number)


def _is_default(handler: object) -> bool:
    owner = getattr(getattr(handler, "func", None), "__self__", None)
    defaults = signal.default_int_handler, _flush_and_terminate
    return handler in defaults or isinstance(owner, asyncio.Runner)


def _restore() -> None:
    while _replaced:
        number, handler = _replaced.popitem()
        if signal.getsignal(number) is _stop:
            signal.signal(number, handler)


def _stop(number: int, frame: FrameType | None) -> None:
    earlier = _replaced.get(number)
    _restore()
    for stop in _stop_hooks:
        stop()
    if callable(earlier) and not _is_default(earlier):
        earlier(number, frame)


@contextmanager
def stop_on_signals(stop: Callable[[], None], is_enabled: bool = True) -> Iterator[None]:
    """The first SIGTERM or SIGINT calls `stop`, and then the application's handler if it has one.

    A second signal has its usual effect.
    """
    if not is_enabled or not _is_main_thread():
        yield
        return
    _stop_hooks.append(stop)
    for number in STOP_SIGNALS:
        # A handler that was not installed by Python cannot be restored.
        if number not in _replaced and (earlier := signal.getsignal(number)) is not None:
            _replaced[number] = earlier
            signal.signal(number, _stop)
    try:
        yield
    finally:
        _stop_hooks.remove(stop)
        if not _stop_hooks:
            _restore()


def _after_fork() -> None:
    _restore()
    if signal.getsignal(signal.SIGTERM) is _flush_and_terminate:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
