//! Whose turn it is on one connection.
//!
//! Each kind of traffic has a queue, served by deficit round robin (Shreedhar and Varghese).
//! The size of a turn is known only afterwards: a partition whose batch exceeded its quantum
//! skips turns until it has made up for it.

use super::window::{PIECE_BYTES, Window};
use super::{Micros, Traffic};
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// Bytes that a partition may send in one turn: large enough for cheap frames, small enough
/// not to keep the others waiting.
pub(super) const QUANTUM_BYTES: i64 = 512 * 1024;

/// This fraction of the credit (one part in `LIVE_PART`) is reserved for in-sync replicas.
const LIVE_PART: i64 = 2;

/// Bytes in one turn of followers outside the ISR, for all partitions together, under a rate limit.
pub(crate) const CATCH_UP_TURN_BYTES: usize = 128 * 1024;

/// After this many bytes to in-sync replicas, one piece goes to a follower outside the ISR,
/// whatever else is ready or in flight: a leader under full load still gets its followers
/// back. This also covers partitions that receive no writes.
pub(super) const LIVE_BYTES_PER_CATCH_UP: i64 = 16 * PIECE_BYTES as i64;

/// Limits the burst after a guarantee was not used.
const MAX_GUARANTEED_BYTES: u64 = 16 * 1024 * 1024;

/// A larger batch is sent in pieces even to an in-sync replica. Reassembly costs a copy.
pub(crate) const MAX_WHOLE_BYTES: usize = 2 * 1024 * 1024;

/// Whether a read is sent immediately, in one message. Others are [deferred](Schedule::defer).
pub(crate) fn is_whole(traffic: Traffic, bytes: usize) -> bool {
    traffic.in_sync() && bytes <= MAX_WHOLE_BYTES
}

/// What may be read and sent next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Grant<K> {
    pub(crate) key: K,
    /// A guide: one batch is sent however large it is.
    pub(crate) max_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Idle,
    Waiting(i64),
    /// Granted, and not yet [`Schedule::done`].
    Busy {
        granted: i64,
        again: bool,
    },
}

#[derive(Clone, Copy, Debug)]
struct Place {
    traffic: Traffic,
    state: State,
    /// What is left of its quantum; negative after a batch that exceeded it.
    balance: i64,
    /// The round of its queue that `balance` belongs to; in a later round it counts as 0.
    round: u64,
}

#[derive(Debug)]
struct Line<K> {
    /// By ticket. A partition with quantum left is at the front.
    waiting: BTreeMap<i64, K>,
    busy: usize,
    front: i64,
    back: i64,
    /// Incremented when the queue runs empty.
    round: u64,
}

/// The queues of one connection, and its credit.
#[derive(Debug)]
pub(crate) struct Schedule<K> {
    places: HashMap<K, Place, foldhash::fast::FixedState>,
    lines: [Line<K>; Traffic::ALL.len()],
    /// Bytes that may still be sent. Negative after a batch larger than the credit.
    credit: i64,
    /// Credit that is reserved for in-sync replicas.
    reserve: i64,
    /// Bytes sent to in-sync replicas since the last piece for the others.
    since_catch_up: i64,
    /// Bytes of whole batches sent to in-sync replicas since the last piece for one of them.
    since_piece: i64,
    /// The congestion window of the others.
    window: Window,
    /// Bytes that they may send beyond the window.
    guaranteed: u64,
    /// Bytes per second that are added to that, and when they last were.
    min_rate: (u64, Micros),
}

impl<K> Default for Line<K> {
    fn default() -> Self {
        Self { waiting: BTreeMap::new(), busy: 0, front: 0, back: 0, round: 0 }
    }
}

impl<K: Copy + Eq + Hash> Schedule<K> {
    /// `credit` in bytes; [`add_credit`](Self::add_credit) gives it back.
    pub(crate) fn new(credit: u64) -> Self {
        let credit = clamp(credit);
        let reserve = credit / LIVE_PART;
        Self {
            places: HashMap::default(),
            lines: Default::default(),
            credit,
            reserve,
            since_catch_up: 0,
            since_piece: 0,
            window: Window::new(reserve.unsigned_abs()),
            guaranteed: 0,
            min_rate: (0, 0),
        }
    }

    pub(crate) fn add_credit(&mut self, bytes: u64, now: Micros) {
        self.credit = self.credit.saturating_add(clamp(bytes));
        self.window.returned(bytes, now);
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.min_rate.1, now));
        self.guarantee(Traffic::CatchUp, self.min_rate.0.saturating_mul(elapsed) / 1_000_000);
    }

    pub(crate) fn set_min_rate(&mut self, bytes_per_second: u64, now: Micros) {
        self.min_rate = (bytes_per_second, now);
    }

    /// Counts an append to a partition that is [ready](Self::ready). A follower outside the ISR gets more
    /// than that, so that its lag shrinks however congested the link seems.
    pub(crate) fn appended(&mut self, traffic: Traffic, bytes: u64) {
        match traffic {
            Traffic::CatchUp => self.guarantee(traffic, 2 * bytes),
            Traffic::Moving => self.guarantee(traffic, bytes + bytes / 4),
            Traffic::Live | Traffic::Lagging => {}
        }
    }

    fn guarantee(&mut self, traffic: Traffic, bytes: u64) {
        if !self.lines[traffic.index()].is_empty() {
            self.guaranteed = self.guaranteed.saturating_add(bytes).min(MAX_GUARANTEED_BYTES);
        }
    }

    /// Restores the credit of bytes that were [`pushed`](Self::pushed) but will be sent in pieces,
    /// each of which is then [`charged`](Self::charge). Otherwise a batch larger than the credit
    /// would stop in-sync traffic until most of it is sent.
    pub(crate) fn defer(&mut self, bytes: usize) {
        self.credit = self.credit.saturating_add(clamp(bytes as u64));
    }

    /// Takes the credit for [deferred](Self::defer) bytes.
    pub(super) fn charge(&mut self, bytes: usize) {
        self.credit = self.credit.saturating_sub(clamp(bytes as u64));
    }

    /// Whether a piece for a follower outside the ISR may be sent now.
    pub(super) fn may_go(&self) -> bool {
        let is_guaranteed = self.guaranteed >= PIECE_BYTES as u64 && self.credit > self.reserve;
        is_guaranteed || self.window.has_room() || self.since_catch_up >= LIVE_BYTES_PER_CATCH_UP
    }

    /// Takes the credit for a [deferred](Self::defer) piece, if it may be sent now.
    ///
    /// A piece for an in-sync replica leaves the reserve to other partitions, unless they have sent
    /// as much since the previous piece.
    pub(crate) fn try_send_piece(&mut self, traffic: Traffic, bytes: usize, now: Micros) -> bool {
        if traffic.in_sync() {
            if self.credit <= self.reserve && self.since_piece < clamp(bytes as u64) {
                return false;
            }
            self.since_piece = 0;
            self.count_in_sync(bytes as u64);
        } else if self.may_go() {
            self.goes(bytes, now);
        } else {
            return false;
        }
        self.charge(bytes);
        true
    }

    /// Counts a piece for a follower outside the ISR as sent.
    pub(super) fn goes(&mut self, bytes: usize, now: Micros) {
        self.window.sent(bytes as u64, now);
        self.guaranteed = self.guaranteed.saturating_sub(bytes as u64);
        self.since_catch_up = 0;
    }

    /// Marks a partition as ready to send. A lagging one keeps its place in the queue until it
    /// has caught up.
    pub(crate) fn ready(&mut self, key: K, traffic: Traffic) {
        let new = Place { traffic, state: State::Idle, balance: 0, round: 0 };
        let place = self.places.entry(key).or_insert(new);
        match place.state {
            State::Busy { ref mut again, .. } => *again = true,
            State::Waiting(_) if place.traffic.in_sync() && traffic == Traffic::Live => {}
            State::Waiting(_) if place.traffic == traffic => {}
            State::Waiting(ticket) => {
                self.lines[place.traffic.index()].leave(ticket);
                self.enter(key, traffic);
            }
            State::Idle => self.enter(key, traffic),
        }
    }

    /// Stops serving a partition.
    pub(crate) fn remove(&mut self, key: K) {
        let Some(place) = self.places.get_mut(&key) else { return };
        match &mut place.state {
            // The grant is still in use.
            State::Busy { again, .. } => return *again = false,
            State::Waiting(ticket) => self.lines[place.traffic.index()].leave(*ticket),
            State::Idle => {}
        }
        self.places.remove(&key);
    }

    /// Whether [`next`](Self::next) would grant something.
    pub(crate) fn has(&self, traffic: Traffic) -> bool {
        !self.lines[traffic.index()].waiting.is_empty() && self.room(traffic) > 0
    }

    /// The next partition of this kind; `None` if none waits or there is no credit.
    pub(crate) fn next(&mut self, traffic: Traffic) -> Option<Grant<K>> {
        let room = self.room(traffic);
        if room <= 0 {
            return None;
        }
        loop {
            let line = &mut self.lines[traffic.index()];
            let (_, key) = line.waiting.pop_first()?;
            let place = self.places.get_mut(&key).expect("who waits has a place");
            if place.balance <= 0 {
                place.balance += QUANTUM_BYTES;
            }
            if place.balance <= 0 {
                place.state = State::Waiting(line.queue_last(key));
                continue;
            }
            let granted = place.balance.min(room);
            place.state = State::Busy { granted, again: false };
            line.busy += 1;
            self.credit -= granted;
            let max_bytes = usize::try_from(granted).unwrap_or(usize::MAX);
            return Some(Grant { key, max_bytes });
        }
    }

    /// Reports how many bytes were read for a grant, and whether there is more.
    pub(crate) fn pushed(&mut self, key: K, bytes: usize, more: bool) {
        let Some(place) = self.places.get_mut(&key) else { return };
        let State::Busy { granted, again } = &mut place.state else { return };
        let (is_live, sent) = (is_whole(place.traffic, bytes), bytes as u64);
        let bytes = clamp(sent);
        self.credit = self.credit.saturating_add(std::mem::take(granted) - bytes);
        *again |= more;
        place.balance -= bytes;
        if is_live {
            self.since_piece = self.since_piece.saturating_add(bytes);
            self.count_in_sync(sent);
        }
    }

    fn count_in_sync(&mut self, bytes: u64) {
        self.since_catch_up = self.since_catch_up.saturating_add(clamp(bytes));
        self.window.sent_in_sync(bytes);
    }

    /// Ends a grant. The partition queues again, as `traffic`, if it has more or became ready
    /// meanwhile.
    pub(crate) fn done(&mut self, key: K, traffic: Traffic) {
        self.pushed(key, 0, false);
        let Some(place) = self.places.get_mut(&key) else { return };
        let State::Busy { again, .. } = place.state else { return };
        let before = place.traffic;
        place.state = State::Idle;
        if again {
            self.enter(key, traffic);
        }
        let line = &mut self.lines[before.index()];
        line.busy -= 1;
        line.end_round();
    }

    /// Ends a grant of a partition that is no longer served.
    pub(crate) fn forget(&mut self, key: K) {
        self.remove(key);
        self.done(key, Traffic::Live);
        self.remove(key);
    }

    /// Whether a piece for a follower outside the ISR is due ([`LIVE_BYTES_PER_CATCH_UP`]).
    pub(crate) fn owes_catch_up(&self) -> bool {
        let waits = |traffic: &Traffic| !self.lines[traffic.index()].is_empty();
        (self.since_catch_up >= LIVE_BYTES_PER_CATCH_UP || self.guaranteed >= PIECE_BYTES as u64)
            && [Traffic::CatchUp, Traffic::Moving].iter().any(waits)
    }

    fn enter(&mut self, key: K, traffic: Traffic) {
        let place = self.places.get_mut(&key).expect("who enters has a place");
        let line = &mut self.lines[traffic.index()];
        if place.traffic != traffic || place.round != line.round {
            (place.traffic, place.round, place.balance) = (traffic, line.round, 0);
        }
        let ticket = if place.balance > 0 { line.queue_first(key) } else { line.queue_last(key) };
        place.state = State::Waiting(ticket);
    }

    /// Credit that this kind of traffic may use.
    fn room(&self, traffic: Traffic) -> i64 {
        if traffic.in_sync() || self.since_catch_up >= LIVE_BYTES_PER_CATCH_UP {
            self.credit
        } else {
            self.credit - self.reserve
        }
    }
}

impl<K> Line<K> {
    fn queue_last(&mut self, key: K) -> i64 {
        self.back += 1;
        self.waiting.insert(self.back, key);
        self.back
    }

    fn queue_first(&mut self, key: K) -> i64 {
        self.waiting.insert(self.front, key);
        self.front -= 1;
        self.front + 1
    }

    fn leave(&mut self, ticket: i64) {
        self.waiting.remove(&ticket);
        self.end_round();
    }

    /// Once the queue is empty, all debts in it are void: no partition was kept waiting.
    fn end_round(&mut self) {
        if self.is_empty() {
            self.round += 1;
        }
    }

    fn is_empty(&self) -> bool {
        self.busy == 0 && self.waiting.is_empty()
    }
}

fn clamp(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
