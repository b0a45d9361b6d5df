"""The state of a group member (KIP-848), without I/O. sdk/conformance has its scenarios.

A member owns a partition from its assignment until it is released, whatever the coordinator says
meanwhile, so that no other member gets it too early. Times are milliseconds.
"""

from collections.abc import Set as AbstractSet
from typing import Generic, Literal, NamedTuple, TypeVar

P = TypeVar("P")

# A crashed member keeps its instance id for a session, which restarts with each coordinator.
INSTANCE_ID_TIMEOUT = 30_000

Rejection = Literal["fenced", "instance_in_use", "fatal"]
Phase = Literal["joining", "member", "fenced", "leaving", "idle", "ended"]


class Heartbeat(NamedTuple, Generic[P]):
    epoch: int
    is_leaving: bool
    # None if the coordinator knows them.
    owned: AbstractSet[P] | None
    has_subscription: bool


class Membership(Generic[P]):
    """After each event, the caller applies `changes`, and sends what `poll` returns.

    It answers `stop` (after a commit) and `lose` (without one) with `on_released`.
    """

    def __init__(self) -> None:
        self.phase: Phase = "joining"
        self.epoch = 0
        # Records may be delivered until this time.
        self.lease = 0.0
        self.changes: list[tuple[Literal["start", "stop", "lose"], set[P]]] = []
        self.is_rejected = False
        self._after_leaving: Phase = "ended"
        self._assigned: set[P] = set()
        self._reading: set[P] = set()
        self._releasing: set[P] = set()
        self._must_send_owned = self._must_send_subscription = True
        self._may_be_known = self._is_urgent = False
        self._in_flight: tuple[float, Heartbeat[P]] | None = None
        self._due = 0.0
        self._instance_in_use_since: float | None = None

    @property
    def deadline(self) -> float | None:
        can_leave = self.phase == "leaving" and self._may_be_known and not self._releasing
        is_active = can_leave or self.phase in ("joining", "member")
        return self._due if is_active and not self._in_flight else None

    def poll(self, now: float) -> Heartbeat[P] | None:
        if self.deadline is None or self.deadline > now:
            return None
        owned = self._reading | self._releasing if self._must_send_owned or not self.epoch else None
        heartbeat = Heartbeat(
            self.epoch,
            self.phase == "leaving",
            owned,
            self._must_send_subscription or not self.epoch,
        )
        self._must_send_owned = self._must_send_subscription = self._is_urgent = False
        self._in_flight, self._may_be_known = (now, heartbeat), True
        return heartbeat

    def on_response(
        self, now: float, epoch: int, interval: int, session: int, assigned: set[P] | None
    ) -> None:
        assert self._in_flight
        (sent_at, sent), self._in_flight = self._in_flight, None
        if sent.is_leaving:
            return self._left(now)
        # The coordinator counts the session from a later time than this.
        self.epoch, self.lease = epoch, sent_at + session
        if self.phase != "leaving":
            self.phase, self._instance_in_use_since = "member", None
            self._due = now if self._is_urgent else sent_at + interval
            if assigned is not None:
                self._assigned = assigned
                self._reconcile()

    def on_no_response(self, now: float, backoff: float) -> None:
        self._in_flight, self._due = None, now + backoff
        self._must_send_owned = self._must_send_subscription = True

    def on_rejected(self, now: float, rejection: Rejection, backoff: float) -> None:
        self._in_flight, self._due = None, now + backoff
        if self.phase == "leaving" or rejection == "fenced":
            self._may_be_known, self.epoch = False, 0
            self._lose_all()
            if self.phase != "leaving":
                self.phase = "fenced" if self._releasing else "joining"
            elif self._after_leaving == "ended" or not self._releasing:
                self._left(now)
            return
        if self._instance_in_use_since is None:
            self._instance_in_use_since = now
        if rejection == "fatal" or now - self._instance_in_use_since >= INSTANCE_ID_TIMEOUT:
            self._lose_all()
            self.phase, self.is_rejected = "ended", True

    def on_released(self, now: float, partitions: set[P]) -> None:
        if self._releasing.isdisjoint(partitions):
            return
        self._releasing -= partitions
        if self.phase == "member":
            self._due, self._is_urgent, self._must_send_owned = now, True, True
            self._reconcile()
        elif self.phase == "fenced" and not self._releasing:
            self.phase = "joining"
        elif self.phase == "leaving" and not self._may_be_known and not self._releasing:
            self._left(now)

    def on_subscribe(self, now: float) -> None:
        self._due, self._is_urgent, self._must_send_subscription = now, True, True

    def on_leave(self, now: float, then: Literal["ended", "idle"] = "ended") -> None:
        """An application that has stopped polling leaves to `idle`, and commits nothing."""
        if self.phase in ("member", "leaving") or self.phase == "joining" and self._may_be_known:
            self.phase, self._after_leaving, self._due, self._assigned = "leaving", then, now, set()
            if then == "idle":
                self._lose_all()
            self._reconcile()
        elif then == "ended" or self.phase == "joining":
            self.phase = then

    def on_present(self, now: float) -> None:
        if self.phase == "idle":
            self.phase, self._due = "joining", now
        elif self._after_leaving == "idle":
            self._after_leaving = "joining"

    def _reconcile(self) -> None:
        if revoked := self._reading - self._assigned:
            self._reading -= revoked
            self._releasing |= revoked
            self.changes.append(("stop", revoked))
        if added := self._assigned - self._reading - self._releasing:
            self._reading |= added
            self._must_send_owned = True
            self.changes.append(("start", added))

    def _lose_all(self) -> None:
        self._releasing |= self._reading
        self.lease, self._assigned, self._reading = 0, set(), set()
        if self._releasing:
            self.changes.append(("lose", set(self._releasing)))

    def _left(self, now: float) -> None:
        self.phase, self.epoch, self._due, self._may_be_known = self._after_leaving, 0, now, False
