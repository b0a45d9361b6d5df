//! Dead letters, each written once.
//!
//! A queue has one write in flight. Its jobs, producer id and epoch are stored before it starts,
//! so a retry or a successor repeats the same batch, which the dead-letter topic deduplicates.
//! Every write has sequence 0 in a new epoch, which also fences delayed older writes.

use super::{Queue, State};
use crate::share::core::death::cause;
use crate::share::core::timing::Time;
use crate::share::core::{Death, LetterRef, Millis};
use ottla_proto::Offset;
use ottla_proto::redrive::producer_id;
use std::collections::HashMap;

const LETTERS_PER_WRITE: usize = 128;

/// The longest error that is kept for a job.
const MAX_ERROR_BYTES: usize = 4 * 1024;

/// The errors of a queue. They are stored with its blocks, so they must fit a batch.
const ERROR_BUDGET_BYTES: usize = 4 * 1024 * 1024;

/// The memory of an entry, besides its text.
const ERROR_OVERHEAD_BYTES: usize = 48;

/// Backoff for a dead letter that its topic rejected.
const UNWRITABLE_BACKOFF_MS: Millis = 30_000;

/// The last error of each open job, as far as the budget allows.
#[derive(Clone, Debug, Default)]
pub(super) struct Errors {
    texts: HashMap<Offset, Box<str>>,
    bytes: usize,
}

impl Errors {
    pub(super) fn get(&self, offset: Offset) -> Option<&str> {
        self.texts.get(&offset).map(|text| &**text)
    }

    pub(super) fn set(&mut self, offset: Offset, text: &str) {
        self.remove(offset);
        // Errors get shorter as the budget fills, so that many jobs keep the start of theirs.
        let limit =
            (ERROR_BUDGET_BYTES.saturating_sub(self.bytes) / 512).clamp(100, MAX_ERROR_BYTES);
        let text = &text[..text.floor_char_boundary(limit)];
        if self.bytes < ERROR_BUDGET_BYTES {
            self.bytes += text.len() + ERROR_OVERHEAD_BYTES;
            self.texts.insert(offset, text.into());
        }
    }

    pub(super) fn remove(&mut self, offset: Offset) {
        if !self.texts.is_empty() {
            self.bytes -=
                self.texts.remove(&offset).map_or(0, |it| it.len() + ERROR_OVERHEAD_BYTES);
        }
    }
}

/// A dead job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Letter {
    pub offset: Offset,
    pub deliveries: u16,
    pub cause: String,
    /// Its previous letter, if the job was redriven.
    pub source: Option<LetterRef>,
}

/// Dead letters to write as one batch. The writer may leave out the last ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LetterBatch {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub letters: Vec<Letter>,
}

impl Queue {
    /// Records a worker's error for an open job.
    pub fn set_error(&mut self, offset: Offset, error: &str) {
        if !error.is_empty() && self.open.get(offset).is_some() {
            self.errors.set(offset, error);
        }
    }

    /// Returns the unfinished write, or starts the next. The caller must commit the queue's changes
    /// before it writes.
    pub fn next_letters(&mut self, random: impl FnOnce() -> u64) -> Option<LetterBatch> {
        let letters = &mut self.letters;
        if letters.pending.is_empty()
            || !letters.pending.iter().all(|one| self.dead.get(*one).is_some())
        {
            letters.pending = self.dead.keys().take(LETTERS_PER_WRITE).collect();
            letters.pending.first()?;
            match letters.producer_epoch.checked_add(1).filter(|_| letters.producer_id != 0) {
                Some(epoch) => letters.producer_epoch = epoch,
                None => (letters.producer_id, letters.producer_epoch) = (producer_id(random()), 0),
            }
        }
        Some(LetterBatch {
            producer_id: self.letters.producer_id,
            producer_epoch: self.letters.producer_epoch,
            letters: self
                .letters
                .pending
                .iter()
                .filter_map(|offset| self.letter(*offset))
                .collect(),
        })
    }

    pub(in crate::share::core) fn letter(&self, offset: Offset) -> Option<Letter> {
        let job = self.open.get(offset)?;
        let death = job.state.death()?;
        Some(Letter {
            offset,
            deliveries: job.deliveries,
            source: self.letter_of(offset),
            cause: cause(death, self.errors.get(offset)),
        })
    }

    /// Ends the write in flight. The letters of these jobs are committed, and the others are not.
    pub fn letters_written(&mut self, offsets: &[Offset]) {
        self.letters.pending.clear();
        for offset in offsets {
            if self.dead.get(*offset).is_some() {
                self.letters.written.push(*offset);
                self.finish_dead(*offset);
            }
        }
    }

    fn finish_dead(&mut self, offset: Offset) {
        let death = self.open.get(offset).and_then(|job| job.state.death());
        self.totals.dead_letters += 1;
        self.totals.expired += u64::from(death == Some(Death::Expired));
        self.totals.overflowed += u64::from(death == Some(Death::Overflow));
        self.done(offset);
    }

    /// Lets the other letters pass one that its topic rejected.
    pub fn letter_rejected(&mut self, offset: Offset, now: Millis) {
        if let Some(State::Dead(death)) = self.open.get(offset).map(|job| job.state) {
            self.becomes(offset, State::Unwritable(death, Time::new(now + UNWRITABLE_BACKOFF_MS)));
        }
    }

    #[must_use]
    pub fn has_unwritable(&self) -> bool {
        self.unwritable.len() > 0
    }

    pub(super) fn retry_unwritable(&mut self) {
        for offset in self.unwritable.clone().keys() {
            if let Some(State::Unwritable(death, _)) = self.open.get(offset).map(|job| job.state) {
                self.becomes(offset, State::Dead(death));
            }
        }
    }

    /// Finishes the dead jobs without letters. Returns whether there were any.
    pub fn drop_dead(&mut self) -> bool {
        let dead = self.dead.clone();
        self.letters.pending.clear();
        dead.keys().for_each(|offset| self.finish_dead(offset));
        dead.len() > 0
    }
}
