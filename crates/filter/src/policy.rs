//! SNS filter policies. Every field must match, and a field matches if any of its rules does.

use crate::Message;
use crate::json::{Strict, for_each, for_each_element, for_each_field, read_object, resolve};
use crate::query::{Query, Source};
use crate::rule::{Invalid, Rule, invalid};
use crate::scalar::{Scalar, for_each_in_header, for_each_in_json};
use serde_json::Value;

const MAX_DEPTH: usize = 8;

/// Limits the recursion that resolves a path.
const MAX_PATH_NAMES: usize = 16;

/// Limits the memory of a policy, because each path repeats that of its parent.
const MAX_PATH_BYTES: usize = 255;

const OR: &str = "$or";

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Policy {
    /// The fields that `condition` refers to, by index.
    fields: Vec<Field>,
    condition: Condition,
}

#[derive(Clone, Debug, PartialEq)]
enum Condition {
    All(Vec<Self>),
    Any(Vec<Self>),
    Field(usize),
}

#[derive(Clone, Debug, PartialEq)]
struct Field {
    name: String,
    /// The dotted path from the root. A field whose path is too long has none, and no aliases.
    path: Option<String>,
    predicate: Predicate,
}

#[derive(Clone, Debug, PartialEq)]
enum Predicate {
    Rules(Vec<Rule>),
    Nested(Policy),
}

/// What an object contains for one [`Field`].
///
/// An alias is another spelling of the field's path, such as `{"a.b": 1}` for `{"a": {"b": 1}}`.
/// Aliases are matched as they are read, so that the work is not repeated for each array element.
#[derive(Clone, Default)]
struct FieldState<'a> {
    /// The value with exactly the field's name.
    value: Option<&'a str>,
    /// Whether any value of an alias matches the rules. `None` if there is no such value.
    alias_matches: Option<bool>,
    /// The state of the nested policy. Empty until an alias is found.
    nested: Vec<Self>,
}

impl Policy {
    pub(crate) fn parse(text: &str, allows_nesting: bool) -> Result<Self, Invalid> {
        let Strict(policy) = serde_json::from_str(text).map_err(|error| {
            let position = format!("line {} column {}", error.line(), error.column());
            let reason = error.to_string().replace(&format!(" at {position}"), "");
            (position, reason)
        })?;
        Parser { fields: Vec::new(), prefix: String::new(), allows_nesting }.policy(&policy, "$", 0)
    }

    pub(crate) fn needs_level_6(&self) -> bool {
        self.fields.iter().any(|field| match &field.predicate {
            Predicate::Rules(rules) => rules.iter().any(Rule::needs_level_6),
            Predicate::Nested(policy) => policy.needs_level_6(),
        })
    }

    /// `source` returns the column for a path.
    pub(crate) fn query(&self, source: fn(String) -> Source) -> Query {
        self.condition.query(&|index| self.fields[index].query(source))
    }

    pub(crate) fn matches_headers(&self, record: &impl Message) -> bool {
        self.condition.holds(&|index| {
            let field = &self.fields[index];
            let Predicate::Rules(rules) = &field.predicate else { return false };
            let Some(value) = record.header(&field.name) else { return matches_absence(rules) };
            let mut found = None;
            for_each_in_header(value, match_into(&mut found, rules));
            // Headers have no type, so text that looks like an array still equals itself.
            let is_equal =
                |rule: &Rule| matches!(rule, Rule::String(text) if value == Some(text.as_bytes()));
            found.unwrap_or_else(|| matches_absence(rules)) || rules.iter().any(is_equal)
        })
    }

    /// Returns `None` if the value is not a JSON object.
    pub(crate) fn matches_json(&self, value: &[u8]) -> Option<bool> {
        read_object(value, |text| self.matches_object(text, &[]))
    }

    /// `inherited` has the aliases that were found in the enclosing objects.
    fn matches_object<'a>(&self, text: &'a str, inherited: &[FieldState<'a>]) -> Option<bool> {
        let mut states = inherited.to_vec();
        states.resize_with(self.fields.len(), FieldState::default);
        for_each(text, |name, value| {
            for (field, state) in self.fields.iter().zip(&mut states) {
                if field.name == name {
                    state.value = Some(value);
                } else {
                    field.match_alias(name, value, state);
                }
            }
        })?;
        Some(self.condition.holds(&|index| self.fields[index].matches(&states[index])))
    }

    fn match_aliases(&self, name: &str, value: &str, states: &mut Vec<FieldState<'_>>) {
        states.resize_with(self.fields.len(), FieldState::default);
        for (field, state) in self.fields.iter().zip(states) {
            field.match_alias(name, value, state);
        }
    }
}

impl Field {
    fn query(&self, source: fn(String) -> Source) -> Query {
        let Some(path) = &self.path else { return Query::Unrestricted };
        match &self.predicate {
            Predicate::Rules(rules) => match rules.iter().map(Rule::term_range).collect() {
                Some(ranges) => Query::Lookup(source(path.clone()), ranges),
                None => Query::Unrestricted,
            },
            Predicate::Nested(policy) => policy.query(source),
        }
    }

    fn match_alias(&self, name: &str, value: &str, state: &mut FieldState<'_>) {
        if self.path.is_none() {
            return;
        }
        let FieldState { alias_matches, nested, .. } = state;
        resolve(&self.name, name, value, &mut |rest, value| match (&self.predicate, rest) {
            (Predicate::Rules(rules), None) => {
                for_each_in_json(value, match_into(alias_matches, rules));
            }
            (Predicate::Rules(_), Some(_)) => {}
            (Predicate::Nested(policy), None) => {
                for_each_field(value, &mut |name, value| policy.match_aliases(name, value, nested));
            }
            (Predicate::Nested(policy), Some(name)) => policy.match_aliases(name, value, nested),
        });
    }

    fn matches(&self, state: &FieldState<'_>) -> bool {
        let (value, mut found) = (state.value.unwrap_or_default(), state.alias_matches);
        match &self.predicate {
            Predicate::Rules(rules) => {
                for_each_in_json(value, match_into(&mut found, rules));
                found.unwrap_or_else(|| matches_absence(rules))
            }
            Predicate::Nested(policy) => {
                for_each_element(value, &mut |element| {
                    if found != Some(true) && element.starts_with('{') {
                        found = found.max(policy.matches_object(element, &state.nested));
                    }
                });
                found.or_else(|| policy.matches_object("{}", &state.nested)) == Some(true)
            }
        }
    }
}

/// Returns a visitor that records whether any value matches any rule.
fn match_into(found: &mut Option<bool>, rules: &[Rule]) -> impl FnMut(&Scalar<'_>) {
    |value| *found = Some(*found == Some(true) || rules.iter().any(|rule| rule.matches(value)))
}

fn matches_absence(rules: &[Rule]) -> bool {
    rules.contains(&Rule::Exists(false))
}

impl Condition {
    fn query(&self, field: &impl Fn(usize) -> Query) -> Query {
        match self {
            Self::All(conditions) => Query::all(conditions.iter().map(|one| one.query(field))),
            Self::Any(conditions) => Query::any(conditions.iter().map(|one| one.query(field))),
            Self::Field(index) => field(*index),
        }
    }

    fn holds(&self, field: &impl Fn(usize) -> bool) -> bool {
        match self {
            Self::All(conditions) => conditions.iter().all(|one| one.holds(field)),
            Self::Any(conditions) => conditions.iter().any(|one| one.holds(field)),
            Self::Field(index) => field(*index),
        }
    }
}

/// Parses the conditions on one object.
struct Parser {
    fields: Vec<Field>,
    /// The names of the enclosing fields, each followed by a dot.
    prefix: String,
    allows_nesting: bool,
}

impl Parser {
    fn policy(mut self, policy: &Value, path: &str, depth: usize) -> Result<Policy, Invalid> {
        let condition = self.object(policy, path, depth)?;
        Ok(Policy { fields: self.fields, condition })
    }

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
                Ok(self.add(name, Predicate::Rules(rules.collect::<Result<_, _>>()?)))
            }
            Value::Object(_) if self.allows_nesting => {
                let prefix = format!("{}{name}.", self.prefix);
                let parser = Self { fields: Vec::new(), prefix, allows_nesting: true };
                Ok(self.add(name, Predicate::Nested(parser.policy(value, path, depth)?)))
            }
            _ => invalid(path, r#"expected a list, as in ["eu"] or [{"prefix": "eu-"}]"#),
        }
    }

    fn add(&mut self, name: &str, predicate: Predicate) -> Condition {
        let path = format!("{}{name}", self.prefix);
        let fits = path.len() <= MAX_PATH_BYTES && path.split('.').count() <= MAX_PATH_NAMES;
        self.fields.push(Field { name: name.to_owned(), path: fits.then_some(path), predicate });
        Condition::Field(self.fields.len() - 1)
    }
}
