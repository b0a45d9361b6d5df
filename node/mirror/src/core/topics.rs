//! Decides how a topic of the source is created or updated here.

use ottla_kafka::messages::Config;
use ottla_metadata::controller::check_topic_name;
use ottla_metadata::image::Image;
use ottla_metadata::records::{
    MAX_MAX_MESSAGE_BYTES, MAX_PARTITIONS_PER_TOPIC, MIRRORED_OPTIONS, MirrorOptions, TopicConfig,
};
use std::collections::BTreeMap;

/// Without the source's values of these, this cluster could delete records that the source keeps.
const ESSENTIAL_OPTIONS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

/// Kafka's `config_source` of an option that is set on the topic.
const SET_ON_TOPIC: i8 = 1;

/// What this cluster has under a source topic's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Local {
    Missing,
    Following,
    Promoted,
}

/// Fails with the reason why the topic cannot be copied.
pub(crate) fn classify(
    image: &Image,
    link: &str,
    name: &str,
    partitions: u32,
) -> Result<Local, String> {
    check_topic_name(name).map_err(|error| error.message)?;
    if partitions > MAX_PARTITIONS_PER_TOPIC {
        return Err(format!("it has more than {MAX_PARTITIONS_PER_TOPIC} partitions"));
    }
    let Some(id) = image.topic_ids.get(name) else { return Ok(Local::Missing) };
    match image.mirrors.topics.get(id).filter(|topic| topic.link == link) {
        Some(topic) if topic.promoted_epochs.is_some() => Ok(Local::Promoted),
        Some(_) => Ok(Local::Following),
None if name == ottla_proto::SCHEMAS_TOPIC => Err(
    "this cluster has its own schema registry, in which the ids of mirrored records may mean other \
             schemas; delete that topic here, or exclude it and read those records with the source's registry".to_owned()),
        None => {
            Err("a topic with this name exists here; exclude it, or delete one of the two"
                .to_owned())
        }
    }
}

/// Whether records are deleted here when the source deletes them. Kafka Streams does that with its
/// repartition topics, which have no retention.
pub(crate) fn follows_deletes(options: &MirrorOptions, topic: &str) -> bool {
    options.follow_deletes || topic.ends_with("-repartition")
}

/// Whether only DeleteRecords can move the start of the topic's logs.
pub(crate) fn has_no_retention(config: &TopicConfig) -> bool {
    config.retention_ms < 0 && config.retention_bytes < 0
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Options {
    /// The values in force at the source, defaults included.
    pub(crate) copied: BTreeMap<String, String>,
    /// `NAME=VALUE` of options that will differ here.
    pub(crate) different: Vec<String>,
    /// The other options that are set on the topic, if the source is Ottla.
    pub(crate) own: BTreeMap<String, String>,
}

/// Fails with the reason if an essential option is missing or invalid.
pub(crate) fn options(source: &[Config]) -> Result<Options, String> {
    let mut options = Options::default();
    let is_ottla = source.iter().any(|config| config.name == "durability");
    for Config { name, value, config_source, .. } in source {
        let Some(value) = value else { continue };
        let is_mirrored = MIRRORED_OPTIONS.contains(&name.as_str());
        let local = match (name.as_str(), value.parse::<i64>()) {
            ("retention.bytes" | "retention.ms", Ok(..0)) => "-1".to_owned(),
            ("max.message.bytes", Ok(bytes)) => bytes.min(MAX_MAX_MESSAGE_BYTES.into()).to_string(),
            _ => value.clone(),
        };
        let is_copied = is_mirrored && TopicConfig::parse([(name, &local)]).is_ok();
        if is_ottla && !is_mirrored && *config_source == SET_ON_TOPIC {
            options.own.insert(name.clone(), local);
            continue;
        }
        if (is_mirrored || *config_source == SET_ON_TOPIC) && (!is_copied || local != *value) {
            options.different.push(format!("{name}={value}"));
        }
        if is_copied {
            options.copied.insert(name.clone(), local);
        }
    }
    match ESSENTIAL_OPTIONS.iter().find(|name| !options.copied.contains_key(**name)) {
        Some(name) => Err(format!("the source reports no supported value for {name}")),
        None => Ok(options),
    }
}
