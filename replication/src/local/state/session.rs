//! What to send on one follower's connection. Partitions schedule themselves when they have
//! something to send; idle ones cost nothing.

use crate::core::{FollowRefusal, SessionRef};
use crate::flow::{Schedule, Traffic};
use crate::local::state::partition::{Partition, ResetPoint};
use bytes::Bytes;

use crate::local::state::PartitionMap;
use crate::local::state::clock::Clock;
use crate::local::state::wire;
use ottla_proto::internal::v1::replicate_response::Message as Body;
use ottla_proto::internal::v1::{Append, Diverging, Hello, Refused, Watermark};
use ottla_proto::{LeaderEpoch, NodeId, Offset, PartitionId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Waker;
use std::time::Duration;
use tokio::sync::Notify;

/// How long a high watermark waits to be sent with records, if nobody reads from the follower.
/// Otherwise every write would cost each follower a second message.
const WATERMARK_DELAY: Duration = Duration::from_millis(200);

/// The sessions of a node, by the number of their connection. Numbers are never reused, and a
/// newer connection has a higher one.
#[derive(Default)]
pub(crate) struct Sessions {
    open: Mutex<HashMap<u64, Arc<Session>>>,
    last: AtomicU64,
}

impl Sessions {
    pub(crate) fn get(&self, stream: u64) -> Option<Arc<Session>> {
        self.open.lock().get(&stream).map(Arc::clone)
    }

    pub(crate) fn begin(
        &self,
        greeted: &Hello,
        clock: Clock,
        min_catch_up_rate: u64,
    ) -> Arc<Session> {
        let stream = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        let session = Arc::new(Session::new(stream, greeted, clock));
        session.state.lock().schedule.set_min_rate(min_catch_up_rate, clock.micros());
        self.open.lock().insert(stream, Arc::clone(&session));
        session
    }

    pub(crate) fn end(&self, stream: u64) {
        self.open.lock().remove(&stream);
    }
}

/// A follower's position in a partition.
struct Served {
    of: SessionRef,
    /// First offset not yet sent.
    next: Offset,
    /// Highest high watermark and log start offset sent.
    told: Option<(Offset, Offset)>,
    /// The next records could not be sent as live traffic at the last read.
    cold: bool,
    /// Whether it is in `State::late`.
    is_late: bool,
    /// The log's appended bytes when they were last counted, unless the follower is in sync.
    appended: Option<u64>,
    partition: Arc<Partition>,
}

struct State {
    served: PartitionMap<Served>,
    /// The task that sends live traffic.
    sender: Option<Waker>,
    /// Whether a piece waits for credit or the congestion window.
    awaits_room: bool,
    /// Refusals and divergences, which are sent instead of records.
    answers: BTreeMap<PartitionId, Body>,
    schedule: Schedule<PartitionId>,
    /// Partitions whose new high watermark waits for their next records.
    late: Vec<PartitionId>,
}

/// One connection of a follower.
pub(crate) struct Session {
    stream: u64,
    node: NodeId,
    takes_pieces: bool,
    clock: Clock,
    state: Mutex<State>,
    /// One for each kind of traffic.
    changed: [Notify; Traffic::ALL.len()],
    /// Signals that a waiting piece should try again.
    room: Notify,
    allows_late_watermarks: AtomicBool,
    /// Signals the first entry of `State::late`.
    became_late: Notify,
}

/// One partition's turn: what to read.
pub(crate) struct Turn {
    pub(crate) id: PartitionId,
    pub(crate) of: SessionRef,
    pub(crate) next: Offset,
    pub(crate) max_bytes: usize,
    pub(crate) partition: Arc<Partition>,
    told: Option<(Offset, Offset)>,
}

impl Session {
    pub(crate) fn new(stream: u64, greeted: &Hello, clock: Clock) -> Self {
        let (served, answers) = (PartitionMap::default(), BTreeMap::new());
        let schedule = Schedule::new(greeted.credit_bytes);
        let state = Mutex::new(State {
            served,
            answers,
            schedule,
            late: Vec::new(),
            sender: None,
            awaits_room: false,
        });
        let (node, takes_pieces) = (NodeId(greeted.node_id), greeted.takes_pieces);
        Self {
            stream,
            node,
            takes_pieces,
            clock,
            state,
            changed: Default::default(),
            room: Notify::new(),
            allows_late_watermarks: false.into(),
            became_late: Notify::new(),
        }
    }

    pub(crate) fn stream(&self) -> u64 {
        self.stream
    }

    /// Whether the follower accepts large batches in pieces.
    pub(crate) fn takes_pieces(&self) -> bool {
        self.takes_pieces
    }

    /// Starts to send the partition's records from offset `from` on.
    pub(crate) fn serve(&self, partition: &Arc<Partition>, of: SessionRef, from: Offset) {
        let partition = Arc::clone(partition);
        let (id, told) = (partition.id, None);
        let served =
            Served { of, next: from, told, cold: false, is_late: false, appended: None, partition };
        let mut state = self.state.lock();
        state.answers.remove(&id);
        state.served.insert(id, served);
        self.ready(&mut state, id);
    }

    pub(crate) fn refuse(&self, id: PartitionId, of: SessionRef, refusal: FollowRefusal) {
        self.answer(id, Body::Refused(wire::refused(id, of, refusal)));
    }

    /// Tells the follower to restart its log, unless it has started another session meanwhile.
    pub(crate) fn reset(&self, id: PartitionId, of: SessionRef, point: ResetPoint) {
        let ResetPoint { start: log_start, producers, is_offloaded } = point;
        if !self.state.lock().served.contains_key(&id) {
            let refused = wire::refused(id, of, FollowRefusal::OutOfRange { log_start });
            self.answer(id, Body::Refused(Refused { producers, is_offloaded, ..refused }));
        }
    }

    pub(crate) fn diverge(
        &self,
        id: PartitionId,
        of: SessionRef,
        epoch: Option<LeaderEpoch>,
        end: Offset,
    ) {
        let body = Body::Diverging(Diverging {
            partition: wire::key(id),
            session: of.session,
            leader_epoch: of.leader_epoch.0,
            epoch: epoch.map(|epoch| epoch.0),
            end_offset: end,
        });
        self.answer(id, body);
    }

    /// Schedules a partition: its log or its ISR has changed.
    /// Returns false if it is not served here.
    pub(crate) fn wake(&self, id: PartitionId) -> bool {
        self.ready(&mut self.state.lock(), id)
    }

    /// Like [`wake`](Self::wake), when only the high watermark has moved.
    pub(crate) fn wake_for_watermark(&self, id: PartitionId) -> bool {
        if !self.allows_late_watermarks.load(Ordering::Relaxed) {
            return self.wake(id);
        }
        let State { served, late, .. } = &mut *self.state.lock();
        let Some(served) = served.get_mut(&id) else { return false };
        if !std::mem::replace(&mut served.is_late, true) {
            if late.is_empty() {
                self.became_late.notify_one();
            }
            late.push(id);
        }
        true
    }

    pub(crate) fn allow_late_watermarks(&self, allowed: bool) {
        self.allows_late_watermarks.store(allowed, Ordering::Relaxed);
    }

    /// Schedules the partitions whose high watermark has waited. Never returns.
    pub(crate) async fn send_late_watermarks(&self) {
        loop {
            self.became_late.notified().await;
            tokio::time::sleep(WATERMARK_DELAY).await;
            let mut state = self.state.lock();
            for id in std::mem::take(&mut state.late) {
                state.served.entry(id).and_modify(|served| served.is_late = false);
                self.ready(&mut state, id);
            }
        }
    }

    /// Stops serving the partition.
    pub(crate) fn forget(&self, id: PartitionId) {
        let mut state = self.state.lock();
        state.served.remove(&id);
        state.schedule.remove(id);
    }

    pub(crate) fn add_credit(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.schedule.add_credit(bytes, self.clock.micros());
        self.tell(&mut state);
    }

    fn answer(&self, id: PartitionId, body: Body) {
        let mut state = self.state.lock();
        state.served.remove(&id);
        state.schedule.remove(id);
        state.answers.insert(id, body);
        self.tell(&mut state);
    }

    fn ready(&self, state: &mut State, id: PartitionId) -> bool {
        let Some(served) = state.served.get_mut(&id) else { return false };
        let traffic = self.traffic(served);
        state.schedule.ready(id, traffic);
        let total =
            served.partition.log().filter(|_| !traffic.in_sync()).map(|log| log.appended_bytes());
        if let Some((before, total)) = std::mem::replace(&mut served.appended, total).zip(total) {
            state.schedule.appended(traffic, total - before);
        }
        self.tell(state);
        true
    }

    fn traffic(&self, served: &Served) -> Traffic {
        match served.partition.traffic_to(self.node) {
            Traffic::Live if served.cold => Traffic::Lagging,
            traffic => traffic,
        }
    }

    /// Wakes the loops that can send now.
    fn tell(&self, state: &mut State) {
        if state.has(Traffic::Live)
            && let Some(sender) = state.sender.take()
        {
            sender.wake();
        }
        for traffic in [Traffic::Lagging, Traffic::CatchUp, Traffic::Moving] {
            if state.has(traffic) {
                self.changed[traffic.index()].notify_one();
            }
        }
        if std::mem::take(&mut state.awaits_room) {
            self.room.notify_waiters();
        }
    }

    /// Restores the credit of `bytes` that [`go`](Self::go) will charge piece by piece.
    pub(crate) fn defer(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.schedule.defer(bytes);
        self.tell(&mut state);
    }

    /// Waits until a piece may be sent, and counts it as sent. Its bytes
    /// must have been [deferred](Self::defer).
    pub(crate) async fn go(&self, traffic: Traffic, bytes: usize) {
        loop {
            let room = self.room.notified();
            tokio::pin!(room);
            room.as_mut().enable();
            {
                let State { schedule, awaits_room, .. } = &mut *self.state.lock();
                if schedule.try_send_piece(traffic, bytes, self.clock.micros()) {
                    return;
                }
                *awaits_room = true;
            }
            room.await;
        }
    }

    /// Whether there is live traffic to send. If not, `sender` is woken when there is.
    pub(crate) fn has_live(&self, sender: &Waker) -> bool {
        let mut state = self.state.lock();
        state.sender = (!state.has(Traffic::Live)).then(|| sender.clone());
        state.sender.is_none()
    }

    /// Waits until there is something of another kind to send, and credit for it.
    pub(crate) async fn has(&self, traffic: Traffic) {
        loop {
            let changed = self.changed[traffic.index()].notified();
            if self.state.lock().has(traffic) {
                return;
            }
            changed.await;
        }
    }

    pub(crate) fn next_answer(&self) -> Option<Body> {
        self.state.lock().answers.pop_first().map(|(_, body)| body)
    }

    /// Whether catch-up traffic has waited for long enough to go before live traffic.
    pub(crate) fn owes_catch_up(&self) -> bool {
        self.state.lock().schedule.owes_catch_up()
    }

    /// The next partition to read. Return each turn with [`release`](Self::release).
    pub(crate) fn next(&self, traffic: Traffic) -> Option<Turn> {
        let mut state = self.state.lock();
        loop {
            let grant = state.schedule.next(traffic)?;
            let Some(served) = state.served.get(&grant.key) else {
                state.schedule.done(grant.key, traffic);
                continue;
            };
            return Some(Turn {
                id: grant.key,
                of: served.of,
                next: served.next,
                max_bytes: grant.max_bytes,
                partition: Arc::clone(&served.partition),
                told: served.told,
            });
        }
    }

    /// Takes the result of a read, and returns the message to send. `None` if the follower's
    /// position has changed meanwhile, or if there is nothing new.
    pub(crate) fn finish(&self, turn: &Turn, read: Read) -> Option<Body> {
        let mut state = self.state.lock();
        let State { served, schedule, .. } = &mut *state;
        let place = served.get_mut(&turn.id)?;
        if place.of != turn.of || place.next != turn.next {
            return None;
        }
        let refusal = match read {
            Read::Records { batches, next, watermark, log_start, purge_horizon, more } => {
                place.next = next;
                place.told = place.told.max(Some((watermark, log_start)));
                place.cold &= more;
                schedule.pushed(turn.id, batches.len(), more);
                return body(turn, batches, next, watermark, log_start, purge_horizon);
            }
            Read::Deferred => {
                place.cold = true;
                schedule.pushed(turn.id, 0, true);
                return None;
            }
            // The partition's actor will send what the follower has to know.
            Read::Ended => return None,
            // The follower retries, and the partition's actor then tells it where to restart.
            Read::Gone => FollowRefusal::NotLeader,
            Read::Failed => FollowRefusal::Offline,
        };
        served.remove(&turn.id);
        Some(Body::Refused(wire::refused(turn.id, turn.of, refusal)))
    }

    /// Ends a partition's turn, when its records can no longer be overtaken.
    pub(crate) fn release(&self, turn: &Turn) {
        let mut state = self.state.lock();
        let served = state.served.get(&turn.id);
        match served.map(|served| self.traffic(served)) {
            Some(traffic) => state.schedule.done(turn.id, traffic),
            None => state.schedule.forget(turn.id),
        }
        self.tell(&mut state);
    }
}

impl State {
    fn has(&self, traffic: Traffic) -> bool {
        (traffic == Traffic::Live && !self.answers.is_empty()) || self.schedule.has(traffic)
    }
}

fn body(
    turn: &Turn,
    batches: bytes::Bytes,
    next: Offset,
    high_watermark: Offset,
    log_start_offset: Offset,
    purge_horizon: Offset,
) -> Option<Body> {
    let (partition, session) = (wire::key(turn.id), turn.of.session);
    let leader_epoch = turn.of.leader_epoch.0;
    if !batches.is_empty() {
        return Some(Body::Append(Append {
            partition,
            session,
            leader_epoch,
            base_offset: turn.next,
            record_batches: batches,
            purge_horizon,
            high_watermark,
            log_start_offset,
            trace_parents: turn.partition.traced.between(turn.of.leader_epoch, turn.next, next),
        }));
    }
    let moved = turn.told != Some((high_watermark, log_start_offset));
    moved.then_some(Body::Watermark(Watermark {
        partition,
        session,
        leader_epoch,
        high_watermark,
        log_start_offset,
    }))
}

/// Result of a read.
pub(crate) enum Read {
    /// Records up to `next`, possibly none.
    Records {
        batches: Bytes,
        next: Offset,
        watermark: Offset,
        log_start: Offset,
        purge_horizon: Offset,
        more: bool,
    },
    /// The records are only on the disk, or too large to be sent whole.
    Deferred,
    /// The leadership ended, so the partition is no longer served.
    Ended,
    /// The records that the follower needs next were deleted. The log starts above them.
    Gone,
    /// The disk failed, or a record is corrupt.
    Failed,
}

impl Read {
    pub(crate) fn bytes(&self) -> usize {
        if let Self::Records { batches, .. } = self { batches.len() } else { 0 }
    }
}
