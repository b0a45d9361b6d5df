//! The state machine for the transactions of one partition.
//!
//! A request that arrives before the previous transaction of its id is complete is deferred until
//! then, usually a few milliseconds for the markers. The end of a transaction is also deferred
//! while a backup has paused commits.

use super::core::{
    Initialized, Prepared, Producer, Record, State, Transaction, TransactionError,
    TransactionOptions, TransactionalId, Transactions,
};
use super::markers::{MarkerTasks, MarkerWriter};
use super::open::{Open, ShardOpen};
use super::requests::{Abort, AddPartitions, Added, Describe, EndRequest, Guarded, InitRequest};
use crate::fence::{Fence, Subject};
use crate::records::UnreadableRecord;
use crate::runtime::{Envelope, LeaderLog, Mailbox, Reload, Reply, Shard, WriteBatch};
use futures::FutureExt as _;
use futures::future::OptionFuture;
use ottla_host::ClusterClock;
use ottla_metadata::image::{Image, Losses};
use ottla_proto::v1::CommitProgress;
use ottla_proto::{LeaderEpoch, Offset, TRANSACTIONS_TOPIC};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep_until};

/// Most transactions and ids that expire in one batch.
const EXPIRED_PER_BATCH: usize = 512;

/// How often transactions are checked for timeouts.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

type Result<T, E = TransactionError> = std::result::Result<T, E>;

#[derive(Clone)]
pub(super) struct Context {
    pub(super) images: watch::Receiver<Arc<Image>>,
    pub(super) clock: ottla_host::ClusterClock,
    pub(super) options: TransactionOptions,
    pub(super) markers: Arc<dyn MarkerWriter>,
    pub(super) open: Open,
}

/// One attempt at a request.
pub(super) struct Attempt<Q> {
    pub(super) id: TransactionalId,
    pub(super) request: Q,
    /// An unused producer id, if an earlier attempt needed one.
    pub(super) fresh_id: Option<i64>,
    /// Whether the request was deferred.
    pub(super) waited: bool,
}

pub(super) type Handler<Q, T> =
    fn(&mut TransactionShard, &mut WriteBatch, &Attempt<Q>) -> Result<T>;

pub(super) struct TransactionShard {
    partition: u32,
    epoch: LeaderEpoch,
    transactions: Transactions,
    clock: ClusterClock,
    images: watch::Receiver<Arc<Image>>,
    /// The losses that the open transactions were last checked against.
    losses: Losses,
    fence: Fence,
    markers: MarkerTasks,
    /// Outcomes in the current batch. Their markers are written once it commits.
    prepared: Vec<(TransactionalId, Prepared)>,
    expiry: Interval,
    open: ShardOpen,
    /// In arrival order. At most as many as there are callers waiting.
    deferred: Vec<Envelope<Self>>,
    /// Cleared only in a batch that retries all deferred requests, so that an end is never still
    /// deferred after its retry was executed.
    paused_until: Option<Instant>,
    /// The log end offset at loading, plus the commits since. Each commit writes a record, so this
    /// never decreases, even across coordinators.
    commit_version: u64,
}

#[derive(Default)]
pub(super) struct Event {
    /// Transactions whose markers are all written, with the producer in the markers.
    marked: Vec<(TransactionalId, Producer)>,
    check_timeouts: bool,
}

impl Shard for TransactionShard {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    const BATCH_REQUESTS: usize = 512;

    type Context = Context;
    type Loading = Transactions;
    type Event = Event;

    fn loading(context: &Context) -> Transactions {
        Transactions::new(context.options)
    }

    fn replay(
        state: &mut Transactions,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), UnreadableRecord> {
        Record::decode(key, value).map(|record| state.replay(record))
    }

    fn start(
        context: &Context,
        mut transactions: Transactions,
        partition: &LeaderLog,
        log_end: Offset,
        batch: &mut WriteBatch,
    ) -> Self {
        let (lost_at_ms, now_ms) = (
            context.images.borrow().losses.last_ms(partition.id),
            context.clock.now_ms().unsigned_abs(),
        );
        for record in
            lost_at_ms.map(|at| transactions.retire_producers(at, now_ms)).unwrap_or_default()
        {
            batch.append(vec![record.encode()]);
            transactions.replay(record);
        }
        let mut markers = MarkerTasks::new(Arc::clone(&context.markers), partition.epoch);
        for (id, prepared) in transactions.prepared() {
            markers.start(Arc::clone(id), prepared.clone());
        }
        let mut expiry = interval(EXPIRY_INTERVAL);
        expiry.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            partition: partition.id.index,
            epoch: partition.epoch,
            clock: context.clock.clone(),
            transactions,
            images: context.images.clone(),
            losses: Losses::default(),
            fence: partition.fence(),
            markers,
            prepared: Vec::new(),
            expiry,
            open: context.open.register(partition.id),
            deferred: Vec::new(),
            paused_until: None,
            commit_version: log_end,
        }
    }

    async fn wait(&mut self, mailbox: &mut Mailbox<Self>) -> Event {
        let mut event = Event::default();
        tokio::select! {
            biased;
            marked = self.markers.next() => event.marked.push(marked),
            _ = self.expiry.tick() => event.check_timeouts = true,
            Some(()) = OptionFuture::from(self.paused_until.map(sleep_until)) => {}
            () = mailbox.receive() => {}
        }
        event.marked.extend(std::iter::from_fn(|| self.markers.next().now_or_never()));
        mailbox.fill();
        event
    }

    fn process(
        &mut self,
        event: Event,
        mailbox: &mut Mailbox<Self>,
        batch: &mut WriteBatch,
    ) -> Result<(), Reload> {
        let resumed = self.paused_until.take_if(|until| *until <= Instant::now()).is_some();
        let retry = resumed || !event.marked.is_empty();
        for (id, marker) in event.marked {
            let complete = self.transactions.complete(&id, marker, self.now_ms());
            self.apply(batch, complete);
        }
        let losses = self.images.borrow().losses.clone();
        if losses != self.losses {
            let aborted =
                self.transactions.abort_after_losses(|id| losses.last_ms(id), self.now_ms());
            aborted.into_iter().for_each(|record| self.apply(batch, Some(record)));
            self.losses = losses;
        }
        if event.check_timeouts {
            let confirmed_ms = self.clock.confirmed_ms().map(i64::unsigned_abs);
            let expired = self.transactions.expire(self.now_ms(), confirmed_ms, EXPIRED_PER_BATCH);
            if expired.len() == EXPIRED_PER_BATCH {
                self.expiry.reset_immediately();
            }
            expired.into_iter().for_each(|record| self.apply(batch, Some(record)));
            self.open.set(self.transactions.open());
        }
        if retry {
            // In arrival order: an earlier Init must not fence the producer of a later one.
            let deferred = std::mem::take(&mut self.deferred);
            deferred.into_iter().for_each(|request| request.execute(self, batch));
        }
        mailbox.execute(self, batch);
        Ok(())
    }

    fn completed(&mut self, committed: bool) {
        for (id, prepared) in self.prepared.drain(..).filter(|_| committed) {
            self.markers.start(id, prepared);
        }
    }

    fn into_deferred(self) -> Vec<Envelope<Self>> {
        self.deferred
    }
}

impl TransactionShard {
    fn now_ms(&self) -> u64 {
        self.clock.now_ms().unsigned_abs()
    }

    /// Applies a record, and adds it to the batch.
    fn apply(&mut self, batch: &mut WriteBatch, record: Option<Record>) {
        let Some(record) = record else { return };
        if ottla_host::checks_invariants() {
            self.transactions.check_transition(&record);
        }
        if let Some(Transaction { state: State::Prepare(prepared), .. }) = &record.transaction {
            self.commit_version += u64::from(prepared.outcome.is_commit());
            self.prepared.push((Arc::clone(&record.id), prepared.clone()));
        }
        batch.append(vec![record.encode()]);
        self.transactions.replay(record);
    }

    /// Executes a request, or defers it until the previous transaction is complete.
    pub(super) fn attempt<Q: Guarded + Send + 'static, T: Send + 'static>(
        &mut self,
        batch: &mut WriteBatch,
        attempt: Attempt<Q>,
        handler: Handler<Q, T>,
        reply: Reply<Result<T>>,
    ) {
        let Some(reply) = admit(batch, reply) else { return };
        let (subject, guard) = ([Subject::of(&attempt.id)], attempt.request.guard());
        if let Some(Err(stale)) = guard.map(|guard| self.fence.check(&subject, guard)) {
            return batch.respond(reply, Err(stale.into()));
        }
        let result = handler(self, batch, &attempt);
        // A fenced producer must not cost its successor the connection.
        if let Some(guard) = guard.filter(|_| result.is_ok()) {
            self.fence.record(&subject, guard, Instant::now());
        }
        match result {
            Err(TransactionError::Concurrent) => {
                let attempt = Attempt { waited: true, ..attempt };
                self.deferred.push(Envelope::new(reply, move |shard: &mut Self, batch, reply| {
                    shard.attempt(batch, attempt, handler, reply);
                }));
            }
            result => batch.respond(reply, Ok(result)),
        }
    }

    pub(super) fn init(
        &mut self,
        batch: &mut WriteBatch,
        attempt: &Attempt<InitRequest>,
    ) -> Result<Producer> {
        let init = attempt.request.init;
        let (result, record) =
            match self.transactions.init(&attempt.id, init, attempt.fresh_id, self.now_ms())? {
                Initialized::As(producer, record) => (Ok(producer), record),
                Initialized::After(aborted) => (Err(TransactionError::Concurrent), Some(aborted)),
            };
        self.apply(batch, record);
        result
    }

    pub(super) fn add_partitions(
        &mut self,
        batch: &mut WriteBatch,
        add: &Attempt<AddPartitions>,
    ) -> Result<Added> {
        let AddPartitions { producer, ref partitions, verify_only, .. } = add.request;
        if verify_only {
            partitions.iter().try_for_each(|id| self.transactions.check(&add.id, producer, *id))?;
        } else {
            let record = self.transactions.add(&add.id, producer, partitions, self.now_ms())?;
            self.apply(batch, record);
        }
        Ok(Added { waited: add.waited, coordinator_epoch: self.epoch })
    }

    pub(super) fn end(
        &mut self,
        batch: &mut WriteBatch,
        attempt: &Attempt<EndRequest>,
    ) -> Result<Producer> {
        let end = attempt.request.end;
        let (producer, record) =
            self.transactions.end(&attempt.id, end, attempt.fresh_id, self.now_ms())?;
        if record.is_some() && self.paused_until.is_some() {
            return Err(TransactionError::Concurrent);
        }
        self.apply(batch, record);
        Ok(producer)
    }

    pub(super) fn abort(&mut self, batch: &mut WriteBatch, abort: &Attempt<Abort>) -> Result<()> {
        let record = self.transactions.abort(&abort.id, self.now_ms())?;
        self.apply(batch, record);
        Ok(())
    }

    pub(super) fn describe(
        &mut self,
        _: &mut WriteBatch,
        describe: &Attempt<Describe>,
    ) -> Result<Transaction> {
        self.transactions.get(&describe.id).cloned().ok_or(TransactionError::UnknownId)
    }

    pub(super) fn list(
        &mut self,
        batch: &mut WriteBatch,
        reply: Reply<Vec<(TransactionalId, Transaction)>>,
    ) {
        let Some(reply) = admit(batch, reply) else { return };
        let all = self.transactions.iter().map(|(id, one)| (Arc::clone(id), one.clone()));
        batch.respond(reply, Ok(all.collect()));
    }

    pub(super) fn pause(
        &mut self,
        batch: &mut WriteBatch,
        until: Instant,
        reply: Reply<CommitProgress>,
    ) {
        let Some(reply) = admit(batch, reply) else { return };
        self.paused_until = Some(until);
        let completing = self.transactions.prepared().any(|(_, one)| one.outcome.is_commit());
        let (partition, commit_version) = (self.partition, self.commit_version);
        batch.respond(reply, Ok(CommitProgress { partition, commit_version, completing }));
    }
}

/// Returns the reply if its request should be executed. A caller that has stopped waiting may have
/// retried already, so its request is dropped.
fn admit<T: Send + 'static>(batch: &mut WriteBatch, reply: Reply<T>) -> Option<Reply<T>> {
    match batch.check_capacity() {
        _ if reply.is_closed() => {}
        Ok(()) => return Some(reply),
        Err(full) => batch.respond(reply, Err(full)),
    }
    None
}
