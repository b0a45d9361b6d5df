//! Which dead letters of a partition have gone back. It is kept as a group's committed offset and
//! its metadata, where the console reads and writes it, too (`redrive.js`).

use std::collections::BTreeMap;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Replayed {
    /// All before this offset.
    pub(super) all: u64,
    /// Beyond it: those whose cause contains a text, before that text's offset.
    by_cause: BTreeMap<String, u64>,
}

impl Replayed {
    pub(super) fn read(all: u64, metadata: &str) -> Self {
        let line = |line: &str| {
            let (offset, text) = line.split_once(' ')?;
            Some((text.to_owned(), offset.parse().ok()?))
        };
        Self { all, by_cause: metadata.split('\n').filter_map(line).collect() }
    }

    /// A line `OFFSET TEXT` for each.
    pub(super) fn metadata(&self) -> String {
        self.by_cause.iter().map(|(text, offset)| format!("{offset} {text}\n")).collect()
    }

    /// Where to go on with the causes that contain a text.
    pub(super) fn next(&self, text: &str) -> u64 {
        self.by_cause.get(text).map_or(self.all, |offset| self.all.max(*offset))
    }

    /// Whether a dead letter has gone back for its cause.
    pub(super) fn has(&self, offset: u64, cause: &str) -> bool {
        self.by_cause.iter().any(|(text, next)| offset < *next && cause.contains(text))
    }

    /// Those before `next` whose cause contains the text have gone back.
    pub(super) fn advance(&mut self, text: &str, next: u64) {
        match text {
            "" => self.all = self.all.max(next),
            text => _ = self.by_cause.insert(text.to_owned(), next),
        }
        self.by_cause.retain(|_, next| *next > self.all);
    }
}
