//! The structure that compatibility checks compare. A subschema with keywords of several forms,
//! such as `type` and `enum`, is an `allOf` of one shape for each form.

use super::document::Kind;
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Shapes {
    pub(super) root: Shape,
    /// Indexed by `Form::Ref`.
    pub(super) targets: Vec<Shape>,
}

#[derive(PartialEq, Eq, Hash)]
pub(super) struct Shape {
    pub(super) form: Form,
    pub(super) has_default: bool,
    /// Kafka Connect writes decimals as either strings or numbers, and marks both as bytes.
    pub(super) connect_bytes: bool,
    /// The text of the keywords that are not compared. It tells similar alternatives apart.
    pub(super) annotations: BTreeMap<String, String>,
}

#[derive(PartialEq, Eq, Hash)]
pub(super) enum Form {
    Any,
    Never,
    Typed(Kind, Box<Constraints>),
    Const(String),
    Enum(BTreeSet<String>),
    Not(Box<Shape>),
    Combined(Combination),
    Ref(usize),
    /// Conditionals and metaschemas, whose contents are not compared.
    Opaque(&'static str),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Combinator {
    All,
    Any,
    One,
}

#[derive(PartialEq, Eq, Hash)]
pub(super) struct Combination {
    pub(super) combinator: Combinator,
    /// Without duplicates.
    pub(super) members: Vec<Shape>,
    /// Whether the schema lists exactly one member.
    pub(super) single: bool,
    /// Whether the members are the parts of one subschema.
    pub(super) implicit: bool,
}

#[derive(Default, PartialEq, Eq, Hash)]
pub(super) struct Constraints {
    /// The text of `type`, `pattern`, `uniqueItems` and the numeric keywords.
    pub(super) scalars: BTreeMap<String, String>,
    pub(super) properties: BTreeMap<String, Shape>,
    pub(super) patterns: Vec<(String, Shape)>,
    pub(super) required: BTreeSet<String>,
    pub(super) dependent_required: BTreeMap<String, BTreeSet<String>>,
    pub(super) dependent_schemas: BTreeMap<String, Shape>,
    pub(super) items: Option<Shape>,
    pub(super) tuple: Vec<Shape>,
    /// For undeclared properties, or the items after a tuple.
    pub(super) additional: Option<Shape>,
    pub(super) unevaluated: Option<Shape>,
}

impl Constraints {
    pub(super) fn scalar(&self, keyword: &str) -> Option<&str> {
        self.scalars.get(keyword).map(String::as_str)
    }

    /// The shape of undeclared properties or items, unless they are unrestricted.
    pub(super) fn undeclared(&self) -> Option<&Shape> {
        self.additional.as_ref().or(self.unevaluated.as_ref().filter(|rest| rest.form != Form::Any))
    }
}

impl From<Form> for Shape {
    fn from(form: Form) -> Self {
        Self { form, has_default: false, connect_bytes: false, annotations: BTreeMap::new() }
    }
}

impl Shape {
    pub(super) fn name(&self) -> &str {
        match &self.form {
            Form::Any => "any type",
            Form::Never => "the schema false",
            Form::Typed(kind, constraints) => constraints.scalar("type").unwrap_or(kind.name()),
            Form::Const(_) => "const",
            Form::Enum(_) => "enum",
            Form::Not(_) => "not",
            Form::Combined(combination) => combination.name(),
            Form::Ref(_) => "$ref",
            Form::Opaque(name) => name,
        }
    }

    pub(super) fn describe(&self) -> String {
        match &self.form {
            Form::Combined(combination) => combination.describe(),
            _ => self.name().to_owned(),
        }
    }

    /// The steps that comparing this shape takes, without its subschemas.
    pub(super) fn weight(&self) -> usize {
        let weight = |text: &String| 1 + text.len() / 64;
        1 + match &self.form {
            Form::Const(value) => weight(value),
            Form::Enum(values) => values.iter().map(weight).sum(),
            Form::Combined(combination) => combination.members.len() / 8,
            Form::Typed(_, constraints) => {
                let dependencies = &constraints.dependent_required;
                let texts = (constraints.scalars.values())
                    .chain(constraints.properties.keys())
                    .chain(constraints.dependent_schemas.keys())
                    .chain(dependencies.keys())
                    .chain(dependencies.values().flatten());
                constraints.tuple.len() + texts.map(weight).sum::<usize>()
            }
            _ => 0,
        }
    }
}

impl Combination {
    fn name(&self) -> &'static str {
        ["allOf", "anyOf", "oneOf"][self.combinator as usize]
    }

    pub(super) fn describe(&self) -> String {
        const MAX_NAMES: usize = 8;
        let mut names: Vec<_> = self.members.iter().take(MAX_NAMES).map(Shape::name).collect();
        if self.members.len() > MAX_NAMES {
            names.push("...");
        }
        if self.implicit {
            names.join(" with ")
        } else {
            format!("{}({})", self.name(), names.join(", "))
        }
    }
}
