"""Runs a job's handler in a thread or process, within a time limit."""

import contextlib
import inspect
import multiprocessing
import os
import queue
import signal
import threading
import traceback
from collections.abc import Callable
from multiprocessing.connection import Connection
from typing import Any

from ._job import BaseJob, HandlerError, Postpone, Reject
from ._promise import Promise
from ._signals import stop_on_signals

Handler = Callable[[Any], object]

# Threads cannot be killed. With more hung ones for one unit of concurrency, the worker fails.
MAX_HUNG_THREADS = 10

# Seconds.
PROCESS_START_TIMEOUT = 120
PROCESS_EXIT_TIMEOUT = 30


def reject_generator(result: object) -> None:
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("a handler must not be a generator, whose body would not run")


def call_handler(handler: Handler, job: BaseJob) -> Exception | None:
    """Returns the handler's error. What it raises ends the worker."""
    try:
        with job.span():
            reject_generator(result := handler(job))
    except Exception as error:  # noqa: BLE001
        return error
    if inspect.isawaitable(result):
        raise TypeError("an async handler needs AsyncClient")
    return None


def in_thread(work: Callable[[], None]) -> Promise[None]:
    """The thread is a daemon, so that a second signal ends the process despite a stuck handler."""
    ended: Promise[None] = Promise()

    def run() -> None:
        try:
            work()
            ended.settle(None)
        except BaseException as error:  # noqa: BLE001
            ended.settle(error)

    threading.Thread(target=run, name="ottla-handler", daemon=True).start()
    return ended


class ThreadRunner:
    """With a time limit, handlers run in a second thread, which is replaced if one exceeds it."""

    def __init__(self, handler: Handler, time_limit: float | None) -> None:
        self._handler, self._time_limit = handler, time_limit
        self._jobs: queue.SimpleQueue[tuple[BaseJob, Promise[list[Exception | None]]] | None] | None
        self._jobs = None
        self._threads: list[Promise[None]] = []

    def prepare(self) -> None:
        if self._jobs or not self._time_limit:
            return
        self._threads = [it for it in self._threads if not it.is_done]
        if len(self._threads) >= MAX_HUNG_THREADS:
            raise RuntimeError("too many handlers hang: use processes=True, which can kill them")
        self._jobs = queue.SimpleQueue()
        requests = iter(self._jobs.get, None)

        def serve() -> None:
            for job, result in requests:
                try:
                    result.settle([call_handler(self._handler, job)])
                except BaseException as error:  # noqa: BLE001
                    result.settle(error)

        self._threads.append(in_thread(serve))

    def run(self, job: BaseJob) -> Exception | None:
        if not self._jobs:
            return call_handler(self._handler, job)
        result: Promise[list[Exception | None]] = Promise()
        self._jobs.put((job, result))
        if result.wait(self._time_limit):
            return result.result()[0]
        self.close()
        return job._time_out(self._time_limit)

    def close(self) -> None:
        if jobs := self._jobs:
            self._jobs = None
            jobs.put(None)

    abort = close


class ProcessRunner:
    """Runs handlers in a child process, which is killed at the time limit."""

    def __init__(self, handler: Handler, time_limit: float | None) -> None:
        if inspect.iscoroutinefunction(handler):
            raise TypeError("processes=True needs a handler that is not async")
        self._handler, self._time_limit = handler, time_limit
        self._child: tuple[multiprocessing.process.BaseProcess, Connection] | None = None
        self._is_aborted = False

    def prepare(self) -> None:
        if self._is_aborted or self._child and self._child[0].is_alive():
            return
        # A fork would copy the state of gRPC's threads.
        context = multiprocessing.get_context("spawn")
        pipe, other_end = context.Pipe()
        process = context.Process(target=_serve, args=(self._handler, other_end))
        with other_end:
            process.start()
        self._child = process, pipe
        try:
            if pipe.poll(PROCESS_START_TIMEOUT) and pipe.recv():
                return
        except EOFError:
            pass
        raise RuntimeError("the handler's process did not start: see its output")

    def run(self, job: BaseJob) -> Exception | None:
        assert self._child
        process, pipe = self._child
        try:
            pipe.send(job)
            if pipe.poll(self._time_limit):
                error: Exception | None = pipe.recv()
                return error
        except (EOFError, OSError):
            self.close()
            return HandlerError(f"the handler's process exited with code {process.exitcode}")
        _kill(process)
        self.close()
        return job._time_out(self._time_limit)

    def close(self) -> None:
        if self._child:
            process, pipe = self._child
            pipe.close()
            process.join(PROCESS_EXIT_TIMEOUT)
            _kill(process)
            process.join()

    def abort(self) -> None:
        """Callable from any thread."""
        self._is_aborted = True
        if self._child:
            _kill(self._child[0])


def _kill(process: multiprocessing.process.BaseProcess) -> None:
    """Also kills the processes that the handler has started."""
    if process.pid and process.is_alive():
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.kill()


def _serve(handler: Handler, pipe: Connection) -> None:
    def exit_with_parent() -> None:
        if parent := multiprocessing.parent_process():
            parent.join()
            os.killpg(os.getpid(), signal.SIGKILL)

    os.setpgrp()
    in_thread(exit_with_parent)
    # systemd signals the children too, but the parent lets their jobs finish.
    with stop_on_signals(lambda: None):
        pipe.send(True)
        while True:
            try:
                job = pipe.recv()
            except EOFError:
                return
            pipe.send(_picklable(call_handler(handler, job)))


def _picklable(error: Exception | None) -> Exception | None:
    match error:
        case None:
            return None
        case Reject():
            return Reject(str(error))
        case Postpone():
            return Postpone(error.seconds)
    copy = HandlerError(f"{type(error).__name__}: {error}")
    copy.add_note("".join(traceback.format_exception(error)))
    return copy
