//! The patterns of AMQP topic exchanges, matched by an automaton whose states are a bit set.

use crate::FilterError;
use crate::query::{Query, Source};

/// One bit per word, and one for the end of the pattern.
const MAX_WORDS: usize = u128::BITS as usize - 1;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Pattern {
    words: Vec<String>,
    /// The positions of `*`.
    stars: u128,
    /// The positions of `#`.
    hashes: u128,
}

impl Pattern {
    pub(crate) fn parse(text: &str) -> Result<Self, FilterError> {
        let mut words: Vec<_> = text.split('.').filter(|_| !text.is_empty()).collect();
        words.dedup_by(|one, other| *one == "#" && *other == "#");
        if words.len() > MAX_WORDS {
            let position = format!("word {}", MAX_WORDS + 1);
            let reason = format!("a pattern has at most {MAX_WORDS} words");
            return Err(FilterError { part: "pattern", position, reason });
        }
        let positions = |symbol| {
            words.iter().rev().fold(0, |bits, word| bits << 1 | u128::from(*word == symbol))
        };
        let (stars, hashes) = (positions("*"), positions("#"));
        Ok(Self { words: words.into_iter().map(str::to_owned).collect(), stars, hashes })
    }

    pub(crate) fn query(&self) -> Query {
        if self.stars | self.hashes == 0 {
            return Query::equal(Source::RoutingKey, &self.words.join("."));
        }
        // Later words tend to be more specific, and the search ends at a word that no record has.
        let literals = self.words.iter().rev().filter(|word| !matches!(word.as_str(), "*" | "#"));
        Query::all(literals.map(|word| Query::equal(Source::RoutingWords, word)))
    }

    /// As in RabbitMQ, an empty key has no words, and `a.` has two.
    pub(crate) fn matches(&self, key: &[u8]) -> bool {
        let skip_hashes = |states: u128| states | (states & self.hashes) << 1;
        let mut states = skip_hashes(1);
        for word in key.split(|byte| *byte == b'.').filter(|_| !key.is_empty()) {
            let mut advancing = states & self.stars;
            let mut literals = states & !(self.stars | self.hashes);
            while literals != 0 {
                let position = literals.trailing_zeros() as usize;
                let is_equal = self.words.get(position).is_some_and(|it| it.as_bytes() == word);
                advancing |= u128::from(is_equal) << position;
                literals &= literals - 1;
            }
            states = skip_hashes(advancing << 1 | states & self.hashes);
            if states == 0 {
                return false;
            }
        }
        states >> self.words.len() & 1 == 1
    }
}
