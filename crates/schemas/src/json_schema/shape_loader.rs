//! Builds the shapes of a schema, and rejects invalid keywords and references.
//!
//! Verdicts depend on how keywords are grouped. The grouping here gives those of Confluent's
//! registry, which differ between the drafts before 2019-09 and the modern ones.

mod keywords;

use super::canonical::{self, KeyOrder};
use super::document::{Json, Kind};
use super::pattern;
use super::resolver::Resolver;
use super::shape::{Combination, Combinator, Constraints, Form, Shape, Shapes};
use super::syntax::{self, Draft};
use anyhow::{Context as _, ensure};
use keywords::{Keyword, adjust_modern_keywords, annotate, detach, group, has_effect};
use std::collections::{BTreeSet, HashMap, HashSet};

/// Every shape is charged its text and tokens, including those of its subschemas.
const MAX_COST: usize = 48 * 1024 * 1024;
const SHAPE_COST: usize = 256;
/// Parsing patterns is slow, so the syntax of further ones is not checked.
const MAX_CHECKED_PATTERN_BYTES: usize = 64 * 1024;
const MAX_REF_CHAIN: usize = 256;

pub(super) fn load(resolver: &Resolver) -> anyhow::Result<Shapes> {
    let mut loader =
        Loader { resolver, queue: Vec::new(), indexes: HashMap::new(), cost: 0, pattern_bytes: 0 };
    let root = loader.shape(resolver.root)?;
    let mut targets = Vec::new();
    while let Some(&schema) = loader.queue.get(targets.len()) {
        // Targets can overlap, and each has its own copy of the values in it.
        loader.cost += 32 * schema.size();
        targets.push(loader.shape(schema)?);
    }
    for (target, schema) in targets.iter().zip(loader.queue) {
        let mut chain = std::iter::successors(Some(target), |shape| match shape.form {
            Form::Ref(next) => targets.get(next),
            _ => None,
        });
        ensure!(
            chain.nth(MAX_REF_CHAIN).is_none(),
            "{}: $ref leads to a cycle or to a chain of over {MAX_REF_CHAIN} references",
            resolver.locate(schema)
        );
    }
    Ok(Shapes { root, targets })
}

struct Loader<'a> {
    resolver: &'a Resolver<'a>,
    /// The targets of references, and their indexes by position.
    queue: Vec<Json<'a>>,
    indexes: HashMap<usize, usize>,
    cost: usize,
    pattern_bytes: usize,
}

impl<'a> Loader<'a> {
    /// Confluent reads 2019-09 as 2020-12, and never mixes modern drafts with earlier ones.
    fn draft(&self, schema: Json) -> Draft {
        match (self.resolver.draft(self.resolver.root), self.resolver.draft(schema)) {
            (root, _) if root.is_modern() => Draft::V2020,
            (root, own) if own.is_modern() => root,
            (_, own) => own,
        }
    }

    fn charge(&mut self, schema: Json) -> anyhow::Result<()> {
        self.cost += SHAPE_COST + schema.text().len() + 4 * schema.size();
        ensure!(self.cost <= MAX_COST, "the schema is too complex");
        Ok(())
    }

    fn shape(&mut self, schema: Json<'a>) -> anyhow::Result<Shape> {
        self.charge(schema)?;
        let draft = self.draft(schema);
        syntax::check(schema, draft).with_context(|| self.resolver.locate(schema))?;
        if schema.kind() == Kind::Boolean {
            let mut shape = Shape::from(if schema.is_true() { Form::Any } else { Form::Never });
            shape.annotations.insert(String::new(), print(schema));
            return Ok(shape);
        }
        let mut parts = self.typed_parts(schema)?;
        for keyword in draft.keywords(schema) {
            parts.extend(self.untyped_part(schema, keyword)?.map(Shape::from));
        }
        parts.extend(self.conditional(schema)?);
        let mut shape = match parts.len() {
            0 | 1 => parts.pop().unwrap_or(Form::Any.into()),
            _ => combine(Combinator::All, parts, true).into(),
        };
        annotate(&mut shape, schema, draft);
        if let Form::Typed(kind, constraints) = &mut shape.form {
            adjust_modern_keywords(constraints, *kind, schema, draft);
        }
        Ok(shape)
    }

    fn untyped_part(
        &mut self,
        schema: Json,
        (keyword, value): Keyword<'a>,
    ) -> anyhow::Result<Option<Form>> {
        Ok(Some(match keyword {
            "$ref" | "$dynamicRef" => self.reference(schema, value.text())?,
            "const" => Form::Const(print(value)),
            "enum" => Form::Enum(value.items().map(print).collect()),
            "not" => Form::Not(Box::new(self.shape(value)?)),
            "allOf" => self.combination(Combinator::All, value)?,
            "anyOf" => self.combination(Combinator::Any, value)?,
            "oneOf" => self.combination(Combinator::One, value)?,
            "$defs" => {
                // Modern drafts require even unused definitions to be valid.
                for (_, definition) in value.members() {
                    self.target(definition);
                }
                return Ok(None);
            }
            _ => return Ok(None),
        }))
    }

    fn target(&mut self, schema: Json<'a>) -> usize {
        *self.indexes.entry(schema.position).or_insert_with(|| {
            self.queue.push(schema);
            self.queue.len() - 1
        })
    }

    fn reference(&mut self, schema: Json, uri: &str) -> anyhow::Result<Form> {
        match self.resolver.resolve(schema, uri) {
            Ok(target) => Ok(Form::Ref(self.target(target))),
            Err(_) if syntax::metaschema_path(uri).is_some() => Ok(Form::Opaque("a metaschema")),
            Err(error) => Err(error.context(self.resolver.locate(schema))),
        }
    }

    fn combination(&mut self, combinator: Combinator, list: Json<'a>) -> anyhow::Result<Form> {
        let mut members = Vec::new();
        for schema in list.items() {
            let member = self.shape(schema)?;
            match member.form {
                // In modern drafts, Confluent counts each part of a member as a member.
                Form::Combined(parts) if parts.implicit && self.draft(schema).is_modern() => {
                    members.extend(parts.members)
                }
                _ => members.push(member),
            }
        }
        Ok(combine(combinator, members, false))
    }

    fn conditional(&mut self, schema: Json<'a>) -> anyhow::Result<Option<Shape>> {
        let draft = self.draft(schema);
        let mut shape = Shape::from(Form::Opaque("if/then/else"));
        if !draft.is_modern() || schema.get("if").is_some() {
            for (keyword, value) in draft.keywords(schema) {
                if matches!(keyword, "if" | "then" | "else") {
                    self.shape(value)?;
                    shape.annotations.insert(keyword.into(), print(value));
                }
            }
        }
        Ok((!shape.annotations.is_empty()).then_some(shape))
    }

    /// Returns a shape for `type`, and one for each kind of value that other keywords constrain.
    fn typed_parts(&mut self, schema: Json<'a>) -> anyhow::Result<Vec<Shape>> {
        let draft = self.draft(schema);
        let mut keywords: Vec<_> =
            draft.keywords(schema).filter(|k| has_effect(*k, draft)).collect();
        let mut parts = Vec::new();
        if let Some(&(_, types)) = keywords.iter().find(|(keyword, _)| *keyword == "type") {
            let is_list = types.kind() == Kind::Array;
            let detached = if is_list && draft.is_modern() {
                detach(&mut keywords, schema, types)
            } else {
                Vec::new()
            };
            let mut unused = keywords.clone();
            for name in syntax::type_names(types) {
                let kind = Kind::from_type(name).context("unknown type")?;
                // In modern drafts, only the first of `integer` and `number` gets the bounds.
                let available = if draft.is_modern() { &unused } else { &keywords };
                parts.push(self.typed(schema, kind, Some(name), available)?);
                unused.retain(|(keyword, _)| group(keyword, draft) != Some(kind));
            }
            if is_list {
                parts = vec![combine(Combinator::Any, parts, false).into()];
            }
            keywords = [unused, detached].concat();
        }
        for kind in [Kind::Number, Kind::String, Kind::Array, Kind::Object] {
            if keywords.iter().any(|(keyword, _)| group(keyword, draft) == Some(kind)) {
                parts.push(self.typed(schema, kind, None, &keywords)?);
            }
        }
        Ok(parts)
    }

    fn typed(
        &mut self,
        schema: Json<'a>,
        kind: Kind,
        name: Option<&str>,
        keywords: &[Keyword<'a>],
    ) -> anyhow::Result<Shape> {
        self.charge(schema)?;
        let draft = self.draft(schema);
        let mut constraints = Constraints::default();
        constraints.scalars.extend(name.map(|name| ("type".into(), name.into())));
        for keyword in keywords.iter().filter(|(keyword, _)| group(keyword, draft) == Some(kind)) {
            self.constrain(&mut constraints, schema, *keyword)?;
        }
        // `additionalItems: false` closes only tuples.
        constraints
            .additional
            .take_if(|rest| constraints.items.is_some() && rest.form == Form::Never);
        Ok(Form::Typed(kind, Box::new(constraints)).into())
    }

    fn constrain(
        &mut self,
        out: &mut Constraints,
        schema: Json<'a>,
        (keyword, value): Keyword<'a>,
    ) -> anyhow::Result<()> {
        let modern = self.draft(schema).is_modern();
        let has_tuple = || schema.get("prefixItems").is_some_and(|tuple| tuple.size() > 1);
        match keyword {
            "properties" => out.properties.extend(self.named_shapes(value)?),
            "patternProperties" => {
                value.members().try_for_each(|(source, _)| self.check_pattern(schema, source))?;
                out.patterns = self.named_shapes(value)?;
            }
            "pattern" => {
                self.check_pattern(schema, value.text())?;
                out.scalars.insert(keyword.into(), value.text().into());
            }
            "dependentSchemas" => out.dependent_schemas.extend(self.named_shapes(value)?),
            "required" => out.required = names(value),
            "dependencies" | "dependentRequired" => {
                for (name, entry) in value.members() {
                    if entry.kind() != Kind::Array {
                        out.dependent_schemas.insert(name.into(), self.shape(entry)?);
                    } else if entry.size() > 1 {
                        out.dependent_required.insert(name.into(), names(entry));
                    }
                }
            }
            "items" | "prefixItems" if value.kind() == Kind::Array => {
                out.tuple = value.items().map(|item| self.shape(item)).collect::<Result<_, _>>()?;
            }
            "items" if !modern || (value.kind() != Kind::Boolean && !has_tuple()) => {
                out.items = Some(self.shape(value)?)
            }
            "items" | "additionalItems" | "additionalProperties" => {
                out.additional = Some(self.shape(value)?).filter(|_| !value.is_true());
            }
            "unevaluatedItems" | "unevaluatedProperties" => {
                out.unevaluated = Some(self.shape(value)?)
            }
            "contains" | "propertyNames" => {
                self.shape(value)?;
                out.scalars.insert(keyword.into(), print(value));
                if modern && keyword == "contains" {
                    for (limit, default) in [("minContains", Some("1")), ("maxContains", None)] {
                        let count = schema.get(limit).map(Json::text).or(default);
                        out.scalars.extend(count.map(|count| (limit.into(), count.into())));
                    }
                }
            }
            _ if value.kind() == Kind::Boolean && !value.is_true() => {}
            _ => {
                out.scalars.insert(keyword.into(), value.text().into());
            }
        }
        Ok(())
    }

    fn check_pattern(&mut self, schema: Json, source: &str) -> anyhow::Result<()> {
        self.pattern_bytes += source.len();
        ensure!(
            self.pattern_bytes > MAX_CHECKED_PATTERN_BYTES || !pattern::is_malformed(source),
            "{}: the pattern {source:.200} is not a regular expression",
            self.resolver.locate(schema)
        );
        Ok(())
    }

    fn named_shapes(&mut self, object: Json<'a>) -> anyhow::Result<Vec<(String, Shape)>> {
        object.members().map(|(name, schema)| Ok((name.into(), self.shape(schema)?))).collect()
    }
}

fn print(value: Json) -> String {
    canonical::print(value, KeyOrder::Sorted)
}

fn names(list: Json) -> BTreeSet<String> {
    list.items().map(|name| name.text().into()).collect()
}

fn combine(combinator: Combinator, mut members: Vec<Shape>, implicit: bool) -> Form {
    let single = members.len() == 1;
    let mut seen = HashSet::new();
    let mut first =
        members.iter().map(|member| seen.insert(member)).collect::<Vec<_>>().into_iter();
    members.retain(|_| first.next() == Some(true));
    Form::Combined(Combination { combinator, members, single, implicit })
}
