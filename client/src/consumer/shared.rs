//! State shared by the application's handle and the background tasks.

mod feed;

use crate::consumer::fetch::batch::Credit;
use crate::consumer::fetch::shelf::Progress;
use crate::consumer::types::ConsumerError;
use tokio::sync::oneshot;

use super::options::ConsumerOptions;
use super::types::{Subscription, TopicPartition};
use crate::consumer::fetch::shelf::{self, Held, Shelf};

use crate::outputs::OutputWatch;
use crate::{Client, ClientError, StartPosition};
use ottla_proto::{PartitionId, v1};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;

/// Where and how a reader begins.
#[derive(Clone, Copy, Debug)]
pub(super) struct Begin {
    pub(super) at: StartPosition,
    /// The group's committed offset, if there is one.
    pub(super) committed: Option<u64>,
}

/// Whether the application is polling.
#[derive(Debug)]
pub(super) struct Presence {
    /// Number of calls currently waiting for records.
    pub(super) waiting: usize,
    /// When the last such call ended.
    pub(super) last: Instant,
    /// The member has released its partitions because the application stopped polling.
    pub(super) absent: bool,
}

pub(super) struct Shared {
    pub(super) client: Client,
    pub(super) options: ConsumerOptions,
    pub(super) group: Option<Arc<str>>,
    pub(super) filter: Option<v1::RecordFilter>,
    /// 0 selects the node's default.
    pub(super) session_timeout_ms: u32,
    pub(super) skips_deleted: bool,
    /// Set if the consumer commits automatically.
    pub(super) outputs: Option<Arc<OutputWatch>>,
    pub(super) shelf: Mutex<Shelf>,
    /// Notified when the application may get something new.
    pub(super) news: Notify,
    pub(super) presence: Mutex<Presence>,
    /// Window of each partition's reader.
    pub(super) window: watch::Sender<Credit>,
    /// The member's lease: until when, by `clock`, records may be handed out. `None` without a
    /// membership.
    pub(super) lease: watch::Sender<Option<Duration>>,
    /// Goes on while the machine is suspended, as the group does.
    pub(super) clock: fn() -> Duration,
    /// The member's epoch. `None` while this is not a member.
    pub(super) epoch: watch::Sender<Option<u32>>,
    pub(super) member_id: String,
    pub(super) commands: mpsc::Sender<Command>,
    pub(super) commits: mpsc::Sender<Asked>,
    /// Set when nothing more is handed out.
    pub(super) closed: watch::Sender<bool>,
}

impl Shared {
    /// Whether records may be handed out now: always, or while the member's lease lasts.
    pub(super) fn may_hand_out(&self) -> bool {
        self.lease.borrow().is_none_or(|until| (self.clock)() < until)
    }

    /// Waits for the records that the client's producers have accepted so far. Fails if an
    /// automatic commit could pass the input of one that was not written.
    pub(super) async fn await_outputs(&self) -> Result<(), ClientError> {
        let Some(watch) = &self.outputs else { return Ok(()) };
        self.client.outputs().flush().await;
        watch.check()
    }

    pub(super) fn add(&self, partition: TopicPartition, id: Option<PartitionId>) -> Held {
        let held = self.shelf.lock().add(partition, id);
        self.share_window();
        held
    }

    pub(super) fn remove(&self, held: &[Held]) -> Vec<PartitionId> {
        let ids = self.shelf.lock().remove(held);
        self.share_window();
        ids
    }

    pub(super) fn share_window(&self) {
        let window = self.options.window(self.shelf.lock().held().len());
        self.window.send_if_modified(|now| std::mem::replace(now, window) != window);
    }

    /// Begins to read, unless the partition is no longer held.
    pub(super) fn begin(self: &Arc<Self>, held: &Held, begin: Begin) {
        self.read(&mut self.shelf.lock(), held, begin);
    }

    /// Like `begin`, unless a start position was set meanwhile.
    pub(super) fn begin_if_open(self: &Arc<Self>, held: &Held, begin: Begin) {
        let mut shelf = self.shelf.lock();
        if shelf.is_open(held) {
            self.read(&mut shelf, held, begin);
        }
    }

    fn read(self: &Arc<Self>, shelf: &mut Shelf, held: &Held, begin: Begin) {
        let known = match begin.at {
            StartPosition::Offset(offset) => Some(offset),
            _ => None,
        };
        let begun = shelf.begin(held, known, begin.committed);
        let Some((number, topic_id, credits)) = begun else { return };
        let feed = feed::Feed {
            shared: Arc::downgrade(self),
            client: self.client.clone(),
            held: held.clone(),
            number,
            topic_id,
            credits,
            window: self.window.subscribe(),
        };
        let task = tokio::spawn(feed.run(begin.at));
        shelf.reads(held, number, task.abort_handle());
    }

    pub(super) fn tell(&self, what: impl FnOnce(&mut shelf::Shelf)) {
        what(&mut self.shelf.lock());
        self.news.notify_one();
    }
}

/// Requests to the commit task.
pub(super) enum Asked {
    /// Commit these offsets and report the result.
    Commit(Vec<Progress>, oneshot::Sender<Outcome>),
    /// The same, once a transaction is committed.
    CommitIn(v1::TransactionOfProducer, Vec<Progress>, oneshot::Sender<Outcome>),
    /// Commit everything processed.
    Now,
    /// Commit what was processed in these partitions (unless commits are manual), then release
    /// them.
    Release(Vec<Held>),
}

pub(super) type Outcome = Result<(), ConsumerError>;

/// Commands to the member task.
pub(super) enum Command {
    /// These partitions are no longer read.
    Released(Vec<PartitionId>),
    /// The subscription has changed.
    Subscribe(Subscription),
    /// The application polls again.
    Present,
    /// The application leaves the group.
    Leave,
}
