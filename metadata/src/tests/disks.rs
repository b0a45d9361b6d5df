//! The quorum on disks that are full, slow, failing, or have lost synced data.

use crate::tests::cluster::{Cluster, Node, until};
use crate::tests::storage::open_log;
use crate::{LogLimits, MemoryDatabases, MetadataError};
use openraft::storage::{RaftLogReader, RaftLogStorage};
use ottla_commitlog::Shared;
use ottla_commitlog::vfs::{Fault, FaultRule, Operation, SimVfs, Vfs, VfsFile};
use ottla_proto::NodeId;
use parking_lot::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Three nodes, each on its own in-memory disk, with a snapshot every few entries.
async fn on_disks_in_memory() -> (Cluster, BTreeMap<NodeId, SimVfs>) {
    let mut cluster = Cluster::new().await;
    cluster.limits = LogLimits { snapshot_every: 20, kept: 5, ..LogLimits::default() };
    let disks: BTreeMap<NodeId, SimVfs> =
        cluster.voters.keys().map(|id| (*id, SimVfs::new())).collect();
    start_on(&mut cluster, |id| Arc::new(disks[&id].clone())).await;
    (cluster, disks)
}

async fn start_on(cluster: &mut Cluster, disk: impl Fn(NodeId) -> Arc<dyn Vfs>) {
    let open = cluster.voters.keys().map(|id| {
        let mut options = cluster.options(*id);
        let disk = disk(*id);
        disk.create_dir_all(&options.dir.path).expect("creates");
        options.dir.shared = Shared::new(disk);
        options.databases = Arc::new(MemoryDatabases::default());
        cluster.open(*id, options)
    });
    let nodes = futures::future::join_all(open).await;
    let joins = futures::future::join_all(nodes.iter().map(|node| node.metadata.join()));
    joins.await.into_iter().for_each(|joined| joined.expect("joins"));
    cluster.nodes.extend(nodes.into_iter().map(|node| (node.id, node)));
    for node in cluster.nodes.values() {
        node.unfenced_here(&[1, 2, 3]).await;
    }
}

async fn has_topics(node: &Node, count: usize) {
    let why = format!("node {} to have {count} topics", node.id);
    node.image_where(&why, |image| image.topics.len() == count).await;
}

/// All nodes write their snapshots at the same entry, so a full disk must not stop them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_wait_for_room_and_the_quorum_goes_on() {
    let (cluster, disks) = on_disks_in_memory().await;
    for disk in disks.values() {
        for operation in [Operation::Create, Operation::Write] {
            let path_ends_with = "snapshot.tmp".to_owned();
            let fault = Fault::Enospc;
            disk.fail(FaultRule { operation, path_ends_with, skip: 0, times: u64::MAX, fault });
        }
    }
    let node = cluster.follower().await;
    for topic in 0..40 {
        node.create(&format!("t{topic}")).await.expect("is decided");
    }
    for node in cluster.nodes.values() {
        has_topics(node, 40).await;
    }
    disks.values().for_each(SimVfs::heal);
    for node in cluster.nodes.values() {
        node.purged_beyond(10).await;
    }
}

/// A node whose Raft has stopped must end. Otherwise it would serve outdated metadata forever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_loses_its_metadata_disk_says_so_and_ends() {
    let (cluster, disks) = on_disks_in_memory().await;
    let victim = cluster.follower().await;
    let (operation, path_ends_with) = (Operation::Sync, ".log".to_owned());
    let fault = Fault::Eio;
    disks[&victim.id].fail(FaultRule { operation, path_ends_with, skip: 0, times: 1, fault });
    cluster.node(cluster.leader().await).create("t").await.expect("the others are a majority");
    let why = victim.metadata.evicted().await;
    assert!(matches!(why, MetadataError::Failed { node_id, .. } if node_id == victim.id), "{why}");
}

/// The disk of a voter lost synced entries. The node is sent what is missing, and counts as a
/// voter again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_whose_log_was_cut_catches_up() {
    let mut cluster = Cluster::formed().await;
    let (away, leader) = (cluster.follower().await.id, cluster.leader().await);
    for topic in 0..5 {
        cluster.node(leader).create(&format!("t{topic}")).await.expect("creates");
    }
    has_topics(cluster.node(away), 5).await;
    cluster.kill(away).await;
    let mut log = open_log(&cluster.options(away).dir);
    let entries = log.get_log_reader().await.try_get_log_entries(..).await.expect("reads");
    log.truncate_after(Some(entries[entries.len() - 4].log_id)).await.expect("truncates");
    let stopped = log.stopped();
    drop(log);
    stopped.wait().await;
    cluster.start(away.0).await;
    has_topics(cluster.node(away), 5).await;
    cluster.all_vote().await;

    let third = *cluster.nodes.keys().find(|id| ![leader, away].contains(id)).expect("is there");
    cluster.kill(third).await;
    cluster.node(away).create("after").await.expect("the two are a majority");
}

/// Blocks syncs while closed.
#[derive(Default)]
struct Gate {
    closed: Mutex<bool>,
    opened: Condvar,
}

impl Gate {
    fn set_closed(&self, closed: bool) {
        *self.closed.lock() = closed;
        self.opened.notify_all();
    }

    fn pass(&self) {
        self.opened.wait_while(&mut self.closed.lock(), |closed| *closed);
    }
}

struct Gated<T: ?Sized>(Arc<Gate>, Arc<T>);

impl VfsFile for Gated<dyn VfsFile> {
    fn len(&self) -> io::Result<u64> {
        self.1.len()
    }
    fn read_at(&self, position: u64, len: usize, into: &mut Vec<u8>) -> io::Result<usize> {
        self.1.read_at(position, len, into)
    }
    fn write_all_at(&self, position: u64, parts: &[&[u8]]) -> io::Result<()> {
        self.1.write_all_at(position, parts)
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.1.set_len(len)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.0.pass();
        self.1.sync_data()
    }
    fn drop_clean_cache(&self) -> io::Result<()> {
        self.1.drop_clean_cache()
    }
}

impl Gated<SimVfs> {
    fn file(&self, file: io::Result<Arc<dyn VfsFile>>) -> io::Result<Arc<dyn VfsFile>> {
        Ok(Arc::new(Gated(Arc::clone(&self.0), file?)))
    }
}

impl Vfs for Gated<SimVfs> {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        self.file(self.1.open(path))
    }
    fn open_read_only(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        self.1.open_read_only(path)
    }
    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        self.file(self.1.create(path))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.1.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.1.remove_file(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.1.list(path)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.1.create_dir_all(path)
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.1.create_dir(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.0.pass();
        self.1.sync_dir(path)
    }
}

/// What two followers have synced is committed, even if the leader's own disk never syncs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_syncs_nothing_goes_on() {
    let mut cluster = Cluster::new().await;
    cluster.limits = LogLimits { snapshot_every: 20, kept: 5, ..LogLimits::default() };
    let gates: BTreeMap<NodeId, Arc<Gate>> =
        cluster.voters.keys().map(|id| (*id, Arc::default())).collect();
    let disk = |id| Arc::new(Gated(Arc::clone(&gates[&id]), Arc::new(SimVfs::new())));
    start_on(&mut cluster, |id| disk(id)).await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader);
    let term = node.metadata.quorum().term;
    gates[&leader].set_closed(true);
    for topic in 0..40 {
        node.create(&format!("t{topic}")).await.expect("is decided");
    }
    let quorum = node.metadata.quorum();
    assert_eq!((quorum.leader, quorum.term), (Some(leader), term), "it went on leading");
    gates[&leader].set_closed(false);
    node.purged_beyond(10).await;
    let led = until(node.metadata.quorum_changes(), "a leader", |quorum| quorum.leader.is_some());
    assert_eq!(led.await.term, term);
}
