//! Commits offsets, one request after the other, so that the later of two commits holds.
//! Requests that wait are sent together.
//!
//! Before each attempt the offsets are checked against the shelf. One of a partition that was
//! lost meanwhile must not be committed under the epoch of a later membership, over the
//! offset of its new reader.

use crate::ClientError;
use crate::backoff::{Backoff, Deadline, later};
use crate::consumer::fetch::shelf::{Held, Progress};
use crate::consumer::group::coordinator::CoordinatorLink;
use crate::consumer::shared::{Asked, Command, Outcome, Shared};
use crate::consumer::types::ConsumerError;
use futures::future::OptionFuture;
use ottla_proto::v1::{self, ErrorReason as R};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// Commits queued behind the current one. They are sent together.
pub(crate) const COMMITS_WAITING: usize = 1024;

/// Most partitions that a node accepts in one request.
const COMMITS_AT_ONCE: usize = 1_000;

/// How long to wait for a new member epoch after a commit was refused because of a stale one.
const EPOCH_PATIENCE: Duration = Duration::from_secs(5);

pub(crate) struct Committer {
    link: CoordinatorLink,
}

/// Runs as long as the consumer.
pub(crate) async fn run(
    shared: Weak<Shared>,
    link: CoordinatorLink,
    every: Option<Duration>,
    mut asked: mpsc::Receiver<Asked>,
) {
    let committer = Committer { link };
    let mut waiting = Vec::new();
    let mut next = every.map(|every| later(Instant::now(), every));
    loop {
        tokio::select! {
            count = asked.recv_many(&mut waiting, COMMITS_WAITING) => if count == 0 { return },
            Some(()) = OptionFuture::from(next.map(sleep_until)) => {
                next = every.map(|every| later(Instant::now(), every));
                waiting.push(Asked::Now);
            }
        }
        let Some(shared) = shared.upgrade() else { return };
        committer.carry_out(&shared, std::mem::take(&mut waiting)).await;
    }
}

impl Committer {
    /// Commits everything queued in one go.
    async fn carry_out(&self, shared: &Arc<Shared>, asked: Vec<Asked>) {
        let mut all: BTreeMap<Held, u64> = BTreeMap::new();
        let (mut replies, mut released) = (Vec::new(), Vec::new());
        let automatic = shared.options.auto_commit.is_some();
        for one in asked {
            let (progress, reply) = match one {
                Asked::CommitIn(of, progress, reply) => {
                    let mut outcome = Ok(());
                    for part in progress.chunks(COMMITS_AT_ONCE) {
                        outcome = outcome.and(self.commit(shared, part, Some(&of)).await);
                    }
                    // Fails if the caller has dropped the future.
                    let _ = reply.send(outcome);
                    continue;
                }
                Asked::Commit(progress, reply) => (progress, Some(reply)),
                Asked::Now => {
                    let progress = shared.shelf.lock().processed();
                    (with_outputs(shared, progress).await, None)
                }
                Asked::Release(held) => {
                    let progress = shared.shelf.lock().release(&held);
                    released.extend(held);
                    (
                        if automatic { with_outputs(shared, progress).await } else { Vec::new() },
                        None,
                    )
                }
            };
            let named: Vec<Held> = progress.iter().map(|p| p.held.clone()).collect();
            all.extend(progress.into_iter().map(|p| (p.held, p.offset)));
            replies.extend(reply.map(|reply| (reply, named)));
        }
        let progress: Vec<Progress> =
            all.into_iter().map(|(held, offset)| Progress { held, offset }).collect();
        let mut outcome = Ok(());
        for part in progress.chunks(COMMITS_AT_ONCE) {
            outcome = outcome.and(self.commit(shared, part, None).await);
        }
        if let Err(error) = &outcome {
            tracing::debug!(%error, "not committed");
        }
        for (reply, named) in replies {
            let lost: Vec<Held> = {
                let shelf = shared.shelf.lock();
                named.into_iter().filter(|held| !shelf.is_held(held)).collect()
            };
            let outcome = match (&outcome, lost.is_empty()) {
                (Ok(()), false) => Err(not_assigned(lost)),
                (outcome, _) => outcome.clone(),
            };
            // Fails if the caller has dropped the future.
            let _ = reply.send(outcome);
        }
        if !released.is_empty() {
            let ids = shared.remove(&released);
            // Fails if the member task has ended, and has released everything with it.
            let _ = shared.commands.send(Command::Released(ids)).await;
        }
    }

    async fn commit(
        &self,
        shared: &Arc<Shared>,
        progress: &[Progress],
        of: Option<&v1::TransactionOfProducer>,
    ) -> Outcome {
        let deadline = shared.client.deadline();
        let mut backoff = Backoff::default();
        loop {
            let held: Vec<&Progress> = {
                let shelf = shared.shelf.lock();
                progress.iter().filter(|one| shelf.is_held(&one.held)).collect()
            };
            if held.is_empty() {
                return Ok(());
            }
            let epoch = self.epoch(shared)?;
            let error = match self.attempt(shared, &held, epoch, of, deadline).await {
                Ok(()) => {
                    let done: Vec<Progress> = held.into_iter().cloned().collect();
                    shared.shelf.lock().committed(&done);
                    return Ok(());
                }
                Err(error) => error,
            };
            match error.reason() {
                Some(R::StaleMemberEpoch) => {
                    // The next heartbeat's answer brings the new epoch.
                    let mut news = shared.epoch.subscribe();
                    let changed = news.wait_for(|now| *now != epoch);
                    if tokio::time::timeout(EPOCH_PATIENCE, changed).await.is_err() {
                        return Err(ConsumerError::Commit(error));
                    }
                }
                Some(R::UnknownPartition) => {
                    return self.one_by_one(shared, &held, epoch, of).await;
                }
                Some(R::UnknownMember | R::FencedMemberEpoch | R::FencedInstance) => {
                    return Err(not_assigned(held.into_iter().map(|p| p.held.clone()).collect()));
                }
                _ if error.is_retriable() && !deadline.is_over() => {
                    deadline.sleep(backoff.next()).await;
                }
                _ => return Err(ConsumerError::Commit(error)),
            }
        }
    }

    /// Commits each partition separately. Offsets of a deleted topic cannot be committed and
    /// are not needed, so they count as done.
    async fn one_by_one(
        &self,
        shared: &Arc<Shared>,
        held: &[&Progress],
        epoch: Option<u32>,
        of: Option<&v1::TransactionOfProducer>,
    ) -> Outcome {
        let deadline = shared.client.deadline();
        let mut outcome = Ok(());
        for one in held {
            match self.attempt(shared, &[one], epoch, of, deadline).await {
                Err(error) if error.reason() != Some(R::UnknownPartition) => {
                    outcome = Err(ConsumerError::Commit(error));
                }
                _ => shared.shelf.lock().committed(std::slice::from_ref(*one)),
            }
        }
        outcome
    }

    /// The member's epoch. `None` without a membership, if partitions were assigned
    /// explicitly.
    fn epoch(&self, shared: &Shared) -> Result<Option<u32>, ConsumerError> {
        let epoch = *shared.epoch.borrow();
        if epoch.is_none() && shared.lease.borrow().is_some() {
            let held = shared.shelf.lock().held();
            return Err(not_assigned(held));
        }
        Ok(epoch)
    }

    async fn attempt(
        &self,
        shared: &Shared,
        progress: &[&Progress],
        epoch: Option<u32>,
        of: Option<&v1::TransactionOfProducer>,
        deadline: Deadline,
    ) -> Result<(), ClientError> {
        let offset = |one: &&Progress| {
            let id = shared.shelf.lock().id(&one.held);
            v1::OffsetCommit {
                topic: one.held.partition.topic.to_string(),
                topic_id: id.map(|id| id.topic.to_wire().into()).unwrap_or_default(),
                partition: one.held.partition.partition,
                offset: one.offset,
                ..Default::default()
            }
        };
        let request = v1::CommitOffsetsRequest {
            group: shared.group.as_deref().unwrap_or_default().to_owned(),
            member_id: epoch.map(|_| shared.member_id.clone()),
            member_epoch: epoch.unwrap_or_default(),
            offsets: progress.iter().map(offset).collect(),
            transaction: of.cloned(),
            fencing_token: None,
        };
        self.link.commit(request, deadline).await
    }
}

/// Returns the offsets of an automatic commit, or none if their output may be missing.
async fn with_outputs(shared: &Shared, progress: Vec<Progress>) -> Vec<Progress> {
    if progress.is_empty() || shared.await_outputs().await.is_ok() {
        return progress;
    }
    // A request that is waiting for records must return the error.
    shared.news.notify_one();
    Vec::new()
}

fn not_assigned(held: Vec<Held>) -> ConsumerError {
    ConsumerError::NotAssigned(held.into_iter().map(|held| held.partition).collect())
}
