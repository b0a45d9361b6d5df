//! The data directories of the quorum's members, and how a directory or a node leaves the
//! cluster for good.
//!
//! A voter has promised one vote per term, and to keep what it acknowledged. With another
//! directory it has lost both, so the metadata records the directory of each member and
//! refuses any other one (BLANK_DISK_OF_KNOWN_VOTER) until an operator gives up the old one.
//! Directories that were given up stay in the image for ever, at 24 bytes each, and are
//! refused (NODE_REMOVED).
//!
//! When a directory is given up, the broker is fenced in the same decision and counts as
//! having lost everything. If it stayed in an ISR or ELR until it registers again, complete
//! replicas could be dropped in its favour.

use super::Reply;
use super::draft::Draft;
use super::members::unknown;
use super::partitions::{Loss, change_partitions_of};
use super::settings::forget_node;
use crate::image::{Image, Partition};
use crate::records::{BrokerFenced, BrokerUnregistered, DirectoryRetired, VoterDirectoryRecorded};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, DirectoryId, NodeId};
use std::sync::Arc;

/// Records the first directory of a member. The same one again is accepted; another one has
/// lost the voter's log and votes.
pub(super) fn record_directory(
    draft: &mut Draft,
    node_id: NodeId,
    directory: DirectoryId,
) -> Result<Reply, ApiError> {
    check_not_retired(draft.image(), node_id, directory)?;
    match draft.image().voter_directories.get(&node_id) {
        Some(known) if *known == directory => return Ok(Reply::Done),
        Some(known) => {
            let message = format!(
                "node {node_id} is a voter with data directory {known} but reported {directory}: \
                 its votes and its log are lost"
            );
            return Err(ApiError::new(ErrorReason::BlankDiskOfKnownVoter, message));
        }
        None => {}
    }
    draft.push(VoterDirectoryRecorded { node_id, directory });
    Ok(Reply::Done)
}

/// Refuses a directory that was given up.
pub(super) fn check_not_retired(
    image: &Image,
    node: NodeId,
    directory: DirectoryId,
) -> Result<(), ApiError> {
    if !image.retired_directories.contains_key(&directory) {
        return Ok(());
    }
    let message = format!(
        "data directory {directory} of node {node} was removed from the cluster or replaced: its \
         contents are permanently out of date"
    );
    Err(ApiError::new(ErrorReason::NodeRemoved, message))
}

/// Gives up the data directory of a node. Its replicas stay assigned and are copied to the
/// next directory.
pub(super) fn retire_directory(draft: &mut Draft, node_id: NodeId) -> Result<Reply, ApiError> {
    let image = draft.image();
    let opened = || image.brokers.get(&node_id).map(|broker| broker.directory);
    let directory = image.voter_directories.get(&node_id).copied().or_else(opened);
    let directory = directory.ok_or_else(|| unknown(node_id))?;
    if image.retired_directories.contains_key(&directory) {
        return Ok(Reply::Done);
    }
    check_replaceable(draft.image(), node_id)?;
    fence_blank(draft, node_id);
    draft.push(DirectoryRetired { node_id, directory });
    Ok(Reply::Done)
}

/// Removes a node without replicas. Removing it again changes nothing.
pub(super) fn remove_node(draft: &mut Draft, node_id: NodeId) -> Result<Reply, ApiError> {
    check_removable(draft.image(), node_id)?;
    let image = draft.image();
    let broker = image.brokers.get(&node_id).map(|broker| (broker.epoch, broker.directory));
    let recorded = image.voter_directories.get(&node_id).copied();
    if let Some((epoch, _)) = broker {
        forget_node(draft, node_id);
        draft.push(BrokerUnregistered { node_id, epoch });
    }
    for directory in recorded.into_iter().chain(broker.map(|(_, directory)| directory)) {
        if !draft.image().retired_directories.contains_key(&directory) {
            draft.push(DirectoryRetired { node_id, directory });
        }
    }
    Ok(Reply::Done)
}

/// Checks that a node has no replicas left.
///
/// # Errors
/// UNKNOWN_NODE, or NODE_IN_USE with the number of its replicas.
pub fn check_removable(image: &Image, node: NodeId) -> Result<(), ApiError> {
    let known = image.brokers.contains_key(&node) || image.voter_directories.contains_key(&node);
    if !known && !image.retired_directories.values().any(|owner| *owner == node) {
        return Err(unknown(node));
    }
    let hosts = |partition: &&Arc<Partition>| partition.replicas.contains(&node);
    let replicas = image.partitions.values().filter(hosts).count();
    if replicas == 0 {
        return Ok(());
    }
    let message = format!(
        "node {node} still has replicas ({replicas}): move them away first with `ottla cluster \
         drain {node}`"
    );
    Err(ApiError::new(ErrorReason::NodeInUse, message).with("replicas", replicas))
}

fn fence_blank(draft: &mut Draft, node_id: NodeId) {
    let broker = draft.image().brokers.get(&node_id).filter(|broker| !broker.fenced);
    if let Some(epoch) = broker.map(|broker| broker.epoch) {
        draft.push(BrokerFenced { node_id, epoch });
    }
    change_partitions_of(draft, node_id, Some(Loss::Everything));
}

/// Refuses to give up a directory that alone has all records of a partition, or is the best
/// guess, while other nodes have copies: these would have to continue without the records that
/// only it has. A partition without other replicas does not count, since no copy would have to
/// continue.
///
/// # Errors
/// BLANK_DISK_OF_KNOWN_VOTER, with the number of such partitions.
pub fn check_replaceable(image: &Image, node_id: NodeId) -> Result<(), ApiError> {
    let needed = image
        .partitions
        .values()
        .filter(|partition| partition.replicas.len() > 1 && is_needed(partition, node_id))
        .count();
    if needed == 0 {
        return Ok(());
    }
    let message = format!(
        "node {node_id} has the only complete replica of {needed} replicated partitions: start it \
         with its old data directory"
    );
    Err(ApiError::new(ErrorReason::BlankDiskOfKnownVoter, message).with("partitions", needed))
}

fn is_needed(partition: &Partition, node: NodeId) -> bool {
    let mut complete = partition.isr.iter().chain(&partition.elr).peekable();
    match complete.peek() {
        Some(_) => complete.all(|member| *member == node),
        None => partition.last_leader == Some(node),
    }
}
