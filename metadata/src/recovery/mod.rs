//! Offline recovery of a cluster that has lost its quorum, or all of its metadata.
//!
//! The operator collects an [`Inventory`] from each surviving node. [`plan`] merges them into a new
//! image, and [`install`] writes it as a snapshot in which one node is the only voter. The
//! snapshot's term and index are far above the old ones, so the other survivors install it like any
//! other. Lost nodes' directories are retired, so their messages are rejected if they reappear.

mod inventory;
mod planner;

pub use inventory::{Inventory, LogSummary, Remains};
pub use planner::{Plan, RecoveryError, RecoveryReport, Request, plan};

use crate::image::Image;
use crate::quorum::incompatible::Incompatible;
use crate::quorum::storage::applied::{Applied, AppliedStore};
use crate::quorum::storage::database::Databases;
use crate::quorum::storage::files::{
    self, IMAGE, MetadataDir, RECOVERING, RESTORED, SNAPSHOT, Stored, VOTE,
};
use crate::quorum::storage::pin;
use crate::quorum::storage::salvage::Salvage;
use crate::quorum::storage::segments::Scan;
use crate::quorum::storage::snapshot::{self, SnapshotBytes};
use crate::quorum::storage::state_machine;
use crate::quorum::types::{LeaderId, LogId, Membership, Peer, SnapshotMeta, Vote};
use crate::records::FeatureLevels;
use ottla_commitlog::checkpoint;
use ottla_commitlog::vfs::Vfs;
use ottla_proto::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A copy of the image in each data directory, in the format of a snapshot. Only recovery reads it.
const CATALOG: &str = "catalog";

/// Durably replaces the catalog of a data directory.
///
/// # Errors
/// The system's error.
pub fn write_catalog(vfs: &dyn Vfs, data_dir: &Path, image: &Image) -> io::Result<()> {
    let bytes = snapshot::encode(&SnapshotMeta::default(), image)?;
    checkpoint::write_plain_atomically(vfs, &data_dir.join(CATALOG), &bytes.0)
}

/// Whether a node has a snapshot or any Raft entry. Changes nothing, so the node may be running.
///
/// # Errors
/// The system's error.
pub fn has_raft_log(dir: &MetadataDir) -> io::Result<bool> {
    Ok(files::list(dir.vfs(), &dir.path)?.iter().any(|name| name == SNAPSHOT)
        || Scan::read(dir, u64::MAX)?.last().is_some())
}

/// Records that a stopped node's disks were restored from a snapshot. Until it has caught up, neither its
/// votes nor its logs count as evidence of what was committed.
///
/// # Errors
/// The system's error.
pub fn mark_restored(dir: &MetadataDir) -> io::Result<()> {
    dir.make_durable()?;
    dir.store(RECOVERING, &())?;
    dir.store(RESTORED, &())
}

/// Whether the node was marked as restored, and has not registered since.
///
/// # Errors
/// The system's error.
pub fn is_restored(dir: &MetadataDir) -> io::Result<bool> {
    Ok(dir.load::<()>(RESTORED)? != Stored::Missing)
}

/// Reads the newest metadata that a stopped node still has.
///
/// # Errors
/// The system's error, or metadata that only another release can read.
pub fn read_remains(
    dir: &MetadataDir,
    databases: Arc<dyn Databases>,
    data_dirs: &[PathBuf],
) -> io::Result<Remains> {
    let applied = match files::list(dir.vfs(), &dir.join(IMAGE))?.is_empty() {
        true => Applied::default(),
        false => AppliedStore::open(databases, &dir.join(IMAGE))?.1,
    };
    let salvage = Salvage::read(dir, &applied)?;
    let (committed, mut state) = (salvage.witness.committed, salvage.base.clone());
    // Any entry may have been committed and acknowledged, so all of them count.
    for entry in &salvage.tail {
        match state_machine::replay(&mut state, entry.clone(), FeatureLevels::SUPPORTED) {
            // The node had appended entries of another history before it stopped.
            Err(error)
                if matches!(Incompatible::within(&error), Some(Incompatible::History(_))) =>
            {
                break;
            }
            result => result?,
        };
    }
    let mut remains = Remains {
        identity: pin::read_pin(dir)?.intact().or(state.image.identity),
        voters: state.membership.membership().voter_ids().map(NodeId).collect(),
        last: state.last,
        committed,
        term: salvage.highest_vote().map_or(0, |vote| vote.leader_id().term),
        index: salvage.last_stored().max(committed).map_or(0, |id| id.index),
        image: state.image,
        catalog: Image::default(),
    };
    for data_dir in data_dirs {
        let Some(bytes) = files::read(dir.vfs(), &data_dir.join(CATALOG))? else { continue };
        match snapshot::decode(&SnapshotBytes(bytes)) {
            Ok((_, image)) if image.offset > remains.catalog.offset => remains.catalog = image,
            Err(error) if Incompatible::within(&error).is_some() => return Err(error),
            // The report names the copy that is used.
            _ => {}
        }
    }
    Ok(remains)
}

/// Makes a stopped node the only voter. Replacing the snapshot is the commit point, and the next
/// start discards the log before it.
///
/// # Errors
/// The system's error. The recovery can then be repeated.
pub fn install(dir: &MetadataDir, plan: &Plan) -> io::Result<()> {
    let node_id = plan.voter.0;
    let members =
        plan.image.brokers.values().filter(|it| plan.report.kept_nodes.contains(&it.node_id));
    let members = members.map(|it| (it.node_id.0, Peer { host: it.host.clone(), port: it.port }));
    let membership =
        openraft::Membership::new(vec![BTreeSet::from([node_id])], BTreeMap::from_iter(members));
    let last_log_id = Some(LogId::new(LeaderId { term: plan.term, node_id }, plan.index));
    let last_membership = Membership::new(last_log_id, membership.map_err(io::Error::other)?);
    let bytes = snapshot::encode(&SnapshotMeta { last_log_id, last_membership }, &plan.image)?;
    dir.make_durable()?;
    let mut replaced = Scan::read(dir, u64::MAX)?.paths;
    replaced.extend([dir.join(SNAPSHOT), dir.join(VOTE), dir.data_dir.join(CATALOG)]);
    dir.set_aside(&replaced)?;
    dir.store(VOTE, &Vote::new(plan.term, node_id))?;
    snapshot::store(dir, &bytes)
}
