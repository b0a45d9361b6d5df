"""The thread that does all I/O, so that a busy application stops no heartbeat or renewal."""

import asyncio
import logging
import os
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, TypeVar

from ._errors import ClosedError

T = TypeVar("T")

log = logging.getLogger("ottla")


class Runtime:
    """Starts on first use, so a client that was only constructed survives `fork`."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pid = 0
        self._tasks: set[asyncio.Task[Any]] = set()
        self._stop = asyncio.Event()
        self._is_closed = False

    @property
    def is_running(self) -> bool:
        return self._pid == os.getpid() and not self._is_closed

    def check(self) -> None:
        if self._is_closed:
            raise ClosedError("the client is closed")
        if self._pid and self._pid != os.getpid():
            raise RuntimeError("this client was used before fork(): create one in each process")

    def _start(self) -> asyncio.AbstractEventLoop:
        self.check()
        if not self._loop:
            self._pid, self._loop = os.getpid(), asyncio.new_event_loop()
            threading.Thread(target=self._run, args=[self._loop], name="ottla", daemon=True).start()
        return self._loop

    def _run(self, loop: asyncio.AbstractEventLoop) -> None:
        with asyncio.Runner(loop_factory=lambda: loop) as runner:
            runner.run(self._stop.wait())

    def submit(self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Callable from any thread."""
        try:
            # Before the lock, which a forked process may have inherited in its locked state.
            self.check()
            with self._lock:
                return asyncio.run_coroutine_threadsafe(self._until_closed(work), self._start())
        except Exception:
            work.close()
            raise

    def call(self, work: Coroutine[Any, Any, T]) -> T:
        """Blocks the application's thread. An interrupt cancels the work."""
        future = self.submit(work)
        try:
            return future.result()
        finally:
            future.cancel()

    async def call_async(self, work: Coroutine[Any, Any, T]) -> T:
        """Waits in the application's event loop."""
        return await asyncio.wrap_future(self.submit(work))

    async def _until_closed(self, work: Coroutine[Any, Any, T]) -> T:
        try:
            return await self.spawn(work)
        except asyncio.CancelledError:
            if self._is_closed:
                raise ClosedError("the client was closed", indefinite=True) from None
            raise

    def soon(self, callback: Callable[..., object], *arguments: object) -> None:
        """Callable from any thread. Does nothing once the client is closed."""
        with self._lock:
            if not self._is_closed:
                self._start().call_soon_threadsafe(callback, *arguments)

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task, and keeps it from being garbage collected."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def close(self) -> None:
        if self.is_running:
            self.soon(self._stop.set)
        self._is_closed = True


def promise() -> Future[Any]:
    """A future that its waiters cannot cancel."""
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


async def wait_for_event(event: asyncio.Event, seconds: float | None) -> None:
    """Waits for the next time that the event is set, or for the timeout."""
    event.clear()
    try:
        async with asyncio.timeout(seconds):
            await event.wait()
    except TimeoutError:
        pass
