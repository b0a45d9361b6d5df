//! Reads and writes the declaration of a topic.

use crate::core::node::{Location, Node};
use crate::core::state::{Options, State};
use crate::core::writer::{Writer, scalar};
use anyhow::Result;
use ottla_metadata::controller::check_topic_name;
use ottla_metadata::records::{KEY_INDEX, OPTION_NAMES, TopicConfig};
use ottla_proto::{SCHEMAS_TOPIC, check_started_at, v1};
use std::collections::BTreeMap;
use toml_edit::{Table, value};

pub(super) const MIN_ISR: &str = "min.insync.replicas";

const KEYS: [&str; 4] = ["partitions", "replication_factor", "config", "absent"];

pub(crate) struct Topic {
    pub(super) partitions: Option<u32>,
    pub(super) factor: Option<u32>,
    /// In the form that a node stores.
    pub(super) options: Options,
    /// Of each key and option.
    pub(crate) locations: BTreeMap<String, Location>,
}

impl Topic {
    pub(crate) fn limit_replicas(&mut self, nodes: u32) {
        self.factor = self.factor.map(|it| it.min(nodes));
        if min_isr(&self.options) > nodes {
            self.options.insert(MIN_ISR.to_owned(), nodes.to_string());
        }
    }
}

/// 0 if it is not set.
pub(super) fn min_isr(options: &Options) -> u32 {
    options.get(MIN_ISR).and_then(|it| it.parse().ok()).unwrap_or(0)
}

pub(super) fn target_factor(topic: &v1::TopicSummary) -> u32 {
    topic.target_replication_factor.unwrap_or(topic.replication_factor)
}

/// A value with its unit. An index that is still being checked counts as enabled.
pub(super) fn shown(name: &str, value: &str) -> String {
    match (
        name.rsplit('.').next(),
        value
            .parse::<u64>()
            .ok()
            .filter(|it| *it < i64::MAX.unsigned_abs() && OPTION_NAMES.contains(&name)),
    ) {
        _ if name == KEY_INDEX && value != "false" => true.to_string(),
        (Some("ms"), Some(ms)) => ottla_input::length(ms),
        (Some("bytes"), Some(bytes)) => ottla_input::size(bytes),
        _ => value.to_owned(),
    }
}

pub(in crate::core) fn parse(node: &Node) -> Result<Topic> {
    let is_option = |it: &&Node| {
        OPTION_NAMES.iter().any(|name| {
            *name == it.key.replace('_', ".") || name.split('.').next() == Some(&it.key)
        })
    };
    if let Some(misplaced) = node.children()?.find(is_option) {
        return Err(misplaced.at.error(format_args!(
            "unknown key `{}`; topic options belong in `config`, and a name with dots needs quotes",
            misplaced.key
        )));
    }
    node.check_keys(&KEYS)?;
    check_topic_name(&node.key).map_err(|it| node.at.error(it.message))?;
    if node.key == SCHEMAS_TOPIC {
        return Err(node.at.error("the schema registry manages this topic"));
    }
    let (mut options, mut locations) = (
        Options::new(),
        BTreeMap::from_iter(node.children()?.map(|it| (it.key.clone(), it.at.clone()))),
    );
    for option in node.get("config").map(Node::children).transpose()?.into_iter().flatten() {
        let text = option.items().iter().map(Node::text).collect::<Result<Vec<_>>>()?.join(",");
        options.extend(
            TopicConfig::parse([(&option.key, text)])
                .map_err(|it| option.at.error(it))?
                .set_options(),
        );
        locations.insert(option.key.clone(), option.at.clone());
    }
    let count = |key| node.optional(key, |it| it.number(1));
    Ok(Topic {
        partitions: count("partitions")?,
        factor: count("replication_factor")?,
        options,
        locations,
    })
}

pub(in crate::core) fn export(writer: &mut Writer<'_>, state: &State) {
    if !state.topic_defaults.is_empty() && writer.scope.has_section("topics") {
        let all = Vec::from_iter(
            state.topic_defaults.iter().map(|(name, it)| format!("{name}={}", shown(name, it))),
        );
        writer
            .warnings
            .push(format!("the cluster's topic defaults are not exported: {}", all.join(" ")));
    }
    for (name, topic) in &state.topics {
        if name.starts_with("__") || name == SCHEMAS_TOPIC || check_started_at(name).is_some() {
            continue;
        }
        // A restore suspends retention and compaction by changing the options.
        if topic.restore.is_some() {
            writer
                .warnings
                .push(format!("topic {name} is not exported, because it is being restored"));
            continue;
        }
        let mut config = Table::from_iter(
            topic.configs.iter().map(|(name, it)| (name, scalar(&shown(name, it)))),
        );
        config.sort_values();
        config.set_dotted(true);
        let [partitions, factor] =
            [topic.partitions, target_factor(topic)].map(|it| value(i64::from(it)));
        writer.add(
            "topics",
            name,
            KEYS.into_iter().zip([partitions, factor, config.into()]).collect(),
        );
    }
}
