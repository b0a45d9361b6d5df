//! The state machine for the groups of one partition.
//!
//! A response that relies on this node still being the coordinator needs proof that no other node
//! has taken over:
//!
//! - a heartbeat that changes nothing uses the coordinator's lease
//!   ([`Groups::coordinator_lease_expired`]);
//! - a group's state, or a rejection, needs a confirmation of leadership each time.

mod classic;
mod mixed;

use super::classic::ClassicGroups;
use super::consumer::{GroupError, GroupId, GroupOptions, Groups, InTransaction, Now, Record};
use super::ended::Ended;
use super::error::CoordinatorError;
use super::node_members::{NodeMembers, ShardMembers};
use super::subjects;
use crate::fence::{Fence, Guard};
use crate::records::{EncodedRecord, UnreadableRecord};
use crate::runtime::{LeaderLog, Mailbox, Reload, Reply, Shard, WriteBatch, encoded_size};
use crate::transaction::Marker;
use classic::Waiter;
use futures::future::OptionFuture;
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::{ApiError, GROUPS_TOPIC, Offset, STANDARD_BATCH_BYTES};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// Records per batch that result from timeouts or topic changes: a few hundred kilobytes. The rest
/// follow in the next batch.
const BACKGROUND_RECORDS: usize = 4096;

/// Most bytes of records for one request. They still fit into a log batch that is almost full.
const REQUEST_BYTES: usize = STANDARD_BATCH_BYTES / 2;

/// How often expired offsets are removed. Their retention is days, so this can be rare.
const RETENTION_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Clone)]
pub(super) struct Context {
    pub(super) images: watch::Receiver<Arc<Image>>,
    /// Its image may be newer than that of `images`.
    pub(super) metadata: Metadata,

    pub(super) options: GroupOptions,
    pub(super) members: NodeMembers,
    /// The zero of [`Now::monotonic`].
    pub(super) origin: Instant,
}

pub(super) struct GroupShard {
    pub(super) groups: Groups,
    pub(super) classic: ClassicGroups<Waiter>,
    pub(super) ended: Ended,
    pub(super) fence: Fence,
    pub(super) members: ShardMembers,
    pub(super) images: watch::Receiver<Arc<Image>>,
    metadata: Metadata,
    origin: Instant,
    next_retention: Instant,
    pub(super) current: BatchState,
}

/// What the shard tracks about the batch that it is building, or that is in flight.
#[derive(Default)]
pub(super) struct BatchState {
    /// A response lets a member keep its partitions.
    pub(super) extends_leases: bool,
    /// That member is recorded as silent in the log.
    pub(super) breaks_silence: bool,
    /// A response has a group's state or a rejection, which only the current coordinator knows.
    pub(super) reveals_state: bool,
    /// When the batch was finished. Its commit renews the coordinator's lease from then.
    finished: Now,
    has_records: bool,
    silence: Option<Record>,
}

pub(super) enum Event {
    RequestsOrTimeout,
    TopicsChanged,
    Retention,
}

impl Shard for GroupShard {
    const TOPIC: &'static str = GROUPS_TOPIC;
    const BATCH_REQUESTS: usize = 512;

    type Context = Context;
    type Loading = (Groups, ClassicGroups<Waiter>);
    type Event = Event;

    fn loading(context: &Context) -> Self::Loading {
        (Groups::new(context.options), ClassicGroups::new(context.options.max_members))
    }

    fn replay(
        (groups, classic): &mut Self::Loading,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), UnreadableRecord> {
        match Record::decode(key, value) {
            Err(UnreadableRecord::Unknown) => classic.replay(key, value),
            record => record.map(|record| groups.replay(&record)),
        }
    }

    fn start(
        context: &Context,
        (mut groups, mut classic): Self::Loading,
        partition: &LeaderLog,
        _: Offset,
        _: &mut WriteBatch,
    ) -> Self {
        let now = now(context.origin, &context.metadata);
        groups.begin(now);
        // The previous coordinator may accept heartbeats until its lease expires.
        classic.resume(now.monotonic + u64::from(context.options.coordinator_lease_ms));
        let mut images = context.images.clone();
        images.mark_changed();
        Self {
            groups,
            classic,
            ended: Ended::since(Instant::now()),
            fence: partition.fence(),
            members: context.members.register(),
            images,
            metadata: context.metadata.clone(),
            origin: context.origin,
            next_retention: Instant::now() + RETENTION_INTERVAL,
            current: BatchState::default(),
        }
    }

    async fn wait(&mut self, mailbox: &mut Mailbox<Self>) -> Event {
        self.members.set(self.groups.members());
        let deadlines = [self.groups.next_deadline(), self.classic.next_deadline()];
        let deadline = deadlines.into_iter().flatten().min();
        let deadline = deadline.map(|at| self.origin + Duration::from_millis(at));
        let event = tokio::select! {
            biased;
            _ = self.images.changed() => Event::TopicsChanged,
            () = mailbox.receive() => Event::RequestsOrTimeout,
            Some(()) = OptionFuture::from(deadline.map(sleep_until)) => Event::RequestsOrTimeout,
            () = sleep_until(self.next_retention) => Event::Retention,
        };
        mailbox.fill();
        event
    }

    fn process(
        &mut self,
        event: Event,
        mailbox: &mut Mailbox<Self>,
        batch: &mut WriteBatch,
    ) -> Result<(), Reload> {
        self.current = BatchState::default();
        match event {
            Event::RequestsOrTimeout => {}
            Event::TopicsChanged => {
                let image = Arc::clone(&self.images.borrow_and_update());
                self.rewind(batch, &image);
                let mut records =
                    self.groups.follow_topics(&*image, self.now(), BACKGROUND_RECORDS);
                // Commits are validated against a newer image, so a topic may be missing because it is new.
                let newest = self.metadata.image();
                records.retain(
                    |it| !matches!(it, Record::Offset(_, of, None) if newest.retains(of.topic)),
                );
                self.apply(batch, &records);
                if !records.is_empty() {
                    self.images.mark_changed();
                }
            }
            Event::Retention => {
                self.next_retention = Instant::now() + RETENTION_INTERVAL;
                self.expire_offsets(batch);
            }
        }
        // Before sessions expire, because heartbeats may have waited for a slow commit.
        mailbox.execute(self, batch);
        let image = Arc::clone(&self.images.borrow());
        let records = self.groups.expire(&*image, self.now(), BACKGROUND_RECORDS);
        self.apply(batch, &records);
        let completed = self.classic.expire(self.now().monotonic);
        self.store_classic(batch, completed);

        self.current.finished = self.now();
        self.current.silence = self.silence(batch.has_records(), self.current.finished);
        batch.append_advisory(self.encode(self.current.silence.as_slice()));
        self.current.has_records = batch.has_records();
        batch.confirm_leadership = self.current.reveals_state;
        Ok(())
    }

    fn completed(&mut self, committed: bool) {
        let BatchState { finished, has_records, silence, .. } = std::mem::take(&mut self.current);
        if committed && has_records {
            self.groups.confirmed(finished);
        }
        if let Some(silence) = silence {
            self.groups.told_silence(silence, committed, finished);
        }
    }

    fn leadership_probe(&mut self) -> Option<EncodedRecord> {
        let silence = self.groups.silence(self.members.of_node(), self.current.finished);
        self.current.has_records = true;
        Some(self.current.silence.insert(silence).encode())
    }
}

impl GroupShard {
    pub(super) fn now(&self) -> Now {
        now(self.origin, &self.metadata)
    }

    fn rewind(&mut self, batch: &mut WriteBatch, image: &Image) {
        let (now, mut budget) = (self.now(), BACKGROUND_RECORDS);
        while budget > 0 {
            let changes = self.groups.rewind(&image.losses, image, now, budget);
            if changes.is_empty() {
                return;
            }
            for (group, records) in changes {
                tracing::warn!(%group, "rewinding a group after a loss of records");
                let completed = self.classic.remove_members(&group, now.monotonic);
                self.store_classic(batch, completed);
                self.apply(batch, &records);
                budget = budget.saturating_sub(records.len());
            }
        }
        self.images.mark_changed();
    }

    fn expire_offsets(&mut self, batch: &mut WriteBatch) {
        let Some(confirmed_ms) = self.metadata.clock().confirmed_ms() else { return };
        let (image, now) =
            (self.metadata.image(), Now { wall_ms: confirmed_ms.unsigned_abs(), ..self.now() });
        // Members cannot subscribe to a deleted topic, so its offsets would count as unused.
        let is_kept = |id: &GroupId| {
            let mut offsets = self.groups.get(id).into_iter().flat_map(|it| it.offsets.keys());
            self.classic.members(id) > 0 || offsets.any(|of| image.is_restorable(of.topic))
        };
        let records = self.groups.forget_old_offsets(is_kept, now, BACKGROUND_RECORDS);
        self.apply(batch, &records);
    }

    /// Rejects a request that may be late, or else fences the earlier ones about its subjects.
    pub(super) fn admit(
        &mut self,
        id: &GroupId,
        subjects: &subjects::Subjects,
        guard: Guard,
    ) -> Result<(), ApiError> {
        // Members would keep fencing a request that is about to be rejected for their sake.
        let has_members = || {
            self.classic.members(id) > 0
                || self.groups.get(id).is_ok_and(|it| !it.members.is_empty())
        };
        if !subjects.shared.is_empty() && guard.token().is_some() && !has_members() {
            self.fence.check(&subjects.shared, guard)?;
        }
        let now = Instant::now();
        self.fence.admit(&subjects.own, guard, now)?;
        self.fence.record(&subjects.changed, Guard::None, now);
        Ok(())
    }

    /// Sends a result with the batch. A rejection needs a confirmation of leadership.
    pub(super) fn respond<T: Send + 'static>(
        &mut self,
        batch: &mut WriteBatch,
        reply: Reply<T, CoordinatorError>,
        result: Result<T, CoordinatorError>,
    ) {
        use CoordinatorError::{Classic, Group};
        self.current.reveals_state |= matches!(result, Err(Group(_) | Classic(_)));
        batch.respond(reply, result);
    }

    /// Applies or discards the offsets of a transaction.
    pub(super) fn end_transaction(
        &mut self,
        batch: &mut WriteBatch,
        marker: Marker,
    ) -> Result<(), ApiError> {
        batch.check_capacity()?;
        let Marker { producer, epoch, coordinator_epoch, commit } = marker;
        self.ended.note(producer.id, Instant::now());
        // A client may abort instead of retrying its commit. If it keeps its epoch, that commit
        // would pass for one of the next transaction.
        if !commit && producer.epoch == epoch {
            let subject = subjects::producer_offsets(producer.id);
            self.fence.record(&[subject], Guard::None, Instant::now());
        }
        let transaction = InTransaction { producer_id: producer.id, epoch, coordinator_epoch };
        for records in self.groups.end_transaction(transaction, commit, self.now()) {
            batch.check_capacity()?;
            self.apply(batch, &records);
        }
        // Success states that no offsets of the transaction are pending.
        self.current.reveals_state = true;
        Ok(())
    }

    /// Rejects a request that needs a group without members, if the classic core has some.
    pub(super) fn check_not_classic(&self, id: &GroupId) -> Result<(), GroupError> {
        match self.classic.members(id) {
            0 => Ok(()),
            members => Err(GroupError::NotEmpty { members }),
        }
    }

    /// Applies records, and adds them to the batch.
    fn apply(&mut self, batch: &mut WriteBatch, records: &[Record]) {
        self.apply_encoded(batch, records, self.encode(records));
    }

    /// Applies the records of a request, unless they are too large.
    pub(super) fn try_apply(
        &mut self,
        batch: &mut WriteBatch,
        records: &[Record],
    ) -> Result<(), GroupError> {
        let encoded = self.encode_request(records)?;
        self.apply_encoded(batch, records, encoded);
        Ok(())
    }

    fn encode_request(&self, records: &[Record]) -> Result<Vec<EncodedRecord>, GroupError> {
        let encoded = self.encode(records);
        let (got, limit) = (encoded_size(&encoded), REQUEST_BYTES);
        if got > limit { Err(GroupError::TooLarge { got, limit }) } else { Ok(encoded) }
    }

    fn apply_encoded(
        &mut self,
        batch: &mut WriteBatch,
        records: &[Record],
        encoded: Vec<EncodedRecord>,
    ) {
        records.iter().for_each(|record| self.groups.replay(record));
        self.groups.settle(records, self.now());
        batch.append(encoded);
    }

    fn encode(&self, records: &[Record]) -> Vec<EncodedRecord> {
        let level = self.images.borrow().feature_level;
        records.iter().map(|record| record.encode_at(level)).collect()
    }

    /// Returns the record of silent members, if one is due. It also renews the coordinator's lease
    /// when nothing else is written.
    fn silence(&self, writes: bool, now: Now) -> Option<Record> {
        let renews =
            !writes && self.current.extends_leases && self.groups.coordinator_lease_expired(now);
        let must = self.current.breaks_silence || renews;
        let may = writes && self.groups.is_silence_due(now);
        if !(must || may) {
            return None;
        }
        let silence = self.groups.silence(self.members.of_node(), now);
        (must || !self.groups.is_no_news(&silence)).then_some(silence)
    }
}

fn now(origin: Instant, metadata: &Metadata) -> Now {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    Now {
        monotonic: millis(origin.elapsed()),
        boottime: millis(ottla_host::boottime()),
        wall_ms: metadata.clock().now_ms().unsigned_abs(),
    }
}
