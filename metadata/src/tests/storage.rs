//! The Raft log store and the state machine: openraft's own suite, restarts, and damage.

use crate::image::Image;
use crate::quorum::storage::applied::{Applied, AppliedStore};
use crate::quorum::storage::database::{Databases, SledDatabases};
use crate::quorum::storage::log_store::LogStore;
use crate::quorum::storage::salvage::{self, Storage};
use crate::quorum::storage::snapshot::{self, SnapshotBytes};
use crate::quorum::storage::state_machine::StateMachine;
use crate::quorum::types::{Entry, LeaderId, LogId, Membership, Proposal, TypeConfig, Vote};
use crate::records::{
    AclAdded, AclRemoved, BrokerDraining, BrokerRegistered, ClusterPlacement, DecoyKeyDrawn,
    FeatureLevel, FeatureLevelFinalised, FeatureLevels, GroupConfig, GroupConfigChanged,
    MetadataRecord, MirrorChanged, MirrorCheckpoint, MirrorLink, MirroredTopic, NodePlacement,
    PartitionCreated, PlacementChanged, ProducerIdsAllocated, Reassignment, ReplicasOffline,
    RequestCarriedOut, TopicConfig, TopicCreated, TopicDeleted, TopicPlacement, UserChanged,
    UserDeleted, VoterDirectoryRecorded,
};
use crate::{MemoryDatabases, MetadataDir};
use openraft::entry::RaftEntry;
use openraft::storage::{
    RaftLogReader, RaftLogStorage, RaftLogStorageExt, RaftSnapshotBuilder, RaftStateMachine,
};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{EntryPayload, StorageError};
use ottla_access::scram::{Mechanism, decoy};
use ottla_access::{ANYBODY, Acl, Pattern, Permission, ResourceKind, User};
use ottla_commitlog::Shared;
use ottla_commitlog::vfs::{Fault, FaultRule, Operation, RealVfs, SimVfs, Vfs, create_dir_durably};
use ottla_proto::{
    BrokerEpoch, DirectoryId, IncarnationId, LeaderEpoch, MetadataOffset, NodeId, PartitionEpoch,
    PartitionId, RequestId,
};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (log, machine) = open(dir.path());
        Ok((dir, log, machine))
    }
}

pub(crate) fn located(shared: &Arc<Shared>, dir: &Path) -> MetadataDir {
    MetadataDir { shared: Arc::clone(shared), path: dir.to_owned(), data_dir: dir.to_owned() }
}

pub(crate) fn open(dir: &Path) -> (LogStore, StateMachine) {
    let dir = located(&Shared::new(Arc::new(RealVfs)), dir);
    let opened = salvage::open(&dir, Arc::new(SledDatabases), FeatureLevels::SUPPORTED);
    let Storage { log, machine, .. } = opened.expect("opens");
    (log, machine)
}

pub(crate) fn open_log(dir: &MetadataDir) -> LogStore {
    let databases = Arc::new(MemoryDatabases::default());
    salvage::open(dir, databases, FeatureLevels::SUPPORTED).expect("opens").log
}

pub(crate) async fn close(log: LogStore, machine: StateMachine) {
    let (first, second) = (log.stopped(), machine.stopped());
    drop((log, machine));
    first.wait().await;
    second.wait().await;
}

/// openraft's complete test suite for storage implementations.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn satisfies_openraft() {
    Suite::test_all(Builder).await.expect("the suite passes");
}

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id: 1 }, index)
}

pub(crate) fn entry(index: u64, decided_on: u64, records: Vec<MetadataRecord>) -> Entry {
    let proposal = Proposal::new(MetadataOffset(decided_on), records);
    Entry::new(log_id(1, index), EntryPayload::Normal(proposal))
}

pub(crate) fn broker(node: u64, epoch: u64) -> MetadataRecord {
    BrokerRegistered {
        node_id: NodeId(node),
        epoch: BrokerEpoch(epoch),
        incarnation: IncarnationId(uuid::Uuid::from_u128(node.into())),
        directory: DirectoryId(uuid::Uuid::from_u128(node.into())),
        host: "h".to_owned(),
        port: 1,
        rack: None,
        kafka: None,
        listeners: Default::default(),
        fenced: true,
        shutting_down: false,
        levels: Default::default(),
    }
    .into()
}

fn voter(node: u64) -> MetadataRecord {
    let directory = DirectoryId(uuid::Uuid::from_u128(node.into()));
    VoterDirectoryRecorded { node_id: NodeId(node), directory }.into()
}

fn carried_out(id: u128, forgotten: Vec<RequestId>) -> MetadataRecord {
    let (id, what) = (RequestId(uuid::Uuid::from_u128(id)), "create topic orders".to_owned());
    RequestCarriedOut { id, what, topic: None, added: 0, at_ms: 0, forgotten }.into()
}

/// Leaves a closed node directory with a few committed and applied entries. Returns its image.
pub(crate) async fn with_history(dir: &Path) -> Image {
    let (mut log, mut machine) = open(dir);
    log.save_vote(&Vote::new_committed(1, 1)).await.expect("saves");
    let entries = vec![
        Entry::new(log_id(1, 0), EntryPayload::Blank),
        entry(1, 0, vec![broker(1, 1), voter(1)]),
        entry(2, 2, vec![broker(2, 3)]),
    ];
    log.blocking_append(entries.clone()).await.expect("appends");
    log.save_committed(Some(log_id(1, 2))).await.expect("saves");
    let stream = futures::stream::iter(entries.into_iter().map(|entry| Ok((entry, None))));
    machine.apply(stream).await.expect("applies");
    let image = machine.images().borrow().as_ref().clone();
    assert_eq!(image.offset, MetadataOffset(3));
    close(log, machine).await;
    image
}

pub(crate) async fn recovered(dir: &Path) -> (Image, bool) {
    let (mut log, mut machine) = open(dir);
    let found_applied = machine.applied_state().await.expect("reads").0.is_some();
    let mut storage = openraft::StorageHelper::new(&mut log, &mut machine).with_id(1);
    storage.get_initial_state().await.expect("recovers");
    let image = machine.images().borrow().as_ref().clone();
    close(log, machine).await;
    (image, found_applied)
}

#[tokio::test]
async fn the_applied_image_survives_a_restart() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let image = with_history(dir.path()).await;
    assert_eq!(recovered(dir.path()).await, (image, true));
}

fn user() -> String {
    "alice".to_owned()
}

fn known(superuser: bool) -> User {
    User {
        created_at: None,
        superuser,
        latest: None,
        credentials: [(Mechanism::Sha256, decoy(b"any", Mechanism::Sha256, "alice"))].into(),
    }
}

fn acl(topic: &str) -> Acl {
    Acl {
        kind: ResourceKind::Topic,
        name: topic.to_owned(),
        pattern: Pattern::Literal,
        user: user(),
        host: ANYBODY.to_owned(),
        operation: ottla_access::Operation::Write,
        permission: Permission::Allow,
    }
}

/// Every kind of record that changes the image survives a restart.
#[tokio::test]
async fn every_kind_of_fact_survives_a_restart() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("image.sled");
    let partition = PartitionId { topic: topic(), index: 0 };
    let created = PartitionCreated {
        partition,
        replicas: vec![NodeId(1), NodeId(2), NodeId(3)],
        isr: vec![],
        elr: vec![NodeId(1)],
        last_known_elr: vec![NodeId(2)],
        last_leader: Some(NodeId(2)),
        recovering: true,
        unclean_epoch: None,
        reassignment: Some(Reassignment {
            reason: None,
            from: vec![NodeId(2), NodeId(3)],
            to: vec![NodeId(1), NodeId(2)],
        }),
        leader: None,
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(2),
    };
    let (node_id, epoch) = (NodeId(1), BrokerEpoch(1));
    let name = "orders".to_owned();
    let group_config = |session_timeout_ms| {
        let config = GroupConfig { session_timeout_ms, heartbeat_interval_ms: None };
        MetadataRecord::from(GroupConfigChanged { group: "billing".to_owned(), config })
    };
    let mirror = |link| MetadataRecord::from(MirrorChanged::Link { name: "east".to_owned(), link });
    let mirrored = |promoted_epochs| {
        let entry = MirroredTopic {
            link: "east".to_owned(),
            source_id: [1; 16],
            promoted_epochs,
            ..Default::default()
        };
        MetadataRecord::from(MirrorChanged::Topic { id: topic(), topic: Some(entry) })
    };
    let checkpoint = |version| {
        let checkpoint = Some(MirrorCheckpoint { version, ..MirrorCheckpoint::default() });
        MetadataRecord::from(MirrorChanged::Partition { id: partition, checkpoint })
    };
    let history: Vec<MetadataRecord> = vec![
        broker(1, 1),
        voter(1),
        TopicCreated {
            id: topic(),
            name,
            partitions: 1,
            config: TopicConfig::default(),
            memory_until: MetadataOffset(1),
            renamed: None,
        }
        .into(),
        created.into(),
        ReplicasOffline { node_id, epoch, partitions: vec![partition] }.into(),
        FeatureLevelFinalised { level: FeatureLevel(2), identity: None }.into(),
        ProducerIdsAllocated { next_producer_id: 1000 }.into(),
        ProducerIdsAllocated { next_producer_id: 2000 }.into(),
        BrokerDraining { node_id, draining: true }.into(),
        carried_out(1, vec![]),
        carried_out(2, vec![RequestId(uuid::Uuid::from_u128(1))]),
        mirror(Some(MirrorLink::default())),
        mirrored(None),
        checkpoint(1),
        checkpoint(2),
        // Promotion and deletion both remove the checkpoints.
        mirrored(Some(vec![LeaderEpoch(1)])),
        mirrored(None),
        checkpoint(1),
        TopicDeleted { id: topic() }.into(),
        mirror(None),
        BrokerDraining { node_id, draining: false }.into(),
        DecoyKeyDrawn { key: bytes::Bytes::from_static(b"key") }.into(),
        UserChanged { name: user(), user: known(false) }.into(),
        UserChanged { name: user(), user: known(true) }.into(),
        AclAdded { acl: acl("orders") }.into(),
        AclAdded { acl: acl("*") }.into(),
        AclRemoved { acl: acl("orders") }.into(),
        UserDeleted { name: user() }.into(),
        group_config(Some(5_000)),
        group_config(Some(6_000)),
        group_config(None),
        PlacementChanged::Cluster(ClusterPlacement { heal_after_ms: 1, ..Default::default() })
            .into(),
        PlacementChanged::Node(
            node_id,
            NodePlacement { maintenance_until_ms: Some(1), ..Default::default() },
        )
        .into(),
        PlacementChanged::Topic(
            topic(),
            TopicPlacement {
                replication_factor: Some(2),
                pinned: [0].into(),
                restore: Some(Default::default()),
            },
        )
        .into(),
        PlacementChanged::Cluster(Default::default()).into(),
        PlacementChanged::Node(node_id, Default::default()).into(),
        PlacementChanged::Topic(topic(), Default::default()).into(),
    ];
    let mut applied = Applied::default();
    for record in history {
        let (mut store, found) = AppliedStore::open(Arc::new(SledDatabases), &path).expect("opens");
        assert_eq!(found, applied);
        let before = applied.image.clone();
        applied.image.replay(&record).expect("makes sense");
        store.write(&before, &applied);
    }
    assert_eq!(AppliedStore::open(Arc::new(SledDatabases), &path).expect("opens").1, applied);
}

/// Each file of the sled database is overwritten, truncated or missing. The image is rebuilt
/// from the log.
#[tokio::test]
async fn a_damaged_applied_image_is_rebuilt() {
    for damage in ["garbage", "cut", "half", "gone"] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let image = with_history(dir.path()).await;
        let sled = dir.path().join("image.sled");
        for file in std::fs::read_dir(&sled).expect("is there") {
            let path = file.expect("is readable").path();
            if !path.is_file() {
                continue;
            }
            let len = std::fs::metadata(&path).expect("is a file").len() as usize;
            match damage {
                "garbage" => std::fs::write(&path, vec![0xa5; len]),
                "cut" => std::fs::write(&path, b""),
                "half" => {
                    let bytes = std::fs::read(&path).expect("reads");
                    std::fs::write(&path, &bytes[..len / 2])
                }
                _ => std::fs::remove_file(&path),
            }
            .expect("can be damaged");
        }
        assert_eq!(recovered(dir.path()).await, (image.clone(), false), "{damage}");
        // The rebuilt database is used at the next start.
        assert_eq!(recovered(dir.path()).await, (image, true), "{damage}");
    }
}

/// A key that sled lost, or that another program changed, is noticed.
#[tokio::test]
async fn a_missing_key_in_the_applied_image_is_noticed() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let image = with_history(dir.path()).await;
    let path = dir.path().join("image.sled");
    let mut database = SledDatabases.open(&path).expect("opens");
    let (key, _) = database.entries().expect("reads").swap_remove(0);
    database.apply(vec![(key, None)]).expect("removes");
    drop(database);
    assert_eq!(recovered(dir.path()).await, (image, false));
}

/// Entries can be applied before they are durable here, but only committed ones are applied.
#[tokio::test]
async fn an_applied_image_ahead_of_the_log_becomes_the_snapshot() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let image = with_history(dir.path()).await;
    let (mut log, machine) = open(dir.path());
    log.truncate_after(Some(log_id(1, 1))).await.expect("truncates");
    close(log, machine).await;
    assert_eq!(recovered(dir.path()).await, (image.clone(), true));
    SledDatabases.remove(&dir.path().join("image.sled")).expect("removes");
    assert_eq!(recovered(dir.path()).await, (image, false));
}

/// Records that were decided on another image than the current one change nothing.
#[tokio::test]
async fn a_stale_proposal_is_a_conflict() {
    use crate::quorum::types::Outcome;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (log, mut machine) = open(dir.path());
    let outcome = machine.replay(entry(0, 0, vec![broker(1, 1)])).expect("replays");
    assert_eq!(outcome, Outcome::Applied(MetadataOffset(1)));
    let outcome = machine.replay(entry(1, 0, vec![broker(2, 1)])).expect("replays");
    assert_eq!(outcome, Outcome::Conflict(MetadataOffset(1)));
    // An invalid record is not a conflict: Raft must stop.
    let nonsense = entry(2, 1, vec![crate::records::TopicDeleted { id: topic() }.into()]);
    machine.replay(nonsense).expect_err("stops");
    close(log, machine).await;
}

fn topic() -> ottla_proto::TopicId {
    ottla_proto::TopicId(uuid::Uuid::from_u128(9))
}

#[tokio::test]
async fn snapshots_survive_and_damaged_ones_are_refused() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let image = with_history(dir.path()).await;
    let (log, mut machine) = open(dir.path());
    let built = machine.get_snapshot_builder().await.build_snapshot().await.expect("builds");
    close(log, machine).await;

    let (log, mut machine) = open(dir.path());
    let current = machine.get_current_snapshot().await.expect("reads").expect("is there");
    assert_eq!(current.meta, built.meta);
    assert_eq!(snapshot::decode(&current.snapshot).expect("decodes"), (built.meta.clone(), image));
    let bytes = current.snapshot.0.to_vec();
    for position in [0, 4, 5, 9, bytes.len() - 1] {
        let mut damaged = bytes.clone();
        damaged[position] ^= 1;
        let damaged = SnapshotBytes(damaged.into());
        snapshot::decode(&damaged).expect_err("is damaged");
        machine.install_snapshot(&built.meta, damaged).await.expect_err("refuses");
    }
    close(log, machine).await;
}

/// After the log is purged the snapshot replaces it, even if sled is lost too.
#[tokio::test]
async fn a_snapshot_stands_for_a_purged_log() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let image = with_history(dir.path()).await;
    let (mut log, mut machine) = open(dir.path());
    machine.get_snapshot_builder().await.build_snapshot().await.expect("builds");
    log.purge(log_id(1, 2)).await.expect("purges");
    close(log, machine).await;
    let path = dir.path().join("image.sled");
    SledDatabases.remove(&path).expect("removes");
    assert_eq!(recovered(dir.path()).await, (image, false));
    let (mut log, machine) = open(dir.path());
    let state = log.get_log_state().await.expect("reads");
    assert_eq!(
        (state.last_purged_log_id, state.last_log_id),
        (Some(log_id(1, 2)), Some(log_id(1, 2)))
    );
    // The log continues after the snapshot.
    log.blocking_append([entry(3, 3, vec![])]).await.expect("appends");
    let mut reader = log.get_log_reader().await;
    assert_eq!(reader.try_get_log_entries(0..9).await.expect("reads").len(), 1);
    // A reader keeps the files open.
    drop(reader);
    close(log, machine).await;
}

#[test]
fn membership_and_ids_survive_messagepack() {
    let membership = Membership::default();
    let bytes = crate::quorum::types::encode(&(log_id(3, 4), &membership)).expect("encodes");
    let read: (LogId, Membership) = crate::quorum::types::decode(&bytes).expect("decodes");
    assert_eq!(read, (log_id(3, 4), membership));
}

/// What openraft was told is durable survives a power loss, at any moment and with any part of
/// the unsynced writes lost.
#[tokio::test]
async fn what_was_promised_survives_a_power_loss() {
    for seed in 0..20 {
        let vfs = Arc::new(SimVfs::new());
        let dir = Path::new("/metadata");
        create_dir_durably(&*vfs, dir).expect("simulated");
        let shared = Shared::new(vfs.clone());
        let open = || open_log(&located(&shared, dir));
        let mut log = open();
        log.save_vote(&Vote::new(1, 1)).await.expect("saves");
        let mut written = Vec::new();
        for index in 0..10 {
            let entry = entry(index, index, vec![voter(index)]);
            log.blocking_append([entry.clone()]).await.expect("appends");
            written.push(entry);
        }
        log.truncate_after(Some(log_id(1, 7))).await.expect("truncates");
        let covered = Applied { last: Some(log_id(1, 1)), ..Applied::default() };
        let bytes = snapshot::encode(&covered.meta(), &covered.image).expect("encodes");
        snapshot::store(&log.files.dir, &bytes).expect("stores");
        log.purge(log_id(1, 1)).await.expect("purges");
        log.save_vote(&Vote::new(2, 1)).await.expect("saves");
        let stopped = log.stopped();
        drop(log);
        stopped.wait().await;
        vfs.crash(seed);

        let mut log = open();
        let mut reader = log.get_log_reader().await;
        assert_eq!(reader.read_vote().await.expect("reads"), Some(Vote::new(2, 1)));
        let found = reader.try_get_log_entries(..).await.expect("reads");
        assert_eq!(found, written[2..=7], "seed {seed}");
        let state = log.get_log_state().await.expect("reads");
        assert_eq!(state.last_purged_log_id, Some(log_id(1, 1)));
        assert_eq!(state.last_log_id, Some(log_id(1, 7)));
    }
}

/// On a full disk, writes wait in order until there is space, or until the node stops.
#[tokio::test]
async fn a_full_disk_is_waited_for() {
    let vfs = Arc::new(SimVfs::new());
    let dir = Path::new("/metadata");
    create_dir_durably(&*vfs, dir).expect("simulated");
    let shared = Shared::new(vfs.clone());
    let full = |times| {
        for operation in [Operation::Write, Operation::Create] {
            let (path_ends_with, fault) = (String::new(), Fault::Enospc);
            vfs.fail(FaultRule { operation, path_ends_with, skip: 0, times, fault });
        }
    };
    let mut log = open_log(&located(&shared, dir));
    full(2);
    log.save_vote(&Vote::new(1, 1)).await.expect("waits");
    full(2);
    let written = [entry(0, 0, vec![voter(0)]), entry(1, 1, vec![voter(1)])];
    log.blocking_append(written.clone()).await.expect("waits");
    vfs.heal();
    let mut reader = log.get_log_reader().await;
    assert_eq!(reader.try_get_log_entries(..).await.expect("reads"), written);

    full(u64::MAX);
    let hurry = log.hurry();
    let append = log.blocking_append([entry(2, 2, vec![voter(2)])]);
    let (refused, ()) = tokio::join!(append, async { hurry.up() });
    assert!(refused.is_err(), "nobody waits when the node stops");
}

#[tokio::test]
async fn an_entry_of_an_earlier_term_replaces_one_that_was_lost() {
    let vfs = Arc::new(SimVfs::new());
    let dir = Path::new("/metadata");
    create_dir_durably(&*vfs, dir).expect("simulated");
    let shared = Shared::new(vfs.clone());
    let blank = |term, index| Entry::new(log_id(term, index), EntryPayload::Blank);
    let mut log = open_log(&located(&shared, dir));
    log.save_vote(&Vote::new(3, 1)).await.expect("saves");
    log.blocking_append([blank(1, 0)]).await.expect("appends");
    let (operation, path_ends_with) = (Operation::Sync, ".log".to_owned());
    vfs.fail(FaultRule { operation, path_ends_with, skip: 0, times: 1, fault: Fault::Eio });
    log.blocking_append([blank(3, 1)]).await.expect_err("is not synced");
    let stopped = log.stopped();
    drop(log);
    stopped.wait().await;
    vfs.crash(0);

    let mut log = open_log(&located(&shared, dir));
    log.blocking_append([blank(2, 1)]).await.expect("appends");
    let found = log.get_log_reader().await.try_get_log_entries(..).await.expect("reads");
    assert_eq!(found, [blank(1, 0), blank(2, 1)]);
    log.blocking_append([blank(1, 2)]).await.expect_err("terms never decrease");
}

/// A failed fdatasync is reported, and nothing is written after it.
#[tokio::test]
async fn a_failed_sync_is_no_promise() {
    let vfs = Arc::new(SimVfs::new());
    let dir = Path::new("/metadata");
    vfs.create_dir_all(dir).expect("simulated");
    let mut log = open_log(&located(&Shared::new(vfs.clone()), dir));
    log.save_vote(&Vote::new(1, 1)).await.expect("saves");
    log.blocking_append([entry(0, 0, vec![])]).await.expect("appends");
    vfs.fail(FaultRule {
        operation: Operation::Sync,
        path_ends_with: ".log".to_owned(),
        skip: 0,
        times: 1,
        fault: Fault::Eio,
    });
    log.blocking_append([entry(1, 0, vec![])]).await.expect_err("could not be synced");
    log.blocking_append([entry(2, 0, vec![])]).await.expect_err("the log is offline");
}
