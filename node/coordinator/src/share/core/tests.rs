//! Queues by example, and under random histories.

mod failures;
mod gaps;
mod intake;
mod leases;
mod options;
mod redrives;

use super::*;
use ottla_proto::{Offset, PartitionId};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const OPTIONS: QueueOptions = QueueOptions {
    lease_ms: 1_000,
    max_deliveries: 3,
    max_leased: 5,
    max_waiting: 8,
    max_behind: 8,
    max_open: 100,
    first_pause_ms: 100,
    longest_pause_ms: 300,
    repeats_ms: 1_000,
    is_ordered: true,
    priority_step_ms: None,
    ttl_ms: 0,
    keep_ms: 0,
};

impl Queue {
    pub(crate) fn take(
        &mut self,
        worker: Worker,
        most: usize,
        id: LeaseId,
        now: Millis,
    ) -> Vec<Leased> {
        self.acquire(Lease { worker, id, duration_ms: None }, most, &mut Selection::default(), now)
    }
}

impl Group {
    fn hand_out(
        &mut self,
        id: &std::sync::Arc<str>,
        most: usize,
        only: Option<&BTreeSet<PartitionId>>,
        lease_id: LeaseId,
        now: Millis,
    ) -> Vec<AcquiredRecord> {
        self.acquire(id, (most, Selection::default()), only, lease_id, now)
    }
}

fn sent_at(since: Millis) -> Timing {
    Timing::new(since, Some(0), 0)
}

fn empty() -> Queue {
    Queue::begin(0, OPTIONS, 0)
}

fn key(number: u64) -> Option<KeyHash> {
    KeyHash::new(number)
}

fn at(offset: Offset, deliveries: u16) -> Leased {
    Leased { offset, deliveries, id: 0 }
}

/// The next coordinator's queue, as far as this one has written.
fn next_of(queue: &mut Queue, remembered: &mut Remembered, now: Millis) -> Queue {
    queue.changes().into_iter().for_each(|change| remembered.apply(change));
    Queue::new(remembered.clone(), OPTIONS, now)
}

/// A queue that has read so many jobs.
fn queue(jobs: Offset) -> Queue {
    let mut queue = empty();
    queue.read((0..jobs).map(|offset| Job { offset, ..Job::default() }), jobs, 0);
    queue
}

fn offsets(leased: &[Leased]) -> Vec<Offset> {
    leased.iter().map(|one| one.offset).collect()
}

#[test]
fn a_reset_drops_all_job_state_and_survives_a_failover() {
    for start in [0, 70, 90, 500] {
        let (mut queue, mut remembered) = (queue(90), Remembered::default());
        let lease = queue.take(1, 2, 7, 0)[0];
        assert!(queue.cancel(600));
        next_of(&mut queue, &mut remembered, 0);
        // Not written yet.
        assert!(queue.cancel(80));
        queue.reset(start).into_iter().for_each(|change| remembered.apply(change));
        assert_eq!((remembered.head.end, remembered.blocks().count()), (start, 0));
        for mut queue in [next_of(&mut queue, &mut remembered, 0), queue] {
            assert_eq!((queue.start(), queue.next(), queue.counts()), (start, start, [0; 4]));
            assert_eq!(queue.settle(1, lease, Verdict::Accept, 0), Err(NotLeased(lease)));
            assert_eq!(queue.reset(start), [], "a repetition writes nothing");
        }
    }
    assert_eq!(empty().reset(0), [Change::Head(Head::default())], "a new queue is written");
}

#[test]
fn each_job_goes_to_one_worker_and_its_end_is_told_once() {
    let mut queue = queue(4);
    assert_eq!(offsets(&queue.take(1, 2, 0, 0)), [0, 1]);
    assert_eq!(offsets(&queue.take(2, 9, 0, 0)), [2, 3]);
    queue.settle(2, at(2, 1), Verdict::Accept, 0).expect("it has it");
    assert_eq!(queue.settle(2, at(2, 1), Verdict::Accept, 0), Err(NotLeased(at(2, 1))));
    assert_eq!(queue.start(), 0, "0 is open");
    queue.settle(1, at(0, 1), Verdict::Accept, 0).expect("it has it");
    queue.settle(1, at(1, 1), Verdict::Accept, 0).expect("it has it");
    assert_eq!(queue.start(), 3, "2 was done before");
}

/// Offset and number of deliveries name a lease, whoever else has the job since.
#[test]
fn a_lease_ends_with_its_time_and_can_be_longer() {
    let mut queue = queue(2);
    queue.take(1, 2, 0, 0);
    queue.settle(1, at(1, 1), Verdict::Extend, 600).expect("in time");
    assert_eq!(queue.next_time(), Some(1_000));
    queue.tick(1_000);
    assert_eq!(queue.settle(1, at(0, 1), Verdict::Accept, 1_000), Err(NotLeased(at(0, 1))));
    assert_eq!(queue.take(2, 9, 0, 1_000), [at(0, 2)]);
    assert_eq!(queue.settle(1, at(0, 1), Verdict::Accept, 1_000), Err(NotLeased(at(0, 1))));
    queue.settle(1, at(1, 1), Verdict::Accept, 1_500).expect("it was extended");
}

#[test]
fn a_returned_lease_is_not_its_successor_even_after_a_failover() {
    let mut queue = queue(1);
    let first = queue.take(1, 1, 7, 0)[0];
    queue.settle(1, first, Verdict::Return(0), 0).expect("it has it");
    let second = queue.take(2, 1, 8, 0)[0];
    let mut queue = next_of(&mut queue, &mut Remembered::default(), 0);
    assert_eq!(queue.settle(1, first, Verdict::Return(0), 0), Err(NotLeased(first)));
    queue.settle(2, second, Verdict::Accept, 0).expect("it has it");
}

/// The pauses between the deliveries grow. Behind them others go on.
#[test]
fn what_fails_too_often_is_dead_until_it_is_dead_lettered() {
    let mut queue = queue(2);
    for (now, deliveries, next) in [(0, 1, 100), (100, 2, 300)] {
        queue.tick(now);
        assert_eq!(queue.take(1, 1, 0, now), [at(0, deliveries)]);
        queue.settle(1, at(0, deliveries), Verdict::Release(None), now).expect("it has it");
        assert_eq!(queue.next_time(), Some(next));
    }
    assert_eq!(offsets(&queue.take(2, 9, 0, 200)), [1], "it does not wait");
    queue.settle(2, at(1, 1), Verdict::Reject, 200).expect("it has it");
    queue.tick(300);
    queue.take(1, 1, 0, 300);
    queue.gone(1, 300);
    let letters = queue.next_letters(|| 1).expect("two are dead").letters;
    assert_eq!(
        Vec::from_iter(letters.iter().map(|one| (one.offset, one.deliveries))),
        [(0, 3), (1, 1)]
    );
    assert_eq!(queue.start(), 0);
    queue.letters_written(&[0, 1]);
    assert_eq!((queue.start(), queue.next_time()), (2, None));
}

#[test]
fn jobs_of_one_key_are_out_one_at_a_time() {
    let mut queue = empty();
    let keys = [7, 7, 8, 7].into_iter().zip(0..);
    queue.read(keys.map(|(of, offset)| Job { offset, key: key(of), ..Job::default() }), 4, 0);
    assert_eq!(offsets(&queue.take(1, 9, 0, 0)), [0, 2]);
    queue.settle(1, at(0, 1), Verdict::Release(None), 0).expect("it has it");
    assert!(queue.take(1, 9, 0, 50).is_empty(), "the second waits for the first");
    queue.tick(100);
    assert_eq!(offsets(&queue.take(1, 9, 0, 100)), [0]);
    queue.settle(1, at(0, 2), Verdict::Accept, 100).expect("it has it");
    assert_eq!(offsets(&queue.take(1, 9, 0, 100)), [1]);
}

/// A job is due in an hour. Everything behind it is done meanwhile, and another coordinator need
/// not read any of it again.
#[test]
fn a_job_that_is_due_later_holds_nothing_up() {
    let mut queue = empty();
    let due = |offset| (offset == 0).then_some(3_600_000);
    queue.read((0..100).map(|offset| Job { offset, due: due(offset), ..Job::default() }), 100, 0);
    while let [lease] = queue.take(1, 1, 0, 0)[..] {
        queue.settle(1, lease, Verdict::Accept, 0).expect("it has it");
    }
    let mut queue = next_of(&mut queue, &mut Remembered::default(), 0);
    assert_eq!((queue.start(), queue.next(), queue.counts()), (0, 100, [0, 0, 1, 0]));
    assert!(queue.take(1, 9, 0, 0).is_empty());
    queue.tick(3_600_000);
    assert_eq!(queue.take(1, 9, 0, 3_600_000), [at(0, 1)]);
}

#[test]
fn a_successor_resumes_after_any_part_of_a_large_write() {
    const COUNT: Offset = 20_000;
    let job =
        |offset| Job { offset, due: Some(1_000), id: Some((offset.into(), 0)), ..Job::default() };
    let (mut queue, mut remembered, mut parts) = (empty(), Remembered::default(), 0);
    queue.read((0..COUNT).map(job), COUNT, 0);
    while queue.changed_blocks() > 0 {
        let mut successor = next_of(&mut queue, &mut remembered, 0);
        successor.read((successor.next()..COUNT).map(job), COUNT, 0);
        successor.tick(1_000);
        assert_eq!(successor.counts(), [COUNT as usize, 0, 0, 0]);
        parts += 1;
    }
    assert_eq!(parts, 3);
    queue.tick(1_000);
    assert!(queue.changes().is_empty(), "jobs fall due without a write");
}

/// A change of coordinator ends no lease. Only its time does.
#[test]
fn a_worker_keeps_its_job_when_the_coordinator_changes() {
    let (mut queue, mut remembered) = (queue(3), Remembered::default());
    assert_eq!(queue.take(1, 2, 0, 0), [at(0, 1), at(1, 1)]);
    let mut queue = next_of(&mut queue, &mut remembered, 500);
    assert_eq!(queue.take(7, 9, 0, 500), [at(2, 1)]);
    queue.settle(7, at(2, 1), Verdict::Accept, 500).expect("it has it");
    queue.settle(7, at(0, 1), Verdict::Accept, 600).expect("it has it still");
    queue.tick(1_500);
    assert_eq!(queue.take(7, 9, 0, 1_500), [at(1, 2)]);
    // One that the worker never heard of was none.
    queue.settle(7, at(1, 2), Verdict::Return(0), 1_500).expect("it has it");
    assert_eq!(queue.take(7, 9, 0, 1_500), [at(1, 2)]);
}

#[test]
fn what_retention_has_taken_is_not_waited_for() {
    let mut queue = queue(4);
    queue.take(1, 2, 0, 0);
    queue.truncated(3);
    assert_eq!((queue.start(), queue.next_time()), (3, None));
    assert_eq!(queue.settle(1, at(0, 1), Verdict::Accept, 0), Err(NotLeased(at(0, 1))));
    queue.truncated(10);
    assert_eq!((queue.start(), queue.next(), queue.totals().lost), (10, 10, 10));
}

/// Also one that is not read yet, by another coordinator. One that is worked on stays.
#[test]
fn a_job_can_be_cancelled() {
    let mut queue = queue(3);
    queue.take(1, 1, 0, 0);
    assert!(!queue.cancel(0) && queue.cancel(1) && !queue.cancel(1) && queue.cancel(5));
    let mut queue = next_of(&mut queue, &mut Remembered::default(), 0);
    queue.read((3..7).map(|offset| Job { offset, ..Job::default() }), 7, 0);
    assert_eq!(offsets(&queue.take(1, 9, 0, 0)), [2, 3, 4, 6]);
    assert!(queue.cancel(8));
    assert_eq!(queue.skip(10), 2, "none that is worked on, and two that were not read");
    assert_eq!(queue.next(), 10);
}

/// Within a second of the first. Another coordinator knows the id as well.
#[test]
fn a_job_that_is_sent_again_is_done_once() {
    let mut queue = empty();
    let job = |offset, sent| Job { offset, id: Some((9, sent)), ..Job::default() };
    queue.read([job(0, 5_000), job(1, 5_999)], 2, 6_000);
    assert_eq!(offsets(&queue.take(1, 9, 0, 6_000)), [0]);
    queue.settle(1, at(0, 1), Verdict::Accept, 6_000).expect("it has it");
    let mut remembered = Remembered::default();
    let mut queue = next_of(&mut queue, &mut remembered, 6_000);
    queue.read([job(2, 5_999), job(3, 6_000)], 4, 6_000);
    assert_eq!(offsets(&queue.take(1, 9, 0, 6_000)), [3]);
    queue.forget_ids(9_000, 9_000);
    queue.settle(1, at(3, 1), Verdict::Accept, 9_000).expect("it has it");
    next_of(&mut queue, &mut remembered, 9_000);
    assert_eq!(remembered.blocks().count(), 0, "old ids are forgotten");
}

/// No worker was there for an hour, and the two are not read together.
#[test]
fn a_repeat_is_known_however_late_it_is_read() {
    let mut queue = empty();
    let job = |offset, id, sent| Job { offset, id: Some((id, sent)), ..Job::default() };
    queue.read([job(0, 9, 5_000)], 1, 3_600_000);
    queue.read([Job { offset: 1, ..Job::default() }], 2, 3_600_000);
    queue.read([job(2, 9, 5_999), job(3, 8, 7_000)], 4, 3_600_000);
    assert_eq!(offsets(&queue.take(1, 9, 0, 3_600_000)), [0, 1, 3]);
    queue.settle(1, at(0, 1), Verdict::Accept, 3_600_000).expect("it has it");
    queue.forget_ids(7_000, 3_602_000);
    let Some(Change::Block { ids, .. }) = queue.changes().pop() else { panic!("no block") };
    assert_eq!(ids, [(3, 8, 7_000)], "the log is beyond the first one's window");
}

fn partition(index: u32) -> PartitionId {
    PartitionId { topic: ottla_proto::TopicId::from_wire(&[1; 16]).expect("16 bytes"), index }
}

fn member(of: &[PartitionId]) -> Member {
    Member { partitions: of.iter().copied().collect(), ..Member::default() }
}

fn places(handed: Vec<AcquiredRecord>) -> Vec<(u32, Offset)> {
    handed.into_iter().map(|one| (one.partition.index, one.lease.offset)).collect()
}

#[test]
fn a_silent_worker_has_its_job_as_long_as_its_lease_says() {
    let (mut group, slow) = (Group::default(), "slow".into());
    group.add(partition(0), queue(1));
    let queue = QueueOptions { lease_ms: 600_000, ..OPTIONS };
    group.set_options(GroupOptions { queue, ..GroupOptions::default() }, 0);
    group.join(&slow, member(&[partition(0)]), 0);
    group.note_ready(0);
    assert_eq!(places(group.hand_out(&slow, 1, None, 0, 0)), [(0, 0)]);
    assert!(group.forget_silent(599_999).is_empty());
    group.queue(partition(0)).expect("it was added").tick(600_000);
    assert_eq!(group.forget_silent(600_000), [slow]);
}

#[test]
fn a_retried_return_without_a_lease_id_spares_the_next_worker() {
    let (mut group, first, second) = (Group::default(), "first".into(), "second".into());
    group.add(partition(0), queue(1));
    let take = |group: &mut Group, worker| {
        group.join(worker, member(&[partition(0)]), 0);
        group.note_ready(0);
        group.hand_out(worker, 1, None, 0, 0)[0]
    };
    let job = take(&mut group, &first);
    group.settle(&first, job, Verdict::Return(0), 0).expect("it has it");
    group.queue(partition(0)).expect("it was added").tick(0);
    assert_eq!(take(&mut group, &second).lease, job.lease);
    assert!(group.settle(&first, job, Verdict::Return(0), 0).is_err());
    group.settle(&second, job, Verdict::Accept, 0).expect("it still has it");
}

#[test]
fn a_worker_can_be_spared_only_if_no_job_would_wait_for_it() {
    let (mut group, one, other) = (Group::default(), "one".into(), "other".into());
    group.add(partition(0), queue(2));
    group.join(&one, member(&[partition(0)]), 0);
    group.note_ready(0);
    assert!(!group.can_spare(&one, [&other]), "jobs are ready");
    for job in group.hand_out(&one, 2, None, 0, 0) {
        assert!(!group.can_spare(&one, [&other]), "it has a job");
        group.settle(&one, job, Verdict::Accept, 0).expect("it has it");
    }
    assert!(!group.can_spare(&one, [&one]), "nobody else takes the next job");
    assert!(group.can_spare(&one, [&one, &other]));
}

/// A queue that has leased as many as it may is passed over.
#[test]
fn priorities_count_across_partitions() {
    let (mut group, worker) = (Group::default(), "worker".into());
    for (index, ranks) in [(0, [50, 15, 60]), (1, [10, 20, 30])] {
        let mut queue = empty();
        let job = |(rank, offset)| Job { offset, timing: sent_at(rank), ..Job::default() };
        queue.read(ranks.into_iter().zip(0..).map(job), 3, 0);
        group.add(partition(index), queue);
    }
    let queue = QueueOptions { max_leased: 2, ..OPTIONS };
    group.set_options(GroupOptions { queue, has_priorities: true, ..GroupOptions::default() }, 0);
    group.join(&worker, member(&[0, 1].map(partition)), 0);
    group.note_ready(0);
    assert_eq!(places(group.hand_out(&worker, 9, None, 0, 0)), [(1, 0), (0, 1), (1, 1), (0, 0)]);
}

/// A group's workers get the jobs of all its partitions in turn, and those of one that goes go to
/// the others.
#[test]
fn a_group_shares_its_partitions_among_its_workers() {
    let [one, two] = [1, 2].map(partition);
    let mut group = Group::default();
    let (all, few): (crate::group::consumer::MemberId, _) = ("all".into(), "few".into());
    group.join(&all, member(&[one, two]), 0);
    group.join(&few, member(&[two]), 0);
    group.add(one, queue(3));
    group.add(two, queue(3));
    // A job that has used half of its deliveries would be delivered alone.
    let queue = QueueOptions { max_deliveries: 100, ..QueueOptions::default() };
    group.set_options(GroupOptions { queue, ..GroupOptions::default() }, 0);
    group.note_ready(0);
    assert_eq!(group.ready(), 6);
    assert_eq!(places(group.hand_out(&all, 1, None, 0, 0)), [(1, 0)]);
    assert_eq!(places(group.hand_out(&all, 1, None, 0, 0)), [(2, 0)]);
    assert_eq!(places(group.hand_out(&few, 9, None, 0, 0)), [(2, 1), (2, 2)]);
    let only = BTreeSet::from([two]);
    assert!(group.hand_out(&all, 9, Some(&only), 0, 0).is_empty());
    group.give_back(&few, &BTreeSet::from([one]), 0);
    group.note_ready(0);
    assert!(
        group.hand_out(&all, 9, Some(&only), 0, 0).is_empty(),
        "they are of the other partition"
    );
    group.give_back(&few, &only, 0);
    group.note_ready(0);
    assert_eq!(places(group.hand_out(&few, 9, None, 0, 0)), [(2, 1), (2, 2)]);
    group.leave(&few, 0);
    group.note_ready(0);
    assert_eq!(places(group.hand_out(&all, 9, Some(&only), 0, 0)), [(2, 1), (2, 2)]);
    assert!(group.is_wanted(two) && !group.hear(&few, 0));
    group.leave(&all, 0);
    assert!(!group.is_wanted(one));
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Take(Worker, usize),
    /// The job that is the n-th of those that the worker believes to have.
    Settle(Worker, usize, u8),
    Gone(Worker),
    Wait(Millis),
    /// Another coordinator goes on from what was written.
    Failover,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => (0..3_u32, 1..4_usize).prop_map(|(worker, most)| Step::Take(worker, most)),
        9 => (0..3_u32, 0..4_usize, 0..9_u8).prop_map(|(of, n, how)| Step::Settle(of, n, how)),
        1 => (0..3_u32).prop_map(Step::Gone),
        2 => (1..900_u64).prop_map(Step::Wait),
        1 => Just(Step::Failover),
    ]
}

const JOBS: Offset = 40;

/// A queue, its workers, and what has become of each job.
struct World {
    queue: Queue,
    written: Remembered,
    now: Millis,
    /// What each worker believes to have.
    held: BTreeMap<Worker, Vec<Leased>>,
    ended: BTreeSet<Offset>,
    start: Offset,
}

impl World {
    fn new() -> Self {
        Self {
            queue: empty(),
            written: Remembered::default(),
            now: 0,
            held: BTreeMap::new(),
            ended: BTreeSet::new(),
            start: 0,
        }
    }

    /// Every fifth job has no key, and every seventh is due later.
    fn job(offset: Offset) -> Job {
        let due = (offset % 7 == 3).then_some(offset * 100);
        Job { offset, key: key(offset % 5), due, ..Job::default() }
    }

    /// Changes are written, and then told.
    fn write(&mut self) {
        self.queue.changes().into_iter().for_each(|change| self.written.apply(change));
        assert!(self.queue.start() >= self.start, "it only moves on");
        self.start = self.queue.start();
    }

    fn end(&mut self, offset: Offset) {
        assert!(self.ended.insert(offset), "{offset} ends once");
        let key = Self::job(offset).key;
        let earlier = (0..offset).filter(|one| key.is_some() && Self::job(*one).key == key);
        assert!(
            earlier.into_iter().all(|one| self.ended.contains(&one)),
            "in the order of its key"
        );
        self.write();
    }

    fn take(&mut self, worker: Worker, most: usize) {
        let suspect = self.queue.take_suspect(Lease { worker, ..Lease::default() }, self.now);
        for lease in self.queue.take(worker, most, 0, self.now).into_iter().chain(suspect) {
            let Leased { offset, deliveries, .. } = lease;
            assert!(!self.ended.contains(&offset), "{offset} has ended");
            assert!(
                World::job(offset).due.is_none_or(|due| due <= self.now),
                "{offset} is not due"
            );
            assert!(deliveries <= OPTIONS.max_deliveries, "also after a change of coordinator");
            self.held.entry(worker).or_default().push(lease);
        }
        self.write();
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Take(worker, most) => self.take(worker, most),
            Step::Settle(worker, n, how) => {
                let held = self.held.entry(worker).or_default();
                if held.is_empty() {
                    return;
                }
                let lease = held[n % held.len()];
                let verdict = match how {
                    0 => Verdict::Reject,
                    1 => Verdict::Extend,
                    2 => Verdict::Release(None),
                    3 => Verdict::Release(Some(50)),
                    4 => Verdict::Return(n as u64 * 20),
                    _ => Verdict::Accept,
                };
                if verdict != Verdict::Extend {
                    held.retain(|one| *one != lease);
                }
                let told = self.queue.settle(worker, lease, verdict, self.now);
                if told.is_ok() && verdict == Verdict::Accept {
                    self.end(lease.offset);
                }
                self.write();
            }
            Step::Gone(worker) => {
                self.queue.gone(worker, self.now);
                self.held.remove(&worker);
                self.write();
            }
            Step::Wait(time) => {
                self.now += time;
                self.queue.tick(self.now);
                self.write();
            }
            // Workers have what they had.
            Step::Failover => {
                self.queue = Queue::new(self.written.clone(), OPTIONS, self.now);
            }
        }
        self.serve();
    }

    /// What the coordinator does by itself.
    fn serve(&mut self) {
        let next = self.queue.next();
        if self.queue.wants_more() {
            let end = (next + 5).min(JOBS);
            self.queue.read((next..end).map(Self::job), end, self.now);
        }
        for Letter { offset, .. } in
            self.queue.next_letters(|| 1).into_iter().flat_map(|it| it.letters)
        {
            self.queue.letters_written(&[offset]);
            self.end(offset);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    /// Each job ends once, whatever happens, and in the end all have.
    #[test]
    fn every_job_ends_once(steps in proptest::collection::vec(step(), 0..200)) {
        let mut world = World::new();
        world.serve();
        for step in steps {
            world.step(step);
            world.queue.check_invariants();
        }
        for _ in 0..10 * JOBS {
            world.step(Step::Wait(1_000));
            world.step(Step::Take(9, 9));
            while world.held.get(&9).is_some_and(|held| !held.is_empty()) {
                world.step(Step::Settle(9, 0, 8));
            }
        }
        prop_assert_eq!(world.ended.len() as u64, JOBS);
        prop_assert_eq!(world.queue.start(), JOBS);
    }
}
