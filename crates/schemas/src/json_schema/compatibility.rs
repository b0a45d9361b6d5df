//! Decides whether a reader schema accepts the records of a writer schema.
//!
//! The verdicts are those of Confluent's registry, so that a subject evolves alike in both. They
//! compare structure and are not a proof: for example, they ignore `if`, `contains` and `format`.

mod combinations;
mod containers;
mod scalars;

use super::document::{Kind, push_key};
use super::pattern::{Matcher, Patterns};
use super::shape::{Form, Shape, Shapes};
use crate::problem::Incompatibility;
use foldhash::{HashMap, HashSet};
use std::fmt::Display;
use std::ptr;

const MAX_REPORTS: usize = 20;
const MAX_STEPS: usize = 5_000_000;
const MAX_DEPTH: usize = 2000;
const TOO_COMPLEX: &str = "the schemas are too complex to compare";

pub(super) fn compare(reader: &Shapes, writer: &Shapes, lenient: bool) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader_targets: &reader.targets,
        writer_targets: &writer.targets,
        lenient,
        budget: MAX_STEPS,
        ..Comparison::default()
    };
    comparison.compare(&reader.root, &writer.root);
    let Some(reason) = comparison.aborted else { return comparison.reports };
    vec![Incompatibility {
        kind: "SCHEMA_TOO_COMPLEX",
        path: String::new(),
        reason: reason.into(),
        remedy: "simplify the schema, or set the compatibility level to NONE".into(),
    }]
}

enum Segment<'a> {
    Property(&'a str),
    Item(usize),
    AnyItem,
}

/// The addresses of a reader's and a writer's shape.
type Pair = (*const Shape, *const Shape);

#[derive(Default)]
struct Comparison<'a> {
    reader_targets: &'a [Shape],
    writer_targets: &'a [Shape],
    lenient: bool,
    budget: usize,
    depth: usize,
    aborted: Option<&'static str>,
    path: Vec<Segment<'a>>,
    reports: Vec<Incompatibility>,
    /// In a trial, problems are counted but not reported.
    in_trial: bool,
    problems: usize,
    /// The writer's shapes in progress, each with the reader's.
    active: HashMap<*const Shape, *const Shape>,
    /// Counts the recursions that were accepted although they met another shape of the reader.
    /// Such a result depends on the path, so it is not cached.
    assumptions: usize,
    /// Pairs that are compatible if those in progress are, and their order of insertion.
    compatible: HashSet<Pair>,
    compatible_order: Vec<Pair>,
    patterns: Patterns,
    matcher: Matcher,
}

impl<'a> Comparison<'a> {
    fn is_reporting(&self) -> bool {
        !self.in_trial && self.reports.len() < MAX_REPORTS
    }

    fn report(&mut self, kind: &'static str, reason: impl Display, remedy: impl Display) {
        self.problems += 1;
        if !self.is_reporting() {
            return;
        }
        let mut path = String::new();
        for segment in &self.path {
            match segment {
                Segment::Property(name) => push_key(&mut path, name),
                Segment::Item(index) => path += &format!("[{index}]"),
                Segment::AnyItem => path += "[]",
            }
        }
        let (reason, remedy) = (reason.to_string(), remedy.to_string());
        self.reports.push(Incompatibility { kind, path, reason, remedy });
    }

    fn at(&mut self, segment: Segment<'a>, work: impl FnOnce(&mut Self)) {
        self.path.push(segment);
        work(self);
        self.path.pop();
    }

    /// Returns whether the comparison may continue.
    fn spend(&mut self, steps: usize) -> bool {
        self.budget = self.budget.saturating_sub(steps);
        if self.budget == 0 || self.depth > MAX_DEPTH {
            self.aborted.get_or_insert(TOO_COMPLEX);
        }
        self.aborted.is_none()
    }

    /// Compares in a trial.
    fn accepts(&mut self, reader: &'a Shape, writer: &'a Shape) -> bool {
        let (outer, assumptions) = ((self.in_trial, self.problems), self.assumptions);
        (self.in_trial, self.problems) = (true, 0);
        let accepted = self.compare(reader, writer);
        (self.in_trial, self.problems) = outer;
        if !accepted {
            self.assumptions = assumptions;
        }
        accepted
    }

    /// Follows one reference on each side. Confluent does not follow a reference to a reference.
    fn resolve(&self, reader: &'a Shape, writer: &'a Shape) -> (&'a Shape, &'a Shape) {
        let resolve = |shape: &'a Shape, targets: &'a [Shape]| match shape.form {
            Form::Ref(index) => &targets[index],
            _ => shape,
        };
        (resolve(reader, self.reader_targets), resolve(writer, self.writer_targets))
    }

    /// Returns whether the shapes are compatible.
    fn compare(&mut self, reader: &'a Shape, writer: &'a Shape) -> bool {
        let is_shared = matches!(reader.form, Form::Ref(_)) || matches!(writer.form, Form::Ref(_));
        let (reader, writer) = self.resolve(reader, writer);
        let pair = (ptr::from_ref(reader), ptr::from_ref(writer));
        if !self.spend(1) || (self.problems > 0 && !self.is_reporting()) {
            return false;
        }
        if self.compatible.contains(&pair) {
            return true;
        }
        self.spend(reader.weight() + writer.weight());
        let (problems, assumptions) = (self.problems, self.assumptions);
        let cached = self.compatible_order.len();
        self.depth += 1;
        if !same_form(reader, writer) {
            self.different_forms(reader, writer);
        } else if let Some(counterpart) = self.active.get(&pair.1) {
            self.assumptions += usize::from(*counterpart != pair.0);
        } else {
            self.active.insert(pair.1, pair.0);
            self.contents(reader, writer);
            self.active.remove(&pair.1);
        }
        self.depth -= 1;
        if (problems, assumptions) != (self.problems, self.assumptions) {
            for dependent in self.compatible_order.drain(cached..) {
                self.compatible.remove(&dependent);
            }
        } else if is_shared && self.compatible.insert(pair) {
            self.compatible_order.push(pair);
        }
        problems == self.problems
    }

    fn different_forms(&mut self, reader: &'a Shape, writer: &'a Shape) {
        if reader.form == Form::Any
            || writer.form == Form::Never
            || (reader.connect_bytes && writer.connect_bytes)
            || self.accepts_through_member(reader, writer)
        {
            return;
        }
        self.report(
            "TYPE_CHANGED",
            format_args!(
                "the reader schema has {}, but the writer schema has {}",
                reader.describe(),
                writer.describe()
            ),
            "keep the type, or list the writer's type as an alternative in the reader schema",
        );
    }

    fn contents(&mut self, reader: &'a Shape, writer: &'a Shape) {
        match (&reader.form, &writer.form) {
            (Form::Typed(kind, reader), Form::Typed(_, writer)) => {
                match kind {
                    Kind::Object => self.objects(reader, writer),
                    Kind::Array => self.arrays(reader, writer),
                    _ => {}
                }
                self.scalars(reader, writer);
            }
            (Form::Combined(reader), Form::Combined(writer)) => self.combinations(reader, writer),
            (Form::Enum(reader), Form::Enum(writer)) => {
                if let Some(value) = writer.difference(reader).next() {
                    self.report(
                        if reader.is_subset(writer) {
                            "ENUM_ARRAY_NARROWED"
                        } else {
                            "ENUM_ARRAY_CHANGED"
                        },
                        format_args!("the reader schema's enum lacks the value {value:.200}"),
                        "list every value of the writer's enum in the reader schema",
                    );
                }
            }
            (Form::Const(reader), Form::Const(writer)) if reader != writer => self.report(
                "ENUM_ARRAY_CHANGED",
                format_args!(
                    "the reader's const is {reader:.200}, but the writer's is {writer:.200}"
                ),
                "keep the value, or list both as alternatives in the reader schema",
            ),
            (Form::Not(reader), Form::Not(writer)) => {
                // Negation reverses the roles.
                std::mem::swap(&mut self.reader_targets, &mut self.writer_targets);
                let accepted = self.accepts(writer, reader);
                std::mem::swap(&mut self.reader_targets, &mut self.writer_targets);
                if !accepted {
                    self.report(
                        "NOT_TYPE_EXTENDED",
                        "the reader schema's `not` excludes values that the writer schema allows",
                        "exclude in the reader schema only what the writer schema excludes",
                    );
                }
            }
            _ => {}
        }
    }
}

fn same_form(reader: &Shape, writer: &Shape) -> bool {
    match (&reader.form, &writer.form) {
        (Form::Typed(reader, _), Form::Typed(writer, _)) => reader == writer,
        (Form::Opaque(reader), Form::Opaque(writer)) => reader == writer,
        (reader, writer) => std::mem::discriminant(reader) == std::mem::discriminant(writer),
    }
}
