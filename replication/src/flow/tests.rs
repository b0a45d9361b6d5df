//! Fairness, credit and limits, as sequences of events.

use super::schedule::{LIVE_BYTES_PER_CATCH_UP, QUANTUM_BYTES};
use super::{Bucket, CATCH_UP_TURN_BYTES, Grant, PIECE_BYTES, Schedule, Traffic};
use proptest::prelude::*;
use std::collections::BTreeMap;

const QUANTUM: usize = QUANTUM_BYTES as usize;

/// More than any test sends.
const NO_BOUND: u64 = 1 << 50;

/// Partitions that always have more, in batches of one size each. A read for a grant returns
/// what fits, but at least one batch.
struct World {
    schedule: Schedule<usize>,
    batches: Vec<usize>,
    sent: Vec<usize>,
    /// Bytes to others since each was last served.
    waited: Vec<usize>,
    longest_wait: Vec<usize>,
}

impl World {
    fn new(batches: Vec<usize>, traffic: Traffic) -> Self {
        let mut schedule = Schedule::new(NO_BOUND);
        (0..batches.len()).for_each(|key| schedule.ready(key, traffic));
        let zeros = vec![0; batches.len()];
        Self { schedule, batches, sent: zeros.clone(), waited: zeros.clone(), longest_wait: zeros }
    }

    fn turn(&mut self, traffic: Traffic) {
        let Grant { key, max_bytes } = self.schedule.next(traffic).expect("all have more");
        let batch = self.batches[key];
        let bytes = (max_bytes / batch).max(1) * batch;
        for (other, waited) in self.waited.iter_mut().enumerate() {
            *waited = if other == key { 0 } else { *waited + bytes };
            self.longest_wait[other] = self.longest_wait[other].max(*waited);
        }
        self.sent[key] += bytes;
        self.schedule.pushed(key, bytes, true);
        self.schedule.done(key, traffic);
        self.schedule.add_credit(bytes as u64, 0);
    }
}

proptest! {
    /// Every ready partition is served within a bounded number of bytes, whatever the batch
    /// sizes of the others: each of them gets a quantum and exceeds it by less than a batch,
    /// once for each round in which a large batch of its own has to be made up for. In the
    /// long run all get the same.
    #[test]
    fn nobody_starves(
        batches in prop::collection::vec(
            prop_oneof![1_usize..2_000, 100_000_usize..9_000_000],
            2..12,
        ),
        lines in prop::sample::select(&Traffic::ALL[..]),
    ) {
        let mut world = World::new(batches.clone(), lines);
        for _ in 0..60 * batches.len() {
            world.turn(lines);
        }
        let largest = *batches.iter().max().expect("two at least");
        for (key, batch) in batches.iter().enumerate() {
            let rounds = 1 + batch.div_ceil(QUANTUM);
            let bound = (batches.len() - 1) * (QUANTUM + largest) * rounds;
            prop_assert!(world.longest_wait[key] <= bound, "{} over {bound}", world.longest_wait[key]);
        }
        let (least, most) = (world.sent.iter().min(), world.sent.iter().max());
        let apart = most.expect("some") - least.expect("some");
        prop_assert!(apart <= 2 * (QUANTUM + largest), "{apart} apart: {:?}", world.sent);
    }

    /// In any order of events: no partition is granted twice at a time, credit is exceeded by
    /// at most one batch a grant, and a partition that became ready is served.
    #[test]
    fn whatever_happens(
        events in prop::collection::vec((0_u8..7, 0_usize..6, 0_usize..4, 0_usize..2_000_000), 1..400),
    ) {
        let mut schedule = Schedule::new(8 << 20);
        let mut credit: i64 = 8 << 20;
        let mut open: BTreeMap<usize, Traffic> = BTreeMap::new();
        let mut owed: BTreeMap<usize, Traffic> = BTreeMap::new();
        for (what, key, traffic, bytes) in events {
            let traffic = Traffic::ALL[traffic];
            match what {
                0 | 1 => {
                    schedule.ready(key, traffic);
                    owed.insert(key, traffic);
                }
                2 => {
                    schedule.remove(key);
                    owed.remove(&key);
                }
                3 => {
                    schedule.add_credit(bytes as u64, 0);
                    credit += i64::try_from(bytes).expect("small");
                }
                4 | 5 => if let Some(Grant { key, max_bytes }) = schedule.next(traffic) {
                    prop_assert!(max_bytes > 0 && max_bytes <= QUANTUM);
                    prop_assert!(credit > 0, "granted without credit");
                    prop_assert!(open.insert(key, traffic).is_none(), "granted twice");
                    owed.remove(&key).expect("granted, and had nothing");
                    credit -= i64::try_from(bytes).expect("small");
                    schedule.pushed(key, bytes, false);
                },
                _ => if open.remove(&key).is_some() {
                    schedule.done(key, traffic);
                    if let Some(again) = owed.get_mut(&key) {
                        *again = traffic;
                    }
                },
            }
        }
        for key in open.into_keys() {
            schedule.done(key, Traffic::CatchUp);
        }
        schedule.add_credit(NO_BOUND, 0);
        for traffic in Traffic::ALL {
            while let Some(Grant { key, .. }) = schedule.next(traffic) {
                prop_assert!(owed.remove(&key).is_some());
                schedule.pushed(key, 0, false);
                schedule.done(key, traffic);
            }
            prop_assert!(!schedule.has(traffic));
        }
        prop_assert!(owed.is_empty(), "never served: {owed:?}");
    }

    /// Over any time, no more than the rate allows, but for the burst and one batch; and a
    /// sender that always wants more reaches the rate.
    #[test]
    fn a_bucket_keeps_its_speed(
        speed in 1_000_u64..1_000_000_000,
        sizes in prop::collection::vec(1_usize..2_000_000, 1..100),
        idle in 0_u64..10_000_000,
    ) {
        let mut bucket = Bucket::new(speed);
        let begun = idle;
        let (mut now, mut sent) = (begun, 0_u128);
        for bytes in &sizes {
            now += bucket.wait(now).unwrap_or(0);
            prop_assert_eq!(bucket.wait(now), None);
            let allowed = u128::from(speed) * u128::from(now - begun + 100_000) / 1_000_000;
            prop_assert!(sent <= allowed + 1, "{sent} sent, {allowed} allowed");
            bucket.take(*bytes, now);
            sent += *bytes as u128;
        }
        let paid = sent - *sizes.last().expect("one") as u128;
        // Each wait may be less than a microsecond too long.
        let rounding = sizes.len() as u128 * u128::from(speed.div_ceil(1_000_000));
        let waited_for = u128::from(speed) * u128::from(now - begun) / 1_000_000;
        prop_assert!(waited_for <= paid + rounding, "{waited_for} could have been sent, {paid} were");
    }
}

fn serve(schedule: &mut Schedule<&'static str>, traffic: Traffic, bytes: usize, more: bool) {
    let grant = schedule.next(traffic).expect("somebody waits");
    schedule.pushed(grant.key, bytes, more);
    schedule.done(grant.key, traffic);
}

/// Serves a grant, and the follower has written it.
fn serve_through(schedule: &mut Schedule<&'static str>, traffic: Traffic, bytes: usize) {
    serve(schedule, traffic, bytes, true);
    schedule.add_credit(bytes as u64, 0);
}

/// A partition far behind has one turn, then each of those that have a record.
#[test]
fn small_ones_do_not_wait_for_a_huge_one() {
    let mut schedule = Schedule::new(NO_BOUND);
    for key in ["huge", "a", "b"] {
        schedule.ready(key, Traffic::CatchUp);
    }
    let mut served = Vec::new();
    let in_one_turn = QUANTUM / CATCH_UP_TURN_BYTES;
    for _ in 0..in_one_turn + 4 {
        let Grant { key, max_bytes } = schedule.next(Traffic::CatchUp).expect("somebody waits");
        served.push(key);
        let bytes = if key == "huge" { max_bytes.min(CATCH_UP_TURN_BYTES) } else { 100 };
        schedule.pushed(key, bytes, key == "huge");
        schedule.done(key, Traffic::CatchUp);
        schedule.add_credit(bytes as u64, 0);
    }
    let mut expected = vec!["huge"; in_one_turn];
    expected.extend(["a", "b", "huge", "huge"]);
    assert_eq!(served, expected);
}

/// The rest of a turn is not lost to a lagging partition, also when credit or the reader ends
/// the turn early.
#[test]
fn a_turn_goes_on_where_it_was_cut() {
    let mut schedule = Schedule::new(NO_BOUND);
    schedule.ready("a", Traffic::CatchUp);
    schedule.ready("b", Traffic::CatchUp);
    serve_through(&mut schedule, Traffic::CatchUp, QUANTUM - 1000);
    let rest = schedule.next(Traffic::CatchUp);
    assert_eq!(rest, Some(Grant { key: "a", max_bytes: 1000 }));
    schedule.pushed("a", 1000, true);
    schedule.done("a", Traffic::CatchUp);
    assert_eq!(schedule.next(Traffic::CatchUp).expect("b waits").key, "b");
}

/// Catch-up cannot use half of the credit.
#[test]
fn credit_is_left_to_those_in_sync() {
    for part in [QUANTUM, 100_000] {
        let mut schedule = Schedule::new(2 * part as u64);
        schedule.ready("behind", Traffic::CatchUp);
        schedule.ready("added", Traffic::Moving);
        schedule.ready("in sync", Traffic::Live);
        serve(&mut schedule, Traffic::CatchUp, part / 2, true);
        serve(&mut schedule, Traffic::Moving, part / 2, true);
        assert_eq!((schedule.has(Traffic::CatchUp), schedule.has(Traffic::Moving)), (false, false));
        assert_eq!((schedule.next(Traffic::CatchUp), schedule.next(Traffic::Moving)), (None, None));
        assert!(schedule.next(Traffic::Live).is_some(), "its part is left");
        schedule.add_credit(1, 0);
        let next = schedule.next(Traffic::CatchUp);
        // The live grant is in flight with its whole share.
        assert_eq!(next, None);
        schedule.pushed("in sync", 0, false);
        assert_eq!(schedule.next(Traffic::CatchUp), Some(Grant { key: "behind", max_bytes: 1 }));
    }
}

/// A leader whose credit is always used up by in-sync replicas still serves the others now and
/// then.
#[test]
fn those_in_sync_do_not_starve_the_others() {
    let mut schedule = Schedule::new(2 << 20);
    schedule.ready("behind", Traffic::CatchUp);
    schedule.ready("in sync", Traffic::Live);
    let mut sent = 0;
    while sent < LIVE_BYTES_PER_CATCH_UP {
        serve(&mut schedule, Traffic::Live, QUANTUM, true);
        sent += QUANTUM_BYTES;
        // The follower returns little credit.
        schedule.add_credit(u64::try_from(QUANTUM_BYTES / 4).expect("positive"), 0);
        let due = sent >= LIVE_BYTES_PER_CATCH_UP;
        assert_eq!(schedule.owes_catch_up(), due);
        assert_eq!(schedule.may_go(), due, "after {sent}");
    }
    assert!(schedule.next(Traffic::CatchUp).is_some(), "nothing to send");
    schedule.goes(PIECE_BYTES, 0);
    assert!(!schedule.owes_catch_up() && !schedule.may_go(), "one piece");
}

/// A replica that joins the ISR while it waits is in sync at once, and one that leaves it
/// waits with the others. A partition is in one queue only.
#[test]
fn a_partition_changes_lines() {
    let mut schedule = Schedule::new(NO_BOUND);
    schedule.ready("a", Traffic::CatchUp);
    schedule.ready("a", Traffic::Live);
    assert!(!schedule.has(Traffic::CatchUp));
    let grant = schedule.next(Traffic::Live).expect("in sync");
    schedule.ready("a", Traffic::CatchUp);
    assert!(!schedule.has(Traffic::CatchUp), "not while it is being sent");
    schedule.done(grant.key, Traffic::CatchUp);
    assert!(schedule.has(Traffic::CatchUp) && !schedule.has(Traffic::Live));
    schedule.remove("a");
    assert!(!schedule.has(Traffic::CatchUp));
}

/// A partition that reads from disk is not moved back to the in-memory queue by each new
/// record.
#[test]
fn who_lags_stays_in_its_line() {
    let mut schedule = Schedule::new(NO_BOUND);
    schedule.ready("a", Traffic::Lagging);
    schedule.ready("a", Traffic::Live);
    assert!(schedule.has(Traffic::Lagging) && !schedule.has(Traffic::Live));
}

/// A debt is owed to those that waited. Once none waits, it is forgotten.
#[test]
fn an_old_debt_is_forgotten() {
    let mut schedule = Schedule::new(NO_BOUND);
    schedule.ready("large", Traffic::Live);
    schedule.ready("other", Traffic::Live);
    serve(&mut schedule, Traffic::Live, 20 * QUANTUM, false);
    serve(&mut schedule, Traffic::Live, 100, false);
    schedule.ready("large", Traffic::Live);
    schedule.ready("other", Traffic::Live);
    assert_eq!(schedule.next(Traffic::Live), Some(Grant { key: "large", max_bytes: QUANTUM }));
}

#[test]
fn no_limit_is_no_wait() {
    let mut bucket = Bucket::new(0);
    bucket.take(usize::MAX, 5);
    assert_eq!((bucket.is_limited(), bucket.wait(5)), (false, None));
}

/// A new rate applies to earlier debt too, so that a limit that was far too low can be undone.
#[test]
fn a_speed_changes_at_once() {
    let mut bucket = Bucket::new(1);
    bucket.take(1_000, 0);
    assert_eq!(bucket.wait(0), Some(1_000_000_000));
    bucket.set(1_000_000, 0);
    assert_eq!(bucket.wait(0), Some(1_000));
    bucket.set(0, 0);
    assert_eq!(bucket.wait(0), None);
    bucket.set(1_000, 7);
    bucket.take(1, 7);
    assert_eq!(bucket.wait(1_007), None);
}

#[test]
fn a_batch_in_pieces_leaves_credit_for_live_traffic() {
    const BATCH: usize = 64 << 20;
    let mut schedule = Schedule::new(8 << 20);
    schedule.ready(0_u8, Traffic::CatchUp);
    schedule.ready(1, Traffic::Live);
    let grant = schedule.next(Traffic::CatchUp).expect("its turn");
    schedule.pushed(grant.key, BATCH, false);
    assert!(!schedule.has(Traffic::Live));
    schedule.defer(BATCH);
    schedule.charge(PIECE_BYTES);
    assert!(schedule.has(Traffic::Live));
    schedule.charge(BATCH - PIECE_BYTES);
    assert!(!schedule.has(Traffic::Live), "no piece was acknowledged");
}

#[test]
fn a_large_in_sync_batch_and_live_traffic_do_not_starve_each_other() {
    let mut schedule = Schedule::new(8 << 20);
    let pieces = |schedule: &mut Schedule<u8>| {
        (0..).take_while(|_| schedule.try_send_piece(Traffic::Lagging, PIECE_BYTES, 0)).count()
    };
    assert_eq!(pieces(&mut schedule) * PIECE_BYTES, 4 << 20);
    schedule.ready(0, Traffic::Live);
    let mut sent = 0;
    while schedule.next(Traffic::Live).is_some() {
        schedule.pushed(0, PIECE_BYTES, true);
        schedule.done(0, Traffic::Live);
        sent += pieces(&mut schedule) * PIECE_BYTES;
    }
    assert_eq!(sent, 2 << 20, "half of the reserve");
}

#[test]
fn unsent_pieces_do_not_fill_the_congestion_window() {
    let mut schedule = Schedule::new(8 << 20);
    schedule.ready(0_u8, Traffic::Lagging);
    schedule.next(Traffic::Lagging).expect("its turn");
    schedule.pushed(0, 64 << 20, false);
    schedule.defer(64 << 20);
    for _ in 0..100 {
        assert!(schedule.try_send_piece(Traffic::CatchUp, PIECE_BYTES, 0));
        schedule.add_credit(PIECE_BYTES as u64, 0);
    }
}

/// The MB/s that a follower gets on a free link with a round trip of 2 ms and as much jitter, beside
/// 25 MB/s of live traffic. `written`: the MB/s of writes to its lagging partitions.
fn catch_up_rate(written: u64, min_rate: u64) -> u64 {
    use rand::{RngExt as _, SeedableRng as _};
    const TICK: u64 = 100;
    const DURATION: u64 = 12_000_000;
    let (mut schedule, mut rng) = (Schedule::new(8 << 20), rand::rngs::StdRng::seed_from_u64(1));
    let (mut in_flight, mut sent) = (std::collections::VecDeque::<(u64, u64)>::new(), 0);
    schedule.set_min_rate(min_rate * 1_000_000, 0);
    schedule.ready(0, Traffic::CatchUp);
    for now in (0..DURATION).step_by(TICK as usize) {
        while let Some((_, bytes)) = in_flight.pop_front_if(|(at, _)| *at <= now) {
            schedule.add_credit(bytes, now);
        }
        schedule.appended(Traffic::CatchUp, written * TICK);
        schedule.ready(1, Traffic::Live);
        schedule.next(Traffic::Live).expect("live traffic keeps its credit");
        let mut bytes = 25 * TICK;
        schedule.pushed(1, bytes as usize, false);
        schedule.done(1, Traffic::Live);
        while schedule.try_send_piece(Traffic::CatchUp, PIECE_BYTES, now) {
            (bytes, sent) = (bytes + PIECE_BYTES as u64, sent + PIECE_BYTES as u64);
        }
        in_flight.push_back((now + 2_000 + (-2_000.0 * rng.random::<f64>().ln()) as u64, bytes));
    }
    sent / DURATION
}

#[test]
fn jitter_does_not_keep_a_follower_behind() {
    for (written, min_rate, expected) in [(25, 0, 49), (100, 0, 199), (0, 300, 299)] {
        let rate = catch_up_rate(written, min_rate);
        assert!(rate >= expected, "{rate} MB/s with {written} written and a minimum of {min_rate}");
    }
}
