//! Client quotas: bytes written, bytes read and requests, per second and node.
//!
//! They keep one application from slowing down the others. As in Kafka (KIP-13, KIP-124), they
//! apply per client id and broker, and are named `producer_byte_rate` and `consumer_byte_rate`.
//! They assume cooperative clients: without authentication a client can use any id. Hard limits are
//! in [`crate::connection`].
//!
//! - **One option, `client_quotas`**, per cluster or node, replaces Kafka's quota entities. Quotas
//!   are few, and options are already validated, displayed and applied at run time.
//! - **Token buckets are charged afterwards**, per client id and quota. A request's size is known
//!   only once it is served, and a batch larger than any burst must still pass.
//! - **Throttling is announced, then enforced.** Kafka delays responses or mutes the connection,
//!   which also stalls heartbeats. Here a request over the quota is served immediately with a
//!   `throttle_ms`. A client that ignores it gets `OVERLOADED` and a backoff once its debt exceeds
//!   a second; rejected requests are not counted. A `Consume` stream instead waits on the node
//!   before it reads, holding no memory. A `ProduceStream` is never paused: its queued messages
//!   would hold memory that the whole connection shares.
//! - **Kafka clients are delayed, never rejected**: their protocol has no error for a quota.
//! - **Only log reads and writes count.** Heartbeats, commits, offsets, metadata and administration
//!   do not, because a throttled member would be considered dead.
//! - **Requests per second** replace Kafka's `request_percentage`: thread time means little when
//!   requests are async tasks.
//!
//! Without quotas, a request costs one atomic load.

mod ledger;

pub use ledger::Figures;
pub use ottla_metadata::records::{ClientQuotas, Quota};

use ledger::{Ledger, Rejection};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, MAX_CLIENT_ID_BYTES};
use ottla_replication::Micros;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

/// Staggers the streams that wait for the same debt, so that each sees the previous one's charge.
/// Otherwise a consumer of 100 partitions would read 100 times its quota in a burst, then stall.
const STAGGER_STEP: Duration = Duration::from_millis(3);

/// The stagger wraps after this many steps. Their sum is below a bucket's burst, so it does not
/// lower the rate.
const STAGGER_STEPS: u32 = 32;

/// The active quotas of this node, and the debts of client ids.
pub struct Quotas {
    is_enabled: AtomicBool,
    ledger: Mutex<Ledger>,
    /// Wakes waiting streams when quotas change.
    changed: Notify,
    started: Instant,
    waits: AtomicU32,
}

impl Default for Quotas {
    fn default() -> Self {
        Self {
            is_enabled: AtomicBool::new(false),
            ledger: Mutex::default(),
            changed: Notify::new(),
            started: Instant::now(),
            waits: AtomicU32::new(0),
        }
    }
}

impl Quotas {
    /// Replaces the active quotas.
    pub fn set(&self, quotas: &ClientQuotas) {
        self.ledger.lock().set(quotas.clone(), self.now());
        self.is_enabled.store(!quotas.is_empty(), Relaxed);
        self.changed.notify_waiters();
    }

    /// The active quotas.
    pub(crate) fn in_force(&self) -> ClientQuotas {
        self.ledger.lock().quotas().clone()
    }

    /// The statistics of each quota.
    pub fn figures(&self) -> [(Quota, Figures); Quota::ALL.len()] {
        let ledger = self.ledger.lock();
        Quota::ALL.map(|quota| (quota, ledger.figures(quota)))
    }

    /// The account of a client id, or of its user if that has quotas.
    pub(crate) fn account(self: &Arc<Self>, id: &str, user: Option<Arc<str>>) -> QuotaAccount {
        QuotaAccount { quotas: Arc::clone(self), id: id.into(), user, is_admitted: false }
    }

    fn now(&self) -> Micros {
        Micros::try_from(self.started.elapsed().as_micros()).unwrap_or(Micros::MAX)
    }
}

/// The client id of a request, and its user.
#[derive(Clone)]
pub(crate) struct QuotaAccount {
    quotas: Arc<Quotas>,
    id: Arc<str>,
    /// The user's quota key.
    user: Option<Arc<str>>,
    /// Whether the request is already counted, and must not be rejected.
    is_admitted: bool,
}

/// The time until which a client should back off.
#[derive(Clone, Copy, Debug, Default)]
pub struct Throttle(Option<Instant>);

impl Throttle {
    /// The remaining time in milliseconds.
    pub fn ms(self) -> u32 {
        let left = self.0.map(|until| until.saturating_duration_since(Instant::now()));
        left.map_or(0, |left| u32::try_from(left.as_millis()).unwrap_or(u32::MAX))
    }
}

impl QuotaAccount {
    pub(crate) fn client_id(&self) -> &str {
        &self.id
    }

    /// Clients without a valid id share one account.
    fn id(&self) -> &str {
        let is_printable = |byte| matches!(byte, b' '..=b'~' | b'\t');
        let is_valid = self.id.len() <= MAX_CLIENT_ID_BYTES && self.id.bytes().all(is_printable);
        if is_valid { &self.id } else { "" }
    }

    /// Returns `None` if no quotas are set.
    fn with_ledger<T>(
        &self,
        with_ledger: impl FnOnce(&mut Ledger, &str, Micros) -> T,
    ) -> Option<T> {
        let quotas = &self.quotas;
        if !quotas.is_enabled.load(Relaxed) {
            return None;
        }
        let mut ledger = quotas.ledger.lock();
        let payer = ledger.quotas().payer(self.user.as_deref(), self.id());
        Some(with_ledger(&mut ledger, &payer, quotas.now()))
    }

    /// Counts a request whose bytes belong to the quota `bytes`. If the debt is too high, rejects
    /// the request without counting it.
    pub(crate) fn admit(&self, bytes: Quota) -> Result<(), ApiError> {
        if self.is_admitted {
            return Ok(());
        }
        let admitted = self.with_ledger(|ledger, id, now| ledger.admit(id, bytes, now));
        admitted.unwrap_or(Ok(())).map_err(|rejection| self.overloaded(rejection))
    }

    /// Counts bytes that were written or read.
    pub(crate) fn charge(&self, quota: Quota, bytes: usize) -> Throttle {
        let owed = self.with_ledger(|ledger, id, now| {
            ledger.take(id, quota, bytes, now);
            ledger.owed(id, quota, now)
        });
        let owed = owed.filter(|owed| *owed > 0).map(Duration::from_micros);
        Throttle(owed.and_then(|owed| Instant::now().checked_add(owed)))
    }

    /// Caps a read at one second of quota, so that the stream does not stall for long afterwards.
    pub(crate) fn limit_read(&self, bytes: usize) -> usize {
        let rate = self.with_ledger(|ledger, id, _| ledger.rate(id, Quota::ConsumerBytes));
        match rate {
            None | Some(0) => bytes,
            Some(rate) => bytes.min(usize::try_from(rate).unwrap_or(usize::MAX)),
        }
    }

    /// Waits until the read debt is repaid.
    pub(crate) async fn wait_to_read(&self) {
        self.wait_until_repaid(Quota::ConsumerBytes).await;
    }

    /// Counts a write request once `throttle` has passed or the quota is lifted. Returns the account
    /// for its batches, which [`Self::admit`] accepts whatever the debt.
    pub(crate) async fn admit_write_after(self, throttle: Throttle) -> Self {
        if let Some(until) = throttle.0 {
            let _ = timeout_at(until, self.wait_until_repaid(Quota::ProducerBytes)).await;
        }
        self.charge(Quota::Requests, 1);
        Self { is_admitted: true, ..self }
    }

    async fn wait_until_repaid(&self, quota: Quota) {
        loop {
            let changed = self.quotas.changed.notified();
            let owed = self.with_ledger(|ledger, id, now| ledger.owed(id, quota, now));
            let Some(owed) = owed.filter(|owed| *owed > 0) else { return };
            let step = STAGGER_STEP * (self.quotas.waits.fetch_add(1, Relaxed) % STAGGER_STEPS);
            tokio::select! {
                () = sleep(Duration::from_micros(owed) + step) => {}
                () = changed => {}
            }
        }
    }

    fn overloaded(&self, Rejection { quota, per_second, wait }: Rejection) -> ApiError {
        let id = self.with_ledger(|_, payer, _| payer.to_owned()).unwrap_or_default();
        let quota = quota.as_str();
        let message = format!(
            "client id {id:?} ignored throttling after exceeding its {quota} of {per_second} on \
             this node"
        );
        ApiError::new(ErrorReason::Overloaded, message)
            .with("quota", quota)
            .with(quota, per_second)
            .with_retry_after(Duration::from_micros(wait))
    }
}
