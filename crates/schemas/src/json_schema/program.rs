//! A schema compiled for validation. Subschemas refer to each other by index, so dropping a program
//! does not recurse.

use super::decimal::Decimal;
use super::document::Kind;
use super::pattern::Pattern;
use foldhash::{HashMap, HashSet};
use std::cmp::Ordering;
use std::ops::RangeInclusive;
use std::sync::Arc;

pub(super) type NodeId = usize;

pub(super) struct Program {
    /// The root is first.
    pub(super) nodes: Vec<Node>,
    /// By name and resource.
    pub(super) dynamic_anchors: HashMap<String, HashMap<usize, NodeId>>,
    pub(super) pattern_memory: usize,
}

pub(super) struct Node {
    pub(super) resource: usize,
    pub(super) rules: Box<[Rule]>,
}

pub(super) enum Rule {
    /// With the reason to report if it fails.
    Assert(Assertion, Box<str>),
    /// The subschema cannot be evaluated, for this reason.
    Unusable(String),
    Properties(Box<Properties>),
    PropertyNames(NodeId),
    DependentRequired(String, Vec<String>),
    DependentSchema(String, NodeId),
    Items {
        prefix: Vec<NodeId>,
        rest: Option<NodeId>,
    },
    Contains {
        node: NodeId,
        count: RangeInclusive<usize>,
        evaluates: bool,
    },
    Ref(NodeId),
    DynamicRef {
        anchor: String,
        default: NodeId,
    },
    AnyOf(Vec<NodeId>),
    OneOf(Vec<NodeId>),
    Not(NodeId),
    If {
        condition: NodeId,
        then: Option<NodeId>,
        otherwise: Option<NodeId>,
    },
    /// Follows all other rules of its node.
    Unevaluated(Kind, NodeId),
}

/// A rule without subschemas.
pub(super) enum Assertion {
    Never,
    /// `kinds` has one bit for each `Kind`.
    Type {
        kinds: u8,
        integers: Integers,
    },
    /// The results of `Json::write_key`.
    Enum(HashSet<Vec<u8>>),
    /// A number must be on this side of the limit.
    Bound {
        limit: Decimal,
        side: Ordering,
        inclusive: bool,
    },
    MultipleOf(Decimal),
    Length(Kind, RangeInclusive<usize>),
    Pattern(Arc<Pattern>),
    UniqueItems,
}

/// The numbers that a type allows as integers.
pub(super) enum Integers {
    None,
    /// In draft 4, `1.0` is not an integer.
    ByNotation,
    ByValue,
}

#[derive(Default)]
pub(super) struct Properties {
    pub(super) named: HashMap<String, Property>,
    pub(super) required: Vec<String>,
    pub(super) patterns: Vec<(Arc<Pattern>, NodeId)>,
    pub(super) additional: Option<NodeId>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Property {
    pub(super) node: Option<NodeId>,
    /// An index into `Properties::required`.
    pub(super) required: Option<usize>,
}

impl Program {
    /// Estimates the heap bytes, apart from text that is copied from the schema.
    pub(super) fn memory(&self) -> usize {
        const ENTRY_BYTES: usize = 160;
        let entries = self.nodes.iter().flat_map(|node| &node.rules).map(|rule| match rule {
            Rule::Assert(Assertion::Enum(keys), _) => {
                1 + keys.iter().map(|key| 1 + key.capacity() / ENTRY_BYTES).sum::<usize>()
            }
            Rule::Properties(properties) => 3 + properties.named.len() + properties.patterns.len(),
            Rule::DependentRequired(_, names) => 1 + names.len(),
            Rule::Unusable(_) => 3,
            _ => 1,
        });
        ENTRY_BYTES * (entries.sum::<usize>() + 2 * self.dynamic_anchors.len())
            + 3 * size_of::<Node>() * self.nodes.len()
            + self.pattern_memory
    }
}
