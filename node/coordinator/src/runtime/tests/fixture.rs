//! A counter as the shard, on a partition whose confirmations the test decides.

use crate::records::UnreadableRecord;
use crate::runtime::failures::Failures;
use crate::runtime::writer::{Confirmation, PartitionWriter};
use crate::runtime::{Envelope, LeaderLog, Mailbox, Reload, Shard, WriteBatch, task};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use ottla_commitlog::format::ValidBatch;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, Offset, PartitionEpoch, PartitionId, TopicId};
use ottla_replication::{LocalPartition, ReplicaStatus, RoleKind};
use std::sync::{Arc, Mutex};
use tokio::sync::{mpsc, oneshot, watch};

/// Counts the records that have a value.
struct Counter(u64);

impl Shard for Counter {
    const TOPIC: &'static str = "counter";
    const BATCH_REQUESTS: usize = 1;
    const PIPELINE_DEPTH: usize = 2;

    type Context = ();
    type Loading = u64;
    type Event = ();

    fn loading((): &()) -> u64 {
        0
    }

    fn replay(count: &mut u64, _: &[u8], value: Option<&[u8]>) -> Result<(), UnreadableRecord> {
        *count += u64::from(value.is_some());
        Ok(())
    }

    fn start((): &(), count: u64, _: &LeaderLog, _: Offset, _: &mut WriteBatch) -> Self {
        Self(count)
    }

    async fn wait(&mut self, mailbox: &mut Mailbox<Self>) {
        mailbox.receive().await;
    }

    fn process(
        &mut self,
        (): (),
        mailbox: &mut Mailbox<Self>,
        batch: &mut WriteBatch,
    ) -> Result<(), Reload> {
        mailbox.execute(self, batch);
        Ok(())
    }

    fn leadership_probe(&mut self) -> Option<crate::EncodedRecord> {
        Some((Vec::new(), None))
    }
}

/// A write or a leadership check that waits for its outcome.
pub(super) struct Pending {
    pub(super) epoch: LeaderEpoch,
    pub(super) is_write: bool,
    outcome: oneshot::Sender<Result<(), ApiError>>,
}

impl Pending {
    pub(super) fn complete(self, outcome: Result<(), R>) {
        let outcome = outcome.map_err(|reason| ApiError::new(reason, "injected"));
        self.outcome.send(outcome).expect("the runtime waits");
    }
}

pub(super) struct Partition {
    state: watch::Sender<LocalPartition>,
    /// Each batch has one record.
    log: Mutex<Vec<Bytes>>,
    /// Fails reads and appends.
    pub(super) failure: Mutex<Option<R>>,
    pending: mpsc::UnboundedSender<Pending>,
}

impl Partition {
    pub(super) fn update(&self, change: impl FnOnce(&mut ReplicaStatus)) {
        self.state.send_modify(|state| {
            let LocalPartition::Running { status, .. } = state else { unreachable!() };
            change(status);
        });
    }

    fn check(&self) -> Result<(), ApiError> {
        self.failure.lock().unwrap().map_or(Ok(()), |it| Err(ApiError::new(it, "injected")))
    }

    fn confirmation(&self, epoch: LeaderEpoch, is_write: bool) -> Confirmation {
        let (outcome, decided) = oneshot::channel();
        self.pending.send(Pending { epoch, is_write, outcome }).expect("the test runs");
        decided.map(|it| it.expect("the test decides")).boxed()
    }
}

impl PartitionWriter for Partition {
    fn watch(&self) -> Option<watch::Receiver<LocalPartition>> {
        Some(self.state.subscribe())
    }

    fn not_coordinator(&self) -> ApiError {
        ApiError::new(R::NotCoordinator, "another node")
    }

    fn now_ms(&self) -> i64 {
        0
    }

    fn read(&self, offset: Offset) -> BoxFuture<'_, Result<Bytes, ApiError>> {
        ready(self.check().map(|()| self.log.lock().unwrap()[offset as usize].clone())).boxed()
    }

    fn append(
        &self,
        epoch: LeaderEpoch,
        batch: ValidBatch,
    ) -> BoxFuture<'_, Result<Confirmation, ApiError>> {
        let append = |()| {
            let mut log = self.log.lock().unwrap();
            let base_offset = (log.len() as Offset).to_be_bytes();
            log.push([&base_offset, &batch.as_bytes()[8..]].concat().into());
            self.update(|status| status.log_end += 1);
            self.confirmation(epoch, true)
        };
        ready(self.check().map(append)).boxed()
    }

    fn confirm_leadership(&self, epoch: LeaderEpoch) -> Confirmation {
        self.confirmation(epoch, false)
    }
}

pub(super) type Response = BoxFuture<'static, Result<u64, R>>;

pub(super) struct Fixture {
    pub(super) partition: Arc<Partition>,
    pub(super) failures: Arc<Failures>,
    pending: mpsc::UnboundedReceiver<Pending>,
    mailbox: mpsc::Sender<Envelope<Counter>>,
}

impl Fixture {
    /// Starts as the leader of an empty log, in epoch 0.
    pub(super) fn start() -> Self {
        let status = ReplicaStatus {
            role: RoleKind::Leader,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            leader: None,
            log_start: 0,
            local_start: 0,
            log_end: 0,
            synced: 0,
            high_watermark: 0,
            watermark_is_current: true,
            can_commit: true,
            watermark_epoch: None,
            protected: 0,
            was_in_sync: true,
            rejected_truncation: None,
        };
        let state = watch::Sender::new(LocalPartition::Running { status, isr: Arc::default() });
        let ((sender, pending), (mailbox, queue)) = (mpsc::unbounded_channel(), mpsc::channel(8));
        let (log, failure, failures) = Default::default();
        let partition = Arc::new(Partition { state, log, failure, pending: sender });
        let id = PartitionId { topic: TopicId(uuid::Uuid::nil()), index: 0 };
        tokio::spawn(task::run(partition.clone(), id, (), queue, Arc::clone(&failures)));
        Self { partition, failures, pending, mailbox }
    }

    pub(super) fn increment(&self) -> Response {
        self.call(|counter, batch| {
            counter.0 += 1;
            batch.append(vec![(Vec::new(), Some(Vec::new()))]);
        })
    }

    pub(super) fn get(&self) -> Response {
        self.call(|_, _| ())
    }

    fn call(&self, change: fn(&mut Counter, &mut WriteBatch)) -> Response {
        let (reply, response) = oneshot::channel::<Result<u64, ApiError>>();
        let request = Envelope::new(reply, move |counter: &mut Counter, batch, reply| {
            change(counter, batch);
            batch.respond(reply, Ok(counter.0));
        });
        self.mailbox.try_send(request).expect("the task runs");
        response.map(|it| it.expect("a response").map_err(|error| error.reason)).boxed()
    }

    pub(super) async fn next(&mut self) -> Pending {
        self.pending.recv().await.expect("the partition exists")
    }
}
