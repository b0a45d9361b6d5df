//! Acknowledgements that wait for the next write, like Kafka's `share.coordinator.append.linger.ms`.
//!
//! With idle workers, every finished job would cost a sync on every replica, and new jobs would
//! queue behind those syncs. Only workers that no job needs are delayed (`Group::can_spare`), and
//! they still get their response only after the commit.

use crate::runtime::{Response, WriteBatch};
use std::time::Duration;
use tokio::time::Instant;

/// The longest delay of an acknowledgement.
const LINGER: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct Linger {
    responses: Vec<Response>,
    until: Option<Instant>,
}

impl Linger {
    pub(super) fn add(&mut self, response: Response) {
        self.until.get_or_insert_with(|| Instant::now() + LINGER);
        self.responses.push(response);
    }

    /// Returns when they are written even if nothing else is.
    pub(super) fn until(&self) -> Option<Instant> {
        self.until
    }

    pub(super) fn is_over(&self) -> bool {
        self.until.is_some_and(|until| until <= Instant::now())
    }

    /// Moves the responses to a batch that writes all changes.
    pub(super) fn flush(&mut self, batch: &mut WriteBatch) {
        self.until = None;
        batch.responses.append(&mut self.responses);
    }
}
