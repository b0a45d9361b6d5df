//! The task that reads one partition onto the shelf, as far ahead as its window allows.
//!
//! It does not give up: it reports errors and tries again.

use crate::backoff::Backoff;
use crate::consumer::fetch::batch::{Credit, ReadBatch};
use crate::consumer::fetch::reader::{PartitionReader, ReaderOptions};
use crate::consumer::fetch::shelf::Held;
use crate::consumer::fetch::slot::Credits;
use crate::consumer::shared::Shared;
use crate::consumer::types::{ConsumerError, ConsumerEvent, OffsetReset, TopicPartition};
use crate::{Client, ClientError, StartPosition};
use ottla_proto::TopicId;
use ottla_proto::v1::ErrorReason as R;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// Extra pause of a group member before it retries a partition that no node knows.
const UNKNOWN_AGAIN: Duration = Duration::from_secs(1);

pub(crate) struct Feed {
    pub(crate) shared: Weak<Shared>,
    pub(crate) client: Client,
    pub(crate) held: Held,
    pub(crate) number: u64,
    /// The topic to read. `None` until its id is known.
    pub(crate) topic_id: Option<TopicId>,
    pub(crate) credits: Arc<Credits>,
    pub(crate) window: watch::Receiver<Credit>,
}

/// What to do after an error.
enum After {
    Again(StartPosition),
    End,
}

impl Feed {
    /// Reads until the partition is no longer wanted.
    pub(crate) async fn run(mut self, origin: StartPosition) {
        // A topic id from the coordinator is authoritative. One that this task resolves may be
        // stale.
        let mut has_begun = self.topic_id.is_some();
        let mut at = origin;
        // Buffered records outlive their reader, and return their credit to its successor.
        let mut buffered = Credit::default();
        let mut backoff = Backoff::default();
        let mut has_read = false;
        // The position of the last reader, and the leader epoch in which it got there.
        let mut reached = None;
        loop {
            let (error, read_something) = match self.open(at).await {
                Ok(mut reader) => {
                    reader.kept = buffered;
                    reader.leader_epoch =
                        reached.and_then(|(last, epoch)| (last == at).then_some(epoch));
                    let (error, read_something) = self.read(&mut reader).await;
                    buffered = reader.kept;
                    let Some(error) = error else { return };
                    has_begun |= reader.has_begun();
                    at = StartPosition::Offset(reader.position());
                    reached = reader.leader_epoch.map(|epoch| (at, epoch));
                    (error, read_something)
                }
                Err(error) => (error, false),
            };
            if read_something {
                (backoff, has_read) = (Backoff::default(), true);
            }
            let after = match error.is_unknown() {
                true if has_begun => self.unknown(at, None, error).await,
                true => self.unknown(at, Some(origin), error).await,
                // Retention has moved the start since it was resolved, so nothing is skipped.
                false
                    if !has_read
                        && origin == StartPosition::Start
                        && error.is(R::OffsetOutOfRange) =>
                {
                    After::Again(origin)
                }
                false => self.after(at, error).await,
            };
            match after {
                After::Again(from) => at = from,
                After::End => return,
            }
            sleep(backoff.next()).await;
        }
    }

    async fn open(&mut self, at: StartPosition) -> Result<PartitionReader, ClientError> {
        let TopicPartition { topic, partition } = &self.held.partition;
        let window = *self.window.borrow();
        let Some(shared) = self.shared.upgrade() else { return Err(ClientError::Closed) };
        let options = ReaderOptions {
            window_records: window.records,
            window_bytes: window.bytes,
            rack: shared.options.rack.clone(),
            topic_id: self.topic_id,
            isolation: shared.options.isolation,
            ..ReaderOptions::default()
        };
        let filter = shared.filter.clone();
        drop(shared);
        let reader = PartitionReader::open(&self.client, topic, *partition, at, options).await?;
        let reader = filter.into_iter().fold(reader, PartitionReader::filter);
        self.topic_id = reader.topic_id();
        if !matches!(at, StartPosition::Offset(_)) {
            self.begun(at, reader.position()).await;
        }
        if let (Some(shared), Some(topic)) = (self.shared.upgrade(), self.topic_id) {
            shared.shelf.lock().is_of(&self.held, self.number, topic);
        }
        Ok(reader)
    }

    /// The start position is now known. If a group begins anywhere but at the start, the
    /// offset is committed at once, so that any other member would begin there too.
    async fn begun(&self, at: StartPosition, position: u64) {
        let Some(shared) = self.shared.upgrade() else { return };
        let is_wanted = shared.shelf.lock().begins_at(&self.held, self.number, position);
        if is_wanted && at != StartPosition::Start && shared.group.is_some() {
            // If the queue is full, a later commit includes this offset.
            let _ = shared.commits.try_send(crate::consumer::shared::Asked::Now);
        }
    }

    /// Reads until an error, or until nothing wants the records any longer (`None`).
    async fn read(&mut self, reader: &mut PartitionReader) -> (Option<ClientError>, bool) {
        let mut read_something = false;
        loop {
            tokio::select! {
                biased;
                credit = self.credits.take() => reader.give_back(credit),
                changed = self.window.changed() => {
                    if changed.is_err() {
                        return (None, read_something);
                    }
                    reader.set_window(*self.window.borrow_and_update());
                }
                read = reader.next_kept() => match read {
                    Ok(Some((batch, credit))) => {
                        read_something = true;
                        if !self.put(batch, credit) {
                            return (None, true);
                        }
                    }
                    Ok(None) => return (None, read_something),
                    Err(error) => return (Some(error), read_something),
                }
            }
        }
    }

    fn put(&self, batch: ReadBatch, credit: Credit) -> bool {
        let Some(shared) = self.shared.upgrade() else { return false };
        let is_wanted = shared.shelf.lock().put(&self.held, self.number, batch, credit);
        shared.news.notify_one();
        is_wanted
    }

    async fn after(&self, at: StartPosition, error: ClientError) -> After {
        let Some(shared) = self.shared.upgrade() else { return After::End };
        let partition = self.held.partition.clone();
        tracing::debug!(%partition, %error, "not read");
        if let (Some(R::OffsetOutOfRange), StartPosition::Offset(from)) = (error.reason(), at) {
            return self.reset(&shared, from, error).await;
        }
        if error.is_retriable() || matches!(error, ClientError::DeadlineExceeded { .. }) {
            shared.tell(|shelf| shelf.event(ConsumerEvent::Delayed { partition, error }));
            return After::Again(at);
        }
        shared.tell(|shelf| shelf.error(ConsumerError::Partition { partition, error }));
        After::Again(at)
    }

    /// Handles a partition that no asked node knows. A group member just retries: if the
    /// partition is gone, the coordinator revokes it. A consumer without a group makes a
    /// linearizable request. If another topic now has the name, and nothing was read yet, it
    /// reads that one from `origin`.
    async fn unknown(
        &mut self,
        at: StartPosition,
        origin: Option<StartPosition>,
        error: ClientError,
    ) -> After {
        let Some(shared) = self.shared.upgrade() else { return After::End };
        let partition = self.held.partition.clone();
        tracing::debug!(%partition, %error, "unknown");
        if shared.lease.borrow().is_some() {
            shared.tell(|shelf| shelf.event(ConsumerEvent::Delayed { partition, error }));
            drop(shared);
            sleep(UNKNOWN_AGAIN).await;
            return After::Again(at);
        }
        drop(shared);
        let found = self.client.certain_id(&partition.topic, partition.partition).await;
        let Some(shared) = self.shared.upgrade() else { return After::End };
        let delayed = match (found, origin) {
            (Ok(Some(id)), _) if self.topic_id.is_none_or(|meant| meant == id.topic) => error,
            (Ok(Some(id)), Some(origin)) => {
                self.topic_id = Some(id.topic);
                return After::Again(origin);
            }
            (Ok(_), _) => {
                shared.tell(|shelf| shelf.event(ConsumerEvent::Gone(partition)));
                shared.remove(std::slice::from_ref(&self.held));
                return After::End;
            }
            (Err(error), _) => error,
        };
        shared.tell(|shelf| shelf.event(ConsumerEvent::Delayed { partition, error: delayed }));
        After::Again(at)
    }

    async fn reset(&self, shared: &Arc<Shared>, from: u64, error: ClientError) -> After {
        let partition = self.held.partition.clone();
        // After a loss, the offset can be beyond the end. Starting over then skips nothing.
        let may_continue = |start| {
            shared.skips_deleted || start <= from && shared.options.reset == OffsetReset::Earliest
        };
        let start =
            self.client.offset_of(&partition.topic, partition.partition, StartPosition::Start);
        let reused = error.api().and_then(|it| it.metadata.get("reused_from")?.parse::<u64>().ok());
        match start.await.map(|start| start.max(reused.unwrap_or(0))) {
            Ok(offset) if reused != Some(offset) && !may_continue(offset) => {
                let error = ConsumerError::OutOfRange { partition, offset: from, error };
                shared.tell(|shelf| shelf.error(error));
                After::End
            }
            Ok(offset) => {
                tracing::warn!(%partition, from, to = offset, "the offset is out of range");
                let event = ConsumerEvent::Reset { partition, from, to: offset };
                shared.tell(|shelf| {
                    shelf.begins_at(&self.held, self.number, offset);
                    shelf.event(event);
                });
                After::Again(StartPosition::Offset(offset))
            }
            Err(error) => {
                shared.tell(|shelf| shelf.event(ConsumerEvent::Delayed { partition, error }));
                After::Again(StartPosition::Offset(from))
            }
        }
    }
}
