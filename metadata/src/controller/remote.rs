//! Tiered storage: the bucket's claim, and each partition's remote log.
//!
//! The controller, not the object store, fences leaders: some stores ignore conditional writes.

use super::draft::Draft;
use super::{RemoteCommand, Reply, restore, unknown_topic};
use crate::image::{Image, Topic};
use crate::records::{BucketClaim, FeatureLevel, RemoteChanged, RemoteLog, Tiering};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, PartitionId};

pub(super) fn run(draft: &mut Draft, command: RemoteCommand) -> Result<Reply, ApiError> {
    match command {
        RemoteCommand::Claim(next) => claim(draft, next)?,
        RemoteCommand::Commit { id, epoch, claim, log } => commit(draft, id, epoch, claim, log)?,
        RemoteCommand::RaiseStart { id, epoch, start } => {
            let is_tiered = led_topic(draft.image(), id, epoch)?.tiering() != Tiering::Off;
            let log = draft.image().remote.log(id);
            if is_tiered && start > log.start {
                let mut log = log.starting_at(start);
                // A new version discards the upload in flight, but older releases depend on one.
                log.version +=
                    u64::from(draft.image().feature_level < FeatureLevel::DISASTER_RECOVERY);
                draft.push(RemoteChanged::Log { id, log });
            }
        }
        RemoteCommand::RestoreTopic(topic) => restore::topic(draft, *topic)?,
        RemoteCommand::RestoreRecords(records) => restore::records(draft, records)?,
        RemoteCommand::BeginRestore { .. } => {
            return Err(ApiError::new(R::Internal, "the restore was not planned"));
        }
        RemoteCommand::FinishRestore { topics, now_ms } => {
            topics.into_iter().for_each(|id| restore::finish(draft, id, now_ms))
        }
    }
    Ok(Reply::RemoteChanged)
}

fn claim(draft: &mut Draft, next: BucketClaim) -> Result<(), ApiError> {
    let remote = &draft.image().remote;
    if remote.claim == Some(next) {
        return Ok(());
    }
    let follows = |it: BucketClaim| next == BucketClaim { number: it.number + 1, ..it };
    if draft.image().uploaded_logs().next().is_some() || !remote.claim.is_none_or(follows) {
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
    // Records may have been deleted during the upload. After an unclean election, a compacted log can
    // also end below the known start.
    let keeps_start = tiering == Tiering::Offload || known.start <= log.end;
    let log =
        if keeps_start && log.start < known.start { log.starting_at(known.start) } else { log };
    if *known == log {
        return Ok(());
    }
    let is_allowed = match tiering {
        Tiering::Off => false,
        Tiering::Offload => log.end >= known.end,
        // A fresh copy replaces the previous one, unless it lacks some of its offsets.
        Tiering::Copy => log.end >= known.end || known.manifest.is_none(),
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
