use super::*;
use crate::quorum::types::{LeaderId, LogId};
use ottla_proto::{ClusterIdentity, DirectoryId};
use uuid::Uuid;

const TOPIC: TopicId = TopicId(Uuid::from_u128(9));

/// A node without metadata. Each log is a partition index, a last epoch and an end offset.
fn node(id: u64, logs: &[(u32, u32, u64)]) -> Inventory {
    let log = |&(index, epoch, end)| {
        let last_epoch = Some(LeaderEpoch(epoch));
        let summary =
            LogSummary { last_epoch, end, max_producer_id: 1 << 40, ..Default::default() };
        (PartitionId { topic: TOPIC, index }, summary)
    };
    Inventory {
        cluster_id: "east".to_owned(),
        node_id: NodeId(id),
        directory: DirectoryId(Uuid::from_u128(id.into())),
        address: ("localhost".to_owned(), 1),
        remains: Default::default(),
        logs: logs.iter().map(log).collect(),
    }
}

fn from_logs() -> Request {
    Request {
        own: node(1, &[(0, 3, 90), (1, 2, 5)]),
        others: vec![node(2, &[(0, 50_000, 70), (3, 1, 1)]), node(3, &[(1, 2, 6)])],
        lost: BTreeSet::new(),
        names: BTreeMap::from([(TOPIC, "orders".to_owned())]),
        from_logs: true,
        bucket: None,
    }
}

fn eligible(image: &Image) -> Vec<Vec<u64>> {
    image.partitions.values().map(|it| it.elr.iter().map(|node| node.0).collect()).collect()
}

#[test]
fn the_best_log_leads_and_no_epoch_or_producer_id_is_reused() {
    let Plan { image, report, .. } = plan(&from_logs()).expect("plans");
    assert_eq!(eligible(&image), [vec![2], vec![3], vec![], vec![2]]);
    assert_eq!(report.lost_partitions, ["orders-2"]);
    assert!(image.partition(TOPIC, 0).expect("exists").leader_epoch > LeaderEpoch(50_000));
    assert!(image.next_producer_id > 1 << 40);
    assert_eq!(image.topics[&TOPIC].config.set_options()["retention.ms"], "-1");
}

#[test]
fn lost_voters_are_retired_and_learners_keep_their_replicas() {
    let mut request =
        Request { others: vec![], names: BTreeMap::new(), from_logs: false, ..from_logs() };
    request.own.remains.image = plan(&from_logs()).expect("plans").image;
    request.own.remains.last = Some(LogId::new(LeaderId { term: 1, node_id: 1 }, 1));
    request.own.remains.voters = [1, 2].map(NodeId).into();
    request.own = Inventory::decode(&request.own.encode().expect("encodes")).expect("decodes");
    let Plan { image, report, .. } = plan(&request).expect("plans");
    assert_eq!(eligible(&image), [vec![1], vec![3], vec![], vec![]]);
    assert_eq!(Vec::from_iter(image.retired_directories.values()), [&NodeId(2)]);
    assert_eq!(report.incomplete_partitions, ["orders-0"]);
    assert_eq!(report.lost_partitions, ["orders-2", "orders-3"]);
}

#[test]
fn contradictory_and_incomplete_requests_are_rejected() {
    let rejects = |expected: &str, change: fn(&mut Request)| {
        let mut request = from_logs();
        change(&mut request);
        let error = plan(&request).err().expect(expected).to_string();
        assert!(error.contains(expected), "{error}");
    };
    rejects("more than once", |it| it.others.push(node(2, &[])));
    rejects("more than once", |it| it.lost = [NodeId(1)].into());
    rejects("is unknown", |it| it.lost = [NodeId(7)].into());
    rejects("recover-logs", |it| it.from_logs = false);
    rejects("invalid partition index", |it| it.others.push(node(4, &[(u32::MAX, 0, 0)])));
    rejects("no unnamed topic", |it| it.names = [(TopicId(Uuid::nil()), "a".to_owned())].into());
    rejects("WRONG_CLUSTER", |it| {
        for node in &mut it.others {
            node.remains.identity = Some(ClusterIdentity(node.directory.0));
        }
    });
    rejects("node 3 is not accounted for", |it| {
        it.own.remains.catalog = plan(&from_logs()).expect("plans").image;
        it.others.pop();
    });
}

#[test]
fn the_logs_of_a_deleted_topic_do_not_revive_it() {
    let mut image = plan(&from_logs()).expect("plans").image;
    let topic = Topic::clone(&image.topics[&TOPIC]);
    (image.topics, image.topic_ids, image.partitions) = Default::default();
    let (cleanup_policy, state) =
        (topic.config.cleanup_policy, crate::records::DeletionState::Purged);
    let (offset, deleted_at_ms, partitions, markers) = Default::default();
    let deleted = crate::records::DeletedTopic {
        topic,
        cleanup_policy,
        state,
        offset,
        deleted_at_ms,
        partitions,
        markers,
    };
    image.deleted.insert(TOPIC, deleted.into());
    let mut request = Request { names: BTreeMap::new(), ..from_logs() };
    request.own.remains.catalog = image;
    let image = plan(&request).expect("plans").image;
    assert!(image.topics.is_empty() && image.deleted.contains_key(&TOPIC));
}

#[test]
fn a_log_that_was_set_aside_counts_only_for_a_known_topic() {
    let mut request = Request { names: BTreeMap::new(), ..from_logs() };
    for node in request.others.iter_mut().chain([&mut request.own]) {
        node.logs.values_mut().for_each(|log| log.is_set_aside = true);
    }
    assert!(plan(&request).expect("plans").image.topics.is_empty());
    request.own.remains.catalog = plan(&from_logs()).expect("plans").image;
    assert_eq!(
        eligible(&plan(&request).expect("plans").image),
        [vec![2], vec![3], vec![], vec![2]]
    );
}

#[test]
fn only_a_newer_catalog_of_the_bucket_is_used_and_it_deletes_no_topic() {
    let mut request = Request { names: BTreeMap::new(), ..from_logs() };
    let stale = plan(&from_logs()).expect("plans").image;
    request.own.remains.catalog = stale.clone();
    let id = TopicId(Uuid::from_u128(10));
    let mut catalog = Image { offset: stale.offset, ..Image::default() };
    catalog.topics.insert(id, Arc::new(Topic { id, ..Topic::clone(&stale.topics[&TOPIC]) }));
    catalog.topic_ids.insert("orders".to_owned(), id);
    for expected in [vec![TOPIC], vec![id, TOPIC]] {
        request.bucket = Some(catalog.clone());
        let image = plan(&request).expect("plans").image;
        assert_eq!(Vec::from_iter(image.topic_ids.values().copied()), expected);
        catalog.offset.0 += 1;
    }
}
