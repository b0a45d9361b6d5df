//! Tiered storage: the bucket's claim, and each partition's remote log.
//!
//! The controller, not the object store, fences leaders: some stores ignore conditional writes.

use super::draft::Draft;
use super::restore::{self, RestoredTopic};
use super::{Reply, unknown_topic};
use crate::image::{Image, Topic};
use crate::records::{BucketClaim, MetadataRecord, RemoteChanged, RemoteLog, Tiering};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, Offset, PartitionId};
use serde::{Deserialize, Serialize};

/// Repeating one changes nothing more, so none has a request id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoteCommand {
    /// Precedes writing the claim to a bucket.
    Claim(BucketClaim),
    /// From a leader that has stored the objects of `log` in the bucket with this claim.
    Commit {
        id: PartitionId,
        epoch: LeaderEpoch,
        claim: BucketClaim,
        log: RemoteLog,
    },
    /// From a leader, before it deletes local records. It needs no access to the bucket.
    RaiseStart {
        id: PartitionId,
        epoch: LeaderEpoch,
        start: Offset,
    },
    RestoreTopic(Box<RestoredTopic>),
    /// Users, ACLs, options and producer ids of a lost cluster. Existing entries are kept.
    RestoreRecords(Vec<MetadataRecord>),
}

pub(super) fn run(draft: &mut Draft, command: RemoteCommand) -> Result<Reply, ApiError> {
    match command {
        RemoteCommand::Claim(next) => claim(draft, next)?,
        RemoteCommand::Commit { id, epoch, claim, log } => commit(draft, id, epoch, claim, log)?,
        RemoteCommand::RaiseStart { id, epoch, start } => {
            let is_tiered = led_topic(draft.image(), id, epoch)?.tiering() != Tiering::Off;
            let log = draft.image().remote.log(id);
            if is_tiered && start > log.start {
                draft.push(RemoteChanged::Log { id, log: log.starting_at(start) });
            }
        }
        RemoteCommand::RestoreTopic(topic) => restore::topic(draft, *topic)?,
        RemoteCommand::RestoreRecords(records) => restore::records(draft, records),
    }
    Ok(Reply::RemoteChanged)
}

fn claim(draft: &mut Draft, next: BucketClaim) -> Result<(), ApiError> {
    let remote = &draft.image().remote;
    if remote.claim == Some(next) {
        return Ok(());
    }
    let follows = |it: BucketClaim| next == BucketClaim { number: it.number + 1, ..it };
    if remote.has_records() || !remote.claim.is_none_or(follows) {
        return Err(stale("the cluster has claimed another bucket"));
    }
    draft.push(RemoteChanged::Claim(next));
    Ok(())
}

fn commit(
    draft: &mut Draft,
    id: PartitionId,
    epoch: LeaderEpoch,
    claim: BucketClaim,
    log: RemoteLog,
) -> Result<(), ApiError> {
    let image = draft.image();
    let (tiering, known) = (led_topic(image, id, epoch)?.tiering(), image.remote.log(id));
    if *known == log {
        return Ok(());
    }
    let is_allowed = match tiering {
        Tiering::Off => false,
        Tiering::Offload => log.start >= known.start && log.end >= known.end,
        // A fresh copy replaces the previous one.
        Tiering::Copy => true,
    };
    if !is_allowed || log.version != known.version + 1 || image.remote.claim != Some(claim) {
        return Err(stale("the partition's remote log has changed"));
    }
    draft.push(RemoteChanged::Log { id, log });
    Ok(())
}

fn led_topic(image: &Image, id: PartitionId, epoch: LeaderEpoch) -> Result<&Topic, ApiError> {
    let topic = image.topics.get(&id.topic).ok_or_else(|| unknown_topic(&id.topic.to_string()))?;
    match image.partitions.get(&id) {
        Some(partition) if partition.leader_epoch == epoch => Ok(topic),
        _ => Err(ApiError::new(R::NotLeader, format!("leader epoch {epoch} of {id} has ended"))),
    }
}

fn stale(message: &str) -> ApiError {
    ApiError::new(R::InvalidUpdateVersion, message)
}

/// Rejects a change of a topic's options that would discard records which may exist only in the
/// bucket.
pub(super) fn check_change(image: &Image, old: &Topic, new: &Topic) -> Result<(), ApiError> {
    let (name, modes) = (&old.name, (old.tiering(), new.tiering()));
    if modes.0 == modes.1 || !image.remote.has_records_of(old.id) {
        return Ok(());
    }
    if image.remote.is_restoring(old.id) {
        return image.check_writable(name);
    }
    let (option, message) = match modes {
        (Tiering::Offload, Tiering::Copy) => (
            "cleanup.policy",
            format!("topic `{name}` cannot be compacted: it has records in the bucket"),
        ),
        (Tiering::Offload, _) if !new.config.remote_log_delete_on_disable => (
            "remote.storage.enable",
            format!(
                "topic `{name}` has records in the bucket: set remote.log.copy.disable=true to \
                 keep them and stop uploading, or remote.log.delete.on.disable=true to delete them"
            ),
        ),
        _ => return Ok(()),
    };
    Err(ApiError::new(R::InvalidConfig, message).with("option", option))
}

/// Empties the remote logs of a topic whose mode has changed. Partitions without one get one too,
/// because the new version rejects uploads in flight.
pub(super) fn follow_change(draft: &mut Draft, old: &Topic) {
    let image = draft.image().clone();
    if old.tiering() == Tiering::Off || image.topics[&old.id].tiering() == old.tiering() {
        return;
    }
    draft.extend(image.partitions_of(old.id).map(|(id, _)| {
        let log = RemoteLog { version: image.remote.log(id).version + 1, ..RemoteLog::default() };
        RemoteChanged::Log { id, log }
    }));
}
