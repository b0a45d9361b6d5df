//! The settings of a subject, or of the whole registry.

use super::error::{Code, Error, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// For settings, and for a schema's metadata and rules.
pub(super) const MAX_CONTRACT_BYTES: usize = 64 * 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Level {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Policy {
    Strict,
    Lenient,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Mode {
    #[default]
    Readwrite,
    Readonly,
    /// As the global mode, it overrides those of subjects.
    ReadonlyOverride,
    Import,
}

/// Parses the name of a level, policy or mode, in any case.
pub(super) fn keyword<T: DeserializeOwned>(value: Option<&Value>, code: Code) -> Result<Option<T>> {
    let value =
        value.map(|it| it.as_str().map_or_else(|| it.clone(), |it| it.to_uppercase().into()));
    serde_json::from_value(value.unwrap_or_default())
        .map_err(|error| code.with(format_args!("Invalid setting: {error}")))
}

/// Parses a body that holds settings.
pub(super) fn object(body: &str) -> Result<Map<String, Value>> {
    if body.len() > MAX_CONTRACT_BYTES {
        return Err(Code::TooLarge.with(format_args!(
            "Settings, metadata and rules are limited to {MAX_CONTRACT_BYTES} bytes"
        )));
    }
    serde_json::from_str(body)
        .map_err(|error| Code::BadRequest.with(format_args!("Invalid body: {error}")))
}

/// A JSON object that clients interpret: `metadata` or a `ruleSet`. It is kept as text, which takes
/// much less memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Value", into = "Value")]
pub(super) struct Contract(pub(super) String);

impl From<Value> for Contract {
    fn from(value: Value) -> Self {
        Self(value.to_string())
    }
}

impl From<Contract> for Value {
    fn from(contract: Contract) -> Self {
        serde_json::from_str(&contract.0).unwrap_or_default()
    }
}

impl Contract {
    /// Leaves room below the JSON parser's limit, so that a stored record can always be read.
    const MAX_DEPTH: usize = 16;

    pub(super) fn parse(text: &str) -> Result<Self> {
        let value = Value::Object(object(text)?);
        if depth(&value) > Self::MAX_DEPTH {
            return Err(Code::BadRequest.with("The metadata or rules are nested too deeply"));
        }
        Ok(value.into())
    }

    /// Later layers take precedence.
    pub(super) fn merged(layers: [Option<&Self>; 3]) -> Option<Self> {
        let merged = layers
            .into_iter()
            .flatten()
            .fold(Value::Null, |base, it| merge(base, it.clone().into()));
        (!merged.is_null()).then(|| merged.into())
    }
}

fn depth(value: &Value) -> usize {
    let children = value
        .as_array()
        .into_iter()
        .flatten()
        .chain(value.as_object().into_iter().flat_map(Map::values));
    1 + children.map(depth).max().unwrap_or(0)
}

/// Drops nulls. In a list, a rule replaces the one with its name.
fn merge(base: Value, layer: Value) -> Value {
    match (base, layer) {
        (base, Value::Object(layer)) => {
            let mut base = if let Value::Object(base) = base { base } else { Map::new() };
            for (key, value) in layer.into_iter().filter(|(_, it)| !it.is_null()) {
                let merged = merge(base.remove(&key).unwrap_or_default(), value);
                base.insert(key, merged);
            }
            base.into()
        }
        (Value::Array(mut base), Value::Array(layer)) => {
            let name = |item: &Value| item.get("name").unwrap_or(item).to_string();
            let replaced = std::collections::BTreeSet::from_iter(layer.iter().map(name));
            base.retain(|it| !replaced.contains(&name(it)));
            base.into_iter().chain(layer).collect()
        }
        (_, layer) => layer,
    }
}

macro_rules! config {
    ($($field:ident: $type:ty,)*) => {
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub(crate) struct Config {
            $(#[serde(skip_serializing_if = "Option::is_none")] pub(super) $field: Option<$type>,)*
        }

        impl Config {
            pub(super) fn or(self, other: &Self) -> Self {
                Self { $($field: self.$field.or_else(|| other.$field.clone()),)* }
            }
        }
    };
}

config! {
    compatibility: Level,
    compatibility_policy: Policy,
    normalize: bool,
    validate_new_schemas: bool,
    default_metadata: Contract,
    override_metadata: Contract,
    default_rule_set: Contract,
    override_rule_set: Contract,
}

impl Config {
    /// Accepts the form of a request, and that of a response.
    pub(crate) fn parse(body: &str) -> Result<Self> {
        let mut fields = object(body)?;
        fields.retain(|_, it| !it.is_null() && *it != "");
        let is_set = |name: &&str| fields.get(*name).is_some_and(|it| *it != false);
        if let Some(name) = ["alias", "aliasForDeks", "compatibilityGroup", "validateFields"]
            .into_iter()
            .find(is_set)
        {
            return Err(Error::unsupported(&format!("the setting `{name}`")));
        }
        let contract =
            |name| fields.get(name).map(|it| Contract::parse(&it.to_string())).transpose();
        let flag = |name| fields.get(name).map(|it| *it == true || *it == "true");
        let level = fields.get("compatibility").or(fields.get("compatibilityLevel"));
        Ok(Self {
            compatibility: keyword(level, Code::InvalidCompatibility)?,
            compatibility_policy: keyword(
                fields.get("compatibilityPolicy"),
                Code::InvalidCompatibility,
            )?,
            normalize: flag("normalize"),
            validate_new_schemas: flag("validateNewSchemas"),
            default_metadata: contract("defaultMetadata")?,
            override_metadata: contract("overrideMetadata")?,
            default_rule_set: contract("defaultRuleSet")?,
            override_rule_set: contract("overrideRuleSet")?,
        })
    }

    pub(super) fn to_response(&self) -> Value {
        let mut body = json!(Self { compatibility: None, ..self.clone() });
        body["compatibilityLevel"] = json!(self.compatibility.unwrap_or_default());
        body
    }
}
