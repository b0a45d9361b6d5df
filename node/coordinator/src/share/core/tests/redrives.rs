//! Jobs that are reopened from their dead letters.

use super::*;
use ottla_proto::queue_export::QueueExport;
use ottla_proto::redrive::spare_offset;
use ottla_proto::{TopicId, v1};

fn letter(offset: Offset) -> LetterRef {
    let topic = TopicId::from_wire(&[1; 16]).unwrap();
    LetterRef { partition: PartitionId { topic, index: 0 }, offset, timestamp_ms: 0 }
}

fn job(offset: Offset) -> Job {
    Job { offset, key: key(1), ..Job::default() }
}

/// Accepts all jobs, which must come one at a time.
fn drain(queue: &mut Queue) -> Vec<(Offset, Option<LetterRef>)> {
    let next = || {
        queue.check_invariants();
        assert!(queue.ready() <= 1);
        let lease = queue.take(1, 1, 0, 0).pop()?;
        let letter = queue.letter_of(lease.offset);
        queue.settle(1, lease, Verdict::Accept, 0).unwrap();
        Some((lease.offset, letter))
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn a_delayed_redrive_does_not_reopen_a_finished_job() {
    let (mut queue, mut stored) = (Queue::begin(9, OPTIONS, 0), Remembered::default());
    for expected in [&[(3, Some(letter(0)))][..], &[]] {
        queue.redrive(job(3), letter(0), 0, 0).unwrap();
        queue = next_of(&mut queue, &mut stored, 0);
        assert_eq!((queue.truncated(9), &drain(&mut queue)[..]), (0, expected));
    }
}

#[test]
fn a_redriven_job_waits_only_for_the_leased_job_of_its_key() {
    for fails_over in [false, true] {
        let mut queue = Queue::begin(5, OPTIONS, 0);
        queue.read([job(5), job(6)], 7, 0);
        queue.take(1, 1, 0, 0);
        queue.redrive(job(3), letter(0), 0, 0).unwrap();
        if fails_over {
            queue = next_of(&mut queue, &mut Remembered::default(), 0);
        }
        assert_eq!(drain(&mut queue), []);
        queue.settle(1, at(5, 1), Verdict::Accept, 0).unwrap();
        queue.redrive(job(2), letter(1), 1, 0).unwrap();
        assert_eq!(drain(&mut queue), [(2, Some(letter(1))), (3, Some(letter(0))), (6, None)]);
    }
}

#[test]
fn a_redriven_job_takes_no_offset_of_another_job() {
    let mut queue = empty();
    queue.read([job(0)], 2, 0);
    for offset in 0..3 {
        queue.redrive(job(offset), letter(offset), offset, 0).unwrap();
    }
    queue.rewind(1);
    queue.read([job(1), job(2)], 3, 0);
    assert_eq!(queue.clone().skip(3), 6);
    let expected =
        [[0, 1, 2].map(|it| (spare_offset(it), Some(letter(it)))), [0, 1, 2].map(|it| (it, None))];
    assert_eq!(drain(&mut queue), expected.concat());
}

#[test]
fn a_backup_keeps_a_redriven_job_without_its_original() {
    let (mut queue, mut export) = (Queue::begin(9, OPTIONS, 0), QueueExport::default());
    queue.redrive(job(3), letter(7), 0, 0).unwrap();
    export.add_jobs(
        "t",
        0,
        vec![v1::ListJobsResponse { jobs: Some(queue.list(0).0), ..Default::default() }],
    );
    export.map_offsets(|_, _, offset| offset.saturating_sub(5));
    let page = export.0[0].jobs.take().unwrap();
    let mut restored = Queue::begin(page.next, OPTIONS, 0);
    for page in [page.clone(), page] {
        Queue::check_page(&page).and_then(|()| restored.restore(page, 0)).unwrap();
    }
    assert_eq!(drain(&mut restored), [(spare_offset(2), Some(letter(2)))]);
}
