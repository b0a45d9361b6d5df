"""The thread that does all I/O, so that a busy application stops no heartbeat or renewal."""

import asyncio
import contextlib
import contextvars
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from . import _host
from ._clock import monotonic
from ._errors import ClosedError, DeadlineExceededError, OttlaError
from ._promise import IoThread, Promise, log

T = TypeVar("T")


class _Loop(asyncio.SelectorEventLoop):
    def time(self) -> float:
        return monotonic()


class Runtime:
    """Starts on first use, so a client that was only constructed survives `fork`."""

    def __init__(self) -> None:
        # A token function may need the event loop that last used the client.
        self.tracks_loop = False
        self.application_loop: asyncio.AbstractEventLoop | None = None
        # Work that continues after its caller was cancelled.
        self.cleanups: set[Promise[None]] = set()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pid = 0
        self._tasks: set[asyncio.Task[Any]] = set()
        self._calls: dict[Promise[Any], asyncio.Task[Any] | None] = {}
        self._stop = asyncio.Event()
        self._is_closed = False

    @property
    def is_running(self) -> bool:
        return self._pid == _host.pid and not self._is_closed

    def ensure_running(self) -> None:
        """Precedes each use by the application."""
        if self._is_closed:
            raise ClosedError("the client is closed")
        if not self._loop:
            self._start()
        if self._pid != _host.pid:
            raise RuntimeError("this client was used before fork(): create one in each process")
        if self.tracks_loop and (loop := asyncio._get_running_loop()) and loop is not self._loop:
            self.application_loop = loop

    def _start(self) -> None:
        _host.prepare()
        loop = _Loop()
        thread = IoThread(target=self._run, args=[loop], name="ottla", daemon=True)
        if self._loop:
            return loop.close()
        self._pid, self._loop = _host.pid, loop
        thread.start()

    def _run(self, loop: asyncio.AbstractEventLoop) -> None:
        try:
            with asyncio.Runner(loop_factory=lambda: loop) as runner:
                runner.run(self._stop.wait())
        finally:
            self._is_closed = True
            for result in list(self._calls):
                result.settle(ClosedError("the client was closed", indefinite=True))

    def submit(self, work: Coroutine[Any, Any, T]) -> Promise[T]:
        """Callable from any thread."""
        result: Promise[T] = Promise()

        def end(task: asyncio.Task[T]) -> None:
            del self._calls[result]
            if task.cancelled():
                result.settle(ClosedError("the client was closed", indefinite=True))
            else:
                result.settle(task.exception() or task.result())

        def start() -> None:
            task = self._calls[result] = asyncio.create_task(work)
            task.add_done_callback(end)

        self._calls[result] = None
        try:
            self.ensure_running()
        except BaseException:
            del self._calls[result]
            work.close()
            raise
        self.soon(start)
        return result

    def _cancel(self, result: Promise[Any]) -> None:
        if task := self._calls.get(result):
            # After its first step, so that its `finally` blocks run.
            self.soon(task.cancel)

    def call(self, work: Coroutine[Any, Any, T], timeout: float | None = None) -> T:
        """Blocks the application's thread. An interrupt or the timeout cancels the work."""
        if IoThread.is_current():
            work.close()
            IoThread.forbid_waiting()
        result = self.submit(work)
        try:
            result.wait(timeout)
            return result_in_time(result)
        finally:
            if not result.is_done:
                self.soon(self._cancel, result)

    async def call_async(self, work: Coroutine[Any, Any, T], timeout: float | None = None) -> T:
        """Waits in the application's event loop."""
        result = self.submit(work)
        try:
            await result.wait_async(timeout)
            return result_in_time(result)
        finally:
            if not result.is_done:
                self.soon(self._cancel, result)

    def clean_up(self, work: Coroutine[Any, Any, None]) -> Promise[None]:
        """Like `submit`, but the client does not close before the work has ended."""
        result = self.submit(work)
        self.cleanups.add(result)
        result.on_done(lambda: self.cleanups.discard(result))
        return result

    def soon(self, callback: Callable[..., object], *arguments: object) -> None:
        """Callable from any thread. Does nothing unless the runtime is running."""
        if self._loop and self._pid == _host.pid:
            with contextlib.suppress(RuntimeError):
                # Long-lived tasks must not keep the context of the request that started them.
                self._loop.call_soon_threadsafe(callback, *arguments, context=contextvars.Context())

    def spawn(
        self, work: Coroutine[Any, Any, None], on_error: Callable[[OttlaError], None] | None = None
    ) -> asyncio.Task[None]:
        """Starts a background task. If it fails, that is logged and passed to `on_error`."""

        def end(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if task.cancelled() or not (cause := task.exception()):
                return
            if isinstance(cause, OttlaError):
                error = cause
                log.error("a background task failed: %s", cause)
            else:
                error = OttlaError(f"a background task failed: {cause!r}", indefinite=True)
                error.__cause__ = cause
                log.error("a background task failed", exc_info=cause)
            if on_error:
                on_error(error)

        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(end)
        return task

    def close(self) -> None:
        self._is_closed = True
        self.soon(self._stop.set)


def result_in_time(result: Promise[T]) -> T:
    """Returns the result after a wait, or reports that the wait has timed out."""
    if not result.is_done:
        raise DeadlineExceededError("the call timed out", retriable=True, indefinite=True)
    return result.result()
