//! Regular expressions with bounded memory and metered matching.
//!
//! A search with the `regex` crate can take time proportional to the pattern times the text, cannot
//! be interrupted, and keeps caches for each thread. This module uses its automata directly.

use regex_automata::dfa::onepass::DFA;
use regex_automata::nfa::thompson::{NFA, State, WhichCaptures};
use regex_automata::util::primitives::StateID;
use regex_syntax::ast::{ErrorKind, parse::Parser};
use std::collections::HashMap;
use std::sync::Arc;

const MAX_SOURCE_BYTES: usize = 16 * 1024;
const MAX_DFA_BYTES: usize = 64 * 1024;
/// For all patterns of a schema together.
const MAX_COST: usize = 16 * 1024 * 1024;
const TOO_LARGE: &str = "the schema's patterns are too large to evaluate";
const UNSUPPORTED: &str =
    "the schema's pattern uses unsupported syntax, such as look-around or a backreference";

/// Compiles each distinct pattern of a schema once.
#[derive(Default)]
pub(super) struct Patterns {
    compiled: HashMap<String, Arc<Pattern>>,
    /// The bytes in use, plus a charge for slow compilation.
    cost: usize,
    pub(super) memory: usize,
}

impl Patterns {
    pub(super) fn get(&mut self, source: &str) -> Arc<Pattern> {
        if let Some(pattern) = self.compiled.get(source) {
            return pattern.clone();
        }
        let pattern = Arc::new(self.compile(source));
        self.compiled.insert(source.to_owned(), pattern.clone());
        pattern
    }

    fn compile(&mut self, source: &str) -> Pattern {
        if source.len() > MAX_SOURCE_BYTES {
            return Pattern::Unusable(TOO_LARGE);
        }
        let source = translate(source);
        self.cost = self.cost.saturating_add(expansion_cost(&source));
        let Some(limit) = MAX_COST.checked_sub(self.cost) else {
            return Pattern::Unusable(TOO_LARGE);
        };
        // With `crlf`, a dot matches neither kind of line break.
        let Ok(parsed) = regex_syntax::ParserBuilder::new().crlf(true).build().parse(&source)
        else {
            return Pattern::Unusable(UNSUPPORTED);
        };
        let config =
            NFA::config().nfa_size_limit(Some(limit)).which_captures(WhichCaptures::Implicit);
        let Ok(nfa) = NFA::compiler().configure(config).build_from_hir(&parsed) else {
            self.cost = usize::MAX;
            return Pattern::Unusable(TOO_LARGE);
        };
        let config = DFA::config().size_limit(Some(MAX_DFA_BYTES));
        let build = || DFA::builder().configure(config).build_from_nfa(nfa.clone()).ok();
        let dfa = nfa.is_always_start_anchored().then(build).flatten();
        let bytes =
            size_of::<DFA>() + nfa.memory_usage() + dfa.as_ref().map_or(0, DFA::memory_usage);
        self.cost += bytes;
        self.memory += 2 * bytes;
        dfa.map_or(Pattern::General(nfa), |dfa| Pattern::OnePass(Box::new(dfa)))
    }
}

/// Charged in advance: the parser expands classes and folds case before any size limit applies.
fn expansion_cost(source: &str) -> usize {
    let unicode_classes = source.matches("\\p").count() + source.matches("\\P").count();
    let ignores_case = source
        .split("(?")
        .skip(1)
        .any(|flags| flags.chars().take_while(char::is_ascii_alphabetic).any(|flag| flag == 'i'));
    let folded = if ignores_case { unicode_classes + source.matches('[').count() } else { 0 };
    4096 + 32 * source.len() + unicode_classes * 8 * 1024 + folded * 128 * 1024
}

pub(super) enum Pattern {
    /// Anchored and unambiguous, as most patterns are: one table lookup per byte.
    OnePass(Box<DFA>),
    General(NFA),
    Unusable(&'static str),
}

/// Reusable buffers for searches.
#[derive(Default)]
pub(super) struct Matcher {
    current: Vec<StateID>,
    next: Vec<StateID>,
    /// The last round in which each state was visited.
    visited: Vec<u64>,
    round: u64,
}

impl Matcher {
    /// Deducts its steps from `budget`. Fails if that runs out or the pattern is unusable.
    pub(super) fn is_match(
        &mut self,
        pattern: &Pattern,
        text: &str,
        budget: &mut usize,
    ) -> Result<bool, &'static str> {
        let found = match pattern {
            Pattern::Unusable(reason) => return Err(reason),
            Pattern::General(nfa) => self.simulate(nfa, text.as_bytes(), budget),
            Pattern::OnePass(dfa) => budget.checked_sub(1 + text.len() / 2).map(|rest| {
                *budget = rest;
                dfa.is_match(&mut dfa.create_cache(), text)
            }),
        };
        found.ok_or("matching the schema's pattern exceeds the work limit")
    }

    fn simulate(&mut self, nfa: &NFA, text: &[u8], budget: &mut usize) -> Option<bool> {
        let Self { current, next, visited, round } = self;
        visited.resize(visited.len().max(nfa.states().len()), 0);
        current.clear();
        next.clear();
        for at in 0..=text.len() {
            *round += 1;
            if at == 0 || !nfa.is_always_start_anchored() {
                current.push(nfa.start_anchored());
            } else if current.is_empty() {
                break;
            }
            while let Some(id) = current.pop() {
                *budget = budget.checked_sub(1)?;
                if std::mem::replace(&mut visited[id.as_usize()], *round) == *round {
                    continue;
                }
                match nfa.state(id) {
                    State::Match { .. } => {
                        *budget = budget.checked_sub(current.len())?;
                        return Some(true);
                    }
                    State::ByteRange { trans } if trans.matches(text, at) => next.push(trans.next),
                    State::Sparse(transitions) => next.extend(transitions.matches(text, at)),
                    State::Dense(transitions) => next.extend(transitions.matches(text, at)),
                    State::Look { look, next } if nfa.look_matcher().matches(*look, text, at) => {
                        current.push(*next);
                    }
                    State::Union { alternates } => current.extend_from_slice(alternates),
                    State::BinaryUnion { alt1, alt2 } => current.extend([alt1, alt2]),
                    State::Capture { next, .. } => current.push(*next),
                    State::ByteRange { .. } | State::Look { .. } | State::Fail => {}
                }
            }
            std::mem::swap(current, next);
        }
        Some(false)
    }
}

/// Whether a pattern is invalid in every dialect, as opposed to unsupported here.
pub(super) fn is_malformed(source: &str) -> bool {
    Parser::new().parse(&translate(source)).is_err_and(|error| {
        matches!(
            error.kind(),
            ErrorKind::ClassUnclosed
                | ErrorKind::ClassRangeInvalid
                | ErrorKind::GroupUnclosed
                | ErrorKind::GroupUnopened
                | ErrorKind::EscapeUnexpectedEof
                | ErrorKind::RepetitionMissing
                | ErrorKind::RepetitionCountInvalid
        )
    })
}

/// Converts ECMA-262 syntax to Rust's, in which `\d`, `\w` and `\b` are not limited to ASCII, and
/// classes have nesting and set operators.
fn translate(source: &str) -> String {
    let mut out = String::new();
    let mut in_class = false;
    let mut characters = source.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next() {
                Some(class @ ('d' | 'D' | 'w' | 'W' | 's' | 'S')) => {
                    out += if class.is_lowercase() { "[" } else { "[^" };
                    out += match class {
                        'd' | 'D' => "0-9]",
                        'w' | 'W' => "0-9A-Za-z_]",
                        _ => r"\s\uFEFF--\x85]",
                    };
                }
                Some('b') if in_class => out += r"\x08",
                Some(boundary @ ('b' | 'B')) => out += &format!(r"(?-u:\{boundary})"),
                Some('c') if let Some(letter) = characters.next_if(char::is_ascii_alphabetic) => {
                    out.push(char::from(letter as u8 % 32));
                }
                Some('0') if !characters.peek().is_some_and(char::is_ascii_digit) => out.push('\0'),
                Some(literal @ ('<' | '>' | '\u{80}'..)) => out.push(literal),
                other => out.extend(std::iter::once('\\').chain(other)),
            },
            '[' | '&' | '~' if in_class => out.extend(['\\', character]),
            // A hyphen next to a class such as `\w` is a literal.
            '-' if in_class && starts_with_class(characters.clone()) => out += r"\-",
            '-' if in_class && characters.next_if_eq(&'-').is_some() => {
                out += if out.ends_with(['[', '^']) { r"\--" } else { r"-\-" };
            }
            '[' | ']' => {
                in_class = character == '[';
                out.push(character);
            }
            _ => out.push(character),
        }
    }
    out
}

fn starts_with_class(mut rest: impl Iterator<Item = char>) -> bool {
    rest.next() == Some('\\') && rest.next().is_some_and(|class| "dDwWsS".contains(class))
}
