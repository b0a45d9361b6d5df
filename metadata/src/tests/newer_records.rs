//! Records that only another release can read. The node stops, reports which version it found
//! and which it supports, and leaves its disk unchanged.

use crate::quorum::incompatible::{Fact, Incompatible};
use crate::quorum::storage::database::SledDatabases;
use crate::quorum::storage::salvage;
use crate::quorum::storage::snapshot::{self, SnapshotBytes};
use crate::quorum::types::{Entry, Proposal};
use crate::records::{DecodeError, FeatureLevels, MetadataRecord, RECORD_VERSION};
use crate::tests::cluster::{Cluster, PATIENCE};
use crate::tests::storage::{broker, close, entry, located, log_id, open, recovered, with_history};
use crate::{LogStoreError, MetadataError};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::EntryPayload;
use openraft::storage::{
    RaftLogReader, RaftLogStorage, RaftLogStorageExt, RaftSnapshotBuilder, RaftStateMachine,
};
use ottla_commitlog::Shared;
use ottla_commitlog::vfs::RealVfs;
use ottla_proto::{MetadataOffset, NodeId};
use std::sync::Arc;

/// The version of a much later release.
const NEWER: u8 = 200;

fn newer(record: &MetadataRecord) -> Fact {
    let mut bytes = record.encode();
    bytes[0] = NEWER;
    Fact::Unknown { version: NEWER, bytes }
}

fn is_about_the_version(error: &Incompatible) -> bool {
    let Incompatible::Record { error, .. } = error else { return false };
    *error == DecodeError::UnknownVersion { found: NEWER }
}

/// Whether the error tells the operator both versions.
fn names_the_versions(error: &MetadataError) -> bool {
    let text = error.to_string();
    matches!(error, MetadataError::Incompatible { .. })
        && text.contains(&format!("version {NEWER}"))
        && text.contains(&format!("reads versions 1 to {RECORD_VERSION}"))
}

/// In its own log at the start: nothing of the entry is applied, and the entry stays unchanged
/// for a release that can read it.
#[tokio::test]
async fn in_the_log_it_stops_the_start() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let image = with_history(dir.path()).await;
    let records = vec![Fact::Known(broker(3, 4)), newer(&broker(4, 5))];
    let proposal = Proposal { history_id: None, decided_on: MetadataOffset(3), records };
    let held = Entry { log_id: log_id(1, 3), payload: EntryPayload::Normal(proposal) };
    let (mut log, machine) = open(dir.path());
    log.blocking_append([held.clone()]).await.expect("appends");
    log.save_committed(Some(log_id(1, 3))).await.expect("saves");
    close(log, machine).await;

    for _ in 0..2 {
        let (mut log, mut machine) = open(dir.path());
        let (why, images) = (machine.incompatible(), machine.images());
        assert_eq!(*images.borrow().as_ref(), image, "as it was applied before");
        let mut storage = openraft::StorageHelper::new(&mut log, &mut machine).with_id(1);
        storage.get_initial_state().await.expect_err("cannot be applied");
        assert!(is_about_the_version(why.borrow().as_ref().expect("is told")), "{why:?}");
        assert_eq!(*images.borrow().as_ref(), image, "nothing of it was applied");
        let applied = machine.applied_state().await.expect("reads").0;
        assert_eq!(applied, Some(log_id(1, 2)));
        let mut reader = log.get_log_reader().await;
        let found = reader.try_get_log_entries(3..4).await.expect("reads");
        assert_eq!(found, std::slice::from_ref(&held), "byte for byte");
        drop(reader);
        close(log, machine).await;
    }

    // A release that reads the version finds this in the same entry.
    let (log, mut machine) = open(dir.path());
    let read = entry(3, 3, vec![broker(3, 4), broker(4, 5)]);
    let stream = futures::stream::iter([Ok((read, None))]);
    machine.apply(stream).await.expect("applies");
    let after = machine.images().borrow().as_ref().clone();
    assert_eq!((after.offset, after.brokers.len()), (MetadataOffset(5), 4));
    close(log, machine).await;
    assert_eq!(recovered(dir.path()).await, (after, true));
}

/// In a snapshot, from a leader or on its own disk: nothing is replaced, and the file of
/// another release is not mistaken for a damaged one.
#[tokio::test]
async fn in_a_snapshot_it_is_refused() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let image = with_history(dir.path()).await;
    let (log, mut machine) = open(dir.path());
    let built = machine.get_snapshot_builder().await.build_snapshot().await.expect("builds");
    let theirs = of_a_newer_release(&built.snapshot, &image.to_records()[0]);
    let error = snapshot::decode(&theirs).expect_err("is not read");
    assert!(is_about_the_version(&Incompatible::within(&error).expect("typed")), "{error}");
    let why = machine.incompatible();
    machine.install_snapshot(&built.meta, theirs.clone()).await.expect_err("refuses");
    assert!(is_about_the_version(why.borrow().as_ref().expect("is told")), "{why:?}");
    assert_eq!(*machine.images().borrow().as_ref(), image);
    close(log, machine).await;

    let path = dir.path().join("snapshot");
    std::fs::write(&path, &theirs.0).expect("writes");
    let shared = Shared::new(Arc::new(RealVfs));
    let opened = salvage::open(
        &located(&shared, dir.path()),
        Arc::new(SledDatabases),
        FeatureLevels::SUPPORTED,
    );
    let Err(LogStoreError::Io(error)) = opened else { panic!("expected an incompatible snapshot") };
    assert!(is_about_the_version(&Incompatible::within(&error).expect("typed")), "{error}");
    assert_eq!(std::fs::read(&path).expect("is there"), theirs.0, "stays as it is");
    std::fs::write(&path, &built.snapshot.0).expect("writes");
    assert_eq!(recovered(dir.path()).await, (image, true), "and so does the applied image");
}

/// The snapshot, with one record in the version of a newer release.
fn of_a_newer_release(snapshot: &SnapshotBytes, record: &MetadataRecord) -> SnapshotBytes {
    let mut bytes = snapshot.0.to_vec();
    let record = record.encode();
    let at = bytes.windows(record.len()).position(|part| part == record).expect("is in it");
    bytes[at] = NEWER;
    let crc = crc32c::crc32c(&bytes[9..]);
    bytes[5..9].copy_from_slice(&crc.to_le_bytes());
    SnapshotBytes(bytes.into())
}

/// In a running quorum: each node that learns that the record is committed stops with this
/// error, and again at the next start. That affects the leader and its successor. The last
/// node has no other left to learn it from.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_what_is_replicated_it_stops_whoever_has_to_apply_it() {
    let mut cluster = Cluster::formed().await;
    cluster.node(NodeId(1)).create("before").await.expect("creates");
    let leader = cluster.node(cluster.leader().await);
    let (decided_on, is_applied) = leader.write(|offset| newer(&broker(9, offset.0 + 1))).await;
    assert!(!is_applied, "nobody can apply it");
    let stop =
        cluster.nodes.values().map(|node| async { (node.id, node.metadata.evicted().await) });
    let stopped = stop.collect::<FuturesUnordered<_>>().take(2).collect::<Vec<_>>();
    let stopped = tokio::time::timeout(PATIENCE, stopped).await.expect("they notice and stop");
    for (id, why) in &stopped {
        assert!(names_the_versions(why), "{why}");
        assert_eq!(cluster.node(*id).metadata.image().offset, decided_on);
    }
    for id in [1, 2, 3].map(NodeId) {
        cluster.kill(id).await;
    }
    for (id, _) in stopped {
        // The entry it tried to apply was committed, and it had stored that.
        let again = cluster.start_with(cluster.options(id)).await.expect_err("does not start");
        assert!(names_the_versions(&again), "{again}");
    }
}
