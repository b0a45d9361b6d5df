//! Whether a leader may append a producer's batch.

use super::producer::Producer;
use super::{MAX_PRODUCERS, Producers, Step};
use crate::format::Premise;
use ottla_proto::Offset;
use std::collections::BTreeMap;
use thiserror::Error;

/// Why a leader did not append a producer's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProducerRefusal {
    /// A batch before this one is missing, or this is an old one that is no longer remembered.
    #[error("out-of-order sequence {got} from producer {producer_id}, expected {expected}")]
    OutOfOrderSequence {
        producer_id: i64,
        /// The expected sequence.
        expected: i32,
        /// The batch's sequence; -1 for none.
        got: i32,
    },
    /// An earlier batch of the producer may still be in flight. The client retries.
    #[error("sequence {sequence} from producer {producer_id} may have overtaken an earlier batch")]
    TooEarly { producer_id: i64, epoch: i16, sequence: i32 },
    /// A newer producer with the same id has replaced this one.
    #[error("epoch {got} of producer {producer_id} is behind its epoch {current}")]
    InvalidProducerEpoch {
        producer_id: i64,
        /// The producer's epoch in this log.
        current: i16,
        /// The batch's epoch.
        got: i16,
    },
    /// The marker comes from a coordinator that was replaced.
    #[error("coordinator epoch {got} is behind {current}, the last for producer {producer_id}")]
    StaleCoordinatorEpoch {
        producer_id: i64,
        /// Epoch of the coordinator that wrote its last marker.
        current: i32,
        /// The marker's coordinator epoch.
        got: i32,
    },
    /// The batch is not transactional, but the producer has an open transaction.
    #[error("producer {producer_id} has an open transaction, and the batch is not part of it")]
    InvalidTransactionState { producer_id: i64 },
    /// The batch belongs to a transaction that is not open here, and may not begin.
    #[error("the transaction of producer {producer_id} that the batch belongs to has ended")]
    NoTransaction { producer_id: i64 },
    /// [`MAX_PRODUCERS`] producers have open transactions, so none can be forgotten.
    #[error("{MAX_PRODUCERS} producers of this log have transactions open")]
    TooManyTransactions { producer_id: i64 },
    /// The log cannot check the batch yet. A retry succeeds after the repair.
    #[error("the producer state is being repaired")]
    StateUnavailable,
    /// The log is a mirror.
    #[error("the topic is read-only until its mirror is promoted")]
    ReadOnly,
    /// A mirrored batch does not continue a mirrored log.
    #[error("the mirrored batch at offset {offset} does not continue the log")]
    Misplaced { offset: Offset },
    #[error("the partition ends at offset {end}")]
    EndConflict { end: Offset },
    /// `condition` is an index into the batch's conditions.
    #[error("the key has {}", .version.map_or("no record".to_owned(), |it| format!("version {it}")))]
    KeyConflict { condition: u32, version: Option<Offset> },
    /// The log has changed too much since the batch's keys were looked up. A retry succeeds.
    #[error("the keys must be checked again")]
    StaleKeys,
}

/// What to do with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Append it at the offset that it was stamped with.
    Append(Offset),
    /// Do not append it: it is a duplicate of the batch at this base offset.
    Duplicate(Offset),
    Refused(ProducerRefusal),
}

/// Checks the batches of one append, each with those before it. It does not change the state,
/// since the append may still fail.
pub(crate) struct Judge<'a> {
    known: &'a Producers,
    changed: BTreeMap<i64, Producer>,
    /// A producer whose batches are all below this offset may restart its sequence.
    pub(crate) restarts_below: Offset,
}

impl<'a> Judge<'a> {
    pub(crate) fn new(known: &'a Producers) -> Self {
        Self { known, changed: BTreeMap::new(), restarts_below: 0 }
    }

    /// Checks `step`, which has the offset that it would get. A `conflict` rejects it unless it is a
    /// duplicate, whose first attempt may be the cause. `is_pipelined`: see
    /// [`ValidBatch::pipelined`](crate::format::ValidBatch::pipelined).
    pub(crate) fn judge(
        &mut self,
        step: &Step,
        premise: Premise,
        is_pipelined: bool,
        conflict: Option<ProducerRefusal>,
    ) -> Verdict {
        let before = self.changed.get(&step.producer);
        let mut before = before.or_else(|| self.known.known.get(&step.producer)).copied();
        if let (Some(producer), Some((0, _))) = (&mut before, step.sequences)
            && producer.last_offset() < Some(self.restarts_below)
        {
            producer.window = Default::default();
        }
        let verdict = match before {
            Some(producer) => match judge(&producer, step, premise) {
                // The earlier batch may fill the gap. After the final error, librdkafka would resend
                // everything in a new epoch, and duplicate the batches that were written.
                Verdict::Refused(ProducerRefusal::OutOfOrderSequence { got, .. })
                    if is_pipelined =>
                {
                    too_early(step, got)
                }
                verdict => verdict,
            },
            None => self.judge_unknown(step, premise, is_pipelined),
        };
        if matches!(verdict, Verdict::Append(_)) {
            if let Some(conflict) = conflict {
                return refused(conflict);
            }
            let mut after = before.unwrap_or_else(|| Producer::new(step.epoch));
            after.apply(step);
            self.changed.insert(step.producer, after);
        }
        verdict
    }

    /// Whether a producer has an open transaction.
    pub(crate) fn is_open(&self, producer_id: i64) -> bool {
        let producer =
            self.changed.get(&producer_id).or_else(|| self.known.known.get(&producer_id));
        producer.is_some_and(|producer| !producer.is_idle())
    }

    /// Lets an unknown producer start at sequence 0, or with a batch that it [resends](super::early).
    fn judge_unknown(&self, step: &Step, premise: Premise, is_pipelined: bool) -> Verdict {
        let producer_id = step.producer;
        if premise == Premise::Open {
            return refused(ProducerRefusal::NoTransaction { producer_id });
        }
        if step.marker.is_none() && step.sequences.is_none() {
            return refused(ProducerRefusal::OutOfOrderSequence {
                producer_id,
                expected: 0,
                got: -1,
            });
        }
        if let Some((sequence @ 1.., _)) = step.sequences {
            let early = self.known.early.0.as_ref();
            let is_resent = early.is_some_and(|it| it.contains(producer_id, step.epoch, sequence));
            if is_pipelined || !is_resent {
                return too_early(step, sequence);
            }
        }
        let opening = self.changed.values().filter(|producer| !producer.is_idle()).count();
        if step.transactional && self.known.transactions.open() + opening >= MAX_PRODUCERS {
            return refused(ProducerRefusal::TooManyTransactions { producer_id });
        }
        Verdict::Append(step.first)
    }
}

fn refused(refusal: ProducerRefusal) -> Verdict {
    Verdict::Refused(refusal)
}

fn too_early(step: &Step, sequence: i32) -> Verdict {
    refused(ProducerRefusal::TooEarly { producer_id: step.producer, epoch: step.epoch, sequence })
}

fn judge(known: &Producer, step: &Step, premise: Premise) -> Verdict {
    let producer_id = step.producer;
    if step.epoch == known.epoch
        && let Some(sequences) = step.sequences
        && let Some(batch) = known.window.find(sequences)
        // Old clients of Kafka use the sequence of an aborted batch again that they had no answer
        // for. To take that for the old one would lose it.
        && (!step.transactional || known.open_since.is_some_and(|since| since <= batch.first_offset))
    {
        return Verdict::Duplicate(batch.first_offset);
    }
    if step.epoch < known.epoch {
        let (current, got) = (known.epoch, step.epoch);
        return refused(ProducerRefusal::InvalidProducerEpoch { producer_id, current, got });
    }
    match step.marker {
        Some(marker) if marker.coordinator_epoch < known.coordinator_epoch => {
            let (current, got) = (known.coordinator_epoch, marker.coordinator_epoch);
            refused(ProducerRefusal::StaleCoordinatorEpoch { producer_id, current, got })
        }
        // Also of a newer epoch, which fences requests in flight (KIP-890).
        Some(_) => match premise {
            Premise::Ends(got) if got < known.epoch && !known.is_idle() => {
                let current = known.epoch;
                refused(ProducerRefusal::InvalidProducerEpoch { producer_id, current, got })
            }
            _ => Verdict::Append(step.first),
        },
        None => judge_data(known, step, premise),
    }
}

fn judge_data(known: &Producer, step: &Step, premise: Premise) -> Verdict {
    let producer_id = step.producer;
    let expected = if step.epoch == known.epoch { known.next_sequence() } else { 0 };
    let got = step.sequences.map_or(-1, |(first, _)| first);
    if got != expected {
        return refused(ProducerRefusal::OutOfOrderSequence { producer_id, expected, got });
    }
    if known.open_since.is_some() && !step.transactional {
        return refused(ProducerRefusal::InvalidTransactionState { producer_id });
    }
    let is_open = known.epoch == step.epoch && !known.is_idle();
    let may_begin = match premise {
        Premise::Nothing | Premise::Ends(_) => true,
        Premise::Open => false,
        Premise::Allowed(marker) => known.last_marker.0 == marker,
    };
    if !is_open && !may_begin {
        return refused(ProducerRefusal::NoTransaction { producer_id });
    }
    Verdict::Append(step.first)
}
