//! Writes and redrives dead letters.

use super::handlers::unknown_group;
use super::{QueueId, ShareShard};
use crate::group::consumer::GroupId;
use crate::runtime::WriteBatch;
use crate::share::core::{DeadLetters, LetterRef, RedriveError, read_job};
use crate::share::jobs::{DeadLetterOutcome, DeadLetterWrite};
use crate::share::requests::read_partition;
use ottla_commitlog::Held;
use ottla_proto::PartitionId;
use ottla_proto::headers::NO_TOPIC;
use ottla_proto::internal::v1::ShareRedrive;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, RequestId};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::oneshot;

/// Backoff before a write is retried whose batch did not commit.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

impl ShareShard {
    pub(crate) fn redrive(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        request: ShareRedrive,
    ) -> Result<u64, ApiError> {
        let (image, now) = (self.metadata.image(), self.clock.now());
        let partition = read_partition(request.partition)?;
        let letter = request.letter.as_ref().and_then(LetterRef::from_wire);
        let letter = letter.ok_or_else(|| ApiError::invalid("a redrive needs a dead letter"))?;
        let entry = self.groups.get_mut(id).ok_or_else(|| unknown_group(id))?;
        // With no other change pending, the job and its sequence number are stored atomically.
        entry.write_changes(batch, id, partition, image.feature_level);
        let (keep_ms, is_full) = (entry.group.options().keep_ms, entry.group.is_full());
        let queue = entry.group.queue(partition).filter(|_| image.retains(letter.partition.topic));
        let queue = queue.ok_or_else(|| {
            ApiError::new(R::Overloaded, "the queue does not know the job's partition yet")
        })?;
        queue.retain_redrive_sequences(|it| image.retains(it.topic));
        match request.job.and_then(|it| read_job(&it, (id, NO_TOPIC), keep_ms, now)) {
            Some(job) => queue.redrive(job, letter, request.sequence, now),
            None if is_full => Err(RedriveError::Full),
            None => Ok(()),
        }
        .map_err(|error| ApiError::new(R::Overloaded, error.to_string()))?;
        let next = queue.next_redrive(letter.partition);
        entry.write_changes(batch, id, partition, image.feature_level);
        Ok(next)
    }

    /// The dead letters in topics that would otherwise get only the cluster's default retention.
    pub(super) fn needed_dead_letters(&self) -> Vec<(PartitionId, Held)> {
        let (image, mut needed) = (self.image(), Vec::new());
        for entry in self.groups.values() {
            let options = entry.group.options();
            let sources = BTreeSet::from_iter(entry.group.queues().map(|(id, _)| id.topic));
            for source in sources.iter().filter_map(|id| image.topics.get(id)) {
                let to = options.dead_letters.topic(&source.name);
                let Some(topic) = to.and_then(|name| image.topic_by_name(&name)) else { continue };
                let own = topic.config.options();
                if own.retention_ms.is_none()
                    && own.retention_bytes.is_none()
                    && !topic.config.cleanup_policy.compacts()
                {
                    let held =
                        Held::new(0, DeadLetters::retention_ms(&source.config, options.keep_ms));
                    needed.extend(image.partitions_of(topic.id).map(|(id, _)| (id, held.clone())));
                }
            }
        }
        needed
    }

    /// Starts writing the dead letters of a queue, unless a write is in flight.
    pub(super) fn write_dead_letters(&mut self, batch: &mut WriteBatch, queue_id: &QueueId) {
        let (id, partition) = (&queue_id.0, queue_id.1);
        let Some(entry) = self.groups.get_mut(id).filter(|_| !self.writing.contains(queue_id))
        else {
            return;
        };
        let options = entry.group.options();
        let (to, keep_ms) = (options.dead_letters.clone(), options.keep_ms);
        let Some(queue) = entry.group.untouched(partition) else { return };
        let letters = match to {
            DeadLetters::Dropped if queue.drop_dead() => None,
            DeadLetters::Dropped => return,
            _ => match queue.next_letters(|| RequestId::random().0.as_u64_pair().1) {
                None => return,
                letters => letters,
            },
        };
        // Jobs that expired or were shed have cached records.
        self.held_bytes -= entry.evict(partition);
        let owner =
            entry.limit_set_by.iter().map(|user| (Some(user.name.clone()), user.host.clone()));
        let workers = owner.chain(entry.users.clone()).collect();
        let written = letters.map(|batch| {
            self.jobs.dead_letters(DeadLetterWrite {
                group: id.clone(),
                partition,
                batch,
                to,
                keep_ms,
                workers,
            })
        });
        // The write waits for the batch to commit: a replaced coordinator sees leases expire on
        // jobs that its successor has accepted.
        let (reply, committed) = oneshot::channel();
        batch.respond(reply, Ok::<_, ApiError>(()));
        self.writing.insert(queue_id.clone());
        let queue_id = queue_id.clone();
        self.letters.spawn(async move {
            let outcome = match (committed.await, written) {
                (Ok(Ok(())), Some(written)) => written.await,
                (Ok(Ok(())), None) => DeadLetterOutcome::Written(Vec::new()),
                _ => {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                    DeadLetterOutcome::Failed("the coordinator cannot commit".to_owned())
                }
            };
            (queue_id, outcome)
        });
    }

    /// Completes a write. One that failed is retried with the group's current options.
    pub(super) fn on_dead_letters(&mut self, queue_id: &QueueId, outcome: DeadLetterOutcome) {
        self.writing.remove(queue_id);
        let (id, partition, now) = (&queue_id.0, queue_id.1, self.clock.now());
        let Some(entry) = self.groups.get_mut(id) else { return };
        self.active.insert(id.clone());
        let Some(queue) = entry.group.queue(partition) else { return };
        self.must_flush = true;
        let problem = match outcome {
            DeadLetterOutcome::Written(offsets) => {
                queue.letters_written(&offsets);
                if entry.group.queues().all(|(_, queue)| !queue.has_unwritable()) {
                    entry.letter_problem = None;
                }
                return;
            }
            DeadLetterOutcome::Lost(offsets) => {
                tracing::warn!(group = %id, %partition, ?offsets, "dead jobs were deleted from the log");
                return offsets.into_iter().for_each(|offset| queue.lost(offset));
            }
            DeadLetterOutcome::Rejected(offset, error) => {
                queue.letter_rejected(offset, now);
                format!("partition {}, offset {offset}: {error}", partition.index)
            }
            DeadLetterOutcome::Failed(error) => error,
        };
        entry.letter_problem = Some(format!("cannot write dead letters: {problem}"));
    }
}
