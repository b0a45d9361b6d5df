"""A result that one thread passes to another.

A signal handler can interrupt the main thread anywhere, and then wait for the I/O thread. So the two
share no lock, not even that of a `concurrent.futures.Future`. They rely on operations that the GIL
makes atomic: those of lists and deques, and statements without a call.
"""

import asyncio
import contextlib
import logging
import threading
from collections.abc import Callable, Generator
from typing import Any, Generic, TypeVar

T = TypeVar("T")

Callbacks = tuple[Callable[[], object], ...]

log = logging.getLogger("ottla")


class IoThread(threading.Thread):
    @staticmethod
    def is_current() -> bool:
        return isinstance(threading.current_thread(), IoThread)

    @staticmethod
    def forbid_waiting() -> None:
        if IoThread.is_current():
            raise RuntimeError("a delivery's callback runs in the I/O thread, so it cannot wait")


class Promise(Generic[T]):
    __slots__ = ("callbacks", "is_done", "outcome")

    outcome: T | BaseException

    def __init__(self) -> None:
        self.is_done = False
        # A tuple, so that the many promises without callbacks allocate nothing.
        self.callbacks: Callbacks = ()

    def settle(self, outcome: T | BaseException) -> bool:
        """Returns False, and has no effect, if it was settled before."""
        if self.is_done:
            return False
        self.outcome, self.is_done = outcome, True
        if self.callbacks:
            self._notify()
        return True

    def on_done(self, callback: Callable[[], object]) -> None:
        self._update(lambda old: (*old, callback))
        if self.is_done:
            self._notify()

    def _notify(self) -> None:
        callbacks, self.callbacks = self.callbacks, ()
        for callback in callbacks:
            try:
                callback()
            except BaseException as error:
                if not (isinstance(error, Exception) or IoThread.is_current()):
                    raise
                log.exception("a callback failed")

    def _forget(self, callback: Callable[[], object]) -> None:
        self._update(lambda old: tuple(it for it in old if it != callback))

    def _update(self, change: Callable[[Callbacks], Callbacks]) -> None:
        """Compares and swaps."""
        while True:
            new = change(old := self.callbacks)
            if self.callbacks is old:
                self.callbacks = new
                return

    def wait(self, timeout: float | None = None) -> bool:
        """Returns whether it is done."""
        if not self.is_done:
            IoThread.forbid_waiting()
            gate = threading.Lock()
            gate.acquire()
            self.on_done(gate.release)
            try:
                limit = threading.TIMEOUT_MAX
                gate.acquire(timeout=-1 if timeout is None or timeout > limit else max(timeout, 0))
            finally:
                self._forget(gate.release)
        return self.is_done

    async def wait_async(self, timeout: float | None = None) -> bool:
        if not self.is_done:
            loop, done = asyncio.get_running_loop(), asyncio.Event()

            def wake() -> None:
                # The loop may be closed.
                with contextlib.suppress(RuntimeError):
                    loop.call_soon_threadsafe(done.set)

            self.on_done(wake)
            try:
                await wait_for_event(done, timeout)
            finally:
                self._forget(wake)
        return self.is_done

    def result(self, timeout: float | None = None) -> T:
        if not self.wait(timeout):
            raise TimeoutError
        if isinstance(self.outcome, BaseException):
            raise self.outcome
        return self.outcome

    def __await__(self) -> Generator[Any, None, T]:
        yield from self.wait_async().__await__()
        return self.result()


async def wait_for_event(event: asyncio.Event, seconds: float | None) -> None:
    """Waits for the next time that the event is set, or for the timeout."""
    event.clear()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
