//! All data directories of a node.
//!
//! A node needs the first one to start. Any other may be unavailable for whatever reason: then
//! it and the partitions in it are *offline*, and the node serves the rest. A directory that
//! is not formatted counts as unavailable too, since it may be the empty mount point of a
//! missing disk.
//!
//! Not its job: opening logs, and reporting offline partitions to the cluster.

use super::assignments::Assignments;
use super::error::io;
use super::stock::{
    Entry, check_owner, count, is_away, open_one, refuse_same_id, refuse_same_path, take_stock,
};
use super::{DataDir, DataDirError, DirectoryIdentity, LocateError, Owner};
use crate::lacks_room;
use ottla_proto::{BrokerEpoch, DirectoryId, PartitionId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::OnceLock;

/// The data directories of a node, locked for this process until dropped.
#[derive(Debug)]
pub struct DataDirs {
    entries: Vec<Entry>,
    clean: Option<BrokerEpoch>,
    state: Mutex<State>,
    /// The first log failure in each directory. Not in `state`, which is locked during I/O.
    suspect: Vec<OnceLock<String>>,
}

#[derive(Debug)]
struct State {
    assignments: Assignments,
    /// The file of assignments is missing or out of date.
    stale: bool,
    /// Partitions that were found in more than one directory, and the places.
    doubled: BTreeMap<PartitionId, String>,
    /// Number of partitions in each directory; 0 if it is offline.
    counts: Vec<usize>,
}

/// A partition that this node should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub partition: PartitionId,
    /// Whether it may have been here in an earlier run.
    pub may_be_old: bool,
    /// Whether this node is the only in-sync replica: then no other node can restore its data.
    pub sole_copy: bool,
    /// The directory for a new log, instead of the one with the fewest partitions.
    pub preferred: Option<usize>,
}

/// Where the log of a partition is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Index of the data directory, in the configured order.
    pub directory: usize,
    /// The log's directory.
    pub path: PathBuf,
}

/// The state of one data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryStatus {
    pub path: PathBuf,
    /// Partitions in it, as far as known.
    pub partitions: usize,
    /// Whether it can be used.
    pub state: DirectoryState,
}

/// Whether a data directory can be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectoryState {
    /// In use.
    Online,
    /// In use, but a log in it has failed: new partitions go elsewhere.
    Suspect {
        /// The first failure.
        reason: String,
    },
    /// Not usable until the node is restarted.
    Offline { reason: String },
}

impl DataDirs {
    /// Which of these directories are blank. The others belong to `owner`. Locks and changes
    /// nothing.
    ///
    /// # Errors
    /// `Foreign`, `Same`, `Garbage`, `Io`.
    pub fn blank(paths: &[PathBuf], owner: &Owner) -> Result<Vec<PathBuf>, DataDirError> {
        refuse_same_path(paths)?;
        let mut blank = Vec::new();
        for path in paths {
            match DataDir::identity_at(path)? {
                Some(found) => check_owner(path, &found, owner)?,
                None => blank.push(path.clone()),
            }
        }
        Ok(blank)
    }

    /// Formats the blank directories for `owner`; the others must belong to it already.
    /// Returns those that were blank. Durable.
    ///
    /// # Errors
    /// As [`blank`](Self::blank), and then nothing was changed; `Io`: earlier directories may
    /// have been formatted.
    pub fn format(paths: &[PathBuf], owner: &Owner) -> Result<Vec<PathBuf>, DataDirError> {
        let blank = Self::blank(paths, owner)?;
        for path in &blank {
            let Owner { cluster_id, node_id } = owner.clone();
            let directory_id = DirectoryId::random();
            DataDir::format(path, &DirectoryIdentity { cluster_id, node_id, directory_id })?;
        }
        Ok(blank)
    }

    /// Locks the directories of `owner`, and durably deletes their markers of a clean
    /// shutdown, whose contents [`clean_shutdown`](Self::clean_shutdown) returns.
    ///
    /// # Errors
    /// Any problem with the first directory. For the others `Foreign`, `Same` and `Locked`,
    /// which are mistakes of the operator; a disk error only takes the directory offline.
    pub fn open(paths: &[PathBuf], owner: &Owner) -> Result<Self, DataDirError> {
        refuse_same_path(paths)?;
        let mut entries = Vec::new();
        let mut epochs = Vec::new();
        for (index, path) in paths.iter().enumerate() {
            match open_one(path, owner) {
                Ok((dir, epoch)) => {
                    epochs.push(epoch);
                    entries.push(Entry::Online(dir));
                }
                Err(error) if index > 0 && is_away(&error) => {
                    let reason = error.to_string();
                    tracing::error!(dir = %path.display(), reason, "data directory is offline");
                    epochs.push(None);
                    entries.push(Entry::Offline { path: path.clone(), reason });
                }
                Err(error) => return Err(error),
            }
        }
        refuse_same_id(&entries)?;
        let (assignments, doubled, stale) = take_stock(&mut entries)?;
        // Valid only if all directories are available and agree.
        let all_here = entries.iter().all(|entry| entry.online().is_some());
        let clean = epochs.first().copied().flatten();
        let clean = clean.filter(|_| all_here && epochs.iter().all(|epoch| *epoch == clean));
        let counts = entries.iter().map(|entry| count(entry, &assignments)).collect();
        let suspect = vec![OnceLock::new(); entries.len()];
        let state = State { assignments, stale, doubled, counts };
        let this = Self { entries, clean, state: Mutex::new(state), suspect };
        this.store_if_possible();
        Ok(this)
    }

    /// The broker epoch of the previous run, if that ended cleanly: every directory has a
    /// marker, and they agree.
    #[must_use]
    pub fn clean_shutdown(&self) -> Option<BrokerEpoch> {
        self.clean
    }

    /// Durably records in every directory that all logs were synced and closed in this broker
    /// epoch. Does nothing if a directory is offline.
    ///
    /// # Errors
    /// `Io`. Some directories may have a marker; a start accepts only all of them.
    pub fn mark_clean_shutdown(&self, epoch: BrokerEpoch) -> Result<(), DataDirError> {
        self.store_if_possible();
        if self.entries.iter().all(|entry| entry.online().is_some()) {
            for dir in self.online() {
                dir.mark_clean_shutdown(epoch)?;
            }
        }
        Ok(())
    }

    /// The first directory, which also holds the files of the node as a whole.
    #[must_use]
    pub fn first(&self) -> &DataDir {
        self.entries.first().and_then(Entry::online).expect("the first one is online")
    }

    /// `None` if the directory is offline.
    #[must_use]
    pub fn id_of(&self, directory: usize) -> Option<DirectoryId> {
        Some(self.entries.get(directory)?.online()?.identity().directory_id)
    }

    /// Number of directories, offline ones included.
    #[must_use]
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// The state of each, in the configured order.
    #[must_use]
    pub fn statuses(&self) -> Vec<DirectoryStatus> {
        let state = self.state.lock();
        let status = |(index, entry): (usize, &Entry)| DirectoryStatus {
            path: entry.path().to_owned(),
            partitions: state.counts[index],
            state: match (entry, self.suspect[index].get()) {
                (Entry::Offline { reason, .. }, _) => {
                    DirectoryState::Offline { reason: reason.clone() }
                }
                (Entry::Online(_), Some(reason)) => {
                    DirectoryState::Suspect { reason: reason.clone() }
                }
                (Entry::Online(_), None) => DirectoryState::Online,
            },
        };
        self.entries.iter().enumerate().map(status).collect()
    }

    /// The partitions in the online directories, in order.
    #[must_use]
    pub fn partitions(&self) -> Vec<PartitionId> {
        let state = self.state.lock();
        let online: BTreeSet<DirectoryId> =
            self.online().map(|dir| dir.identity().directory_id).collect();
        let directories = state.assignments.directories.iter();
        let here = directories.filter(|(_, directory)| online.contains(directory));
        let mut found: BTreeSet<PartitionId> = here.map(|(partition, _)| *partition).collect();
        found.extend(state.doubled.keys());
        found.into_iter().collect()
    }

    /// Returns the location of each partition. A new one is durably assigned to the directory
    /// with the fewest partitions.
    pub fn locate(&self, wanted: &[Wanted]) -> Vec<Result<Place, LocateError>> {
        let mut state = self.state.lock();
        let mut new = BTreeSet::new();
        let mut places: Vec<_> = wanted
            .iter()
            .map(|one| {
                let place = self.known_place(&state, *one).map_err(LocateError::Offline)?;
                Ok(place.unwrap_or_else(|| {
                    new.insert(one.partition);
                    self.new_place(&mut state, *one)
                }))
            })
            .collect();
        if let Err(error) = self.store(&mut state) {
            let error = match error {
                DataDirError::Io { source, .. } if lacks_room(&source) => LocateError::DiskFull,
                _ => LocateError::Offline(format!("its location could not be recorded: {error}")),
            };
            // An unrecorded partition could be assigned elsewhere by the next run.
            for (one, place) in wanted.iter().zip(&mut places) {
                if new.contains(&one.partition) {
                    self.forget(&mut state, one.partition);
                    *place = Err(error.clone());
                }
            }
        }
        places
    }

    /// Records that a log has returned to a directory. The next [`Self::locate`] makes that durable.
    pub fn assign(&self, partition: PartitionId, directory: usize) {
        let Some(dir) = self.entries.get(directory).and_then(Entry::online) else { return };
        let mut state = self.state.lock();
        self.forget(&mut state, partition);
        state.assignments.directories.insert(partition, dir.identity().directory_id);
        state.counts[directory] += 1;
        state.stale = true;
    }

    /// Notes that a log has failed: new partitions go to other directories, if there are any.
    pub fn suspect(&self, directory: usize, reason: &str) {
        if let Some(first) = self.suspect.get(directory) {
            first.get_or_init(|| reason.to_owned());
        }
    }

    /// Removes the log of a partition, as [`DataDir::delete_partition`], from wherever it is.
    ///
    /// # Errors
    /// `Io`. A missing log is no error.
    pub fn delete_partition(&self, partition: PartitionId) -> Result<(), DataDirError> {
        for dir in self.online() {
            dir.delete_partition(partition)?;
        }
        let mut state = self.state.lock();
        state.doubled.remove(&partition);
        // The file is updated with the next change. The stale line points to where nothing is.
        self.forget(&mut state, partition);
        Ok(())
    }

    /// Removes the record of a partition, if its directory is online.
    fn forget(&self, state: &mut State, partition: PartitionId) {
        let lies_in = state.assignments.directories.get(&partition);
        if let Some(index) = lies_in.and_then(|directory| self.index_of(*directory)) {
            state.assignments.directories.remove(&partition);
            state.counts[index] -= 1;
            state.stale = true;
        }
    }

    fn online(&self) -> impl Iterator<Item = &DataDir> {
        self.entries.iter().filter_map(Entry::online)
    }

    fn index_of(&self, directory: DirectoryId) -> Option<usize> {
        let is_it = |dir: &DataDir| dir.identity().directory_id == directory;
        self.entries.iter().position(|entry| entry.online().is_some_and(is_it))
    }

    fn place(&self, index: usize, partition: PartitionId) -> Place {
        let dir = self.entries[index].online().expect("only what is online is a place");
        Place { directory: index, path: dir.partition_dir(partition) }
    }

    /// Paths and reasons of offline directories; empty if there are none.
    fn away(&self) -> String {
        let away = self.entries.iter().filter_map(|entry| match entry {
            Entry::Offline { reason, .. } => Some(reason.as_str()),
            Entry::Online(_) => None,
        });
        away.collect::<Vec<_>>().join("; ")
    }

    /// `None` if the partition is new here.
    fn known_place(&self, state: &State, wanted: Wanted) -> Result<Option<Place>, String> {
        let id = wanted.partition;
        if let Some(places) = state.doubled.get(&id) {
            return Err(format!("it exists in more than one data directory: {places}"));
        }
        let away = self.away();
        match state.assignments.directories.get(&id) {
            Some(directory) => {
                if let Some(index) = self.index_of(*directory) {
                    return Ok(Some(self.place(index, id)));
                }
                if !away.is_empty() {
                    return Err(format!("its data directory is offline: {away}"));
                }
                if wanted.sole_copy {
                    return Err(format!(
                        "this node has the only in-sync copy, and data directory {directory}, \
                         which held it, is no longer configured"
                    ));
                }
                // The directory was removed for good, and other replicas have the data.
                Ok(None)
            }
            None if !away.is_empty() && !state.assignments.complete && wanted.may_be_old => {
                Err(format!("it may be in a data directory that is offline: {away}"))
            }
            None => Ok(None),
        }
    }

    fn new_place(&self, state: &mut State, Wanted { partition, preferred, .. }: Wanted) -> Place {
        let online =
            self.entries.iter().enumerate().filter_map(|(index, entry)| {
                Some((index, entry.online()?.identity().directory_id))
            });
        let (index, directory) = online
            .min_by_key(|(index, _)| {
                (
                    self.suspect[*index].get().is_some(),
                    Some(*index) != preferred,
                    state.counts[*index],
                    *index,
                )
            })
            .expect("the first one is online");
        state.assignments.directories.insert(partition, directory);
        state.counts[index] += 1;
        state.stale = true;
        self.place(index, partition)
    }

    /// For changes that may also be written later, such as a deletion.
    fn store_if_possible(&self) {
        if let Err(error) = self.store(&mut self.state.lock()) {
            tracing::warn!(%error, "failed to record the data directory of each partition");
        }
    }

    /// Writes the assignments, unless the file is up to date or there is only one directory.
    fn store(&self, state: &mut State) -> Result<(), DataDirError> {
        let first = self.first();
        let only = |directory: &DirectoryId| *directory == first.identity().directory_id;
        let obvious = self.entries.len() == 1 && state.assignments.directories.values().all(only);
        if !state.stale || obvious {
            return Ok(());
        }
        state.assignments.store(first.path()).map_err(io("write", first.path()))?;
        state.stale = false;
        Ok(())
    }
}
