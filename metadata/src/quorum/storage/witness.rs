//! A second record of this node's Raft state, outside the metadata directory.
//!
//! Checksums cannot detect a file that was removed, truncated between two entries, or replaced by
//! an older version. The witness can, because its vote and log end are never ahead of the durable
//! ones: they rise after a sync, and the log end is durably lowered before a truncation. It is
//! synced in the background, so a stale or missing witness proves nothing.

use crate::quorum::storage::files::{COMMITTED, JOINING, MetadataDir, RECOVERING, Stored};
use crate::quorum::storage::hint_file::{self, HintFile};
use crate::quorum::types::{self, LogId, Vote};
use ottla_commitlog::checkpoint;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io;
use tokio::sync::watch;

/// Encoded as an array to fit a [`HintFile`], so the order of the fields is part of the format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Witness {
    pub(crate) vote: Option<Vote>,
    /// The last durable entry.
    pub(crate) synced: Option<LogId>,
    /// The last entry that is known to be committed. This node may not have it.
    pub(crate) committed: Option<LogId>,
    /// A node that joined with an empty log does not campaign until its log reaches this index.
    /// Membership entries take effect when they are appended, so it could pass through an old
    /// membership in which it was the only voter, and elect itself.
    pub(crate) admitted_at: u64,
    /// The node may have lost entries or its vote, and has not caught up yet.
    pub(crate) recovering: bool,
}

impl Witness {
    /// Merges the witness with the copies of its fields in the metadata directory.
    pub(crate) fn read(dir: &MetadataDir) -> io::Result<Self> {
        let mut witness: Self = hint_file::read(dir.vfs(), &dir.witness())?.unwrap_or_default();
        let committed = hint_file::read(dir.vfs(), &dir.join(COMMITTED))?;
        witness.committed = witness.committed.max(committed);
        witness.admitted_at = witness.admitted_at.max(read_joining(dir)?.intact().unwrap_or(0));
        witness.recovering |= dir.load::<()>(RECOVERING)? != Stored::Missing;
        Ok(witness)
    }
}

pub(crate) fn read_joining(dir: &MetadataDir) -> io::Result<Stored<u64>> {
    dir.read_checkpoint(&dir.join(JOINING), |bytes| bytes.try_into().ok().map(u64::from_le_bytes))
}

struct Handles {
    witness: HintFile,
    committed: HintFile,
}

impl Handles {
    fn open(dir: &MetadataDir) -> io::Result<Self> {
        let witness = HintFile::open(dir.vfs(), &dir.witness())?;
        dir.vfs().sync_dir(&dir.data_dir)?;
        Ok(Self { witness, committed: HintFile::open(dir.vfs(), &dir.join(COMMITTED))? })
    }

    fn write(&self, witness: &Witness) -> io::Result<()> {
        self.witness.write(&rmp_serde::to_vec(witness).map_err(io::Error::other)?)?;
        witness.committed.map_or(Ok(()), |id| self.committed.write(&types::encode(&id)?))
    }
}

/// The current witness and its files. Only `get` and `subscribe` never block on the disk.
pub(crate) struct WitnessStore {
    dir: MetadataDir,
    handles: Mutex<Handles>,
    current: watch::Sender<Witness>,
}

impl WitnessStore {
    pub(crate) fn open(dir: &MetadataDir) -> io::Result<Self> {
        let current = watch::Sender::new(Witness::read(dir)?);
        Ok(Self { dir: dir.clone(), handles: Mutex::new(Handles::open(dir)?), current })
    }

    pub(crate) fn get(&self) -> Witness {
        *self.current.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Witness> {
        self.current.subscribe()
    }

    /// Records progress without a sync. A failure only leaves the witness stale.
    pub(crate) fn advance(&self, change: impl FnOnce(&mut Witness)) {
        let handles = self.handles.lock();
        self.current.send_modify(change);
        if let Err(error) = handles.write(&self.get()) {
            tracing::debug!(%error, "failed to update the quorum witness");
        }
    }

    /// Makes a change durable in the witness and in the files that duplicate its fields.
    pub(crate) fn store(&self, change: impl FnOnce(&mut Witness)) -> io::Result<()> {
        let (handles, dir) = (self.handles.lock(), &self.dir);
        let mut witness = self.get();
        change(&mut witness);
        match (witness.recovering, dir.load::<()>(RECOVERING)?) {
            (true, Stored::Intact(())) | (false, Stored::Missing) => {}
            (true, _) => dir.store(RECOVERING, &())?,
            (false, _) => dir.remove(RECOVERING)?,
        }
        if self.joining_differs(&witness)? {
            let index = witness.admitted_at.to_le_bytes();
            checkpoint::write_atomically(dir.vfs(), &dir.join(JOINING), &index)?;
        }
        handles.write(&witness)?;
        handles.witness.sync()?;
        self.current.send_replace(witness);
        Ok(())
    }

    fn joining_differs(&self, witness: &Witness) -> io::Result<bool> {
        let joining = read_joining(&self.dir)?;
        Ok(joining.is_corrupt() || joining.intact().unwrap_or(0) != witness.admitted_at)
    }

    /// Does not block concurrent updates.
    pub(crate) fn sync(&self) -> io::Result<()> {
        let file = self.handles.lock().witness.clone();
        file.sync()
    }

    /// Rewrites the files that differ from memory, and returns their paths.
    pub(crate) fn scrub(&self) -> io::Result<Vec<std::path::PathBuf>> {
        let (mut handles, dir) = (self.handles.lock(), &self.dir);
        let (witness, committed) = (self.get(), dir.join(COMMITTED));
        let checks = [
            (hint_file::read(dir.vfs(), &dir.witness())? != Some(witness), dir.witness()),
            (hint_file::read(dir.vfs(), &committed)? != witness.committed, committed),
            (self.joining_differs(&witness)?, dir.join(JOINING)),
        ];
        let damaged = Vec::from_iter(checks.into_iter().filter_map(|(bad, it)| bad.then_some(it)));
        if !damaged.is_empty() {
            dir.set_aside(&damaged)?;
            *handles = Handles::open(dir)?;
            drop(handles);
            self.store(|_| {})?;
        }
        Ok(damaged)
    }
}
