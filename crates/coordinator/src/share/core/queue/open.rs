//! The state of a job that has been read and is not finished.

use super::Leased;
use crate::share::core::kept::KeptState;
use crate::share::core::{Death, KeyHash, LeaseId, Millis, Worker};

#[derive(Clone, Copy, Debug)]
pub(super) struct Open {
    pub(super) deliveries: u16,
    /// It may be what crashes its workers, and half of its deliveries are used.
    pub(super) is_suspect: bool,
    /// Of its latest lease.
    pub(super) lease_id: LeaseId,
    pub(super) key: Option<KeyHash>,
    pub(super) rank: Millis,
    /// Not stored: 0 after a reload, which makes the job older than those that are read later.
    pub(super) since: Millis,
    /// 0: never.
    pub(super) expires: Millis,
    pub(super) state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Ready,
    /// An earlier one with its key is open.
    Behind,
    Leased(Worker, Millis),
    Later(Millis),
    Dead(Death),
    /// Its dead letter was rejected, and is retried at this time.
    Unwritable(Death, Millis),
}

impl Open {
    /// The worker that has this lease, if it is the current one.
    pub(super) fn owner_of(&self, lease: Leased) -> Option<Worker> {
        let State::Leased(owner, _) = self.state else { return None };
        let is_same = self.deliveries == lease.deliveries && [0, self.lease_id].contains(&lease.id);
        is_same.then_some(owner)
    }
}

impl State {
    pub(super) fn kept(self, lease_id: LeaseId) -> KeptState {
        match self {
            Self::Ready | Self::Behind => KeptState::Waiting,
            Self::Leased(..) => KeptState::Leased(lease_id),
            Self::Later(due) => KeptState::Later(due),
            Self::Dead(death) | Self::Unwritable(death, _) => KeptState::Dead(death),
        }
    }

    pub(super) fn is_waiting(self) -> bool {
        matches!(self, Self::Ready | Self::Behind)
    }

    pub(super) fn is_dead(self) -> bool {
        matches!(self, Self::Dead(_) | Self::Unwritable(..))
    }

    pub(super) fn can_expire(self) -> bool {
        matches!(self, Self::Ready | Self::Behind | Self::Later(_))
    }
}
