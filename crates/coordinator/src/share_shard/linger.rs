//! Settlements that wait for the next write, as with Kafka's `share.coordinator.append.linger.ms`.
//!
//! Where workers are idle, each finished job would take a sync on every replica, and new jobs would
//! wait behind those. Only workers that no job needs are kept waiting (`Group::can_spare`), and
//! they too are answered only once what they said is committed.

use crate::share_request::ShareAnswer;
use crate::share_writes::{Answers, Caller};
use ottla_proto::ApiError;
use std::time::Duration;
use tokio::time::Instant;

/// How long the first of them waits at most.
const LINGER: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct Linger {
    answers: Answers,
    until: Option<Instant>,
}

impl Linger {
    pub(super) fn add(&mut self, reply: Caller, answer: Result<ShareAnswer, ApiError>) {
        self.until.get_or_insert_with(|| Instant::now() + LINGER);
        self.answers.replies.push((reply, answer));
    }

    /// When they are written without anything else.
    pub(super) fn until(&self) -> Option<Instant> {
        self.until
    }

    pub(super) fn is_over(&self) -> bool {
        self.until.is_some_and(|until| until <= Instant::now())
    }

    /// They go with a turn that writes all changes.
    pub(super) fn end(&mut self, turn: &mut Answers) {
        self.until = None;
        turn.replies.append(&mut self.answers.replies);
    }
}
