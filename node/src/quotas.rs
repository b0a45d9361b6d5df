//! Quotas of client ids: bytes written, bytes read and requests, per second and node.
//!
//! They keep one program that writes or reads too much from slowing down the others. As in
//! Kafka (KIP-13, KIP-124), quotas are per client id and broker, and are named
//! `producer_byte_rate` and `consumer_byte_rate`. They are for well-behaved programs: without
//! authentication a client may take any name. Limits that hold whatever a client says are in
//! [`crate::limits`].
//!
//! - **One option, `client_quotas`**, for all nodes or for one, instead of Kafka's quota
//!   entities: quotas are few, and an option is already checked, shown and applied at run
//!   time.
//! - **A token bucket that is paid afterwards** for each client id and quota. The size of a
//!   request is known only once it is served, and a batch larger than any burst must get
//!   through.
//! - **Announced, then enforced.** Kafka delays responses or stops to read from the
//!   connection, and with it everything else on that connection, heartbeats included. Here a
//!   request above the quota is served at once, and its response says how long to wait
//!   (`throttle_ms`). A client that waits is never refused. Another one is, with `OVERLOADED`
//!   and the time to wait, once it owes more than a second. Such a request is not counted. A
//!   `Consume` stream waits on the node instead, before it reads, and holds no memory
//!   meanwhile. A `ProduceStream` is always read on: its waiting messages would hold memory
//!   that everything on the connection shares.
//! - **Kafka clients are delayed, never rejected**: their protocol has no error for a quota.
//! - **Only the log service counts.** Heartbeats, commits, offsets, metadata and
//!   administration do not: a slow member would be taken for dead.
//! - **Requests per second**, not Kafka's `request_percentage` of processor time: time on
//!   threads means little where requests are tasks that wait.
//!
//! Where no quota is set, a request costs one look at a flag.

mod ledger;

pub(crate) use ledger::Figures;

use ledger::{Ledger, Refusal};
use ottla_metadata::records::{ClientQuotas, Quota};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, CLIENT_ID_HEADER, MAX_CLIENT_ID_BYTES};
use ottla_replication::Micros;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

/// Streams that wait for the same debt look again one after the other, this far apart: then
/// the first has read, and owes for it. Otherwise a consumer of a hundred partitions would
/// read a hundred times its quota at once, and then nothing for as long.
const STEP: Duration = Duration::from_millis(3);

/// After this many steps the next stream begins at 0 again. All steps together are shorter
/// than what a bucket saves up, so they do not lower the rate.
const STEPS: u32 = 32;

/// The quotas in force on this node, and the debts of client ids.
pub(crate) struct Quotas {
    /// Whether there are any quotas.
    are_set: AtomicBool,
    ledger: Mutex<Ledger>,
    /// Wakes waiting streams when quotas change.
    changed: Notify,
    began: Instant,
    waits: AtomicU32,
}

impl Default for Quotas {
    fn default() -> Self {
        Self {
            are_set: AtomicBool::new(false),
            ledger: Mutex::default(),
            changed: Notify::new(),
            began: Instant::now(),
            waits: AtomicU32::new(0),
        }
    }
}

impl Quotas {
    /// Puts quotas in force.
    pub(crate) fn set(&self, quotas: &ClientQuotas) {
        self.ledger.lock().set(quotas.clone(), self.now());
        self.are_set.store(!quotas.is_empty(), Relaxed);
        self.changed.notify_waiters();
    }

    /// What [`Self::set`] has put in force.
    pub(crate) fn in_force(&self) -> ClientQuotas {
        self.ledger.lock().quotas().clone()
    }

    /// The figures of each quota.
    pub(crate) fn figures(&self) -> [(Quota, Figures); Quota::ALL.len()] {
        let ledger = self.ledger.lock();
        Quota::ALL.map(|quota| (quota, ledger.figures(quota)))
    }

    /// The client id in the headers of a request or stream. Requests without one share an
    /// account.
    pub(crate) fn account(self: &Arc<Self>, headers: &MetadataMap) -> Account {
        let id = headers.get(CLIENT_ID_HEADER).cloned();
        Account { quotas: Arc::clone(self), id, user: None, is_admitted: false }
    }

    /// The same for a client that says its id otherwise.
    pub(crate) fn account_named(self: &Arc<Self>, id: &str) -> Account {
        let id = AsciiMetadataValue::try_from(id).ok();
        Account { quotas: Arc::clone(self), id, user: None, is_admitted: false }
    }

    fn now(&self) -> Micros {
        Micros::try_from(self.began.elapsed().as_micros()).unwrap_or(Micros::MAX)
    }
}

/// The client id of a request, and its user.
#[derive(Clone)]
pub(crate) struct Account {
    quotas: Arc<Quotas>,
    id: Option<AsciiMetadataValue>,
    /// As quotas name it.
    user: Option<Arc<str>>,
    /// Its request is counted already, and must not be rejected.
    is_admitted: bool,
}

/// Until when a client is asked to wait.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Throttle(Option<Instant>);

impl Throttle {
    /// From now on, in milliseconds.
    pub(crate) fn ms(self) -> u32 {
        let left = self.0.map(|until| until.saturating_duration_since(Instant::now()));
        left.map_or(0, |left| u32::try_from(left.as_millis()).unwrap_or(u32::MAX))
    }
}

impl Account {
    /// The same for a user that has logged in.
    pub(crate) fn of_user(self, user: Option<Arc<str>>) -> Self {
        Self { user, ..self }
    }

    fn id(&self) -> &str {
        let id = self.id.as_ref().and_then(|id| id.to_str().ok());
        id.filter(|id| id.len() <= MAX_CLIENT_ID_BYTES).unwrap_or_default()
    }

    /// `None`: there are no quotas.
    fn look<T>(&self, look: impl FnOnce(&mut Ledger, &str, Micros) -> T) -> Option<T> {
        let quotas = &self.quotas;
        if !quotas.are_set.load(Relaxed) {
            return None;
        }
        let mut ledger = quotas.ledger.lock();
        let payer = ledger.quotas().payer(self.user.as_deref(), self.id());
        Some(look(&mut ledger, payer, quotas.now()))
    }

    /// Counts one more request to write or read, whose bytes count for the quota `bytes`. If
    /// the client id owes too much already, the request is refused and not counted.
    pub(crate) fn asks(&self, bytes: Quota) -> Result<(), ApiError> {
        if self.is_admitted {
            return Ok(());
        }
        let asked = self.look(|ledger, id, now| ledger.ask(id, bytes, now));
        asked.unwrap_or(Ok(())).map_err(|refusal| self.refused(refusal))
    }

    /// Counts bytes that were written or read.
    pub(crate) fn took(&self, quota: Quota, bytes: usize) -> Throttle {
        let owed = self.look(|ledger, id, now| {
            ledger.take(id, quota, bytes, now);
            ledger.owed(id, quota, now)
        });
        let owed = owed.filter(|owed| *owed > 0).map(Duration::from_micros);
        Throttle(owed.and_then(|owed| Instant::now().checked_add(owed)))
    }

    /// How many of `bytes` may be read at once: no more than the quota gives in a second, so
    /// that the stream is not silent for long afterwards.
    pub(crate) fn at_once(&self, bytes: usize) -> usize {
        let rate = self.look(|ledger, id, _| ledger.rate(id, Quota::ConsumerBytes));
        match rate {
            None | Some(0) => bytes,
            Some(rate) => bytes.min(usize::try_from(rate).unwrap_or(usize::MAX)),
        }
    }

    /// Waits until nothing is owed for reading.
    pub(crate) async fn may_read(&self) {
        self.paid_off(Quota::ConsumerBytes).await;
    }

    /// Counts a write request once `throttle` has passed or the quota is lifted. Returns the account
    /// for its batches, which [`Self::asks`] accepts whatever the debt.
    pub(crate) async fn admit_write_after(self, throttle: Throttle) -> Self {
        if let Some(until) = throttle.0 {
            let _ = timeout_at(until, self.paid_off(Quota::ProducerBytes)).await;
        }
        self.took(Quota::Requests, 1);
        Self { is_admitted: true, ..self }
    }

    async fn paid_off(&self, quota: Quota) {
        loop {
            let changed = self.quotas.changed.notified();
            let owed = self.look(|ledger, id, now| ledger.owed(id, quota, now));
            let Some(owed) = owed.filter(|owed| *owed > 0) else { return };
            let step = STEP * (self.quotas.waits.fetch_add(1, Relaxed) % STEPS);
            tokio::select! {
                () = sleep(Duration::from_micros(owed) + step) => {}
                () = changed => {}
            }
        }
    }

    fn refused(&self, Refusal { quota, per_second, wait }: Refusal) -> ApiError {
        let id = self.look(|_, payer, _| payer.to_owned()).unwrap_or_default();
        let quota = quota.as_str();
        let message = format!(
            "client id {id:?} did not wait when it was above its {quota} of {per_second} on this node"
        );
        ApiError::new(ErrorReason::Overloaded, message)
            .with("quota", quota)
            .with(quota, per_second)
            .with_retry_after(Duration::from_micros(wait))
    }
}
