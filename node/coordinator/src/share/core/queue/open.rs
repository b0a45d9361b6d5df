//! The state of a job that has been read and is not finished.

use crate::share::core::timing::Time;
use crate::share::core::{Death, KeyHash, Timing};

#[derive(Clone, Copy, Debug)]
pub(super) struct Open {
    pub(super) deliveries: u16,
    /// It may be what crashes its workers, and half of its deliveries are used.
    pub(super) is_suspect: bool,
    pub(super) key: Option<KeyHash>,
    pub(super) timing: Timing,
    pub(super) state: State,
}

const _: () = assert!(size_of::<Open>() <= 32, "docs/develop/queues.md states the memory of a job");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Ready,
    /// An earlier one with its key is open.
    Behind,
    /// Until this time.
    Leased(Time),
    Later(Time),
    /// With the number of its [`Death`].
    Dead(u8),
    /// Its dead letter was rejected, and is retried at this time.
    Unwritable(u8, Time),
}

impl State {
    pub(super) fn dead(death: Death) -> Self {
        Self::Dead(death as u8)
    }

    pub(super) fn death(self) -> Option<Death> {
        let (Self::Dead(death) | Self::Unwritable(death, _)) = self else { return None };
        i32::from(death).try_into().ok()
    }

    pub(super) fn is_waiting(self) -> bool {
        matches!(self, Self::Ready | Self::Behind)
    }

    pub(super) fn is_leased(self) -> bool {
        matches!(self, Self::Leased(_))
    }

    pub(super) fn is_dead(self) -> bool {
        matches!(self, Self::Dead(_) | Self::Unwritable(..))
    }

    pub(super) fn can_expire(self) -> bool {
        matches!(self, Self::Ready | Self::Behind | Self::Later(_))
    }
}
