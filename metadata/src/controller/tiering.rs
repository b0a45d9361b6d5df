//! What an unclean election, or a change of a topic's options, does to its remote logs.

use super::draft::{Draft, Mark};
use crate::image::{Image, Topic};
use crate::records::{MetadataRecord, RemoteChanged, RemoteLog, Tiering};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;

/// Rejects a change of a topic's options that would discard records which may exist only in the
/// bucket.
pub(super) fn check_change(image: &Image, old: &Topic, new: &Topic) -> Result<(), ApiError> {
    let (name, modes) = (&old.name, (old.tiering(), new.tiering()));
    if modes.0 == modes.1 || !image.remote.has_records_of(old.id) {
        return Ok(());
    }
    // Discarding the copy is the only way to end a download from a bucket that is lost.
    let discards = modes.1 == Tiering::Off && new.config.remote_log_delete_on_disable;
    if image.remote.is_restoring(old.id) && !discards {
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

/// Makes a compacted partition read-only until its new leader has compared its log with the copy in
/// the bucket. Otherwise new records could take the offsets of those that it lacks.
pub(super) fn follow_unclean_elections(draft: &mut Draft, since: &Mark) {
    let image = draft.image();
    let changes = draft.records_since(since).iter().filter_map(|record| {
        let id = match record {
            MetadataRecord::PartitionChanged(it) if it.unclean_epoch.is_some() => it.partition,
            MetadataRecord::PartitionCreated(it) if it.unclean_epoch == Some(it.leader_epoch) => {
                it.partition
            }
            _ => return None,
        };
        // A rewind has shortened the copy too.
        let rewind = image.mirrors.checkpoint(id).rewind;
        if rewind.is_some_and(|it| {
            image.partitions.get(&id).is_some_and(|now| now.unclean_epoch == Some(it.epoch))
        }) {
            return None;
        }
        Some(RemoteChanged::Log { id, log: image.remote_log_after_loss(id)? })
    });
    draft.extend(changes.collect::<Vec<_>>());
}
