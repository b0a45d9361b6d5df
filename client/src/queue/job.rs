//! A job, and what its worker says of it.

use super::settlement::{Ask, Asks, Key};
use crate::{ClientError, Record, TopicPartition};
use ottla_proto::v1::Verdict;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::oneshot;

/// A record leased exclusively to this worker.
///
/// Acknowledge it with [`accept`](Self::accept), `fail`, `release` or `reject`. If the job and all
/// its clones are dropped first, it is released for redelivery.
#[derive(Clone, Debug)]
pub struct Job {
    /// The partition the record was read from.
    pub partition: TopicPartition,
    /// The delivery count, including this delivery.
    pub deliveries: u32,
    /// The record with its offset.
    pub record: Record,
    lease: Arc<Lease>,
}

impl Deref for Job {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.record
    }
}

impl Job {
    pub(super) fn new(key: Key, record: Record, asks: Asks) -> Self {
        let partition = TopicPartition::new(&*key.topic, key.partition);
        let deliveries = key.deliveries;
        let lease =
            Arc::new(Lease { key, asks, is_settled: false.into(), is_started: false.into() });
        Self { partition, deliveries, record, lease }
    }

    pub(super) fn lease(&self) -> Arc<Lease> {
        Arc::clone(&self.lease)
    }

    pub(super) fn mark_started(&self) {
        self.lease.is_started.store(true, Relaxed);
    }

    /// Marks the job as done, and waits until the acknowledgement is durable.
    ///
    /// # Errors
    ///
    /// Fails with `JOB_NOT_LEASED` if the lease has expired, in which case the job is redelivered,
    /// or if the job was already acknowledged. An [indefinite](ClientError::is_indefinite) error
    /// means that a node failed before responding: the job is either done or will be redelivered.
    pub async fn accept(&self) -> Result<(), ClientError> {
        self.lease.accept().within().await
    }

    /// Marks the job as failed. It is retried after a backoff that grows with each delivery. If it
    /// becomes a dead letter, `cause` is recorded with it.
    ///
    /// # Errors
    ///
    /// Fails like [`accept`](Self::accept).
    pub async fn fail(&self, cause: &str) -> Result<(), ClientError> {
        self.lease.fail(cause).within().await
    }

    /// Releases the job for redelivery after the given delay.
    ///
    /// # Errors
    ///
    /// Fails like [`accept`](Self::accept).
    pub async fn release(&self, after: Duration) -> Result<(), ClientError> {
        let pause_ms = u64::try_from(after.as_millis()).unwrap_or(u64::MAX);
        self.lease.settle(Verdict::Release, Some(pause_ms), "").within().await
    }

    /// Returns the job for redelivery after the given delay, without counting this delivery. Use it
    /// for rate limits and other reasons that are not the job's fault.
    ///
    /// # Errors
    ///
    /// Fails like [`accept`](Self::accept).
    pub async fn postpone(&self, delay: Duration) -> Result<(), ClientError> {
        let pause_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        self.lease.settle(Verdict::Return, Some(pause_ms), "").within().await
    }

    /// Rejects the job permanently. It becomes a dead letter with the given cause.
    ///
    /// # Errors
    ///
    /// Fails like [`accept`](Self::accept).
    pub async fn reject(&self, cause: &str) -> Result<(), ClientError> {
        self.lease.settle(Verdict::Reject, None, cause).within().await
    }
}

#[derive(Debug)]
pub(super) struct Lease {
    key: Key,
    asks: Asks,
    is_settled: AtomicBool,
    /// Whether the application has received the job.
    is_started: AtomicBool,
}

/// What the coordinator says. Dropped, it is not waited for.
pub(super) struct Told(oneshot::Receiver<Result<(), ClientError>>);

impl Told {
    async fn within(self) -> Result<(), ClientError> {
        self.0.await.unwrap_or_else(|_| Err(not_leased()))
    }
}

fn not_leased() -> ClientError {
    let message = "the job is already settled, or its worker has stopped";
    ottla_proto::ApiError::new(ottla_proto::v1::ErrorReason::JobNotLeased, message).into()
}

impl Lease {
    pub(super) fn accept(&self) -> Told {
        self.settle(Verdict::Accept, None, "")
    }

    pub(super) fn fail(&self, cause: &str) -> Told {
        self.settle(Verdict::Release, None, cause)
    }

    fn settle(&self, verdict: Verdict, pause_ms: Option<u64>, cause: &str) -> Told {
        let (reply, told) = oneshot::channel();
        if !self.is_settled.swap(true, Relaxed) {
            let (key, cause) = (self.key.clone(), cause.to_owned());
            // Fails when the worker has stopped.
            let _ = self.asks.send(Ask { key, verdict, pause_ms, cause, reply });
        }
        Told(told)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let verdict = if *self.is_started.get_mut() { Verdict::Release } else { Verdict::Return };
        drop(self.settle(verdict, Some(0), ""));
    }
}
