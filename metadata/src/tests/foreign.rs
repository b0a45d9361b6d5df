//! Nodes that must not found or join a cluster.

use crate::tests::cluster::{Cluster, PATIENCE};
use crate::{Abstention, MetadataError, MetadataOptions};
use ottla_proto::{DirectoryId, NodeId};

const ONE: NodeId = NodeId(1);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_founds_a_cluster_over_partition_logs() {
    let mut cluster = Cluster::new().await;
    for id in [1, 2, 3].map(NodeId) {
        cluster
            .spawn(MetadataOptions { has_partition_logs: id == ONE, ..cluster.options(id) })
            .await;
    }
    let missing = Some(Abstention::MetadataMissing);
    cluster.node(ONE).quorum_where("the reason", |it| it.abstention == missing).await;
    let founded = cluster.node(NodeId(2)).quorum_where("", |it| it.term > 0);
    tokio::time::timeout(std::time::Duration::from_secs(1), founded).await.expect_err("waits");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_does_not_join_a_new_cluster_of_the_same_name() {
    let mut cluster = Cluster::formed().await;
    cluster.create_everywhere("old").await;
    cluster.kill_all().await;
    for id in [2, 3].map(NodeId) {
        cluster.lose_disk(id);
        cluster
            .spawn(MetadataOptions { directory_id: DirectoryId::random(), ..cluster.options(id) })
            .await;
    }
    cluster.create_everywhere("new").await;
    // With less and less evidence of where its logs come from.
    for removed in ["", "metadata", "quorum-witness", "cluster-identity"] {
        if !removed.is_empty() {
            for name in std::collections::BTreeSet::from(["metadata", removed]) {
                let away = cluster.dir(ONE).join(format!("{removed}-{name}"));
                std::fs::rename(cluster.dir(ONE).join(name), away).expect("moves");
            }
        }
        cluster.spawn(MetadataOptions { has_partition_logs: true, ..cluster.options(ONE) }).await;
        let survivor = &cluster.node(ONE).metadata;
        let why = tokio::time::timeout(PATIENCE, survivor.evicted()).await.expect(removed);
        assert!(matches!(why, MetadataError::WrongCluster { .. }), "{removed}: {why}");
        assert!(survivor.image().topic_by_name("new").is_none());
        assert_eq!(survivor.quorum().leader, None, "it would register there");
        cluster.kill(ONE).await;
    }
    cluster.create_everywhere("later").await;
    let image = cluster.node(NodeId(2)).metadata.image();
    assert!(!image.brokers.contains_key(&ONE) && image.topic_by_name("old").is_none());
}
