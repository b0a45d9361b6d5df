"""What the library needs of its process: real threads, a usable grpcio, and a hook at exit."""

import atexit
import os
import sys
import threading
import warnings
from collections.abc import Callable

import grpc

from ._promise import log

# With calls in flight, older releases can hang in the child or crash the parent.
FORK_SAFE_GRPC = (1, 86)
FORK_ADVICE = (
    f"grpcio {grpc.__version__} does not survive fork() while a request is in flight: "
    "upgrade it to 1.86, or use the start method `spawn`"
)

exit_hooks: set[Callable[[], None]] = set()
calls_in_flight: set[object] = set()

# Saves a system call for each record.
pid = os.getpid()

_is_grpc_broken = False
_exit_watcher_pid = 0


def prepare() -> None:
    """Runs before a client starts its thread."""
    global _exit_watcher_pid
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    if (gevent and gevent.is_module_patched("threading")) or (
        eventlet and eventlet.is_monkey_patched("thread")
    ):
        raise RuntimeError(
            "ottla needs real threads, which gevent or eventlet has replaced: "
            "use a threaded server, such as `gunicorn -k gthread`"
        )
    if _is_grpc_broken:
        raise RuntimeError(FORK_ADVICE)
    # A forked child of multiprocessing skips `atexit`, but waits for its threads.
    multiprocessing = sys.modules.get("multiprocessing")
    if multiprocessing and multiprocessing.parent_process() and _exit_watcher_pid != pid:
        _exit_watcher_pid = pid
        threading.Thread(target=_watch_exit, name="ottla-exit", daemon=False).start()


def _watch_exit() -> None:
    threading.main_thread().join()
    ended = threading.main_thread(), threading.current_thread()
    while others := [it for it in threading.enumerate() if not it.daemon and it not in ended]:
        others[0].join()
    _run_exit_hooks()


@atexit.register
def _run_exit_hooks() -> None:
    while exit_hooks:
        try:
            exit_hooks.pop()()
        except Exception:  # noqa: BLE001
            log.exception("cannot close a client at exit")


def _is_fork_unsafe() -> bool:
    version = tuple(map(int, grpc.__version__.split(".")[:2]))
    return bool(calls_in_flight) and version < FORK_SAFE_GRPC


def _before_fork() -> None:
    if _is_fork_unsafe():
        warnings.warn(FORK_ADVICE, RuntimeWarning, stacklevel=2)


def _after_fork() -> None:
    global _is_grpc_broken, pid
    pid = os.getpid()
    _is_grpc_broken |= _is_fork_unsafe()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_child=_after_fork)
