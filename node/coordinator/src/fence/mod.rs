//! Rejects a request that arrives after a later request about the same subject.
//!
//! A client that times out retries, or gives up, but the network may still deliver the first
//! attempt. Epochs do not reveal this: a starting producer has none, and one epoch covers many
//! offset commits or even many transactions. So a request must prove that it is newer than the last
//! change of its [`Subject`]:
//!
//! - A Kafka client replaces its connection after a timeout. A request must arrive on the
//!   connection that took over the subject last, or on one that was accepted after that. Otherwise
//!   the node closes the connection, which also drops the requests behind it. A live client
//!   reconnects.
//! - A gRPC request carries a token that this coordinator issued after the last change. Otherwise
//!   it fails with the current token. A live client retries with that.
//!
//! Nothing is stored: to a new coordinator, every subject changed when it started.
//! `docs/internals/late-requests.md` lists the subject of each request.

#[cfg(test)]
mod tests;

use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use tokio::time::Instant;

/// Beyond this many subjects all are forgotten, which costs each client one retry.
const MAX_SUBJECTS: usize = 100_000;

/// The metadata key that marks the error of a stale connection.
const STALE_CONNECTION: &str = "stale_connection";

/// What shows that a request is not late.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Guard {
    /// The time at which this node accepted a Kafka client's connection.
    Connection(Instant),
    /// A gRPC client's fencing token.
    Token(u64),
    /// The request is always admitted, but still fences earlier ones.
    None,
}

impl Guard {
    /// Returns the guard of a request with an optional fencing token.
    #[must_use]
    pub fn from_token(token: Option<u64>) -> Self {
        token.map_or(Self::None, Self::Token)
    }

    /// Returns the fencing token, which is the only guard that other nodes can check.
    #[must_use]
    pub fn token(self) -> Option<u64> {
        if let Self::Token(token) = self { Some(token) } else { None }
    }
}

/// The state that a request changes, as a hash. A collision costs at most a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Subject(u64);

impl Subject {
    pub(crate) fn of(key: impl Hash) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(key))
    }
}

/// The request may be late, and was not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stale {
    Connection,
    Token { current: u64 },
}

impl From<Stale> for ApiError {
    fn from(stale: Stale) -> Self {
        match stale {
            Stale::Connection => {
                let message = "the client may have abandoned this connection";
                Self::new(ErrorReason::CoordinatorNotAvailable, message)
                    .with(STALE_CONNECTION, true)
            }
            Stale::Token { current } => Self::fenced(current),
        }
    }
}

/// Returns whether a request failed because of its connection, which the caller must then close.
#[must_use]
pub fn is_stale_connection(error: &ApiError) -> bool {
    error.metadata.contains_key(STALE_CONNECTION)
}

/// The last change of a subject. Further requests on the same connection do not count as changes,
/// or a busy client would lock out its successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Change {
    /// `None` if no coordinator has ever served the subject.
    at: Option<Instant>,
    connection: Option<Instant>,
    /// The first token that was issued afterwards.
    token: u64,
}

/// The last changes at one coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Fence {
    changes: BTreeMap<Subject, Change>,
    /// Applies to the subjects that are not in `changes`.
    baseline: Change,
    token: u64,
}

impl Fence {
    /// Creates the fence of a coordinator. Its predecessors, if any, had stopped at `since`.
    /// `random` keeps its tokens apart from theirs.
    pub(crate) fn new(since: Option<Instant>, random: u64) -> Self {
        let token = random / 2 + 1;
        let baseline = Change { at: since, connection: None, token };
        Self { changes: BTreeMap::new(), baseline, token }
    }

    /// Returns a token that is valid for each subject until its next change.
    pub(crate) fn token(&self) -> u64 {
        self.token
    }

    /// Checks that a request is newer than the last change of each of its subjects.
    pub(crate) fn check(&self, subjects: &[Subject], guard: Guard) -> Result<(), Stale> {
        let mut changes = subjects.iter().map(|it| self.changes.get(it).unwrap_or(&self.baseline));
        match guard {
            Guard::Connection(accepted) => {
                let is_current =
                    |last: &Change| last.connection == Some(accepted) || Some(accepted) > last.at;
                changes.all(is_current).then_some(()).ok_or(Stale::Connection)
            }
            Guard::Token(token) => {
                let is_current = |last: &Change| (last.token..=self.token).contains(&token);
                changes.all(is_current).then_some(()).ok_or(Stale::Token { current: self.token })
            }
            Guard::None => Ok(()),
        }
    }

    /// Records a request, which fences the earlier ones about its subjects.
    pub(crate) fn record(&mut self, subjects: &[Subject], guard: Guard, now: Instant) {
        let connection = if let Guard::Connection(it) = guard { Some(it) } else { None };
        let change = Change { at: Some(now), connection, token: self.token + 1 };
        if self.changes.len() > MAX_SUBJECTS {
            self.changes.clear();
            (self.baseline, self.token) = (Change { connection: None, ..change }, change.token);
        }
        for subject in subjects {
            let last = self.changes.get(subject).and_then(|last| last.connection);
            if connection.is_none() || connection != last {
                self.changes.insert(*subject, change);
                self.token = change.token;
            }
        }
    }

    /// Checks a request and records it.
    pub(crate) fn admit(
        &mut self,
        subjects: &[Subject],
        guard: Guard,
        now: Instant,
    ) -> Result<(), Stale> {
        self.check(subjects, guard)?;
        self.record(subjects, guard, now);
        Ok(())
    }
}
