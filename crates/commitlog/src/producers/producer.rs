//! The state of one producer in one log.

use super::Step;
use super::window::{Sequenced, Window, advance};
use ottla_proto::Offset;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Producer {
    pub(super) epoch: i16,
    /// Its last batches in that epoch.
    pub(super) window: Window,
    /// Coordinator epoch of the newest marker; -1 before the first.
    pub(super) coordinator_epoch: i32,
    /// First offset of the open transaction.
    pub(super) open_since: Option<Offset>,
    /// Timestamp of the newest batch or marker, ms (KAFKA-9144).
    pub(super) last_timestamp: i64,
    /// When expiry was first checked after the newest batch or marker, ms. Records may be older
    /// than the moment in which they are written.
    pub(super) silent_since: Unsaved<i64>,
    /// Offset of the newest marker that came while the log was open.
    pub(super) last_marker: Unsaved<Offset>,
}

/// What is not part of snapshots, and no difference between two states.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unsaved<T>(pub(super) Option<T>);

impl<T> Default for Unsaved<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> PartialEq for Unsaved<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Unsaved<T> {}

impl Producer {
    pub(super) fn new(epoch: i16) -> Self {
        Self {
            epoch,
            window: Window::default(),
            coordinator_epoch: -1,
            open_since: None,
            last_timestamp: -1,
            silent_since: Unsaved::default(),
            last_marker: Unsaved::default(),
        }
    }

    pub(super) fn open_since(&self) -> Option<Offset> {
        self.open_since
    }

    pub(super) fn is_idle(&self) -> bool {
        self.open_since.is_none()
    }

    /// Whether it has been silent since `oldest` and may be forgotten.
    pub(super) fn is_expired(&self, oldest: i64) -> bool {
        let silent = self.silent_since.0.is_some_and(|since| since <= oldest);
        silent && self.is_idle() && self.last_timestamp <= oldest
    }

    /// Last offset of its newest batch of records.
    pub(super) fn last_offset(&self) -> Option<Offset> {
        self.window.last().map(|batch| batch.last_offset)
    }

    /// The only valid sequence for a new batch in this epoch.
    pub(super) fn next_sequence(&self) -> i32 {
        self.window.last().map_or(0, |batch| advance(batch.last_sequence, 1))
    }

    pub(super) fn apply(&mut self, step: &Step) {
        let restarts = matches!(step.sequences, Some((0, _))) && self.next_sequence() != 0;
        if self.epoch != step.epoch || restarts {
            self.epoch = step.epoch;
            self.window = Window::default();
        }
        self.last_timestamp = step.timestamp;
        self.silent_since = Unsaved::default();
        if let Some(marker) = step.marker {
            self.coordinator_epoch = self.coordinator_epoch.max(marker.coordinator_epoch);
            self.open_since = None;
            self.last_marker = Unsaved(Some(step.first));
        }
        if let Some((first_sequence, last_sequence)) = step.sequences {
            self.window.push(Sequenced {
                first_sequence,
                last_sequence,
                first_offset: step.first,
                last_offset: step.last,
                timestamp: step.timestamp,
            });
        }
        if step.transactional && step.marker.is_none() && step.sequences.is_some() {
            self.open_since = self.open_since.or(Some(step.first));
        }
    }
}
