//! An inverted index of one part of the records: sorted terms, each with the records that have it.

use crate::json::{for_each, read_object, resolve};
use crate::query::{Source, Term, TermRange, number_term, text_term};
use crate::scalar::{Scalar, for_each_in_header, for_each_in_json};
use crate::{Message, routing_key};
use ottla_proto::headers::REPLAYED_FOR;
use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Debug)]
pub(crate) struct Column {
    /// Sorted by term.
    entries: Box<[Entry]>,
    terms: Box<[u8]>,
    /// The records that every lookup returns, followed by those of each entry.
    positions: Box<[u32]>,
}

#[derive(Debug)]
struct Entry {
    term: Range<u32>,
    positions_start: u32,
}

impl Column {
    /// Returns `None` if the column needs more than `max_bytes`.
    pub(crate) fn build(
        source: &Source,
        records: &[impl Message],
        max_bytes: usize,
    ) -> Option<Self> {
        let mut builder = Builder { max_bytes, ..Builder::default() };
        for (position, record) in records.iter().enumerate() {
            builder.position = position.try_into().ok()?;
            builder.add_record(source, record);
            if builder.bytes > max_bytes {
                return None;
            }
        }
        let (mut entries, mut terms, mut positions) = (Vec::new(), Vec::new(), builder.always);
        for (term, postings) in builder.postings {
            let start = terms.len().try_into().ok()?;
            terms.extend(term);
            let term = start..terms.len().try_into().ok()?;
            entries.push(Entry { term, positions_start: positions.len().try_into().ok()? });
            positions.extend(postings);
        }
        Some(Self { entries: entries.into(), terms: terms.into(), positions: positions.into() })
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.entries) + self.terms.len() + size_of_val(&*self.positions)
    }

    /// The positions are unordered, and may repeat.
    pub(crate) fn lookup(&self, ranges: &[TermRange]) -> impl Iterator<Item = &[u32]> {
        ranges.iter().map(|range| self.search(range)).chain([&self.positions[..self.start_of(0)]])
    }

    fn search(&self, range: &TermRange) -> &[u32] {
        let term = |entry: &Entry| &self.terms[entry.term.start as usize..entry.term.end as usize];
        let (TermRange::Equal(low) | TermRange::Between(low, _)) = range;
        let first = self.entries.partition_point(|entry| term(entry) < low.as_slice());
        let rest = &self.entries[first..];
        let count = match range {
            TermRange::Equal(_) => rest.first().is_some_and(|entry| term(entry) == low).into(),
            TermRange::Between(_, high) => rest.partition_point(|entry| {
                let term = term(entry);
                term.get(..high.len()).unwrap_or(term) <= high.as_slice()
            }),
        };
        &self.positions[self.start_of(first)..self.start_of(first + count)]
    }

    fn start_of(&self, entry: usize) -> usize {
        self.entries.get(entry).map_or(self.positions.len(), |it| it.positions_start as usize)
    }
}

#[derive(Default)]
struct Builder {
    postings: BTreeMap<Term, Vec<u32>>,
    /// The records that every lookup returns.
    always: Vec<u32>,
    /// The record that is being added.
    position: u32,
    /// The size that the finished column will have.
    bytes: usize,
    max_bytes: usize,
}

impl Builder {
    fn add_record(&mut self, source: &Source, record: &impl Message) {
        match source {
            Source::RoutingKey => self.add(text_term(routing_key(record))),
            Source::RoutingWords => {
                for word in routing_key(record).split(|byte| *byte == b'.') {
                    self.add(text_term(word));
                }
            }
            Source::Header(name) => {
                if let Some(value) = record.header(name).flatten() {
                    // An array also equals its own text.
                    self.add(text_term(value));
                    for_each_in_header(Some(value), |scalar| self.add_scalar(scalar));
                }
            }
            Source::Value(path) => self.add_value(path, record.value().unwrap_or_default()),
            Source::Replayed if record.header(REPLAYED_FOR).is_some() => self.add_to_all_lookups(),
            Source::Replayed => {}
        }
    }

    fn add_value(&mut self, path: &str, value: &[u8]) {
        let mut add = |rest: Option<&str>, value: &str| {
            if rest.is_none() {
                for_each_in_json(value, |scalar| self.add_scalar(scalar));
            }
        };
        let read = |text: &str| for_each(text, |name, value| resolve(path, name, value, &mut add));
        if read_object(value, read).is_none() {
            self.add_to_all_lookups();
        }
    }

    fn add_scalar(&mut self, scalar: &Scalar<'_>) {
        if let Some(text) = scalar.bytes() {
            self.add(text_term(text));
        }
        if let Some(number) = scalar.number() {
            self.add(number_term(number.float));
        }
    }

    fn add_to_all_lookups(&mut self) {
        self.always.push(self.position);
        self.bytes += size_of::<u32>();
    }

    fn add(&mut self, term: Term) {
        // A single record can have more terms than fit.
        if self.bytes > self.max_bytes {
            return;
        }
        let postings = self.postings.entry(term).or_insert_with_key(|term| {
            self.bytes += size_of::<Entry>() + term.len();
            Vec::new()
        });
        if postings.last() != Some(&self.position) {
            postings.push(self.position);
            self.bytes += size_of::<u32>();
        }
    }
}
