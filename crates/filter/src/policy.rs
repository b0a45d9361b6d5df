//! SNS filter policies. Every field must match, and a field matches if any of its rules does.

use crate::Message;
use crate::json::{Strict, for_each, read_object};
use crate::rule::{Invalid, Rule, Scalar, invalid};
use serde_json::Value;

/// Limits the nesting of a policy, and of the arrays that it looks into.
const MAX_DEPTH: usize = 8;

const OR: &str = "$or";

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Policy {
    /// The fields that `condition` refers to, by index.
    names: Vec<String>,
    condition: Condition,
}

#[derive(Clone, Debug, PartialEq)]
enum Condition {
    All(Vec<Self>),
    Any(Vec<Self>),
    Rules(usize, Vec<Rule>),
    Nested(usize, Box<Policy>),
}

impl Policy {
    pub(crate) fn parse(text: &str, allows_nesting: bool) -> Result<Self, Invalid> {
        let Strict(policy) = serde_json::from_str(text).map_err(|error| {
            let position = format!("line {} column {}", error.line(), error.column());
            let reason = error.to_string().replace(&format!(" at {position}"), "");
            (position, reason)
        })?;
        Self::of(&policy, "$", 0, allows_nesting)
    }

    fn of(policy: &Value, path: &str, depth: usize, allows_nesting: bool) -> Result<Self, Invalid> {
        let mut parser = Parser { names: Vec::new(), allows_nesting };
        let condition = parser.object(policy, path, depth)?;
        Ok(Self { names: parser.names, condition })
    }

    pub(crate) fn matches_headers(&self, record: &impl Message) -> bool {
        self.condition.holds(&|leaf| {
            let Condition::Rules(field, rules) = leaf else { return false };
            match record.header(&self.names[*field]) {
                Some(value) => any_matches(rules, &value.map_or(Scalar::Null, Scalar::Untyped)),
                None => matches_absence(rules),
            }
        })
    }

    /// Returns `None` if the value is not a JSON object.
    pub(crate) fn matches_json(&self, value: &[u8]) -> Option<bool> {
        read_object(value, |text| self.matches_object(text))
    }

    fn matches_object(&self, text: &str) -> Option<bool> {
        let mut fields = vec![None; self.names.len()];
        for_each(text, |name, value| {
            if let Some(index) = self.names.iter().position(|wanted| wanted == name) {
                fields[index] = Some(value);
            }
        })?;
        Some(self.condition.holds(&|leaf| match leaf {
            Condition::Rules(field, rules) => {
                let matches = |text| Scalar::of_json(text).map(|value| any_matches(rules, &value));
                let found = fields[*field].and_then(|text| any_element(text, 0, &matches));
                found.unwrap_or_else(|| matches_absence(rules))
            }
            Condition::Nested(field, policy) => {
                let matches =
                    |text: &str| text.starts_with('{').then(|| policy.matches_object(text))?;
                let found = fields[*field].and_then(|text| any_element(text, 0, &matches));
                found.or_else(|| policy.matches_object("{}")) == Some(true)
            }
            Condition::All(_) | Condition::Any(_) => false,
        }))
    }
}

fn any_matches(rules: &[Rule], value: &Scalar<'_>) -> bool {
    rules.iter().any(|rule| rule.matches(value))
}

fn matches_absence(rules: &[Rule]) -> bool {
    rules.contains(&Rule::Exists(false))
}

/// Whether a value matches or, if it is an array, any of its elements. `None` if `matches` applies
/// to none of them.
fn any_element<'a>(
    text: &'a str,
    depth: usize,
    matches: &impl Fn(&'a str) -> Option<bool>,
) -> Option<bool> {
    if !text.starts_with('[') {
        return matches(text);
    }
    let mut found = None;
    for_each(text, |_, element| {
        if found != Some(true) && depth < MAX_DEPTH {
            found = found.max(any_element(element, depth + 1, matches));
        }
    })?;
    found
}

impl Condition {
    fn holds(&self, leaf: &impl Fn(&Self) -> bool) -> bool {
        match self {
            Self::All(conditions) => conditions.iter().all(|one| one.holds(leaf)),
            Self::Any(conditions) => conditions.iter().any(|one| one.holds(leaf)),
            _ => leaf(self),
        }
    }
}

/// Parses the conditions on one object.
struct Parser {
    names: Vec<String>,
    allows_nesting: bool,
}

impl Parser {
    fn object(&mut self, policy: &Value, path: &str, depth: usize) -> Result<Condition, Invalid> {
        let Some(fields) = policy.as_object() else { return invalid(path, "expected an object") };
        if depth >= MAX_DEPTH {
            return invalid(path, &format!("a policy has at most {MAX_DEPTH} levels"));
        }
        let mut fields = Vec::from_iter(fields);
        fields.sort_by_key(|(name, _)| *name);
        let fields = fields
            .into_iter()
            .map(|(name, value)| self.field(name, value, &format!("{path}.{name}"), depth + 1));
        fields.collect::<Result<_, _>>().map(Condition::All)
    }

    fn field(
        &mut self,
        name: &str,
        value: &Value,
        path: &str,
        depth: usize,
    ) -> Result<Condition, Invalid> {
        let at = |index| format!("{path}[{index}]");
        match value {
            Value::Array(list) if list.is_empty() => invalid(path, "an empty list never matches"),
            Value::Array(policies) if name == OR => {
                let parse = |(index, policy)| self.object(policy, &at(index), depth);
                policies.iter().enumerate().map(parse).collect::<Result<_, _>>().map(Condition::Any)
            }
            _ if name == OR => invalid(path, "expected a list of policies"),
            Value::Array(rules) => {
                let rules =
                    rules.iter().enumerate().map(|(index, rule)| Rule::parse(rule, &at(index)));
                Ok(Condition::Rules(self.index_of(name), rules.collect::<Result<_, _>>()?))
            }
            Value::Object(_) if self.allows_nesting => {
                let policy = Policy::of(value, path, depth, true)?;
                Ok(Condition::Nested(self.index_of(name), Box::new(policy)))
            }
            _ => invalid(path, r#"expected a list, as in ["eu"] or [{"prefix": "eu-"}]"#),
        }
    }

    fn index_of(&mut self, name: &str) -> usize {
        self.names.iter().position(|known| known == name).unwrap_or_else(|| {
            self.names.push(name.to_owned());
            self.names.len() - 1
        })
    }
}
