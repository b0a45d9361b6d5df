//! The production fence, and weaker rules that the model must refute.

use super::clients::Request;
use crate::fence::{Fence, Guard, Stale, Subject};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

#[derive(Clone, Copy, Debug)]
pub(super) struct Rule {
    /// The requests that are checked.
    pub(super) covers: fn(Request) -> bool,
    pub(super) proof: Proof,
    /// Whether a stale connection is closed, instead of getting a retriable error.
    pub(super) closes: bool,
    pub(super) fences_at_abort: bool,
    pub(super) fences_at_failover: bool,
}

/// What shows that a client on an old connection is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Proof {
    /// The production [`Fence`].
    NewConnection,
    /// Two requests in a row on the same connection.
    ConsecutiveRequests,
    /// As above, but a takeover's two requests need not be consecutive.
    RepeatedTakeover,
}

impl Rule {
    pub(super) const PRODUCTION: Self = Self {
        covers: |_| true,
        proof: Proof::NewConnection,
        closes: true,
        fences_at_abort: true,
        fences_at_failover: true,
    };

    /// Rejects only the first request on an old connection, as release 0.5.0 did.
    pub(super) const REJECT_ONCE: Self = Self {
        covers: |request| !matches!(request, Request::OffsetCommit { .. }),
        proof: Proof::RepeatedTakeover,
        closes: false,
        fences_at_abort: false,
        fences_at_failover: true,
    };
}

/// One coordinator's state under any rule.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub(super) struct Gate {
    pub(super) fence: Fence,
    since: Option<Instant>,
    /// The newest and the last used connection of each subject.
    connections: BTreeMap<Subject, (Instant, Instant)>,
    rejected_takeovers: BTreeSet<Instant>,
}

impl Gate {
    pub(super) fn new(since: Option<Instant>, random: u64) -> Self {
        let (connections, rejected_takeovers) = Default::default();
        Self { fence: Fence::new(since, random), since, connections, rejected_takeovers }
    }

    /// Checks a request. It is recorded only if it is going to succeed.
    pub(super) fn admit(
        &mut self,
        rule: Rule,
        (request, succeeds): (Request, bool),
        guard: Guard,
        now: Instant,
    ) -> Result<(), Stale> {
        let subject = subject(request);
        match guard {
            _ if !(rule.covers)(request) => Ok(()),
            Guard::Connection(_) if rule.proof != Proof::NewConnection && !succeeds => Ok(()),
            Guard::Connection(connection) if rule.proof != Proof::NewConnection => {
                let is_takeover = matches!(request, Request::Init | Request::Join);
                let remembers = is_takeover && rule.proof == Proof::RepeatedTakeover;
                self.reject_once(subject, connection, remembers)
            }
            _ if succeeds => self.fence.admit(&[subject], guard, now),
            _ => self.fence.check(&[subject], guard),
        }
    }

    fn reject_once(
        &mut self,
        subject: Subject,
        connection: Instant,
        remembers: bool,
    ) -> Result<(), Stale> {
        let known = self.connections.get(&subject).copied();
        let newest = known.map(|(newest, _)| newest).max(self.since);
        let is_current = Some(connection) > newest || known.is_some_and(|it| it.1 == connection);
        if remembers {
            if !is_current && self.rejected_takeovers.insert(connection) {
                return Err(Stale::Connection);
            }
            self.rejected_takeovers.clear();
        }
        let newest = newest.map_or(connection, |newest| newest.max(connection));
        self.connections.insert(subject, (newest, connection));
        (is_current || remembers).then_some(()).ok_or(Stale::Connection)
    }
}

pub(super) fn subject(request: Request) -> Subject {
    Subject::of(match request {
        Request::Init | Request::Add { .. } | Request::End { .. } => "transactional id",
        Request::TxnOffsetCommit { .. } => "producer's offsets",
        Request::OffsetCommit { .. } => "member's offsets",
        Request::Join => "instance",
    })
}
