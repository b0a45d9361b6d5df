//! A quorum in which some voters have damaged files.

use crate::tests::applied::copy;
use crate::tests::cluster::{Cluster, PATIENCE};
use crate::tests::salvage::{Damage, SEGMENT, files_of};
use crate::{Abstention, Databases, LogLimits, MetadataError, SledDatabases};
use ottla_commitlog::vfs::RealVfs;
use ottla_proto::NodeId;
use std::path::{Path, PathBuf};
use std::time::Duration;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);

fn backup(dir: &Path) -> PathBuf {
    dir.with_extension("old")
}

fn revert(dir: &Path, part: &str) {
    std::fs::remove_dir_all(dir.join(part)).expect("removes");
    copy(&backup(dir).join(part), &dir.join(part));
}

fn flip_topic(dir: &Path) {
    let path = dir.join("metadata").join(SEGMENT);
    let mut bytes = std::fs::read(&path).expect("reads");
    let at = bytes.windows(8).position(|window| window == b"precious").expect("has the topic");
    bytes[at] ^= 1;
    std::fs::write(path, bytes).expect("writes");
}

fn remove_image(dir: &Path) {
    SledDatabases.remove(&dir.join("metadata/image.sled")).expect("removes");
}

/// A stopped cluster in which only the first majority of voters has the topic `precious`. Each
/// node has a backup from before that.
async fn committed_by_a_bare_majority(voters: u64) -> Cluster {
    let mut cluster = Cluster::new().await;
    cluster.voters = cluster.places.clone();
    cluster.voters.retain(|id, _| id.0 <= voters);
    cluster.start_all().await;
    cluster.kill_all().await;
    cluster.voters.keys().for_each(|id| copy(&cluster.dir(*id), &backup(&cluster.dir(*id))));
    cluster.start_all().await;
    cluster.all_vote().await;
    for id in voters / 2 + 2..=voters {
        cluster.kill(NodeId(id)).await;
    }
    cluster.create_everywhere("precious").await;
    cluster.kill_all().await;
    cluster
}

/// Starts all nodes but `intact`, checks that they elect nobody, and then starts that one too.
async fn recovers_from(mut cluster: Cluster, intact: NodeId, damaged: bool) {
    for id in cluster.voters.clone().into_keys().filter(|id| *id != intact) {
        cluster.spawn(cluster.options(id)).await;
    }
    let waiting = Some(Abstention::AwaitingVoters { damaged, missing: vec![intact] });
    cluster.node(ONE).quorum_where("an abstention", |it| it.abstention == waiting).await;
    let elections =
        cluster.nodes.values().map(|node| Box::pin(node.quorum_where("", |it| it.active_here)));
    let elected =
        tokio::time::timeout(Duration::from_secs(1), futures::future::select_all(elections));
    assert!(elected.await.is_err(), "a node without the topic was elected");
    cluster.start(intact.0).await;
    cluster.all_vote().await;
    cluster.all_have("precious").await;
    cluster.kill(intact).await;
    cluster.create_everywhere("after").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_with_a_corrupt_entry_waits_for_the_intact_copy() {
    let cluster = committed_by_a_bare_majority(3).await;
    flip_topic(&cluster.dir(ONE));
    remove_image(&cluster.dir(ONE));
    recovers_from(cluster, TWO, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_five_voters_recover_from_a_missing_and_an_older_directory() {
    let cluster = committed_by_a_bare_majority(5).await;
    revert(&cluster.dir(ONE), "metadata");
    std::fs::remove_dir_all(cluster.dir(TWO).join("metadata")).expect("removes");
    recovers_from(cluster, THREE, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn comparing_logs_covers_an_older_copy_of_the_whole_disk() {
    let cluster = committed_by_a_bare_majority(3).await;
    revert(&cluster.dir(ONE), "");
    recovers_from(cluster, TWO, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_voters_recover_from_lost_votes() {
    let cluster = committed_by_a_bare_majority(3).await;
    for id in cluster.voters.keys() {
        std::fs::remove_file(cluster.dir(*id).join("metadata/vote")).expect("removes");
    }
    recovers_from(cluster, TWO, true).await;
}

/// The loss that remains possible: an undetectable rollback, while the other copy stays away.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_starts_after_a_wait_and_a_diverged_voter_keeps_its_data() {
    let mut cluster = committed_by_a_bare_majority(3).await;
    revert(&cluster.dir(ONE), "");
    cluster.start(1).await;
    cluster.start(3).await;
    cluster.all_vote().await;
    let lost_term = crate::quorum::storage::witness::Witness::read(&cluster.options(TWO).dir);
    let lost_term = lost_term.expect("reads").vote.expect("voted").leader_id().term;
    cluster.create_everywhere("other").await;
    while cluster.node(ONE).metadata.quorum().term <= lost_term {
        let leader = cluster.node(cluster.leader().await);
        leader.metadata.context.hand_over(tokio::time::Instant::now() + PATIENCE).await;
    }
    cluster.create_everywhere("later").await;
    for _ in 0..2 {
        cluster.start(2).await;
        let node = &cluster.node(TWO).metadata;
        let why = tokio::time::timeout(PATIENCE, node.evicted()).await.expect("stops");
        assert!(matches!(why, MetadataError::Diverged { .. }), "{why}");
        assert!(node.image().topic_by_name("precious").is_some());
        cluster.kill(TWO).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_voter_repairs_what_it_can_and_reports_the_rest() {
    let mut cluster = committed_by_a_bare_majority(1).await;
    flip_topic(&cluster.dir(ONE));
    std::fs::remove_file(cluster.dir(ONE).join("metadata/vote")).expect("removes");
    cluster.start(1).await;
    cluster.create_everywhere("after").await;
    cluster.all_have("precious").await;
    cluster.kill_all().await;
    revert(&cluster.dir(ONE), "metadata");
    cluster.spawn(cluster.options(ONE)).await;
    let lost = Some(Abstention::CommittedEntriesLost);
    cluster.node(ONE).quorum_where("the report", |it| it.abstention == lost).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scrubber_repairs_the_files_of_a_running_node() {
    for damage in [Damage::Flip(90), Damage::Shorten(50), Damage::Remove] {
        let mut cluster = Cluster::new().await;
        cluster.voters.retain(|id, _| *id == ONE);
        cluster.limits = LogLimits { snapshot_every: 20, kept: 5, ..LogLimits::default() };
        cluster.start_all().await;
        for topic in 0..45 {
            cluster.create_everywhere(&format!("t{topic}")).await;
        }
        cluster.node(ONE).purged_beyond(0).await;
        // Empties the cache of entries.
        cluster.kill_all().await;
        cluster.start_all().await;
        let (dir, metadata) = (cluster.options(ONE).dir, cluster.node(ONE).metadata.clone());
        for name in ["vote", "purged", "snapshot", SEGMENT] {
            damage.apply(&RealVfs, &dir.join(name), &files_of(&dir));
        }
        std::fs::remove_file(dir.witness()).expect("removes");
        let report = metadata.scrub().await;
        assert_eq!((report.repaired.len(), report.unrepaired.len()), (5, 0), "{report:?}");
        cluster.create_everywhere("after").await;
        let report = metadata.scrub().await;
        assert!(report.repaired.is_empty() && report.bytes_read > 0, "{report:?}");
        cluster.kill_all().await;
        remove_image(&cluster.dir(ONE));
        let node = cluster.open(ONE, cluster.options(ONE)).await;
        assert!(!node.metadata.context.witness.get().recovering, "{damage:?}");
        node.metadata.join().await.expect("joins");
        node.image_where("all topics", |image| image.topics.len() == 46).await;
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scrub_does_not_collide_with_the_pinning_of_the_identity() {
    let mut cluster = Cluster::new().await;
    cluster.voters.retain(|id, _| *id == ONE);
    cluster.start_all().await;
    cluster.node(ONE).image_where("the identity", |image| image.identity.is_some()).await;
    let metadata = cluster.node(ONE).metadata.clone();
    let identity = metadata.image().identity.expect("drawn");
    let pin = || crate::membership::cluster_check::pin(&metadata.context, identity);
    assert!(pin().await.is_ok());
    for _ in 0..20 {
        std::fs::remove_file(cluster.options(ONE).dir.data_dir.join("cluster-identity"))
            .expect("exists");
        let (pinned, report) = tokio::join!(biased; pin(), metadata.scrub());
        assert!(
            pinned.is_ok() && report.repaired.is_empty() && report.unrepaired.is_empty(),
            "{report:?}"
        );
    }
    cluster.kill_all().await;
}
