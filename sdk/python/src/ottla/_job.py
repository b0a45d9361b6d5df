"""A leased record, and the outcomes of its handler."""

from typing import Any

from ._promise import Promise, log
from ._types import Record
from ._worker import Lease, WorkerCore
from .v1 import share_service_pb2 as wire


class Reject(Exception):
    """Raised by a handler to make its job a dead letter without retries."""


class Postpone(Exception):
    """Raised by a handler to delay its job without using up a delivery."""

    def __init__(self, seconds: float) -> None:
        super().__init__(seconds)
        self.seconds = seconds


class HandlerError(Exception):
    """A handler has exceeded its time limit, or failed in another process."""


class BaseJob(Record):
    """A leased record. `deliveries` includes this one."""

    def __init__(self, worker: WorkerCore, lease: Lease) -> None:
        super().__init__(lease.job.topic, lease.job.partition, lease.job.record)
        self.deliveries = lease.job.deliveries
        self._worker: WorkerCore | None = worker
        self._lease, self._is_settled = lease, False

    def __getstate__(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """A copy for another process has the record, but cannot settle the job."""
        detached = {"_worker": None, "_lease": Lease(wire.SharedJob(), 0, self.is_lost)}
        return vars(self) | detached, {it: getattr(self, it) for it in Record.__slots__}

    @property
    def is_lost(self) -> bool:
        """Whether the lease is known to have ended. A long handler can then give up."""
        return self._lease.is_lost

    def _settle(
        self, verdict: wire.Verdict, cause: str = "", delay: float | None = None
    ) -> Promise[None]:
        if not self._worker:
            raise RuntimeError(
                "a copy of a job cannot settle it: return, or raise Reject or Postpone"
            )
        settlement = self._lease.settlement(verdict, cause, delay)
        self._is_settled = True
        return self._worker.settle(settlement)

    def _time_out(self, time_limit: float | None) -> HandlerError:
        self._lease.is_lost = True
        return HandlerError(f"the handler exceeded its time limit of {time_limit} s")

    def _conclude(self, error: Exception | None) -> None:
        """Settles the job by the outcome of its handler, without waiting."""

        def report() -> None:
            if result.outcome:
                log.warning("%r may run again: %s", self, result.outcome)

        if error and not isinstance(error, Reject | Postpone):
            log.error("the handler of %r failed", self, exc_info=error)
        match error:
            case _ if self._is_settled:
                return
            case None:
                result = self._settle(wire.VERDICT_ACCEPT)
            case Reject():
                result = self._settle(wire.VERDICT_REJECT, str(error))
            case Postpone():
                result = self._settle(wire.VERDICT_RETURN, delay=error.seconds)
            case HandlerError():
                result = self._settle(wire.VERDICT_RELEASE, str(error))
            case _:
                result = self._settle(wire.VERDICT_RELEASE, f"{type(error).__name__}: {error}")
        result.on_done(report)
