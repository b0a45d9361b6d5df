//! Members and their group that act at the same time.

use crate::consumer::group::coordinator::CoordinatorLink;
use crate::consumer::group::member::LEAVE_PATIENCE;
use crate::consumer::group::reset_position::begin;
use crate::consumer::tests::{cluster, event, member, next, partition, read};
use crate::consumer::{ConsumerError, ConsumerEvent, StartPosition};
use crate::testing::time::until;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::timeout;

/// As in a rolling deployment: a second member has joined, and the first is asked to release a
/// partition, but is closed before it polls again.
#[tokio::test(start_paused = true)]
async fn who_is_closed_while_partitions_move_gives_them_back() {
    let cluster = cluster(2, 10).await;
    let first = member(&cluster).await.build().await.expect("built");
    read(&first, 20, &mut BTreeMap::new()).await;
    let second = member(&cluster).await.build().await.expect("built");
    until("one is asked back", || first.assignment().len() == 1).await;
    let closed = timeout(LEAVE_PATIENCE / 2, first.close()).await;
    closed.expect("nobody waits for what it will not do").expect("closed");
    assert_eq!(cluster.state.lock().coordinator.members("billing"), [second.member_id()]);
}

#[tokio::test(start_paused = true)]
async fn a_static_member_keeps_its_partitions_while_it_is_away() {
    let cluster = cluster(1, 100).await;
    let named = || async { member(&cluster).await.instance_id("first") };
    let consumer = named().await.build().await.expect("built");
    read(&consumer, 10, &mut BTreeMap::new()).await;
    consumer.close().await.expect("closed");
    assert_eq!(cluster.state.lock().coordinator.members("billing"), ["first"], "it will be back");
    let consumer = named().await.build().await.expect("built");
    assert_eq!(next(&consumer).await.offset, 9);
}

#[tokio::test(start_paused = true)]
async fn who_cannot_commit_leaves_nevertheless() {
    let cluster = cluster(1, 11).await;
    let consumer = member(&cluster).await.build().await.expect("built");
    read(&consumer, 10, &mut BTreeMap::new()).await;
    let error = ApiError::new(R::OffsetOutOfRange, "beyond the end");
    cluster.state.lock().coordinator.refuse_commits = Some(error);
    next(&consumer).await;
    let error = consumer.close().await.expect_err("not committed");
    assert!(matches!(error, ConsumerError::Commit(_)), "{error}");
    assert!(cluster.state.lock().coordinator.members("billing").is_empty());
}

/// The committed offset arrives after the application has already sought elsewhere.
#[tokio::test(start_paused = true)]
async fn a_seek_holds_whenever_the_group_says_where_it_is() {
    let cluster = cluster(1, 100).await;
    cluster.held.send_replace(Some(1));
    let consumer = member(&cluster).await.build().await.expect("built");
    event(&consumer, |event| matches!(event, ConsumerEvent::Assigned(_))).await;
    let shared = Arc::clone(&consumer.shared);
    let held = shared.shelf.lock().find(&partition(0)).expect("assigned");
    let id = shared.shelf.lock().id(&held).expect("the group has said it");
    let link = CoordinatorLink::new(cluster.client().await, "billing".into());
    let sought = async {
        let asked = || cluster.state.lock().coordinator.offsets_asked;
        until("the group is asked, by the member and here", || asked() == 2).await;
        consumer.seek(&partition(0), StartPosition::Offset(50)).await.expect("assigned");
        cluster.held.send_replace(None);
    };
    tokio::join!(begin(shared, link, BTreeMap::from([(id, held)])), sought);
    read(&consumer, 50, &mut BTreeMap::from([(partition(0), 50)])).await;
}
