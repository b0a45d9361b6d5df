//! Sets logs aside, and returns them to service. All functions block.

use crate::local::Context;
use ottla_commitlog::data_dir::set_aside::{Entry, LOG, REMOVING, entries, logs_in_service};
use ottla_commitlog::data_dir::{DirectoryState, LocateError};
use ottla_commitlog::lacks_room;
use ottla_commitlog::vfs::create_dir_durably;
use ottla_metadata::image::Image;
use ottla_proto::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::PathBuf;

/// The number and path of each data directory that is online.
pub(crate) fn online_directories(context: &Context) -> Vec<(usize, PathBuf)> {
    let all = context.data_dirs.statuses().into_iter().enumerate();
    let online = all.filter(|(_, it)| !matches!(it.state, DirectoryState::Offline { .. }));
    online.map(|(index, status)| (index, status.path)).collect()
}

/// Sets a closed log aside, or deletes it if there is `evidence` that it is obsolete. `opened_in` is
/// its data directory, if this process has opened it. After a failure, the next start tries again.
pub(crate) fn retire(
    context: &Context,
    id: PartitionId,
    opened_in: Option<usize>,
    evidence: Option<&str>,
) {
    if evidence.is_none() && context.leaving.unreplayed.lock().contains(&id) {
        return tracing::warn!(partition = %id, "a log needs the journal: the next start sets it aside");
    }
    let (vfs, at_ms) = (context.shared.vfs(), context.cluster.clock().now_ms());
    let kind = if evidence.is_some() { REMOVING } else { LOG };
    let retire_in = |(directory, data_dir)| {
        let entry = Entry { at_ms, partition: id, kind: kind.to_owned(), data_dir };
        let moved = match entry.take_log(vfs) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            // An empty log has no directory, but must not count as lost.
            Err(_) if opened_in == Some(directory) => create_dir_durably(vfs, &entry.path()),
            Err(_) => return Ok(()),
            Ok(()) => Ok(()),
        };
        match (moved, evidence) {
            (Err(error), _) if error.kind() == ErrorKind::StorageFull => {
                tracing::warn!(partition = %id, "deleting a log: no free space to set it aside");
            }
            (Err(error), _) => return Err(error),
            (Ok(()), Some(reason)) => {
                // After a failure, the reaper completes the removal.
                let _ = entry.remove(vfs);
                tracing::info!(partition = %id, reason, "log deleted");
            }
            (Ok(()), None) => {
                tracing::info!(partition = %id, path = %entry.path().display(), "log set aside")
            }
        }
        Ok(())
    };
    let result = online_directories(context).into_iter().try_for_each(retire_in);
    let forget = |()| context.data_dirs.delete_partition(id).map_err(io::Error::other);
    if let Err(error) = result.and_then(forget) {
        tracing::error!(partition = %id, %error, "failed to remove a log from service");
    }
}

/// Returns the set-aside logs of newly assigned partitions to service. The result has an error for
/// each partition that must not be opened, because an empty log would hide its records.
pub(crate) fn bring_back(
    context: &Context,
    image: &Image,
    new: &[PartitionId],
) -> BTreeMap<PartitionId, LocateError> {
    let (vfs, online) = (context.shared.vfs(), online_directories(context));
    let (mut wanted, mut found) = (BTreeSet::from_iter(new.iter().copied()), Vec::new());
    let mut is_complete = online.len() == context.data_dirs.count();
    for (directory, path) in &online {
        let listed = entries(vfs, path).inspect_err(|_| is_complete = false).into_iter().flatten();
        let logs = listed.filter(|it| it.kind == LOG && wanted.contains(&it.partition));
        found.extend(logs.map(|entry| (entry, *directory)));
    }
    let unreplayed = wanted.extract_if(.., |id| context.leaving.unreplayed.lock().contains(id));
    let error = LocateError::Offline("its last records are only in the journal".to_owned());
    let mut errors: BTreeMap<_, _> = unreplayed.map(|id| (id, error.clone())).collect();
    if found.is_empty() && is_complete {
        return errors;
    }
    for id in online.iter().flat_map(|(_, path)| logs_in_service(vfs, path)).flatten() {
        wanted.remove(&id);
    }
    found.sort_unstable();
    for (entry, directory) in found.into_iter().rev().filter(|it| wanted.remove(&it.0.partition)) {
        let id = entry.partition;
        match entry.return_log(vfs) {
            Ok(()) => {
                tracing::info!(partition = %id, "a log that was set aside is in service again");
                context.data_dirs.assign(id, directory);
                context.leaving.returned.lock().insert(id);
            }
            // After a failed sync the log has already moved, and a retry would not find it.
            Err(error) if lacks_room(&error) && vfs.list(&entry.path()).is_ok() => {
                errors.insert(id, LocateError::DiskFull);
            }
            Err(error) => {
                let reason = format!("{}: {error}", entry.path().display());
                errors.insert(id, LocateError::Offline(reason));
            }
        }
    }
    // The records of other partitions come from their leaders.
    let is_needed = |id: &PartitionId| {
        let (me, partition) = (context.node_id, &image.partitions[id]);
        partition.leader_epoch.0 > 0 && (partition.isr == [me] || partition.elr.contains(&me))
    };
    context.data_dirs.partitions().iter().for_each(|id| _ = wanted.remove(id));
    let unknown = wanted.into_iter().filter(|id| !is_complete && is_needed(id));
    let error = LocateError::Offline("its data directory is offline or unreadable".to_owned());
    errors.extend(unknown.map(|id| (id, error.clone())));
    errors
}
