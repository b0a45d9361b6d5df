//! Compiles a schema for validation. A queue replaces recursion, so chains of references need no
//! stack.

use super::decimal::Decimal;
use super::document::{Json, Kind};
use super::pattern::Patterns;
use super::program::{Assertion, Integers, Node, NodeId, Program, Properties, Rule};
use super::resolver::Resolver;
use super::syntax::{self, Draft};
use foldhash::HashMap;
use std::cmp::Ordering;

pub(super) fn compile(resolver: &Resolver) -> Program {
    let mut compiler = Compiler {
        resolver,
        queue: Vec::new(),
        ids: HashMap::default(),
        patterns: Patterns::default(),
    };
    compiler.node(resolver.root);
    let mut dynamic_anchors = HashMap::<_, HashMap<_, _>>::default();
    for (&(resource, name), &schema) in &resolver.dynamic_anchors {
        dynamic_anchors.entry(name.to_owned()).or_default().insert(resource, compiler.node(schema));
    }
    let mut nodes = Vec::new();
    while let Some(&schema) = compiler.queue.get(nodes.len()) {
        let rules = compiler.rules(schema).unwrap_or_else(|e| vec![Rule::Unusable(e.to_string())]);
        nodes.push(Node { resource: resolver.resource(schema), rules: rules.into() });
    }
    Program { nodes, dynamic_anchors, pattern_memory: compiler.patterns.memory }
}

struct Compiler<'a> {
    resolver: &'a Resolver<'a>,
    queue: Vec<Json<'a>>,
    /// By position.
    ids: HashMap<usize, NodeId>,
    patterns: Patterns,
}

impl<'a> Compiler<'a> {
    fn node(&mut self, schema: Json<'a>) -> NodeId {
        *self.ids.entry(schema.position).or_insert_with(|| {
            self.queue.push(schema);
            self.queue.len() - 1
        })
    }

    fn nodes(&mut self, list: Json<'a>) -> Vec<NodeId> {
        list.items().map(|schema| self.node(schema)).collect()
    }

    fn child(&mut self, schema: Json<'a>, keyword: &str) -> Option<NodeId> {
        schema.get(keyword).map(|child| self.node(child))
    }

    fn rules(&mut self, schema: Json<'a>) -> anyhow::Result<Vec<Rule>> {
        let draft = self.resolver.draft(schema);
        syntax::check(schema, draft)?;
        let mut rules = Vec::new();
        if schema.text() == "false" {
            rules.push(Rule::Assert(Assertion::Never, "not allowed by the schema".into()));
        }
        let mut has_properties = false;
        for (keyword, value) in draft.keywords(schema) {
            match keyword {
                "$ref" | "$dynamicRef" | "$recursiveRef" => {
                    rules.push(self.reference(schema, keyword, value.text())?)
                }
                "allOf" => rules.extend(self.nodes(value).into_iter().map(Rule::Ref)),
                "properties" | "patternProperties" | "additionalProperties" | "required" => {
                    has_properties = true
                }
                "dependencies" | "dependentRequired" | "dependentSchemas" => {
                    rules.extend(value.members().map(|(name, entry)| self.dependency(name, entry)));
                }
                _ => match self.assertion(schema, keyword, value) {
                    Some((assertion, reason)) => rules.push(Rule::Assert(assertion, reason.into())),
                    None => rules.extend(self.applicator(schema, keyword, value)),
                },
            }
        }
        if has_properties {
            rules.push(Rule::Properties(Box::new(self.properties(schema))));
        }
        // A wrong type is the cheapest failure to find and the clearest to report.
        rules.sort_by_key(|rule| match rule {
            Rule::Assert(Assertion::Type { .. }, _) => 0,
            Rule::Unevaluated(..) => 2,
            _ => 1,
        });
        Ok(rules)
    }

    fn reference(&mut self, schema: Json, keyword: &str, uri: &str) -> anyhow::Result<Rule> {
        let target = self.resolver.resolve(schema, uri)?;
        let node = self.node(target);
        let anchor = uri.split_once('#').map_or("", |(_, anchor)| anchor);
        let key = (self.resolver.resource(target), anchor);
        Ok(if keyword != "$ref" && self.resolver.dynamic_anchors.contains_key(&key) {
            Rule::DynamicRef { anchor: anchor.to_owned(), default: node }
        } else {
            Rule::Ref(node)
        })
    }

    fn dependency(&mut self, name: &str, entry: Json<'a>) -> Rule {
        if entry.kind() == Kind::Array {
            Rule::DependentRequired(name.into(), entry.items().map(|n| n.text().into()).collect())
        } else {
            Rule::DependentSchema(name.into(), self.node(entry))
        }
    }

    fn properties(&mut self, schema: Json<'a>) -> Properties {
        let additional = self.child(schema, "additionalProperties");
        let mut properties = Properties { additional, ..Properties::default() };
        let members = |keyword| schema.get(keyword).into_iter().flat_map(Json::members);
        for (name, child) in members("properties") {
            properties.named.entry(name.into()).or_default().node = Some(self.node(child));
        }
        for (source, child) in members("patternProperties") {
            properties.patterns.push((self.patterns.get(source), self.node(child)));
        }
        for name in schema.get("required").into_iter().flat_map(Json::items).map(Json::text) {
            properties.named.entry(name.into()).or_default().required.get_or_insert_with(|| {
                properties.required.push(name.into());
                properties.required.len() - 1
            });
        }
        properties
    }

    fn applicator(&mut self, schema: Json<'a>, keyword: &str, value: Json<'a>) -> Option<Rule> {
        let draft = self.resolver.draft(schema);
        let limit = |keyword| draft.get(schema, keyword).and_then(count);
        Some(match keyword {
            "anyOf" => Rule::AnyOf(self.nodes(value)),
            "oneOf" => Rule::OneOf(self.nodes(value)),
            "not" => Rule::Not(self.node(value)),
            "if" => Rule::If {
                condition: self.node(value),
                then: self.child(schema, "then"),
                otherwise: self.child(schema, "else"),
            },
            "propertyNames" => Rule::PropertyNames(self.node(value)),
            "prefixItems" => {
                Rule::Items { prefix: self.nodes(value), rest: self.child(schema, "items") }
            }
            "items" if value.kind() == Kind::Array => Rule::Items {
                prefix: self.nodes(value),
                rest: self.child(schema, "additionalItems"),
            },
            "items" if draft.get(schema, "prefixItems").is_none() => {
                Rule::Items { prefix: Vec::new(), rest: Some(self.node(value)) }
            }
            "contains" => Rule::Contains {
                node: self.node(value),
                count: limit("minContains").unwrap_or(1)
                    ..=limit("maxContains").unwrap_or(usize::MAX),
                evaluates: draft == Draft::V2020,
            },
            "unevaluatedItems" => Rule::Unevaluated(Kind::Array, self.node(value)),
            "unevaluatedProperties" => Rule::Unevaluated(Kind::Object, self.node(value)),
            _ => return None,
        })
    }

    fn assertion(
        &mut self,
        schema: Json,
        keyword: &str,
        value: Json,
    ) -> Option<(Assertion, String)> {
        let text = value.text();
        let bound = |side, inclusive| {
            let relation = match (side, inclusive) {
                (Ordering::Less, true) => "at most",
                (Ordering::Less, false) => "less than",
                (_, true) => "at least",
                (_, false) => "greater than",
            };
            let limit = Decimal::parse(text);
            (Assertion::Bound { limit, side, inclusive }, format!("must be {relation} {text:.200}"))
        };
        let length = |kind, unit| {
            let (range, relation) = if keyword.starts_with("min") {
                (count(value)?..=usize::MAX, "at least")
            } else {
                (0..=count(value)?, "at most")
            };
            let reason = format!("the number of {unit} must be {relation} {text:.200}");
            Some((Assertion::Length(kind, range), reason))
        };
        let flag = |keyword| schema.get(keyword).is_some_and(Json::is_true);
        Some(match keyword {
            "type" => type_assertion(value, self.resolver.draft(schema)),
            "enum" => (enumeration(value.items()), "must be a value of the schema's enum".into()),
            "const" => (enumeration([value].into_iter()), "must equal the schema's const".into()),
            "minimum" => bound(Ordering::Greater, !flag("exclusiveMinimum")),
            "maximum" => bound(Ordering::Less, !flag("exclusiveMaximum")),
            "exclusiveMinimum" if value.kind() == Kind::Number => bound(Ordering::Greater, false),
            "exclusiveMaximum" if value.kind() == Kind::Number => bound(Ordering::Less, false),
            "multipleOf" => (
                Assertion::MultipleOf(Decimal::parse(text)),
                format!("must be a multiple of {text:.200}"),
            ),
            "minLength" | "maxLength" => length(Kind::String, "characters")?,
            "minItems" | "maxItems" => length(Kind::Array, "items")?,
            "minProperties" | "maxProperties" => length(Kind::Object, "properties")?,
            "pattern" => (
                Assertion::Pattern(self.patterns.get(text)),
                format!("must match the pattern {text:.200}"),
            ),
            "uniqueItems" if value.is_true() => {
                (Assertion::UniqueItems, "must have unique items".into())
            }
            _ => return None,
        })
    }
}

fn count(value: Json) -> Option<usize> {
    value.text().parse::<f64>().ok().map(|count| count as usize)
}

fn type_assertion(value: Json, draft: Draft) -> (Assertion, String) {
    let (mut kinds, mut integers) = (0, Integers::None);
    let names: Vec<_> = syntax::type_names(value).collect();
    for name in &names {
        match *name {
            "integer" if draft == Draft::V4 => integers = Integers::ByNotation,
            "integer" => integers = Integers::ByValue,
            _ => kinds |= Kind::from_type(name).map_or(0, |kind| 1 << kind as u8),
        }
    }
    (Assertion::Type { kinds, integers }, format!("must be of type {:.200}", names.join(" or ")))
}

fn enumeration<'a>(values: impl Iterator<Item = Json<'a>>) -> Assertion {
    let keys = values.map(|value| {
        let mut key = Vec::new();
        value.write_key(&mut key);
        key
    });
    Assertion::Enum(keys.collect())
}
