//! Dead letters, poison jobs and postponed jobs.

use super::*;

fn reject(queue: &mut Queue, error: &str) {
    let lease = queue.take(1, 1, 0, 0)[0];
    queue.settle(1, lease, Verdict::Reject, 0).expect("it has it");
    queue.set_error(lease.offset, error);
}

#[test]
fn a_successor_repeats_the_same_write_with_its_causes() {
    let (mut queue, mut remembered) = (queue(3), Remembered::default());
    reject(&mut queue, "mailbox is full");
    let first = queue.next_letters(|| 1).expect("one is dead");
    assert_eq!(first.letters[0].cause, "mailbox is full");
    reject(&mut queue, "spam");
    let mut successor = next_of(&mut queue, &mut remembered, 0);
    assert_eq!(successor.next_letters(|| 2).as_ref(), Some(&first));
    successor.letters_written(&[0]);
    let second = successor.next_letters(|| 2).expect("another is dead");
    assert_eq!((second.producer_id, second.producer_epoch), (first.producer_id, 1));
    assert_eq!(second.letters[0].cause, "spam");
}

#[test]
fn a_written_letter_is_done_even_if_its_block_is_not_stored_yet() {
    const LAST: Offset = 20_000;
    let (mut queue, mut remembered) = (empty(), Remembered::default());
    let invalid = |offset| (offset == LAST).then_some(Death::InvalidDeliverAt);
    queue.read(
        (0..=LAST).map(|offset| Job { offset, invalid: invalid(offset), ..Job::default() }),
        LAST + 1,
        0,
    );
    queue.next_letters(|| 1).expect("one is dead");
    while queue.changed_blocks() > 0 {
        next_of(&mut queue, &mut remembered, 0);
    }
    queue.skip(LAST);
    queue.letters_written(&[LAST]);
    assert_eq!(next_of(&mut queue, &mut remembered, 0).next_letters(|| 2), None);
}

#[test]
fn an_unwritable_letter_blocks_neither_its_key_nor_other_letters_and_can_be_purged() {
    let mut queue = empty();
    queue.read((0..2).map(|offset| Job { offset, key: key(1), ..Job::default() }), 2, 0);
    reject(&mut queue, "too large");
    queue.next_letters(|| 1).expect("one is dead");
    queue.letter_rejected(0, 0);
    reject(&mut queue, "small");
    let pending = |queue: &mut Queue| queue.next_letters(|| 1).map(|batch| batch.letters[0].offset);
    assert_eq!(pending(&mut queue), Some(1));
    queue.letters_written(&[1]);
    assert_eq!(pending(&mut queue), None);
    queue.tick(30_000);
    assert_eq!(pending(&mut queue), Some(0));
    assert_eq!((queue.skip(2), pending(&mut queue), queue.start()), (1, None, 2));
}

#[test]
fn errors_are_bounded_in_bytes() {
    let (mut queue, error) = (queue(10_000), "€".repeat(5_000));
    (0..10_000).for_each(|_| reject(&mut queue, &error));
    let causes = queue.list(0).0.jobs.into_iter().map(|job| job.cause);
    let lengths: Vec<_> = causes.map(|cause| cause.matches('€').count() * 3).collect();
    assert_eq!((lengths[0], lengths[2_000] > 0), (4_095, true));
    assert!(lengths.iter().sum::<usize>() <= 4 << 20);
}

#[test]
fn postponing_uses_no_delivery() {
    let mut queue = queue(1);
    for now in (0..10).map(|round| round * 50) {
        queue.tick(now);
        assert_eq!(queue.take(1, 1, 0, now), [at(0, 1)]);
        queue.settle(1, at(0, 1), Verdict::Return(50), now).expect("it has it");
        assert_eq!(queue.counts(), [0, 0, 1, 0]);
    }
}

pub(super) fn group_of(jobs: Offset) -> Group {
    let mut group = Group::default();
    group.add(partition(0), queue(jobs));
    group.set_options(GroupOptions::default(), 0);
    group
}

#[test]
fn a_job_that_crashes_its_workers_dies_alone() {
    let (mut group, worker) = (group_of(20), "worker".into());
    for _ in 0..40 {
        group.join(&worker, member(&[partition(0)]), 0);
        group.note_ready(0);
        let mut jobs = group.hand_out(&worker, 10, None, 0, 0);
        jobs.extend(group.hand_out(&worker, 10 - jobs.len(), None, 0, 0));
        for job in jobs.into_iter().take_while(|job| job.lease.offset != 0) {
            group.settle(&worker, job, Verdict::Accept, 0).expect("it has it");
        }
        group.leave(&worker, 0);
    }
    assert_eq!(group.look(partition(0)).map(Queue::counts), Some([0, 0, 0, 1]));
}

#[test]
fn a_slow_job_delays_a_suspect_by_one_lease_at_most() {
    let (mut group, slow, crashing) = (group_of(3), "slow".into(), "crashing".into());
    let take = |group: &mut Group, worker, now| {
        group.join(worker, member(&[partition(0)]), now);
        group.note_ready(now);
        group.hand_out(worker, 1, None, 0, now)
    };
    let long = take(&mut group, &slow, 0)[0];
    for _ in 0..3 {
        assert_eq!(places(take(&mut group, &crashing, 0)), [(0, 1)]);
        group.leave(&crashing, 0);
    }
    assert_eq!(take(&mut group, &slow, 0), [], "it is being drained");
    group.settle(&slow, long, Verdict::Extend, 29_000).expect("it has it");
    assert_eq!(places(take(&mut group, &slow, 30_000)), [(0, 1)]);
    assert_eq!(take(&mut group, &slow, 30_000), [], "it has the suspect");
}

#[test]
fn the_jobs_of_a_cancelled_take_return_without_a_delivery() {
    for (unreceived, expected) in [(8, vec![(1, 1)]), (9, vec![])] {
        let (mut group, old, new) = (group_of(2), "old".into(), "new".into());
        group.join(&old, member(&[partition(0)]), 0);
        group.join(&new, member(&[partition(0)]), 0);
        group.note_ready(0);
        for lease_id in 7..=9 {
            group.hand_out(&old, 1, None, lease_id, 0);
        }
        group.return_unreceived(unreceived, 0);
        group.detach(&old);
        group.note_ready(0);
        let jobs = group.hand_out(&new, 2, None, 10, 0);
        let jobs = jobs.iter().map(|job| (job.lease.offset, job.lease.deliveries));
        assert_eq!(Vec::from_iter(jobs), expected);
    }
}
