//! Option changes apply to jobs that are already read.

use super::*;
use ottla_metadata::records::FeatureLevel;

/// The next coordinator's queue, from records in the format of a level.
pub(super) fn reload(queue: &mut Queue, level: u16, options: QueueOptions, now: Millis) -> Queue {
    let mut stored = Remembered::default();
    for change in queue.changes() {
        let body = ShareRecord::Queue(partition(0), change.at_level(FeatureLevel(level), true));
        let (key, value) = Record { group: "jobs".into(), body }.encode();
        let Ok(Record { body: ShareRecord::Queue(_, change), .. }) =
            Record::decode(&key, value.as_deref())
        else {
            panic!("it was encoded")
        };
        stored.apply(change);
    }
    Queue::new(stored, options, now)
}

fn read_with(options: QueueOptions, jobs: &[Job]) -> Queue {
    let mut queue = Queue::begin(0, options, 0);
    queue.read(jobs.iter().copied(), jobs.len() as u64, 0);
    queue
}

/// The jobs that are delivered at time 150, in their order.
fn delivered(mut queue: Queue) -> Vec<Offset> {
    queue.tick(150);
    queue.check_invariants();
    offsets(&queue.take(1, usize::MAX, 0, 150))
}

fn options() -> impl Strategy<Value = QueueOptions> {
    (prop::option::of(1..50_u32), 0..3_u64, any::<bool>()).prop_map(
        |(priority_step_ms, ttl, is_ordered)| QueueOptions {
            priority_step_ms,
            ttl_ms: ttl * 60,
            is_ordered,
            // A shorter window cannot bring back the duplicates that a longer one dropped.
            repeats_ms: 0,
            ..QueueOptions::default()
        },
    )
}

fn jobs() -> impl Strategy<Value = Vec<Job>> {
    let job = |(offset, (since, priority, expires, of, id))| Job {
        offset,
        key: key(of),
        timing: Timing::new(since, Some(priority), expires * 100),
        id: Some((id, since)),
        ..Job::default()
    };
    prop::collection::vec((1..100_u64, 0..=9_u8, 0..3_u64, 0..9_u64, 0..20_u128), 0..30)
        .prop_map(move |all| (0..).zip(all).map(job).collect())
}

proptest! {
    #[test]
    fn read_ahead_does_not_matter(jobs in jobs(), old in options(), new in options(), repeats_ms in 0..50_u32) {
        let new = QueueOptions { repeats_ms, ..new };
        let mut changed = reload(&mut read_with(old, &jobs), 6, old, 0);
        changed.set_options(new, 0);
        prop_assert_eq!(delivered(changed), delivered(read_with(new, &jobs)));
    }

    #[test]
    fn jobs_of_level_5_keep_their_rank_and_expiry(jobs in jobs(), options in options()) {
        let mut queue = read_with(options, &jobs);
        prop_assert_eq!(delivered(reload(&mut queue, 5, options, 0)), delivered(queue));
    }
}

#[test]
fn headers_that_become_invalid_make_dead_letters() {
    let jobs = [
        Job { timing: Timing::new(1, None, 0), ..Job::default() },
        Job { offset: 1, due: Some(900), ..Job::default() },
    ];
    let mut queue = read_with(OPTIONS, &jobs);
    assert_eq!(queue.counts(), [1, 0, 1, 0]);
    queue.set_options(QueueOptions { priority_step_ms: Some(1), keep_ms: 500, ..OPTIONS }, 0);
    assert_eq!(queue.counts(), [0, 0, 0, 2]);
}

#[test]
fn the_ttl_of_a_postponed_job_starts_when_it_is_due() {
    let mut queue = read_with(
        QueueOptions { ttl_ms: 100, ..OPTIONS },
        &[Job { timing: sent_at(1), ..Job::default() }],
    );
    queue.take(1, 1, 0, 50);
    queue.settle(1, at(0, 1), Verdict::Return(500), 50).expect("it has it");
    queue.tick(550);
    assert_eq!((queue.ready(), queue.next_time()), (1, Some(650)));
    queue.tick(650);
    assert!(queue.drop_dead() && queue.totals().expired == 1);
}

#[test]
fn a_lower_backoff_applies_to_waiting_retries_but_not_to_postponed_jobs() {
    let mut queue = queue(2);
    queue.take(1, 2, 0, 0);
    queue.settle(1, at(0, 1), Verdict::Release(None), 0).unwrap();
    queue.settle(1, at(1, 1), Verdict::Return(100), 0).unwrap();
    queue.set_options(QueueOptions { first_pause_ms: 5, ..OPTIONS }, 0);
    queue.tick(5);
    assert_eq!(offsets(&queue.take(1, 2, 0, 5)), [0]);
}
