//! Order, sequences and repetitions of one partition's batches on their way to the leader.
//!
//! An idempotent producer may have five unanswered batches of a partition. They must be
//! written once and in order, whatever is lost, late or refused.
//!
//! **Legs.** Batches are sent in *legs*. A leg is a stream of requests to one leader, which
//! handles them in order. The first failure ends it: nothing more is sent, and once nothing is
//! unanswered the next leg begins with the oldest batch. So attempts of two legs do not race,
//! except for those of an abandoned stream.
//!
//! **One batch first.** A leader that does not know the producer takes a resent batch for the
//! oldest. If it rejected the first of five (NOT_ENOUGH_REPLICAS) and wrote the second, the first
//! could never follow. So a leg begins with one batch, and continues with five when that is
//! acknowledged.
//!
//! **Five, counted from the oldest.** The leader remembers the last five batches. Answers come
//! in any order, so while the oldest is unanswered at most four may follow it, answered or
//! not. To allow more, the leader would have to remember more. Merging neighbours into ranges
//! would not help, as the batches of two producers alternate in the log.
//!
//! **Sequences.** A batch is *in doubt* if an attempt may have been carried out. It keeps its
//! sequences, so that the leader recognises it. All batches after the last one in doubt are
//! numbered again in the next leg, so a batch that is refused for good leaves no gap.
//!
//! **Gaps.** A batch that is given up in doubt leaves a gap. Batches in doubt after it are
//! sent one by one with their old sequences. If one is refused for its sequence, it fails as
//! in doubt and is not numbered again, as an earlier attempt may still arrive through an
//! abandoned stream. (Kafka's client numbers it again.) When none is in doubt, the rest goes
//! on in the next epoch, which also fences late attempts.
//!
//! **Epochs** belong to a partition: it raises its own, without asking a node or waiting for
//! other partitions, and takes a new id after the last. Kafka raises the epoch of the whole
//! producer, but a log's knowledge of producers depends on that log alone. The batches of a
//! transaction have its epoch in all partitions. Where one is given up, the transaction is, too.
//!
//! **Refused for its sequence, first of its leg** (OUT_OF_ORDER_SEQUENCE): the leader lacks
//! acknowledged batches (unclean election, acks=1), or another producer uses the id. A batch
//! that is not in doubt goes on in the next epoch, one in doubt fails. Exception: with acks=1,
//! and a leader that has less than was acknowledged, the batch was lost with the rest. It is
//! sent again, and counted in
//! [`possible_duplicates`](crate::ProducerStats::possible_duplicates).
//!
//! **Fenced** (INVALID_PRODUCER_EPOCH): another producer has taken over the id, so this one
//! gets a new one.
//!
//! **Limit.** A log forgets producers that are silent for a day, by the timestamps of records
//! as in Kafka, and the oldest beyond 16,384. A batch whose producer is forgotten between two
//! attempts is written twice.
//!
//! Not its job: time, connections, finding the leader, error messages. It is a function of its
//! events.

use ottla_commitlog::format::ProducerSequence;
use std::collections::VecDeque;

#[cfg(test)]
mod model;
mod parts;
#[cfg(test)]
mod tests;

/// Most unanswered batches of a partition, counting those after the oldest that are answered
/// already. The leader remembers the last five of every producer
/// (`crates/commitlog/src/producers/window.rs`). With one more the oldest could not be sent again.
pub(super) const MAX_UNANSWERED: usize = 5;

/// Number of sequences: after the greatest `i32` comes 0.
const SEQUENCES: u64 = 1 << 31;

/// The last epoch that a producer gives itself. Kafka reserves the next one for fencing by
/// coordinators.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// Numbers batches in the order in which they were admitted.
pub(super) type BatchId = u64;

/// The producer's settings, as far as they matter here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rules {
    /// Batches carry sequences, so that a leader recognises those it has.
    pub(super) idempotent: bool,
    /// A batch in doubt is sent again.
    pub(super) retry_in_doubt: bool,
    /// A leader may lose acknowledged batches (acks=1), and those in doubt with them.
    pub(super) lossy: bool,
}

/// The outcome of one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Written,
    /// Not written, but a later attempt may succeed.
    NotNow,
    /// Not written, and no attempt will succeed.
    Never,
    /// Perhaps written.
    InDoubt {
        retriable: bool,
    },
    /// Not written: the leader expects this sequence, if it said so.
    OutOfOrder {
        expected: Option<i32>,
    },
    /// Not written: the producer id has a newer epoch, so another producer uses it.
    Fenced,
}

/// The final outcome of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Written,
    NotWritten,
    /// Perhaps written, once.
    InDoubt,
}

/// A batch to send now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NextRequest {
    pub(super) id: BatchId,
    pub(super) sequence: Option<ProducerSequence>,
    /// An earlier attempt may have been written.
    pub(super) in_doubt: bool,
    /// And the leader would not recognise it.
    pub(super) maybe_again: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting,
    Sent,
    /// Refused for its sequence. The end of the leg shows why.
    OutOfOrder {
        expected: Option<i32>,
    },
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    id: BatchId,
    records: u32,
    /// Its first sequence, counted without wrapping to 0.
    base: Option<u64>,
    in_doubt: bool,
    in_parts: bool,
    state: State,
}

impl Slot {
    fn end(&self) -> Option<u64> {
        Some(self.base? + u64::from(self.records))
    }

    /// Whether its sequences must not change.
    fn is_kept(&self) -> bool {
        self.in_doubt && self.base.is_some()
    }

    fn fate(&self) -> Fate {
        if self.in_doubt { Fate::InDoubt } else { Fate::NotWritten }
    }
}

/// How to go on after sequences that will never be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Gap {
    NextEpoch,
    NewId,
}

/// The batches of one partition that have no outcome yet.
#[derive(Clone, Debug)]
pub(super) struct Pipeline {
    rules: Rules,
    identity: Option<(i64, i16)>,
    /// The previous id, which must not be used again.
    former: Option<i64>,
    /// The sequence after the last acknowledged one of this id and epoch.
    acknowledged: u64,
    gap: Option<Gap>,
    admitted: BatchId,
    /// In the order in which they were admitted.
    slots: VecDeque<Slot>,
    /// Most unanswered requests in this leg.
    window: usize,
    /// The oldest batch that failed in this leg.
    failed_at: Option<BatchId>,
    /// The identity is that of a transaction, which a gap ends.
    in_transaction: bool,
}

impl Pipeline {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            rules,
            identity: None,
            former: None,
            acknowledged: 0,
            gap: None,
            admitted: 0,
            slots: VecDeque::new(),
            window: 1,
            failed_at: None,
            in_transaction: false,
        }
    }

    /// For the batches of one transaction, with its producer id and epoch.
    pub(super) fn of_transaction(rules: Rules, identity: (i64, i16)) -> Self {
        Self { identity: Some(identity), in_transaction: true, ..Self::new(rules) }
    }

    pub(super) fn has_room(&self) -> bool {
        self.slots.front().is_none_or(|oldest| self.admitted - oldest.id < MAX_UNANSWERED as u64)
    }

    /// Adds a batch. There must be room.
    pub(super) fn admit(&mut self, records: u32) -> BatchId {
        assert!(self.has_room(), "a leader knows no more than {MAX_UNANSWERED} batches");
        let (id, state) = (self.admitted, State::Waiting);
        self.admitted += 1;
        let (in_doubt, in_parts) = (false, false);
        self.slots.push_back(Slot { id, records, base: None, in_doubt, in_parts, state });
        id
    }

    /// `Some` if no batch can be sent before [`identify`](Self::identify): the id that it must
    /// not be.
    pub(super) fn needs_identity(&self) -> Option<Option<i64>> {
        (self.rules.idempotent && self.identity.is_none()).then_some(self.former)
    }

    pub(super) fn identify(&mut self, id: i64) {
        self.identity = Some((id, 0));
    }

    /// The next batch to send, if one may be sent now.
    pub(super) fn next(&mut self) -> Option<NextRequest> {
        let is_over = self.in_transaction && self.gap.is_some();
        if self.has_failed() || self.unanswered() >= self.window() || is_over {
            return None;
        }
        if self.gap.is_some() && self.unanswered() == 0 && !self.slots.iter().any(Slot::is_kept) {
            self.step_over_gap();
        }
        let in_order = self.gap.is_none();
        let to_send =
            |slot: &Slot| slot.state == State::Waiting && (in_order || slot.base.is_some());
        let index = self.slots.iter().position(to_send)?;
        let maybe_again = self.slots[index].in_doubt && self.slots[index].base.is_none();
        let sequence = if self.rules.idempotent { Some(self.number(index)?) } else { None };
        let slot = &mut self.slots[index];
        slot.state = State::Sent;
        Some(NextRequest { id: slot.id, sequence, in_doubt: slot.in_doubt, maybe_again })
    }

    /// Handles the answer to a batch that was sent. Returns its outcome, if it is final.
    pub(super) fn answered(&mut self, id: BatchId, answer: Answer) -> Option<Fate> {
        let index = self.slots.iter().position(|slot| slot.id == id)?;
        let numbered = self.slots[index].base.is_some();
        if answer == Answer::Written {
            let slot = self.slots.remove(index)?;
            self.acknowledged = self.acknowledged.max(slot.end().unwrap_or(0));
            self.window = MAX_UNANSWERED;
            return Some(Fate::Written);
        }
        self.failed_at = Some(self.failed_at.map_or(id, |first| first.min(id)));
        let slot = &mut self.slots[index];
        slot.state = State::Waiting;
        match answer {
            Answer::Written => unreachable!("handled above"),
            Answer::NotNow => None,
            Answer::InDoubt { retriable } => {
                slot.in_doubt = true;
                let again = retriable && self.rules.retry_in_doubt;
                if again { None } else { self.remove(index) }
            }
            Answer::OutOfOrder { expected } if numbered => {
                slot.state = State::OutOfOrder { expected };
                None
            }
            Answer::Fenced if numbered && !self.in_transaction => {
                self.gap = Some(Gap::NewId);
                if slot.in_doubt {
                    return self.remove(index);
                }
                slot.base = None;
                None
            }
            Answer::Never | Answer::OutOfOrder { .. } | Answer::Fenced => self.remove(index),
        }
    }

    /// The stream is gone, and all missing answers with it.
    pub(super) fn lost(&mut self) -> Vec<(BatchId, Fate)> {
        let sent: Vec<BatchId> = self.sent().map(|slot| slot.id).collect();
        let in_doubt = Answer::InDoubt { retriable: true };
        sent.into_iter().filter_map(|id| Some((id, self.answered(id, in_doubt)?))).collect()
    }

    /// Whether this leg has failed, so that nothing more is sent in it.
    pub(super) fn has_failed(&self) -> bool {
        self.failed_at.is_some()
    }

    /// Whether another batch could be sent at once. Until then its records keep gathering.
    pub(super) fn wants(&self) -> bool {
        let idle = self.slots.iter().all(|slot| slot.state == State::Sent);
        idle && self.has_room() && !self.has_failed() && self.slots.len() < self.window()
    }

    pub(super) fn unanswered(&self) -> usize {
        self.sent().count()
    }

    /// Ends a leg. Nothing may be unanswered. Returns batches whose outcome is final now.
    pub(super) fn end_leg(&mut self) -> Vec<(BatchId, Fate)> {
        assert_eq!(self.unanswered(), 0, "a leg ends when nothing is unanswered");
        let mut done = Vec::new();
        for id in self.slots.iter().map(|slot| slot.id).collect::<Vec<_>>() {
            done.extend(self.judge_sequence(id).map(|fate| (id, fate)));
        }
        self.renumber();
        (self.window, self.failed_at) = (1, None);
        done
    }

    /// Gives up a batch between two legs.
    pub(super) fn give_up(&mut self, id: BatchId) -> Option<Fate> {
        assert_eq!(self.unanswered(), 0, "what is unanswered is waited for");
        let index = self.slots.iter().position(|slot| slot.id == id)?;
        let fate = self.remove(index);
        self.renumber();
        fate
    }

    fn window(&self) -> usize {
        let alone = !self.rules.idempotent || self.slots.iter().any(|slot| slot.in_parts);
        if alone { 1 } else { self.window }
    }

    fn sent(&self) -> impl Iterator<Item = &Slot> {
        self.slots.iter().filter(|slot| slot.state == State::Sent)
    }

    /// The batch's sequences, new ones if it has none. `None` without a producer id.
    fn number(&mut self, index: usize) -> Option<ProducerSequence> {
        let (id, epoch) = self.identity?;
        let before = self.slots.iter().take(index).filter_map(Slot::end);
        let follows = before.fold(self.acknowledged, u64::max);
        let base = *self.slots[index].base.get_or_insert(follows);
        Some(ProducerSequence { id, epoch, base_sequence: sequence(base) })
    }

    /// Decides why a batch was refused for its sequence. After a failed one of the same leg
    /// that was to be expected. Otherwise the leader lacks an earlier batch, or another
    /// producer uses the id.
    fn judge_sequence(&mut self, id: BatchId) -> Option<Fate> {
        let index = self.slots.iter().position(|slot| slot.id == id)?;
        let slot = &mut self.slots[index];
        let State::OutOfOrder { expected } = slot.state else { return None };
        slot.state = State::Waiting;
        if self.failed_at != Some(id) {
            return None;
        }
        self.gap.get_or_insert(Gap::NextEpoch);
        let behind = slot.base.zip(expected).is_some_and(|(base, next)| precedes(next, base));
        if self.in_transaction || slot.in_doubt && !(self.rules.lossy && behind) {
            return self.remove(index);
        }
        slot.base = None;
        None
    }

    fn remove(&mut self, index: usize) -> Option<Fate> {
        let slot = self.slots.remove(index)?;
        if slot.is_kept() {
            self.gap.get_or_insert(Gap::NextEpoch);
        }
        Some(slot.fate())
    }

    /// Clears the sequences of all batches after the last one in doubt, and looks for gaps
    /// before it.
    fn renumber(&mut self) {
        let kept = self.slots.iter().rposition(Slot::is_kept).map_or(0, |last| last + 1);
        for slot in self.slots.range_mut(kept..) {
            slot.base = None;
        }
        let mut follows = self.acknowledged;
        for slot in self.slots.range(..kept) {
            if let Some(base) = slot.base {
                if base != follows {
                    self.gap.get_or_insert(Gap::NextEpoch);
                }
                follows = base + u64::from(slot.records);
            }
        }
    }

    fn step_over_gap(&mut self) {
        let gap = self.gap.take();
        self.identity = match self.identity {
            Some((id, epoch)) if gap == Some(Gap::NextEpoch) && epoch < LAST_EPOCH => {
                Some((id, epoch + 1))
            }
            Some((id, _)) => {
                self.former = Some(id);
                None
            }
            None => None,
        };
        for slot in &mut self.slots {
            slot.base = None;
        }
        (self.acknowledged, self.window) = (0, 1);
    }
}

fn sequence(counted: u64) -> i32 {
    (counted % SEQUENCES) as i32 // below 2^31
}

/// Whether the sequence comes before that of `base`, by less than half of all sequences.
fn precedes(sequence: i32, base: u64) -> bool {
    let distance = (base % SEQUENCES + SEQUENCES - u64::from(sequence.unsigned_abs())) % SEQUENCES;
    (1..SEQUENCES / 2).contains(&distance)
}
