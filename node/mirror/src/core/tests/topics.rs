use crate::core::topics::{Local, Options, classify, follows_deletes, has_no_retention, options};
use ottla_kafka::messages::Config;
use ottla_metadata::image::Image;
use ottla_metadata::records::{
    MAX_PARTITIONS_PER_TOPIC, MirrorOptions, MirroredTopic, TopicConfig,
};
use ottla_proto::{MAX_BATCH_BYTES, TopicId};
use std::sync::Arc;

/// Kafka's values of `config_source`.
const TOPIC: i8 = 1;
const DEFAULT: i8 = 5;

/// What a Kafka broker with `log.retention.ms=-1` reports for a topic without options.
const IN_FORCE: [(&str, &str); 14] = [
    ("cleanup.policy", "delete"),
    ("compression.type", "producer"),
    ("delete.retention.ms", "86400000"),
    ("max.compaction.lag.ms", "9223372036854775807"),
    ("max.message.bytes", "1048588"),
    ("message.timestamp.after.max.ms", "3600000"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.type", "CreateTime"),
    ("min.cleanable.dirty.ratio", "0.5"),
    ("min.compaction.lag.ms", "0"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
    ("segment.bytes", "1073741824"),
    ("segment.ms", "604800000"),
];

fn config(name: &str, value: Option<&str>, config_source: i8) -> Config {
    let (name, value) = (name.to_owned(), value.map(str::to_owned));
    Config { name, value, config_source, ..Config::default() }
}

/// The options of a topic that overrides one of the defaults.
fn options_with(name: &str, value: Option<&str>, source: i8) -> Result<Options, String> {
    let others = IN_FORCE.iter().filter(|(other, _)| *other != name);
    let mut all: Vec<_> = others.map(|&(name, value)| config(name, Some(value), DEFAULT)).collect();
    all.push(config(name, value, source));
    options(&all)
}

#[test]
fn the_sources_defaults_are_copied_as_options() {
    let copied = IN_FORCE.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let expected = Options { copied, different: Vec::new(), own: Default::default() };
    assert_eq!(options_with("min.insync.replicas", Some("1"), DEFAULT), Ok(expected));
}

#[test]
fn options_that_are_set_but_not_copied_are_reported() {
    for (name, value) in [
        ("min.insync.replicas", "1"),
        ("unclean.leader.election.enable", "true"),
        ("confluent.tier.enable", "true"),
        ("segment.bytes", "14"),
    ] {
        let options = options_with(name, Some(value), TOPIC).unwrap();
        assert!(!options.copied.contains_key(name), "{name}");
        assert_eq!(options.different, [format!("{name}={value}")]);
    }
}

#[test]
fn values_out_of_range_get_the_nearest_meaning() {
    let largest = MAX_BATCH_BYTES.to_string();
    for (name, value, expected) in [
        ("retention.bytes", "-2", "-1"),
        ("max.message.bytes", "2147483647", largest.as_str()),
        ("cleanup.policy", "compact,delete", "compact,delete"),
    ] {
        assert_eq!(options_with(name, Some(value), TOPIC).unwrap().copied[name], expected);
    }
}

#[test]
fn a_topic_with_unknown_retention_is_not_copied() {
    for name in ["cleanup.policy", "retention.bytes", "retention.ms"] {
        for value in [None, Some("sometimes")] {
            assert!(options_with(name, value, TOPIC).unwrap_err().contains(name));
        }
    }
    assert!(options(&[]).is_err());
}

#[test]
fn deletions_follow_on_request_and_in_repartition_topics() {
    let requested = MirrorOptions { follow_deletes: true, ..MirrorOptions::default() };
    assert!(follows_deletes(&requested, "orders"));
    assert!(follows_deletes(&MirrorOptions::default(), "app-counts-repartition"));
    assert!(!follows_deletes(&MirrorOptions::default(), "app-repartition-changelog"));
    for (ms, bytes, expected) in [("-1", "-1", true), ("0", "-1", false), ("-1", "0", false)] {
        let config = TopicConfig::parse([("retention.ms", ms), ("retention.bytes", bytes)]);
        assert_eq!(has_no_retention(&config.unwrap()), expected, "{ms}, {bytes}");
    }
}

#[test]
fn only_the_mirrors_own_topics_are_followed() {
    let mut image = Image::default();
    for (byte, name, link, promoted_epochs) in [
        (1_u8, "following", Some("east"), None),
        (2, "promoted", Some("east"), Some(Vec::new())),
        (3, "of-another-mirror", Some("north"), None),
        (4, "local", None, None),
    ] {
        let id = TopicId::from_wire(&[byte; 16]).unwrap();
        image.topic_ids.insert(name.to_owned(), id);
        if let Some(link) = link {
            let topic = MirroredTopic {
                link: link.into(),
                source_id: [9; 16],
                promoted_epochs,
                ..Default::default()
            };
            image.mirrors.topics.insert(id, Arc::new(topic));
        }
    }
    for (name, partitions, expected) in [
        ("new", MAX_PARTITIONS_PER_TOPIC, Some(Local::Missing)),
        ("following", 1, Some(Local::Following)),
        ("promoted", 1, Some(Local::Promoted)),
        ("of-another-mirror", 1, None),
        ("local", 1, None),
        ("new", MAX_PARTITIONS_PER_TOPIC + 1, None),
        ("../escape", 1, None),
        ("__consumer_offsets", 1, None),
    ] {
        assert_eq!(classify(&image, "east", name, partitions).ok(), expected, "{name}");
    }
}
