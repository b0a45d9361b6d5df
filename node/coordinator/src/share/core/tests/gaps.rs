//! Queues that pass unreadable records.

use super::*;
use ottla_proto::queue_export::QueueExport;
use ottla_proto::v1;
use std::ops::Range;

const UNORDERED: QueueOptions =
    QueueOptions { is_ordered: false, max_leased: usize::MAX, ..OPTIONS };

fn jobs(offsets: Range<Offset>) -> impl Iterator<Item = Job> {
    offsets.map(|offset| Job { offset, ..Job::default() })
}

fn with_gap(options: QueueOptions, gap: Range<Offset>) -> Queue {
    let mut queue = Queue::begin(gap.start, options, 0);
    queue.read_failed(gap.end, 0);
    assert_eq!(queue.next(), gap.start, "a brief failure reorders nothing");
    queue.read_failed(gap.end, 5_000);
    queue
}

fn finish(queue: &mut Queue) -> Vec<Offset> {
    let leases = queue.take(1, usize::MAX, 0, 0);
    leases.iter().for_each(|it| queue.settle(1, *it, Verdict::Accept, 0).expect("it is leased"));
    queue.check_invariants();
    offsets(&leases)
}

fn successor(queue: &mut Queue, stored: &mut Remembered) -> Queue {
    for change in queue.changes() {
        let record =
            Record { group: "jobs".into(), body: ShareRecord::Queue(partition(0), change.clone()) };
        let (key, value) = record.encode();
        assert_eq!(Record::decode(&key, value.as_deref()).expect("it was encoded"), record);
        stored.apply(change);
    }
    Queue::new(stored.clone(), UNORDERED, 0)
}

#[test]
fn an_ordered_queue_waits() {
    assert_eq!(with_gap(OPTIONS, 0..4).next(), 0);
}

#[test]
fn a_gap_holds_retention_back_and_can_be_cancelled_purged_or_lost() {
    let mut queue = with_gap(UNORDERED, 2..10);
    queue.read(jobs(10..12), 12, 0);
    assert_eq!(finish(&mut queue), [10, 11]);
    queue.read_gap(jobs(5..6), 5..6, 0);
    assert_eq!(finish(&mut queue), [5]);
    assert_eq!((queue.start(), queue.finished_ranges(9)), (2, vec![5..6, 10..12]));
    assert!(queue.cancel(3) && queue.cancel(8) && !queue.cancel(5));
    assert_eq!((queue.skip(4), queue.truncated(7)), (1, 2));
    queue.read_gap(jobs(7..20), 7..20, 0);
    assert_eq!((finish(&mut queue), queue.start()), (vec![7, 9], 12));
}

#[test]
fn ids_in_a_gap_are_repeats_only_within_the_window() {
    let job = |offset, id, sent| Job { offset, id: Some((id, sent)), ..Job::default() };
    let mut queue = with_gap(UNORDERED, 0..3);
    queue.read([job(3, 7, 9_000), job(4, 8, 9_000)], 5, 9_000);
    queue.forget_ids(99_000, 99_000);
    queue.read_gap([job(0, 7, 1_000), job(1, 7, 1_500), job(2, 8, 8_500)], 0..3, 99_000);
    assert_eq!(finish(&mut queue), [0, 3, 4]);
}

#[test]
fn at_the_limit_no_gap_is_added_or_split_and_all_are_retried() {
    let mut queue = Queue::begin(0, UNORDERED, 0);
    for start in (0..=256).map(|index| index * 3) {
        queue.read([], start, 0);
        queue.read_failed(start + 2, 0);
        queue.read_failed(start + 2, 5_000);
    }
    queue.retry_failed(1);
    assert_eq!((queue.next(), queue.next_retry()), (256 * 3, Some(3..5)));
}

#[test]
fn a_successor_resumes_after_any_part_of_a_large_gap() {
    const COUNT: Offset = 20_000;
    let (mut queue, mut stored) = (with_gap(UNORDERED, 0..COUNT), Remembered::default());
    successor(&mut queue, &mut stored);
    queue.read_gap(jobs(0..COUNT), 0..COUNT, 0);
    for is_complete in [false, false, true] {
        let mut next = successor(&mut queue, &mut stored);
        let mut done = finish(&mut next);
        let rest = next.next_retry().unwrap_or_default();
        assert_eq!(rest.is_empty(), is_complete);
        next.read_gap(jobs(rest.clone()), rest, 0);
        done.extend(finish(&mut next));
        assert!(done.into_iter().eq(0..COUNT));
    }
}

#[test]
fn a_backup_keeps_gaps_at_their_new_offsets() {
    let mut queue = with_gap(UNORDERED, 10..13);
    queue.read(jobs(13..15), 15, 0);
    assert!(queue.cancel(11) && queue.cancel(13));
    let mut export = QueueExport::default();
    export.add_jobs(
        "jobs",
        0,
        vec![v1::ListJobsResponse { jobs: Some(queue.list(0).0), ..Default::default() }],
    );
    export.map_offsets(|_, _, offset| offset - 10);
    let page = export.0.remove(0).jobs.expect("it was added");
    assert_eq!(Queue::check_page(&page), Ok(()));
    let mut restored = Queue::begin(page.next, UNORDERED, 0);
    assert_eq!((restored.restore(page, 0), restored.next_retry()), (Ok(()), Some(0..3)));
    restored.read_gap(jobs(0..3), 0..3, 0);
    assert_eq!(finish(&mut restored), [0, 2, 4]);
}

proptest! {
    /// Objects have 30 records. Each round has its own set of unreadable ones, as bits.
    #[test]
    fn every_readable_job_is_done_once(rounds in proptest::collection::vec(any::<u8>(), 0..5)) {
        let (mut queue, mut stored) = (Queue::begin(0, UNORDERED, 0), Remembered::default());
        let mut done = BTreeSet::new();
        for unreadable in rounds.into_iter().chain([0]) {
            let is_readable = |offset: Offset| unreadable & (1 << (offset / 30)) == 0;
            let object_end = |offset: Offset| (offset / 30 + 1) * 30;
            for now in (0..40).map(|step| step * 5_000) {
                match queue.next() {
                    240 => {}
                    at if is_readable(at) => queue.read(jobs(at..object_end(at)), object_end(at), now),
                    at => queue.read_failed(object_end(at), now),
                }
                match queue.next_retry().map(|gap| gap.start..object_end(gap.start)) {
                    Some(read) if is_readable(read.start) => queue.read_gap(jobs(read.clone()), read, now),
                    Some(read) => queue.retry_failed(read.end),
                    None => {}
                }
                prop_assert!(finish(&mut queue).into_iter().all(|offset| done.insert(offset)));
            }
            prop_assert!((0..240).all(|offset| done.contains(&offset) || !is_readable(offset)));
            queue = successor(&mut queue, &mut stored);
        }
        prop_assert_eq!(queue.start(), 240);
    }
}
