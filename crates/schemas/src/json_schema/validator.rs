//! Validates records. A small schema can require exponential work or endless recursion, so every
//! step counts against a budget. General-purpose validators have no such limit.

mod assertions;
mod containers;

use super::document::{Json, Tokens, push_key};
use super::parser;
use super::pattern::{Matcher, Pattern};
use super::program::{Assertion, NodeId, Program, Rule};
use crate::problem::Violation;
use std::cell::RefCell;
use std::ops::Range;

const MAX_RECORD_DEPTH: usize = 128;
/// Keeps the stack of an unoptimized build under 1 MiB.
const MAX_SUBSCHEMA_DEPTH: usize = 400;
const BASE_STEPS: usize = 10_000;
const STEPS_PER_BYTE: usize = 64;
/// Hashing, copying or comparing this many bytes counts as one step.
const BYTES_PER_STEP: usize = 16;
/// Larger records use temporary buffers, so that threads retain little memory.
const MAX_BUFFERED_BYTES: usize = 64 * 1024;

thread_local! {
    static BUFFERS: RefCell<(Tokens, Buffers)> = RefCell::default();
}

#[derive(Default)]
struct Buffers {
    /// The dynamic scope: the resource of each subschema in progress.
    scope: Vec<usize>,
    /// A stack of the positions of evaluated items and properties.
    evaluated: Vec<u32>,
    /// A stack of flags for the required properties of the objects in progress.
    present: Vec<bool>,
    keys: Vec<u8>,
    key_ranges: Vec<Range<usize>>,
    matcher: Matcher,
}

pub(super) fn validate(program: &Program, payload: &[u8]) -> Result<(), Violation> {
    let malformed = |reason| Violation { path: String::new(), reason };
    let text = str::from_utf8(payload).map_err(|_| malformed("invalid JSON: not UTF-8".into()))?;
    let run = |(tokens, buffers): &mut (Tokens, Buffers)| {
        let document = parser::parse(text, MAX_RECORD_DEPTH, tokens)
            .map_err(|error| malformed(error.to_string()))?;
        let budget = BASE_STEPS + STEPS_PER_BYTE * text.len();
        let mut validator =
            Validator { program, buffers, budget, tracked: None, failure: Failure::default() };
        let root = document.root();
        validator.node(0, root).map_err(|stop| validator.failure.violation(stop, root))
    };
    if text.len() > MAX_BUFFERED_BYTES {
        run(&mut Default::default())
    } else {
        BUFFERS.with_borrow_mut(run)
    }
}

/// The details are in `Validator::failure`, which keeps stack frames small.
#[derive(Clone, Copy, PartialEq)]
enum Stop {
    Invalid,
    /// There is no verdict, so `not` and `anyOf` cannot turn this into a success.
    Aborted,
}

type Outcome<T = ()> = Result<T, Stop>;

/// Borrows its text, because alternatives fail routinely in valid records.
#[derive(Clone, Copy, Default)]
struct Failure<'a> {
    position: usize,
    missing_property: Option<&'a str>,
    reason: &'a str,
    wrong_type: bool,
}

impl Failure<'_> {
    fn violation(self, stop: Stop, root: Json) -> Violation {
        let mut path = root.path_to(self.position);
        if let Some(name) = self.missing_property {
            push_key(&mut path, name);
        }
        let prefix = if stop == Stop::Aborted { "cannot be validated: " } else { "" };
        Violation { path, reason: format!("{prefix}{:.500}", self.reason) }
    }
}

struct Validator<'a> {
    program: &'a Program,
    buffers: &'a mut Buffers,
    budget: usize,
    /// The position of the container whose evaluated children an `Unevaluated` rule will need.
    tracked: Option<usize>,
    failure: Failure<'a>,
}

impl<'a> Validator<'a> {
    fn stop<T>(&mut self, stop: Stop, value: Json, reason: &'a str) -> Outcome<T> {
        self.failure = Failure { position: value.position, reason, ..Failure::default() };
        Err(stop)
    }

    fn require(&mut self, holds: bool, value: Json, reason: &'a str) -> Outcome {
        if holds { Ok(()) } else { self.stop(Stop::Invalid, value, reason) }
    }

    fn spend(&mut self, steps: usize, value: Json) -> Outcome {
        if steps > self.budget {
            return self.stop(Stop::Aborted, value, "the schema exceeds the work limit");
        }
        self.budget -= steps;
        Ok(())
    }

    fn is_match(&mut self, pattern: &Pattern, string: Json) -> Outcome<bool> {
        let found = self.buffers.matcher.is_match(pattern, string.text(), &mut self.budget);
        found.or_else(|reason| self.stop(Stop::Aborted, string, reason))
    }

    fn node(&mut self, id: NodeId, value: Json) -> Outcome {
        let node = &self.program.nodes[id];
        self.spend(node.rules.len().max(1), value)?;
        if let [Rule::Assert(assertion, reason)] = &*node.rules {
            return self.assert(assertion, reason, value);
        }
        if self.buffers.scope.len() == MAX_SUBSCHEMA_DEPTH {
            return self.stop(Stop::Aborted, value, "the schema's references nest too deeply");
        }
        let (outer, mark) = (self.tracked, self.buffers.evaluated.len());
        if let Some(Rule::Unevaluated(..)) = node.rules.last() {
            self.tracked = Some(value.position);
        }
        self.buffers.scope.push(node.resource);
        let mut outcome = Ok(());
        for rule in &node.rules {
            outcome = self.rule(rule, value, mark);
            if outcome.is_err() {
                break;
            }
        }
        self.buffers.scope.pop();
        self.tracked = outer;
        if outcome.is_err() || outer != Some(value.position) {
            self.buffers.evaluated.truncate(mark);
        }
        outcome
    }

    fn accepts(&mut self, id: NodeId, value: Json) -> Outcome<bool> {
        match self.node(id, value) {
            Err(Stop::Aborted) => Err(Stop::Aborted),
            outcome => Ok(outcome.is_ok()),
        }
    }

    fn assert(&mut self, assertion: &Assertion, reason: &'a str, value: Json) -> Outcome {
        let holds = self.holds(assertion, value)?;
        self.require(holds, value, reason).inspect_err(|_| {
            self.failure.wrong_type = matches!(assertion, Assertion::Type { .. });
        })
    }

    /// `mark` is where the entries of the rule's node start in `Buffers::evaluated`.
    fn rule(&mut self, rule: &'a Rule, value: Json, mark: usize) -> Outcome {
        match rule {
            Rule::Assert(assertion, reason) => self.assert(assertion, reason, value),
            Rule::Unusable(reason) => self.stop(Stop::Aborted, value, reason),
            Rule::Properties(properties) => self.properties(properties, value),
            Rule::PropertyNames(node) => self.property_names(*node, value),
            Rule::DependentRequired(name, names) => self.dependent_required(name, names, value),
            Rule::DependentSchema(name, node) => {
                if self.has_property(name, value)? {
                    self.node(*node, value)
                } else {
                    Ok(())
                }
            }
            Rule::Items { prefix, rest } => self.items(prefix, *rest, value),
            Rule::Contains { node, count, evaluates } => {
                self.contains(*node, count, *evaluates, value)
            }
            Rule::Unevaluated(kind, node) if *kind == value.kind() => {
                self.unevaluated(*node, value, mark)
            }
            Rule::Unevaluated(..) => Ok(()),
            Rule::Ref(node) => self.node(*node, value),
            Rule::DynamicRef { anchor, default } => self.dynamic_ref(anchor, *default, value),
            Rule::AnyOf(nodes) => self.alternatives(nodes, false, value),
            Rule::OneOf(nodes) => self.alternatives(nodes, true, value),
            Rule::Not(node) => {
                let accepted = self.accepts(*node, value)?;
                self.require(!accepted, value, "matches a schema that `not` excludes")
            }
            Rule::If { condition, then, otherwise } => {
                let branch = if self.accepts(*condition, value)? { then } else { otherwise };
                branch.map_or(Ok(()), |node| self.node(node, value))
            }
        }
    }

    fn dynamic_ref(&mut self, anchor: &str, default: NodeId, value: Json) -> Outcome {
        self.spend(self.buffers.scope.len() + anchor.len() / BYTES_PER_STEP, value)?;
        let targets = self.program.dynamic_anchors.get(anchor);
        let outermost = self.buffers.scope.iter().find_map(|resource| targets?.get(resource));
        self.node(*outermost.unwrap_or(&default), value)
    }

    fn alternatives(&mut self, nodes: &[NodeId], exclusive: bool, value: Json) -> Outcome {
        let (mut matched, mut candidates, mut candidate) = (false, 0, Failure::default());
        for node in nodes {
            if self.accepts(*node, value)? {
                if !exclusive && self.tracked != Some(value.position) {
                    return Ok(());
                }
                self.require(
                    !(exclusive && matched),
                    value,
                    "matches several alternatives of oneOf",
                )?;
                matched = true;
            } else if !self.failure.wrong_type || self.failure.position != value.position {
                (candidates, candidate) = (candidates + 1, self.failure);
            }
        }
        // If one alternative has the right type, as in a nullable field, report its failure.
        if !matched && candidates == 1 {
            self.failure = candidate;
            return Err(Stop::Invalid);
        }
        self.require(matched, value, "matches none of the schema's alternatives")
    }
}
