//! Counters and timers of client requests. The node exports them.

use ottla_commitlog::Histogram;
use ottla_proto::{ApiError, reason_name};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestKind {
    /// Writes of one batch.
    Produce,
    /// Single reads; a stream reads many times.
    Fetch,
    /// Coordinator requests of group members, consumers and transactional producers.
    Group,
    /// Lookups of leaders, offsets and producer ids.
    Metadata,
    /// Administrative requests.
    Admin,
}

impl RequestKind {
    pub const ALL: [Self; 5] =
        [Self::Produce, Self::Fetch, Self::Group, Self::Metadata, Self::Admin];

    pub fn name(self) -> &'static str {
        match self {
            Self::Produce => "produce",
            Self::Fetch => "fetch",
            Self::Group => "group",
            Self::Metadata => "metadata",
            Self::Admin => "admin",
        }
    }
}

#[derive(Default)]
pub struct RequestMetrics {
    /// Durations in microseconds, by kind.
    pub took: [Histogram; RequestKind::ALL.len()],
    pub produced_bytes: AtomicU64,
    pub fetched: AtomicU64,
    pub fetched_bytes: AtomicU64,
    pub fetched_records: AtomicU64,
    /// Failed requests; at most one entry for each kind and reason.
    pub failed: Mutex<BTreeMap<(RequestKind, &'static str), u64>>,
    /// Records that violate a schema, for each topic that validates.
    pub schema_violations: Mutex<BTreeMap<String, u64>>,
    pub produce_streams: Arc<AtomicI64>,
    pub consume_streams: Arc<AtomicI64>,
}

/// Counts as an open stream until dropped.
pub struct OpenStream(Arc<AtomicI64>);

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl RequestMetrics {
    /// Records the outcome and duration of a write.
    pub fn produced<T>(&self, took: Duration, outcome: &Result<T, ApiError>) {
        match outcome {
            Ok(_) => self.succeeded(RequestKind::Produce, took),
            Err(error) => self.failed(RequestKind::Produce, error),
        }
    }

    /// Records the duration of a successful request.
    pub fn succeeded(&self, kind: RequestKind, took: Duration) {
        self.took[kind as usize].add_duration(took);
    }

    /// Counts a read.
    pub fn fetched(&self, bytes: usize, records: u64) {
        self.fetched.fetch_add(1, Ordering::Relaxed);
        self.fetched_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.fetched_records.fetch_add(records, Ordering::Relaxed);
    }

    /// Counts a rejected or failed request.
    pub fn failed(&self, kind: RequestKind, error: &ApiError) {
        *self.failed.lock().entry((kind, reason_name(error.reason))).or_default() += 1;
    }

    /// Counts an open `ProduceStream`.
    pub fn open_produce_stream(&self) -> OpenStream {
        open(&self.produce_streams)
    }

    /// Counts an open `Consume` stream.
    pub fn open_consume_stream(&self) -> OpenStream {
        open(&self.consume_streams)
    }
}

fn open(streams: &Arc<AtomicI64>) -> OpenStream {
    streams.fetch_add(1, Ordering::Relaxed);
    OpenStream(Arc::clone(streams))
}
