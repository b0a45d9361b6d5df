mod fixture;

use fixture::Fixture;
use ottla_proto::LeaderEpoch;
use ottla_proto::v1::ErrorReason as R;
use ottla_replication::RoleKind;
use std::time::Duration;

/// The paused clock advances only when all tasks are idle.
async fn stays_pending(future: impl Future) -> bool {
    tokio::time::timeout(Duration::from_secs(5), future).await.is_err()
}

#[tokio::test(start_paused = true)]
async fn responses_wait_for_their_commit_and_all_earlier_ones() {
    let mut fixture = Fixture::start();
    let (first, mut second, _third) = (fixture.increment(), fixture.increment(), fixture.get());
    let oldest = fixture.next().await;
    fixture.next().await.complete(Ok(()));
    assert!(stays_pending(&mut second).await);
    assert!(stays_pending(fixture.next()).await, "the pipeline is full");
    oldest.complete(Ok(()));
    assert_eq!((first.await, second.await), (Ok(1), Ok(2)));
}

#[tokio::test(start_paused = true)]
async fn a_rejected_append_reverts_the_state() {
    let mut fixture = Fixture::start();
    *fixture.partition.failure.lock().unwrap() = Some(R::NotEnoughReplicas);
    assert_eq!(fixture.increment().await, Err(R::NotEnoughReplicas));
    let count = fixture.get();
    fixture.next().await.complete(Ok(()));
    assert_eq!(count.await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn a_write_in_doubt_is_not_revealed_until_it_is_committed() {
    let mut fixture = Fixture::start();
    let (write, read) = (fixture.increment(), fixture.get());
    let commit = fixture.next().await;
    fixture.next().await.complete(Ok(()));
    commit.complete(Err(R::RequestTimedOut));
    assert_eq!((write.await, read.await), (Err(R::RequestTimedOut), Err(R::NotCoordinator)));

    let count = fixture.get();
    assert!(stays_pending(fixture.next()).await, "loading waits for the high watermark");
    fixture.partition.update(|it| it.high_watermark = 1);
    fixture.next().await.complete(Ok(()));
    assert_eq!(count.await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_deposed_coordinator_completes_committed_writes_and_redirects_the_rest() {
    let mut fixture = Fixture::start();
    let (committed, stale) = (fixture.increment(), fixture.get());
    let (commit, check) = (fixture.next().await, fixture.next().await);
    fixture.partition.update(|it| it.role = RoleKind::Follower);
    commit.complete(Ok(()));
    check.complete(Err(R::NotLeader));
    assert_eq!((committed.await, stale.await), (Ok(1), Err(R::NotCoordinator)));
    assert_eq!(fixture.get().await, Err(R::NotCoordinator));
}

#[tokio::test(start_paused = true)]
async fn a_new_epoch_loads_the_log_and_reports_repeated_failures() {
    let mut fixture = Fixture::start();
    let first = fixture.increment();
    fixture.next().await.complete(Ok(()));
    assert_eq!(first.await, Ok(1));

    *fixture.partition.failure.lock().unwrap() = Some(R::Internal);
    fixture.partition.update(|it| (it.leader_epoch, it.high_watermark) = (LeaderEpoch(2), 1));
    // Requests do not wait for a log that may never load.
    for _ in 0..3 {
        assert_eq!(fixture.increment().await, Err(R::CoordinatorNotAvailable));
        tokio::time::advance(super::task::MAX_LOAD_BACKOFF).await;
        tokio::task::yield_now().await;
    }
    assert_eq!(fixture.failures.stuck("t"), ["the coordinator of t-0 is stuck: injected"]);

    *fixture.partition.failure.lock().unwrap() = None;
    tokio::time::advance(super::task::MAX_LOAD_BACKOFF).await;
    tokio::task::yield_now().await;
    let second = fixture.increment();
    let commit = fixture.next().await;
    assert_eq!(commit.epoch, LeaderEpoch(2));
    commit.complete(Ok(()));
    assert_eq!(second.await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn without_a_controller_a_write_confirms_leadership() {
    let mut fixture = Fixture::start();
    let count = fixture.get();
    let check = fixture.next().await;
    assert!(!check.is_write);
    check.complete(Err(R::ControllerNotAvailable));
    let probe = fixture.next().await;
    assert!(probe.is_write);
    probe.complete(Ok(()));
    assert_eq!(count.await, Ok(0));
}
