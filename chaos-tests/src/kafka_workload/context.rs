//! State that all clients of the workload share.

use super::PROCESSORS;
use super::ledger::Ledger;
use crate::history::{Ordered, Recorder, Run};
use ottla_host::Network;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Where the workload runs.
pub(crate) struct Environment {
    pub(crate) network: Arc<dyn Network>,
    /// `HOST:PORT` of the nodes' Kafka ports.
    pub(crate) bootstrap: Vec<String>,
    /// The user and password for SASL PLAIN.
    pub(crate) login: Option<(&'static str, &'static str)>,
    /// Whether a node's wall clock may jump, which can expire a transaction at any age.
    pub(crate) clock_jumps: bool,
    /// Whether a connection that timed out stays open for the node, as when a proxy or a lost
    /// packet delays the close.
    pub(crate) delays_close: bool,
    /// Whether some requests to coordinators arrive only after their client has moved on.
    pub(crate) holds_requests: bool,
    /// Receives a line for each error, assignment and transaction.
    pub(crate) log: Box<dyn Fn(&str) + Send + Sync>,
}

/// A point in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// One partition has its records, the other does not.
    HalfWritten,
    /// Records and offsets are written. EndTxn is next.
    OffsetsSent,
    /// EndTxn has succeeded. The markers may still be in flight.
    Ended,
}

/// How far a processor is, and which coordinators it uses.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    pub(super) counts: [u64; 3],
    pub(crate) transaction_coordinator: Option<u64>,
    pub(crate) group_coordinator: Option<u64>,
}

impl Progress {
    /// How many transactions have reached a phase.
    pub(crate) fn count(&self, phase: Phase) -> u64 {
        self.counts[phase as usize]
    }
}

pub(super) struct Context {
    pub(super) environment: Environment,
    pub(super) recorder: Recorder,
    pub(super) ledger: Mutex<Ledger>,
    pub(super) progress: watch::Sender<[Progress; PROCESSORS]>,
    /// Cancelled after the last fault.
    pub(super) healed: CancellationToken,
    /// Cancelled once all input is processed.
    pub(super) stop: CancellationToken,
    started: Instant,
}

impl Context {
    pub(super) fn new(environment: Environment) -> Self {
        let (name, ordered_sends) = ("Kafka clients".to_owned(), Ordered::All(true));
        Self {
            environment,
            recorder: Recorder::new(Run { name, all_kept: true, ordered_sends, ..Run::default() }),
            ledger: Mutex::default(),
            progress: watch::Sender::default(),
            healed: CancellationToken::new(),
            stop: CancellationToken::new(),
            started: Instant::now(),
        }
    }

    /// Whether requests are being held, which ends with the other faults.
    pub(super) fn holds_requests(&self) -> bool {
        self.environment.holds_requests && !self.healed.is_cancelled()
    }

    /// Time since the workload started.
    pub(super) fn now(&self) -> Duration {
        self.started.elapsed()
    }
}
