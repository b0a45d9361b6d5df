//! Reads the declaration of a subject.

use crate::core::node::{Location, Node, Reader};
use crate::core::state::Options;
use anyhow::Result;
use serde_json::{Value, json};

/// Keys, and their names in the registry's API.
const SETTINGS: [(&str, &str); 8] = [
    ("compatibility", "compatibility"),
    ("compatibility_policy", "compatibilityPolicy"),
    ("normalize", "normalize"),
    ("validate_new_schemas", "validateNewSchemas"),
    ("default_metadata", "defaultMetadata"),
    ("override_metadata", "overrideMetadata"),
    ("default_rule_set", "defaultRuleSet"),
    ("override_rule_set", "overrideRuleSet"),
];

const LEVELS: [&str; 7] = [
    "NONE",
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
];

const VERSION_KEYS: [&str; 7] =
    ["file", "text", "type", "references", "metadata", "rule_set", "breaking"];

pub(crate) struct Subject {
    pub(super) config: Value,
    pub(super) versions: Vec<Version>,
}

pub(super) struct Version {
    pub(super) at: Option<Location>,
    /// The body of its registration, without references.
    pub(super) body: Value,
    pub(super) references: Vec<Reference>,
    pub(super) is_breaking: bool,
}

pub(super) struct Reference {
    pub(super) name: String,
    pub(super) subject: String,
    /// Among the declared versions, from 1.
    pub(super) index: Option<usize>,
    pub(super) number: Option<i64>,
}

pub(super) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Whether metadata marks some of its properties as secret.
pub(super) fn is_sensitive(metadata: &Value) -> bool {
    metadata["sensitive"].get(0).is_some()
}

pub(super) fn public_text(value: &Value) -> String {
    if is_sensitive(value) { "(sensitive)".to_owned() } else { text(value) }
}

pub(super) fn shown_settings(config: &Value) -> Options {
    SETTINGS
        .into_iter()
        .filter_map(|(key, name)| Some((key.to_owned(), public_text(config.get(name)?))))
        .collect()
}

pub(in crate::core) fn parse(node: &Node, read: Reader<'_>) -> Result<Subject> {
    node.check_keys(
        &[&VERSION_KEYS[..], &["versions", "absent"], &SETTINGS.map(|it| it.0)].concat(),
    )?;
    if node.key.is_empty() || node.key.starts_with(":.") {
        return Err(node.at.error("a subject must have a name, and no context"));
    }
    VERSION_KEYS.iter().try_for_each(|it| node.check_exclusive("versions", it))?;
    node.list("versions").iter().try_for_each(|it| it.check_keys(&VERSION_KEYS))?;
    let mut config = json!({});
    for (value, name) in SETTINGS.into_iter().filter_map(|(key, name)| Some((node.get(key)?, name)))
    {
        config[name] = match name {
            "compatibility" => value.word(&LEVELS)?.into(),
            "compatibilityPolicy" => value.word(&["STRICT", "LENIENT"])?.into(),
            "normalize" | "validateNewSchemas" => value.flag()?.into(),
            _ => value.json()?,
        };
    }
    let own = VERSION_KEYS.iter().any(|it| node.get(it).is_some()).then_some(node);
    Ok(Subject {
        config,
        versions: node
            .list("versions")
            .iter()
            .chain(own)
            .map(|it| version(it, read))
            .collect::<Result<_>>()?,
    })
}

fn version(node: &Node, read: Reader<'_>) -> Result<Version> {
    node.check_exclusive("file", "text")?;
    let source = node.required("text").or_else(|_| node.required("file"))?;
    let (schema, implied) = match &*source.key {
        "text" => (source.text()?, None),
        _ => (source.file(read)?, ottla_schemas::type_of_file(source.text()?.as_ref())),
    };
    let format = match implied.filter(|_| node.get("type").is_none()) {
        Some(format) => format,
        None => node.required("type")?.word(&["avro", "protobuf", "json"])?,
    };
    let (metadata, rules) =
        (node.optional("metadata", Node::json)?, node.optional("rule_set", Node::json)?);
    Ok(Version {
        at: Some(source.at.clone()),
        body: json!({ "schema": schema, "schemaType": format.to_uppercase(), "metadata": metadata, "ruleSet": rules }),
        references: node.list("references").iter().map(reference).collect::<Result<_>>()?,
        is_breaking: node.optional("breaking", Node::flag)?.unwrap_or_default(),
    })
}

fn reference(node: &Node) -> Result<Reference> {
    node.check_keys(&["name", "subject", "index", "version"])?;
    node.check_exclusive("index", "version")?;
    Ok(Reference {
        name: node.required("name")?.text()?,
        subject: node.required("subject")?.text()?,
        index: node.optional("index", |it| it.number(1))?.map(|it| it as usize),
        number: node.optional("version", |it| it.number(1))?.map(i64::from),
    })
}
