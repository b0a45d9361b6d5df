//! Checks all metadata files at startup, and rebuilds a consistent state from the intact ones.
//!
//! The snapshot and the applied image contain only committed entries, so the newer of the two can
//! replace the log up to its position. The log entries that continue it are kept. If the result is
//! less than the node once had, the node is marked as recovering before any file changes, and
//! abstains from elections (`membership::survey`).

use crate::quorum::incompatible::Incompatible;
use crate::quorum::storage::applied::{Applied, AppliedStore};
use crate::quorum::storage::database::Databases;
use crate::quorum::storage::files::{IMAGE, JOINING, MetadataDir, PURGED, SNAPSHOT, VOTE};
use crate::quorum::storage::log_files::LogFiles;
use crate::quorum::storage::log_files::LogStoreError;
use crate::quorum::storage::log_store::LogStore;
use crate::quorum::storage::pin;
use crate::quorum::storage::segments::{self, Scan, next_index};
use crate::quorum::storage::snapshot::{self, SnapshotStore};
use crate::quorum::storage::state_machine::StateMachine;
use crate::quorum::storage::witness::{self, Witness, WitnessStore};
use crate::quorum::types::{Entry, LogId, Membership, SnapshotMeta, Vote};
use crate::records::FeatureLevels;
use openraft::EntryPayload;
use ottla_commitlog::LogError;
use ottla_proto::ClusterIdentity;
use std::io;
use std::sync::Arc;

/// The open storage of a node.
pub(crate) struct Storage {
    pub(crate) log: LogStore,
    pub(crate) machine: StateMachine,
    /// The latest membership in the log.
    pub(crate) membership: Membership,
    pub(crate) pinned: Option<ClusterIdentity>,
}

/// The intact contents of a metadata directory.
pub(crate) struct Salvage {
    /// The newer of the snapshot and the applied image.
    pub(crate) base: Applied,
    /// The log entries that continue `base`.
    pub(crate) tail: Vec<Entry>,
    pub(crate) witness: Witness,
    pub(crate) scan: Scan,
    snapshot: Option<SnapshotMeta>,
    vote: Option<Vote>,
    purged: Option<LogId>,
    /// Files other than segments that fail their checksum.
    corrupt: Vec<&'static str>,
}

impl Salvage {
    /// Changes no file.
    pub(crate) fn read(dir: &MetadataDir, applied: &Applied) -> io::Result<Self> {
        let (vote, purged, stored) = (dir.load(VOTE)?, dir.load(PURGED)?, snapshot::load(dir)?);
        let checks = [
            (VOTE, vote.is_corrupt()),
            (PURGED, purged.is_corrupt()),
            (SNAPSHOT, stored.is_corrupt()),
            (JOINING, witness::read_joining(dir)?.is_corrupt()),
        ];
        let stored = stored.intact();
        let snapshot = stored.as_ref().map(Applied::meta);
        let base = stored.filter(|it| it.last > applied.last).unwrap_or_else(|| applied.clone());
        let mut scan = Scan::read(dir, next_index(base.last))?;
        let end = next_index(scan.end_after(base.last));
        let entries = std::mem::take(&mut scan.entries).into_values();
        Ok(Self {
            base,
            tail: entries.take_while(|entry| entry.log_id.index < end).collect(),
            witness: Witness::read(dir)?,
            scan,
            snapshot,
            vote: vote.intact(),
            purged: purged.intact(),
            corrupt: checks.into_iter().filter_map(|(name, bad)| bad.then_some(name)).collect(),
        })
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        self.tail.last().map(|entry| entry.log_id).or(self.base.last)
    }

    /// The last entry that some file shows this node to have had.
    pub(crate) fn last_stored(&self) -> Option<LogId> {
        self.last().max(self.scan.last()).max(self.purged).max(self.witness.synced)
    }

    /// The highest vote that some file shows this node to have cast.
    pub(crate) fn highest_vote(&self) -> Option<Vote> {
        // A founder appends its first entry, of term 0, before it votes.
        let leader = self.last_stored().map(|id| id.leader_id).filter(|leader| leader.term > 0);
        let implied = leader.map(|leader| Vote::new(leader.term, leader.node_id));
        let votes = [implied, self.witness.vote, self.vote].into_iter().flatten();
        votes.max_by_key(|vote| *vote.leader_id())
    }

    fn lost_vote(&self) -> bool {
        self.corrupt.contains(&VOTE) || self.highest_vote() != self.vote
    }

    /// Describes what the node has lost of the state that Raft relies on.
    fn loss(&self) -> Option<String> {
        if self.last() < self.last_stored() {
            let (has, had) = (next_index(self.last()), next_index(self.last_stored()));
            Some(format!("the Raft log ends at index {has}, but ended at {had} before"))
        } else if self.lost_vote() {
            Some("the vote file is missing, corrupt or outdated".to_owned())
        } else {
            self.corrupt.contains(&JOINING).then(|| "the joining file is corrupt".to_owned())
        }
    }

    /// Whether the snapshot and the log reach [`last`](Self::last) without the applied image.
    fn is_consistent(&self) -> bool {
        !self.scan.interior
            && ![PURGED, SNAPSHOT].iter().any(|name| self.corrupt.contains(name))
            && self.snapshot.as_ref().and_then(|meta| meta.last_log_id) >= self.purged
            && self.scan.end_after(self.purged) == self.last()
            && self.scan.last().max(self.purged) == self.last()
    }

    fn membership(&self) -> Membership {
        let latest = self.tail.iter().rev().find_map(|entry| match &entry.payload {
            EntryPayload::Membership(it) => Some(Membership::new(Some(entry.log_id), it.clone())),
            _ => None,
        });
        latest.unwrap_or_else(|| self.base.membership.clone())
    }

    /// Records any loss, and copies the damaged files, before a repair removes the evidence.
    fn preserve(&self, dir: &MetadataDir, witness: &WitnessStore) -> io::Result<()> {
        let mut damaged = Vec::from_iter(self.corrupt.iter().map(|name| dir.join(name)));
        if let Some(defect) = &self.scan.defect {
            tracing::warn!(
                defect,
                "RAFT_LOG_CUT: the Raft log has an invalid batch; expected only after a power loss"
            );
        }
        let loss = self.loss();
        if self.scan.defect.is_some() || self.scan.last() > self.last() {
            damaged.extend(self.scan.paths.iter().cloned());
        }
        match dir.set_aside(&damaged) {
            // Everything is salvaged, so a full disk need not delay the start.
            Err(error) if loss.is_none() && ottla_commitlog::lacks_room(&error) => {}
            result => result?,
        }
        let Some(loss) = loss else { return Ok(()) };
        tracing::error!(
            dir = %dir.path.display(),
            "METADATA_DAMAGED: {loss}. This node does not vote until it has caught up; check its disk"
        );
        witness.store(|witness| {
            witness.recovering = true;
            witness.committed = witness.committed.max(self.purged);
        })
    }

    /// Replaces the snapshot by `base`, and the log by `tail`.
    fn rebuild(&mut self, dir: &MetadataDir) -> io::Result<()> {
        let start = next_index(self.base.last);
        tracing::warn!(start, entries = self.tail.len(), "rebuilding the Raft log and snapshot");
        self.snapshot = self.base.last.map(|_| self.base.meta());
        if let Some(last) = self.base.last {
            snapshot::store(dir, &snapshot::encode(&self.base.meta(), &self.base.image)?)?;
            dir.store(PURGED, &last)?;
        } else {
            dir.remove(SNAPSHOT)?;
            dir.remove(PURGED)?;
        }
        segments::write(dir, start, &self.tail)?;
        segments::retain_only(dir, start)
    }

    fn open_log(
        &mut self,
        dir: &MetadataDir,
        witness: &Arc<WitnessStore>,
    ) -> Result<LogFiles, LogStoreError> {
        if self.is_consistent() {
            match LogFiles::open(dir, Arc::clone(witness), self.last()) {
                // One of the engine's own files, such as the log start offset, is wrong.
                Err(
                    error @ (LogStoreError::Damaged { .. }
                    | LogStoreError::Log(
                        LogError::Corrupt { .. } | LogError::OutOfRange { .. },
                    )),
                ) => tracing::warn!(%error, "the Raft log does not match its segments"),
                opened => return opened,
            }
        }
        self.rebuild(dir)?;
        LogFiles::open(dir, Arc::clone(witness), self.last())
    }
}

/// Opens a node's metadata, and repairs it if necessary. Blocks on the disk.
pub(crate) fn open(
    dir: &MetadataDir,
    databases: Arc<dyn Databases>,
    levels: FeatureLevels,
) -> Result<Storage, LogStoreError> {
    dir.make_durable()?;
    let (store, applied) =
        AppliedStore::open(databases, &dir.join(IMAGE)).map_err(io::Error::from)?;
    let mut salvage = Salvage::read(dir, &applied)?;
    Incompatible::check(&salvage.base.image, levels, "the applied metadata")
        .map_err(io::Error::from)?;
    let pinned = pin::read_pin(dir)?.intact();
    let witness = Arc::new(WitnessStore::open(dir)?);
    salvage.preserve(dir, &witness)?;
    if salvage.lost_vote() {
        salvage.highest_vote().map_or_else(|| dir.remove(VOTE), |vote| dir.store(VOTE, &vote))?;
    }
    let log = LogStore::new(salvage.open_log(dir, &witness)?)?;
    witness.advance(|witness| witness.committed = witness.committed.max(salvage.base.last));
    let membership = salvage.membership();
    let snapshots = SnapshotStore::new(dir.clone(), salvage.snapshot);
    let machine = StateMachine::new(store, applied, snapshots, levels, log.hurry());
    Ok(Storage { log, machine, membership, pinned })
}
