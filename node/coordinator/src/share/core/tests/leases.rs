//! Lease durations, and workers that stall.

use super::failures::group_of;
use super::options::reload;
use super::*;

#[test]
fn the_duration_and_end_of_a_lease_survive_a_failover() {
    for (failover, end) in [(30_000, 60_100), (70_000, 71_000)] {
        let mut queue = queue(1);
        let lease = queue.take(1, 1, 7, 0)[0];
        queue.set_duration(lease, 60_000, 100);
        let mut queue = reload(&mut queue, 6, OPTIONS, failover);
        assert_eq!(queue.next_time(), Some(end));
        queue.settle(2, lease, Verdict::Extend, failover).expect("it has it");
        assert_eq!((queue.next_time(), queue.changed_blocks()), (Some(failover + 60_000), 1));
    }
}

#[test]
fn a_successor_knows_the_last_error_and_returns_unreceived_leases() {
    let mut queue = queue(1);
    queue.take(1, 1, 7, 0);
    queue.set_error(0, "mailbox is full");
    let mut queue = reload(&mut queue, 6, OPTIONS, 0);
    assert!(!queue.return_unreceived(8, 0) && queue.return_unreceived(7, 0));
    assert_eq!(queue.take(1, 1, 0, 0), [at(0, 1)]);
    queue.settle(1, at(0, 1), Verdict::Reject, 0).expect("it has it");
    assert_eq!(queue.next_letters(|| 1).expect("it is dead").letters[0].cause, "mailbox is full");
}

#[test]
fn a_stalled_worker_gets_one_new_job_at_a_time_while_another_responds() {
    let (mut group, stalled, healthy) = (group_of(5), "stalled".into(), "healthy".into());
    for worker in [&stalled, &healthy] {
        group.join(worker, member(&[partition(0)]), 0);
    }
    let take = |group: &mut Group, most, now| {
        group.note_ready(now);
        places(group.hand_out(&stalled, most, None, 0, now))
    };
    assert_eq!(take(&mut group, 2, 0), [(0, 0), (0, 1)]);
    group.hear(&healthy, 30_000);
    assert_eq!(take(&mut group, 9, 30_000), [(0, 2)]);
    assert_eq!(take(&mut group, 9, 30_000), []);
    assert_eq!(take(&mut group, 2, 50_000), [(0, 0), (0, 1)], "no other worker takes them");
}

#[test]
fn the_newest_job_is_that_of_a_key_without_failures() {
    let mut queue = Queue::begin(0, QueueOptions { is_ordered: false, ..OPTIONS }, 0);
    queue.read(
        (0..5).map(|offset| Job { offset, key: key(1 + offset % 2), ..Job::default() }),
        5,
        0,
    );
    let failed = queue.take(1, 1, 0, 0)[0];
    let mut hanging = queue.clone();
    queue.settle(1, failed, Verdict::Release(None), 0).unwrap();
    let newest = &mut Selection { newest: true, ..Selection::default() };
    assert_eq!(offsets(&queue.acquire(Lease::default(), 4, newest, 0)), [3, 1, 4, 2]);
    assert_eq!(offsets(&hanging.acquire(Lease::default(), 4, newest, 500)), [4, 3, 1, 2]);
}
