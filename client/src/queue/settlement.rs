//! The messages with which a job settles its lease.

use crate::ClientError;
use ottla_proto::v1::{self, Verdict};
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// Identifies a lease.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) topic: Arc<str>,
    pub(super) partition: u32,
    pub(super) offset: u64,
    pub(super) deliveries: u32,
    pub(super) lease_id: u32,
}

/// A worker's verdict on a job.
#[derive(Debug)]
pub(super) struct Ask {
    pub(super) key: Key,
    pub(super) verdict: Verdict,
    pub(super) pause_ms: Option<u64>,
    pub(super) cause: String,
    pub(super) reply: oneshot::Sender<Result<(), ClientError>>,
}

/// Bounded by the jobs that a worker has: each is settled once.
pub(super) type Asks = mpsc::UnboundedSender<Ask>;

impl Key {
    pub(super) fn settlement(&self, correlation_id: u64, verdict: Verdict) -> v1::Settlement {
        v1::Settlement {
            correlation_id,
            topic: self.topic.to_string(),
            partition: self.partition,
            offset: self.offset,
            deliveries: self.deliveries,
            lease_id: self.lease_id,
            verdict: verdict.into(),
            ..Default::default()
        }
    }
}
