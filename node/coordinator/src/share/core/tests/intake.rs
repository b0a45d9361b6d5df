//! Headers, duplicates, busy keys, expiry and length limits.

use super::*;
use ottla_proto::headers::{
    DELIVER_AT, EXPIRES_AT, JOB_ID, PRIORITY, REPLAYED_FOR, REPLAYED_IN, failure,
};
use ottla_proto::v1;

const SENT: Millis = 1_798_000_000_000;

fn job(options: &GroupOptions, headers: &[(&str, &str)]) -> Option<Job> {
    let header = |(name, value): &(&str, &str)| v1::Header {
        name: name.to_string().into(),
        value: Some(value.to_string().into()),
    };
    let headers = headers.iter().map(header).collect();
    let record = v1::ConsumedRecord { timestamp_ms: SENT as i64, headers, ..Default::default() };
    read_job(&record, ("mail", "mails"), options.keep_ms, SENT)
}

#[test]
fn headers_describe_a_job() {
    let options = GroupOptions { has_priorities: true, ttl_ms: 9_000, ..GroupOptions::default() };
    let read = |headers: &[(&str, &str)]| job(&options, headers).expect("a job");
    let queue = &options.of_queues();
    let plain = read(&[]);
    assert_eq!((plain.due, plain.id, plain.timing.expiry(queue)), (None, None, Some(SENT + 9_000)));
    let urgent = read(&[(PRIORITY, "2"), (JOB_ID, "a"), (EXPIRES_AT, "1798000000007")]);
    assert_eq!(
        (plain.timing.rank(queue) - urgent.timing.rank(queue), urgent.timing.expiry(queue)),
        (120_000, Some(SENT + 7))
    );
    assert_eq!(urgent.id.map(|(_, sent)| sent), Some(SENT));
    let delayed = read(&[(DELIVER_AT, "1798000000499.5")]);
    assert_eq!((delayed.due, delayed.timing.expiry(queue)), (Some(SENT + 500), Some(SENT + 9_500)));
    assert_eq!(
        delayed.timing.rank(queue) - plain.timing.rank(queue),
        500,
        "it waits from when it is due"
    );
    assert_eq!(job(&options, &[(REPLAYED_FOR, "bills")]), None);
    assert_eq!(job(&options, &[(REPLAYED_FOR, "bills"), (REPLAYED_IN, "mails")]), None);
    assert_eq!(
        read(&[(REPLAYED_FOR, "bills"), (REPLAYED_IN, "orders")]),
        plain,
        "it was forwarded"
    );
    for text in ["many", "-1"] {
        assert!(read(&[(PRIORITY, text)]).timing.has_invalid_priority(queue));
        assert!(
            !read(&[(PRIORITY, text), (REPLAYED_FOR, "mail")]).timing.has_invalid_priority(queue)
        );
    }
}

#[test]
fn a_dead_letter_that_circulates_has_a_backoff() {
    let previous = (SENT - 100).to_string();
    for (rounds, undelivered, delay) in [
        ("2", "2", None),
        ("3", "0", Some(900)),
        ("9", "5", Some(3_900)),
        ("999", "999", Some(3_599_900)),
    ] {
        let headers = [
            (failure::ROUNDS, rounds),
            (failure::UNDELIVERED, undelivered),
            (failure::TIMESTAMP, &previous),
        ];
        assert_eq!(
            job(&GroupOptions::default(), &headers).expect("a job").due,
            delay.map(|ms| SENT + ms)
        );
    }
}

#[test]
fn unread_jobs_are_counted_once() {
    let job = |offset| Job { offset, due: (offset % 4 == 0).then_some(50), ..Job::default() };
    let jobs = |offsets: std::ops::Range<Offset>| offsets.step_by(2).map(job);
    let counts = |queue: &Queue, now| {
        let it = queue.describe(now);
        (it.ready, it.later, it.counted_until)
    };
    let mut queue = empty();
    assert!(queue.cancel(18));
    queue.count(jobs(0..12).zip(1..), 0..12, 0);
    queue.read(jobs(0..8), 8, 0);
    queue.count(jobs(4..20).zip(1..), 4..20, 0);
    assert_eq!([counts(&queue, 0), counts(&queue, 50)], [(4, 5, 20), (7, 2, 20)]);
    queue.read(jobs(8..16), 16, 0);
    assert_eq!(counts(&queue, 0), (4, 5, 20));
    queue.skip(17);
    assert_eq!(counts(&queue, 0), (0, 0, 17));
}

#[test]
fn a_malformed_header_never_means_now() {
    let options = GroupOptions { has_priorities: true, ..GroupOptions::default() };
    for (name, value, death) in [
        (DELIVER_AT, "1798000000", Death::InvalidDeliverAt),
        (DELIVER_AT, "1798000000000000", Death::InvalidDeliverAt),
        (DELIVER_AT, "2026-12-25T10:00:00Z", Death::InvalidDeliverAt),
        (DELIVER_AT, "\0\0\u{1}\u{2}abcd", Death::InvalidDeliverAt),
        (DELIVER_AT, "", Death::InvalidDeliverAt),
        (DELIVER_AT, "1862000000000", Death::DueTooLate),
        (EXPIRES_AT, "60000", Death::InvalidExpiresAt),
    ] {
        assert_eq!(job(&options, &[(name, value)]).expect("a job").invalid, Some(death), "{value}");
        let redriven = job(&options, &[(name, value), (REPLAYED_FOR, "mail")]).expect("a job");
        assert_eq!(
            (redriven.invalid, redriven.due, redriven.timing.expiry(&options.of_queues())),
            (None, None, None)
        );
    }
}

#[test]
fn repeats_are_found_behind_an_open_transaction_and_with_old_timestamps() {
    let job = |offset, id, sent| Job { offset, id: Some((id, sent)), ..Job::default() };
    let mut queue = empty();
    queue.read([job(0, 9, 5_000)], 1, 5_000);
    queue.read([], 1, 19_000);
    queue.read([job(2, 9, 5_140), job(3, 7, 10)], 4, 19_000);
    queue.read([job(4, 8, 19_000)], 5, 19_000);
    queue.read([job(5, 7, 20)], 6, 19_100);
    assert_eq!(offsets(&queue.take(1, 9, 0, 19_100)), [0, 3, 4]);
}

#[test]
fn a_purge_frees_the_ids_of_its_jobs() {
    let (mut queue, job) = (empty(), |offset| Job { offset, id: Some((9, 0)), ..Job::default() });
    queue.read([job(0)], 1, 0);
    queue.skip(1);
    queue.read([job(1)], 2, 0);
    assert_eq!(queue.ready(), 1);
}

#[test]
fn an_ordered_queue_reads_past_120_000_jobs_of_one_key() {
    let mut queue =
        Queue::begin(0, QueueOptions { is_ordered: true, ..QueueOptions::default() }, 0);
    queue.read(
        (0..120_001).map(|offset| Job { offset, key: key(1), ..Job::default() }),
        120_001,
        0,
    );
    assert!(queue.wants_more());
}

#[test]
fn ordering_applies_to_jobs_that_are_already_read() {
    let mut queue = Queue::begin(0, QueueOptions { is_ordered: false, ..OPTIONS }, 0);
    let due = |offset| (offset == 0).then_some(50);
    queue.read(
        (0..3).map(|offset| Job { offset, key: key(1), due: due(offset), ..Job::default() }),
        3,
        0,
    );
    queue.set_options(OPTIONS, 0);
    assert_eq!((queue.ready(), queue.first_waiting()), (0, Some(1)), "blocked jobs have an age");
    queue.set_options(QueueOptions { is_ordered: false, ..OPTIONS }, 0);
    assert_eq!(queue.ready(), 2);
}

#[test]
fn a_job_expires_anywhere_in_the_queue_but_not_during_its_lease() {
    let expires = |offset| [100, 0, 100][offset as usize];
    let mut queue = empty();
    queue.read(
        (0..3).map(|offset| Job {
            offset,
            timing: Timing::new(0, Some(0), expires(offset)),
            ..Job::default()
        }),
        3,
        0,
    );
    queue.take(1, 1, 0, 0);
    let mut queue = next_of(&mut queue, &mut Remembered::default(), 0);
    assert_eq!(queue.next_time(), Some(100));
    queue.tick(100);
    assert_eq!(queue.counts(), [1, 1, 0, 1]);
    queue.settle(1, at(0, 1), Verdict::Release(None), 100).expect("it has it");
    queue.tick(100);
    let letters = queue.next_letters(|| 1).expect("two expired").letters;
    assert_eq!(Vec::from_iter(letters.iter().map(|one| &*one.cause)), ["expired"; 2]);
}

#[test]
fn a_length_limit_rejects_or_sheds_the_oldest() {
    let mut group = Group::default();
    for (index, times) in [(0, &[10, 30, 40, 50, 60, 70][..]), (1, &[20])] {
        let mut queue = empty();
        let jobs = (0..).zip(times).map(|(offset, &since)| Job {
            offset,
            timing: sent_at(since),
            ..Job::default()
        });
        queue.read(jobs, times.len() as u64, 0);
        group.add(partition(index), queue);
    }
    let limited = |rejects| GroupOptions {
        limit: Some(LengthLimit { jobs: 4, rejects }),
        ..GroupOptions::default()
    };
    group.set_options(limited(true), 0);
    assert!(group.is_full() && !group.shed());
    group.set_options(limited(false), 0);
    assert!(!group.is_full() && group.shed() && !group.shed());
    let first = |index| group.look(partition(index)).and_then(Queue::first_waiting);
    assert_eq!((first(0), first(1)), (Some(2), None));
}

#[test]
fn finished_ranges_lie_between_open_jobs() {
    let mut queue = empty();
    queue.read([2, 3, 5, 20].map(|offset| Job { offset, ..Job::default() }), 30, 0);
    assert_eq!(queue.finished_ranges(9), [4..5, 6..20, 21..30]);
    assert_eq!(queue.finished_ranges(2), [6..20, 21..30]);
}

#[test]
fn a_listed_queue_is_restored() {
    let job = |offset| Job {
        offset,
        id: Some((offset.into(), 0)),
        due: (offset == 2).then_some(70),
        ..Job::default()
    };
    let mut queue = empty();
    queue.read((0..30_000).map(job), 30_000, 0);
    assert!(queue.cancel(1) && queue.cancel(30_001));
    queue.take(1, 1, 0, 0);
    let (mut copy, mut start) = (Queue::begin(30_000, OPTIONS, 0), Some(0));
    while let Some((page, resume)) = start.map(|start| queue.list(start)) {
        Queue::check_page(&page).expect("valid");
        copy.restore(page, 0).expect("valid");
        start = resume;
    }
    assert_eq!(copy.counts(), [29_998, 0, 1, 0]);
    copy.read([Job { offset: 30_000, ..job(5) }, job(30_001)], 30_002, 0);
    assert_eq!((copy.waiting(), copy.take(1, 1, 0, 0)), (29_998, vec![at(0, 1)]));
}
