//! Startup with damaged files: a node either keeps its whole Raft state, or knows that it has not.

use crate::quorum::storage::files::{self, MetadataDir};
use crate::quorum::storage::salvage::{self, Storage};
use crate::quorum::types::Vote;
use crate::records::FeatureLevels;
use crate::tests::storage::{broker, close, entry, log_id};
use crate::{Databases, LogStoreError, MemoryDatabases};
use bytes::Bytes;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftSnapshotBuilder, RaftStateMachine};
use ottla_commitlog::vfs::{Fault, FaultRule, Operation, SimVfs, Vfs};
use ottla_commitlog::{Shared, checkpoint};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) const SEGMENT: &str = "log/00000000000000000000.log";

pub(super) type Files = BTreeMap<PathBuf, Bytes>;

/// The contents of every file except the applied image.
pub(super) fn files_of(dir: &MetadataDir) -> Files {
    let paths =
        [dir.data_dir.clone(), dir.path.clone(), dir.join("log")].into_iter().flat_map(|at| {
            files::list(dir.vfs(), &at).expect("lists").into_iter().map(move |name| at.join(name))
        });
    paths.filter_map(|path| Some((path.clone(), files::read(dir.vfs(), &path).ok()??))).collect()
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Damage {
    /// Flips a bit at this percentage of the length.
    Flip(usize),
    /// Keeps this percentage.
    Shorten(usize),
    Remove,
    Revert,
}

impl Damage {
    pub(super) fn apply(self, vfs: &dyn Vfs, path: &Path, older: &Files) {
        let mut bytes = files::read(vfs, path).expect("reads").expect("exists").to_vec();
        let len = bytes.len();
        match (self, older.get(path)) {
            (Self::Flip(at), _) => {
                bytes.iter_mut().skip(len * at / 100).take(1).for_each(|b| *b ^= 4)
            }
            (Self::Shorten(to), _) => bytes.truncate(len * to / 100),
            (Self::Revert, Some(old)) => bytes = old.to_vec(),
            (Self::Remove | Self::Revert, _) => return vfs.remove_file(path).expect("removes"),
        }
        let file = vfs.create(path).expect("opens");
        file.write_all_at(0, &[&bytes]).and_then(|()| file.sync_data()).expect("writes");
    }
}

struct Disk {
    vfs: SimVfs,
    databases: MemoryDatabases,
    dir: MetadataDir,
    older: Files,
}

impl Disk {
    /// Entries up to 19, of which 17 is applied, 14 is in the snapshot, and 12 is purged.
    async fn with_history() -> Self {
        let vfs = SimVfs::new();
        let shared = Shared::new(Arc::new(vfs.clone()));
        let dir = MetadataDir { shared, path: "/data/metadata".into(), data_dir: "/data".into() };
        let mut disk =
            Self { vfs, databases: MemoryDatabases::default(), dir, older: Files::new() };
        for term in [1, 2] {
            disk.older = files_of(&disk.dir);
            let Storage { mut log, mut machine, .. } = disk.open().expect("opens");
            log.files.witness.store(|witness| witness.admitted_at = term).expect("stores");
            log.save_vote(&Vote::new_committed(term, 2)).await.expect("saves");
            for index in (term - 1) * 10..term * 10 {
                let entry = entry(index, index, vec![broker(index, index + 1)]);
                log.blocking_append([entry.clone()]).await.expect("appends");
                if index <= 17 {
                    log.save_committed(Some(entry.log_id)).await.expect("saves");
                    machine
                        .apply(futures::stream::iter([Ok((entry, None))]))
                        .await
                        .expect("applies");
                }
                if index % 10 == 4 {
                    machine.get_snapshot_builder().await.build_snapshot().await.expect("builds");
                    log.purge(log_id(1, index - 2)).await.expect("purges");
                }
            }
            log.files.witness.sync().expect("syncs");
            close(log, machine).await;
        }
        disk
    }

    fn open(&self) -> Result<Storage, LogStoreError> {
        salvage::open(&self.dir, Arc::new(self.databases.clone()), FeatureLevels::SUPPORTED)
    }

    /// Starts as openraft does, and returns whether the node is recovering. If not, it must have
    /// lost nothing.
    async fn start(&self, case: &str) -> bool {
        let Storage { mut log, mut machine, .. } = self.open().expect(case);
        let mut helper = openraft::StorageHelper::new(&mut log, &mut machine).with_id(1);
        helper.get_initial_state().await.expect(case);
        let witness = log.files.witness.get();
        assert_eq!(log.files.vote(), Some(Vote::new_committed(2, 2)), "{case}");
        assert_eq!((witness.committed, witness.admitted_at), (Some(log_id(1, 17)), 2), "{case}");
        if !witness.recovering {
            assert_eq!(log.files.read(18..99, usize::MAX).expect(case).len(), 2, "{case}");
            assert_eq!(machine.images().borrow().brokers.len(), 18, "{case}");
        }
        close(log, machine).await;
        witness.recovering
    }
}

#[tokio::test]
async fn damage_to_any_file_is_repaired_or_detected() {
    use Damage::{Flip, Remove, Revert, Shorten};
    for path in files_of(&Disk::with_history().await.dir).keys() {
        for damage in
            [Flip(0), Flip(43), Flip(83), Flip(99), Shorten(0), Shorten(80), Remove, Revert]
        {
            for keeps_image in [true, false] {
                let disk = Disk::with_history().await;
                damage.apply(&disk.vfs, path, &disk.older);
                if !keeps_image {
                    disk.databases.remove(&disk.dir.join("image.sled")).expect("removes");
                }
                let case = format!("{damage:?} {}, image: {keeps_image}", path.display());
                let recovering = disk.start(&case).await;
                let essential = [SEGMENT, "vote", "joining"].iter().any(|it| path.ends_with(it));
                assert!(essential || !recovering, "{case}");
                assert_eq!(disk.start(&case).await, recovering, "{case}, restarted");
            }
        }
    }
}

#[tokio::test]
async fn a_power_loss_during_a_repair_loses_nothing() {
    for changes in 0.. {
        let disk = Disk::with_history().await;
        let segment = disk.dir.join(SEGMENT);
        Damage::Flip(83).apply(&disk.vfs, &segment, &disk.older);
        let damaged = files::read(&disk.vfs, &segment).expect("reads");
        disk.vfs.power_fails_after(changes);
        let opened = disk.open();
        let completed = opened.is_ok();
        if let Ok(Storage { log, machine, .. }) = opened {
            close(log, machine).await;
        }
        disk.vfs.crash(changes);
        let case = format!("after {changes} changes");
        assert!(!disk.start(&case).await, "{case}");
        let aside = disk.dir.join("set-aside");
        let copies = disk.vfs.list(&aside).expect("exists");
        let read = |name| files::read(&disk.vfs, &aside.join(name)).expect("reads");
        assert!(copies.iter().any(|name| read(name) == damaged), "{case}");
        if completed {
            break;
        }
    }
}

#[tokio::test]
async fn startup_makes_a_checkpoint_durable_before_it_acts_on_it() {
    for seed in 0..20 {
        let disk = Disk::with_history().await;
        let (operation, path_ends_with) = (Operation::SyncDir, "metadata".to_owned());
        disk.vfs.fail(FaultRule {
            operation,
            path_ends_with,
            skip: 0,
            times: 1,
            fault: Fault::Eio,
        });
        disk.dir.store("purged", &log_id(1, 14)).expect_err("visible, but not durable");
        assert!(!disk.start("the restart").await);
        disk.vfs.crash(seed);
        assert_eq!(disk.dir.load("purged").expect("reads").intact(), Some(log_id(1, 14)));
        assert!(!disk.start("the power loss").await);
    }
}

#[tokio::test]
async fn a_torn_tail_and_a_truncation_are_not_damage() {
    let disk = Disk::with_history().await;
    let segment = disk.dir.join(SEGMENT);
    let bytes = files::read(&disk.vfs, &segment).expect("reads").expect("exists");
    let torn = [&bytes[..], &bytes[..90]].concat();
    checkpoint::write_plain_atomically(&disk.vfs, &segment, &torn).expect("writes");
    assert!(!disk.start("a torn tail").await);

    let Storage { mut log, machine, .. } = disk.open().expect("opens");
    log.truncate_after(Some(log_id(1, 18))).await.expect("truncates");
    close(log, machine).await;
    disk.vfs.crash(1);
    assert!(!disk.open().expect("opens").log.files.witness.get().recovering);
}
