//! Reads many partitions: explicitly assigned ones, or those that a group assigns.

use super::ConsumerBuilder;
use super::shared::{Begin, Presence, Shared};
use super::types::{ConsumedBatch, ConsumedRecord, ConsumerError, Next, TopicPartition};
use crate::consumer::fetch::shelf::{Given, Progress, Wants};
use crate::consumer::group::commits::{self, COMMITS_WAITING};
use crate::consumer::group::coordinator::CoordinatorLink;
use crate::consumer::group::member::{COMMANDS_WAITING, MemberTask};
use crate::consumer::group::reset_position;
use crate::consumer::shared::{Asked, Command, Outcome};
use crate::{Client, ClientError, StartPosition};
use futures::stream::{self, Stream};
use ottla_proto::{RequestId, v1};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

/// How long a consumer may take to commit, release its partitions and leave.
const CLOSE_PATIENCE: Duration = Duration::from_secs(15);

/// Reads records from multiple partitions. Created with [`Consumer::builder`].
///
/// The members of a group share its partitions, with one member reading each. Partitions that keep
/// their owner during a rebalance are read without interruption. Dropping the consumer leaves the
/// group without waiting; [`close`](Self::close) commits first.
///
/// The methods for reading, committing, pausing and seeking take `&self`, so they can be called
/// while a stream of records is in use.
///
/// With manual commits, commit before a partition moves to another member. [`next`](Self::next)
/// signals this with a `Revoking` event:
///
/// ```no_run
/// # use ottla_client::{Consumer, ConsumerError, ConsumerEvent, Next};
/// # async fn read(builder: ottla_client::ConsumerBuilder) -> Result<(), ConsumerError> {
/// let consumer = builder.manual_commit().build().await?;
/// while let Some(next) = consumer.next().await? {
///     match next {
///         Next::Batch(batch) => println!("{} records", batch.records.len()),
///         Next::Event(ConsumerEvent::Revoking(_)) => consumer.commit().await?,
///         Next::Event(event) => println!("{event:?}"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
pub struct Consumer {
    pub(super) shared: Arc<Shared>,
    member: Mutex<Option<JoinHandle<()>>>,
    committer: JoinHandle<()>,
}

impl ConsumerBuilder {
    /// Starts the consumer. Does not wait for the group to assign partitions.
    ///
    /// # Errors
    ///
    /// Returns `Invalid` if the configuration is invalid. With manually assigned partitions, also
    /// fails with `NoOffset`, or if the coordinator is unreachable.
    pub async fn build(self) -> Result<Consumer, ConsumerError> {
        let Self {
            client,
            options,
            group,
            subscription,
            assigned,
            clock,
            filter,
            session_timeout_ms,
            skips_deleted,
        } = self;
        options.check()?;
        let is_member = subscription.is_some();
        if is_member && group.is_none() {
            let what = "subscribing requires a group: set a group, or assign partitions";
            return Err(ConsumerError::Invalid(what.to_owned()));
        }
        if is_member != assigned.is_empty() {
            let what = "a consumer cannot both subscribe to topics and be assigned partitions";
            return Err(ConsumerError::Invalid(what.to_owned()));
        }
        let group: Option<Arc<str>> = group.map(Into::into);
        let (commands, orders) = mpsc::channel(COMMANDS_WAITING);
        let (commits, asked) = mpsc::channel(COMMITS_WAITING);
        let every = options.auto_commit.filter(|_| group.is_some());
        let shared = Arc::new(Shared {
            client: client.clone(),
            window: watch::Sender::new(options.window(1)),
            options,
            filter,
            group: group.clone(),
            session_timeout_ms,
            skips_deleted,
            outputs: every.map(|_| client.outputs().watch()),
            shelf: Mutex::default(),
            news: Notify::new(),
            presence: Mutex::new(Presence { waiting: 0, last: Instant::now(), absent: false }),
            lease: watch::Sender::new(is_member.then(clock)),
            clock,
            epoch: watch::Sender::new(None),
            member_id: RequestId::random().0.to_string(),
            commands,
            commits,
            closed: watch::Sender::new(false),
        });
        let link = CoordinatorLink::new(client, group.clone().unwrap_or_default());
        let weak = Arc::downgrade(&shared);
        let committer = tokio::spawn(commits::run(weak, link.clone(), every, asked));
        let member = group.zip(subscription).map(|(group, subscription)| {
            let task =
                MemberTask::new(Arc::clone(&shared), link.clone(), group, subscription, orders);
            tokio::spawn(task.run())
        });
        let consumer = Consumer { shared, member: Mutex::new(member), committer };
        consumer.assign(assigned, &link).await?;
        Ok(consumer)
    }
}

impl Consumer {
    /// Returns a builder for configuring a consumer.
    pub fn builder(client: &Client) -> ConsumerBuilder {
        ConsumerBuilder::new(client)
    }

    /// Begins to read the assigned partitions: at the given position, else at the group's
    /// committed offset, else as the reset policy says.
    async fn assign(
        &self,
        assigned: Vec<(TopicPartition, Option<StartPosition>)>,
        link: &CoordinatorLink,
    ) -> Result<(), ConsumerError> {
        let open = assigned.iter().any(|(_, at)| at.is_none());
        let committed = match (&self.shared.group, open) {
            (Some(_), true) => {
                let deadline = self.shared.client.deadline();
                link.offsets_of_all(deadline).await?.offsets
            }
            _ => Vec::new(),
        };
        for (partition, at) in assigned {
            let found = committed.iter().find(|one| {
                (one.topic.as_str(), one.partition) == (&*partition.topic, partition.partition)
            });
            let found = found.map(|one| one.offset);
            let begin = match (at, found) {
                (Some(at), _) => Some(Begin { at, committed: None }),
                (None, Some(offset)) => {
                    let at = StartPosition::Offset(offset);
                    Some(Begin { at, committed: Some(offset) })
                }
                (None, None) => reset_position::without_commit(self.shared.options.reset, false),
            };
            let held = self.shared.add(partition.clone(), None);
            match begin {
                Some(begin) => self.shared.begin(&held, begin),
                None => return Err(ConsumerError::NoOffset(partition)),
            }
        }
        Ok(())
    }

    /// Waits for the next batch of records or the next event. Returns `None` once the consumer is
    /// closed.
    ///
    /// Calling this method marks all previously returned records as processed. It is intended for
    /// one caller at a time.
    ///
    /// # Errors
    ///
    /// See [`ConsumerError`]. The consumer remains usable after an error.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe: the future can be dropped and the call repeated.
    pub async fn next(&self) -> Result<Option<Next>, ConsumerError> {
        let most = self.shared.options.max_batch_records;
        Ok(match self.wait(Wants::Events, most).await? {
            None => None,
            Some(Given::Event(event)) => Some(Next::Event(event)),
            Some(Given::Batch(batch)) => Some(Next::Batch(batch)),
            Some(Given::Error(error)) => return Err(error),
        })
    }

    /// Waits for the next batch of records. Returns `None` once the consumer is closed.
    ///
    /// Unlike [`next`](Self::next), this returns no events and releases revoked partitions
    /// immediately.
    ///
    /// # Errors
    ///
    /// Fails like [`next`](Self::next).
    pub async fn next_batch(&self) -> Result<Option<ConsumedBatch>, ConsumerError> {
        self.records_of(self.shared.options.max_batch_records).await
    }

    /// Waits for the next record. Otherwise behaves like `next_batch`.
    ///
    /// # Errors
    ///
    /// Fails like [`next`](Self::next).
    pub async fn next_record(&self) -> Result<Option<ConsumedRecord>, ConsumerError> {
        loop {
            let Some(batch) = self.records_of(1).await? else { return Ok(None) };
            let ConsumedBatch { partition, records, .. } = batch;
            // Batches are never empty, but their type allows it.
            if let Some(record) = records.into_iter().next() {
                return Ok(Some(ConsumedRecord { partition, record }));
            }
        }
    }

    async fn records_of(&self, most: usize) -> Result<Option<ConsumedBatch>, ConsumerError> {
        match self.wait(Wants::Records, most).await? {
            None => Ok(None),
            Some(Given::Batch(batch)) => Ok(Some(batch)),
            Some(Given::Error(error)) => Err(error),
            Some(Given::Event(_)) => unreachable!("events were not asked for"),
        }
    }

    /// Returns a stream of batches that ends when the consumer is closed.
    pub fn batches(&self) -> impl Stream<Item = Result<ConsumedBatch, ConsumerError>> + Send + '_ {
        stream::unfold(self, |consumer| async move {
            Some((consumer.next_batch().await.transpose()?, consumer))
        })
    }

    /// Returns a stream of records that ends when the consumer is closed.
    ///
    /// Each record is marked as processed when the next one is requested.
    pub fn records(&self) -> impl Stream<Item = Result<ConsumedRecord, ConsumerError>> + Send + '_ {
        stream::unfold(self, |consumer| async move {
            Some((consumer.next_record().await.transpose()?, consumer))
        })
    }

    async fn wait(&self, wants: Wants, most: usize) -> Result<Option<Given>, ConsumerError> {
        let shown = self.shared.shelf.lock().asked();
        self.shared.give_back(shown);
        let _present = Present::new(&self.shared);
        let mut lease = self.shared.lease.subscribe();
        loop {
            if let Some(outputs) = &self.shared.outputs {
                outputs.on_request()?;
            }
            let may = self.shared.may_hand_out();
            let (given, back) = self.shared.shelf.lock().give(wants, most, may);
            self.shared.give_back(back);
            if let Some(given) = given {
                return Ok(Some(given));
            }
            if *self.shared.closed.borrow() {
                return Ok(None);
            }
            tokio::select! {
                () = self.shared.news.notified() => {}
                changed = lease.changed() => {
                    changed.map_err(|_| ConsumerError::Closed)?;
                }
            }
        }
    }

    /// Commits the offsets of all records returned so far, and waits for the result.
    ///
    /// # Errors
    ///
    /// Returns `NotAssigned` for partitions that this consumer no longer owns, `Commit` if the
    /// commit fails, and `Invalid` if the consumer has no group.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped after its first poll, the commit still proceeds, unless 1,024
    /// commits are already queued.
    pub async fn commit(&self) -> Result<(), ConsumerError> {
        self.commit_later().await
    }

    /// Starts a commit immediately and returns a future for its result.
    ///
    /// The future may be dropped, and commits are applied in call order. The exception is when
    /// 1,024 commits are already queued: the commit is then queued only when the future is awaited.
    /// See also [`commit`](Self::commit).
    pub fn commit_later(&self) -> impl Future<Output = Result<(), ConsumerError>> + Send + 'static {
        let progress = self.shared.shelf.lock().handed_out();
        self.begin_commit(progress)
    }

    /// Commits the given offsets. Each is the offset of the next record to process in its
    /// partition.
    ///
    /// # Errors
    ///
    /// Fails like [`commit`](Self::commit).
    pub async fn commit_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, u64)>,
    ) -> Result<(), ConsumerError> {
        let (mut progress, mut unknown) = (Vec::new(), Vec::new());
        {
            let shelf = self.shared.shelf.lock();
            for (partition, offset) in offsets {
                match shelf.find(&partition) {
                    Some(held) => progress.push(Progress { held, offset }),
                    None => unknown.push(partition),
                }
            }
        }
        if !unknown.is_empty() {
            return Err(ConsumerError::NotAssigned(unknown));
        }
        self.begin_commit(progress).await
    }

    /// Commits everything that was handed out, once a transaction is committed.
    pub(crate) async fn commit_in(&self, of: v1::TransactionOfProducer) -> Outcome {
        if self.shared.group.is_none() || self.commits_by_itself() {
            let what = "committing offsets in a transaction requires a group and a consumer \
                 without auto-commit: build it with `manual_commit`";
            return Err(ConsumerError::Invalid(what.to_owned()));
        }
        let progress = self.shared.shelf.lock().handed_out();
        let (reply, outcome) = oneshot::channel();
        let asked = Asked::CommitIn(of, progress, reply);
        self.shared.commits.send(asked).await.map_err(|_| ConsumerError::Closed)?;
        outcome.await.map_err(|_| ConsumerError::Closed)?
    }

    fn begin_commit(
        &self,
        progress: Vec<Progress>,
    ) -> impl Future<Output = Outcome> + Send + 'static {
        let has_group = self.shared.group.is_some();
        self.shared.shelf.lock().process(&progress);
        let (reply, outcome) = oneshot::channel();
        let commits = self.shared.commits.clone();
        let asked = Asked::Commit(progress, reply);
        // Queued now to keep the order of the calls. Only if the queue is full does the future
        // queue it later.
        let late = commits.try_send(asked).err().map(mpsc::error::TrySendError::into_inner);
        async move {
            if !has_group {
                let what = "a consumer without a group cannot commit offsets";
                return Err(ConsumerError::Invalid(what.to_owned()));
            }
            if let Some(asked) = late {
                commits.send(asked).await.map_err(|_| ConsumerError::Closed)?;
            }
            outcome.await.map_err(|_| ConsumerError::Closed)?
        }
    }

    /// Commits processed records (unless commits are manual), releases all partitions and leaves
    /// the group. A static member keeps its partitions until its session expires.
    ///
    /// The most recently returned records count as processed only if the application has since
    /// requested more or called [`commit`](Self::commit).
    ///
    /// # Errors
    ///
    /// Fails if the offsets could not be committed, or if closing takes more than 15 seconds. The
    /// member leaves the group regardless, unless the coordinator could not be reached in time.
    pub async fn close(self) -> Result<(), ConsumerError> {
        let automatic = self.shared.options.auto_commit.is_some();
        self.leave(automatic).await
    }

    /// Leaves the group like [`close`](Self::close), but without a final commit.
    ///
    /// The next owner resumes from the last committed offsets. Use this when the application has
    /// forwarded records and does not know whether they were processed.
    ///
    /// # Errors
    ///
    /// Fails if the coordinator could not be reached in time.
    pub async fn abandon(self) -> Result<(), ConsumerError> {
        self.shared.shelf.lock().forget();
        self.leave(false).await
    }

    async fn leave(self, commits: bool) -> Result<(), ConsumerError> {
        let closing = async {
            let committed = if self.shared.group.is_some() && commits {
                let progress = self.shared.shelf.lock().processed();
                match self.shared.await_outputs().await {
                    Ok(()) => self.begin_commit(progress).await,
                    Err(error) => Err(error.into()),
                }
            } else {
                Ok(())
            };
            let member = self.member.lock().take();
            if let Some(member) = member {
                // Fails if the member task has already ended.
                let _ = self.shared.commands.send(Command::Leave).await;
                let _ = member.await;
            }
            committed
        };
        timeout(CLOSE_PATIENCE, closing).await.unwrap_or_else(|_| {
            let (what, within) = ("closing the consumer".to_owned(), CLOSE_PATIENCE);
            Err(ClientError::DeadlineExceeded { what, within, indefinite: true, last: None }.into())
        })
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.shared.closed.send_replace(true);
        self.shared.news.notify_one();
        // The member task leaves by itself. If the queue is full or closed, the session
        // expires instead.
        let _ = self.shared.commands.try_send(Command::Leave);
        if self.member.lock().is_none() {
            self.committer.abort();
            let held = self.shared.shelf.lock().held();
            self.shared.remove(&held);
        }
    }
}

/// Marks that the application is waiting for records.
struct Present<'a>(&'a Shared);

impl<'a> Present<'a> {
    fn new(shared: &'a Shared) -> Self {
        let mut presence = shared.presence.lock();
        presence.waiting += 1;
        if std::mem::replace(&mut presence.absent, false) {
            // If the queue is full, the next call reports it.
            presence.absent = shared.commands.try_send(Command::Present).is_err();
        }
        drop(presence);
        Self(shared)
    }
}

impl Drop for Present<'_> {
    fn drop(&mut self) {
        let mut presence = self.0.presence.lock();
        presence.waiting -= 1;
        presence.last = Instant::now();
    }
}
