//! Nodes of different releases: a rolling upgrade, and an old node after the cluster's level
//! was raised. A release is modelled by the feature levels it supports.

use crate::MetadataError;
use crate::image::Image;
use crate::quorum::incompatible::Fact;
use crate::records::{
    Addresses, ConfigChanged, ConfigResource, FeatureLevel, FeatureLevels, NodeOptions, TopicConfig,
};
use crate::tests::cluster::{Cluster, PATIENCE};
use ottla_proto::v1::{
    AlterConfigRequest, ErrorReason, UpgradeFeaturesRequest, UpgradeFeaturesResponse,
};
use ottla_proto::{ApiError, NodeId};
use tokio::time::Instant;

const OLD: FeatureLevels = FeatureLevels { min: FeatureLevel(1), max: FeatureLevel(1) };
/// Supports levels far beyond today's.
const NEXT: FeatureLevels = FeatureLevels { min: FeatureLevel(1), max: FeatureLevel(100) };

async fn upgrade(cluster: &Cluster, level: u32) -> Result<UpgradeFeaturesResponse, ApiError> {
    let request = UpgradeFeaturesRequest { level, ..Default::default() };
    cluster.follower().await.metadata.administer(request, Instant::now() + PATIENCE).await
}

async fn stops_for(cluster: &Cluster, node: NodeId) -> MetadataError {
    let evicted = cluster.node(node).metadata.evicted();
    tokio::time::timeout(PATIENCE, evicted).await.expect("it notices and stops")
}

fn is_incompatible(error: &MetadataError) -> bool {
    let text = error.to_string();
    matches!(error, MetadataError::Incompatible { .. })
        && text.contains("INCOMPATIBLE_RELEASE")
        && text.contains("feature level 100")
        && text.contains("supports 1 to 1")
}

/// Three nodes of the old release are restarted one by one with the next one, while the
/// cluster keeps its level. Then the level is raised. From then on a node of the old release
/// is refused, whether it has a disk or is new. With the next release it continues where it
/// was.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_upgrade_ends_with_a_higher_level() {
    let mut cluster = Cluster::new().await;
    cluster.levels = OLD;
    cluster.start_all().await;
    for id in 1..=3 {
        let refused = upgrade(&cluster, 100).await.expect_err("not all support it");
        assert_eq!(refused.reason, ErrorReason::UnsupportedFeatureLevel, "{refused}");
        cluster.kill(NodeId(id)).await;
        cluster.levels = NEXT;
        cluster.start(id).await;
        let node = cluster.node(NodeId(id));
        node.unfenced_here(&[1, 2, 3]).await;
        node.image_where("its levels", |image| image.brokers[&NodeId(id)].levels == NEXT).await;
        let created = node.create(&format!("during-{id}")).await.expect("goes on");
        assert!(created.header.is_some());
    }
    let away = cluster.follower().await.id;
    cluster.kill(away).await;
    let raised = upgrade(&cluster, 100).await.expect("all support it");
    assert_eq!((raised.level, raised.changed), (100, true));
    let again = upgrade(&cluster, 0).await.expect("is there");
    assert_eq!((again.level, again.changed), (100, false));

    // One node was away. Its old release finds the new level in the log. Once that is on its
    // disk, it does not even start.
    let mut old = cluster.options(away);
    old.levels = OLD;
    cluster.start_with(old.clone()).await.expect("its own disk says nothing of it");
    let error = stops_for(&cluster, away).await;
    assert!(is_incompatible(&error), "{error}");
    cluster.kill(away).await;
    cluster.start(away.0).await;
    let node = cluster.node(away);
    node.image_where("the level", |image| image.feature_level == FeatureLevel(100)).await;
    let image = node.unfenced_here(&[1, 2, 3]).await;
    assert_eq!(image.topics.len(), 3, "nothing was lost on the way");
    cluster.kill(away).await;
    let error = crate::Metadata::open(old).await.err().expect("refuses");
    assert!(is_incompatible(&error), "{error}");
    cluster.start(away.0).await;
    cluster.node(away).unfenced_here(&[1, 2, 3]).await;

    // A blank node of the old release.
    let mut old = cluster.options(NodeId(4));
    old.levels = OLD;
    match cluster.start_with(old).await {
        Ok(()) => {
            let error = stops_for(&cluster, NodeId(4)).await;
            assert!(is_incompatible(&error), "{error}");
        }
        Err(error) => assert!(is_incompatible(&error), "{error}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_listeners_are_registered_when_the_level_allows_them() {
    let mut cluster = Cluster::new().await;
    cluster.levels = FeatureLevels { min: FeatureLevel(1), max: FeatureLevel(4) };
    cluster.start_all().await;
    cluster.levels = FeatureLevels::SUPPORTED;
    let addresses = Addresses { grpc: None, kafka: Some(("outside".to_owned(), 9094)) };
    for id in (1..=3).map(NodeId) {
        cluster.kill(id).await;
        let mut options = cluster.options(id);
        options.listeners.insert("external".to_owned(), addresses.clone());
        cluster.start_with(options).await.expect("starts");
        let node = cluster.node(id);
        node.unfenced_here(&[1, 2, 3]).await;
        let image =
            node.image_where("its levels", |it| it.brokers[&id].levels == cluster.levels).await;
        assert!(image.brokers[&id].listeners.is_empty());
    }
    upgrade(&cluster, 0).await.expect("all support it");
    let are_registered =
        |image: &Image| image.brokers.values().all(|it| it.addresses("external") == addresses);
    cluster.node(NodeId(1)).image_where("the listeners", are_registered).await;
}

/// A later release has set an option of nodes. Nodes of this release continue, keep the option
/// when others are set, and still have it after a restart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_option_that_a_release_does_not_know_is_kept() {
    const OPTION: &str = "of_tomorrow";
    let mut cluster = Cluster::formed().await;
    let leader = cluster.node(cluster.leader().await);
    let set = [(OPTION.to_owned(), "on".to_owned())];
    let nodes = NodeOptions::from(std::collections::BTreeMap::from(set));
    let (resource, topics) = (ConfigResource::Cluster, TopicConfig::default());
    let changed = ConfigChanged { resource, topics, nodes };
    let (_, is_applied) = leader.write(|_| Fact::Known(changed.clone().into())).await;
    assert!(is_applied);
    let request = AlterConfigRequest {
        set: [("log_level".to_owned(), "warn".to_owned())].into(),
        ..Default::default()
    };
    let asked = cluster.follower().await.metadata.administer(request, Instant::now() + PATIENCE);
    assert_eq!(asked.await.expect("goes on").options.len(), 2);

    let away = cluster.follower().await.id;
    cluster.kill(away).await;
    cluster.start(away.0).await;
    for node in cluster.nodes.values() {
        let both = |image: &Image| image.node_options(node.id).set_options().len() == 2;
        let options = node.image_where("both options", both).await.node_options(node.id);
        assert_eq!(options.get(OPTION).as_deref(), Some("on"), "node {}", node.id);
    }
}

/// The data of each earlier level opens with this release, keeps its level, and can be upgraded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_each_earlier_level_opens() {
    for level in (2..FeatureLevel::NEWEST.0).map(FeatureLevel) {
        let mut cluster = Cluster::new().await;
        cluster.levels = FeatureLevels { min: FeatureLevel::FIRST, max: level };
        cluster.start_all().await;
        cluster.follower().await.create("old").await.expect("creates");
        for id in 1..=3 {
            cluster.kill(NodeId(id)).await;
        }
        cluster.levels = FeatureLevels::SUPPORTED;
        cluster.start_all().await;
        let registered =
            |image: &Image| image.brokers.values().all(|broker| broker.levels == cluster.levels);
        let image = cluster.follower().await.image_where("the new release", registered).await;
        assert_eq!(image.feature_level, level);
        assert!(image.topic_by_name("old").is_some(), "level {level}");
        let raised = upgrade(&cluster, 0).await.expect("all support it");
        assert_eq!((raised.level, raised.changed), (FeatureLevel::NEWEST.0.into(), true));
    }
}
