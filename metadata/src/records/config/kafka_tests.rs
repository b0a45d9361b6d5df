//! Topic definitions that were written for Kafka.

use super::*;

const NEVER: &str = "9223372036854775807";

/// The topic options of Kafka 4.4, at its defaults.
const KAFKA_4: [(&str, &str); 37] = [
    ("cleanup.policy", "delete"),
    ("compression.gzip.level", "-1"),
    ("compression.lz4.level", "9"),
    ("compression.type", "producer"),
    ("compression.zstd.level", "3"),
    ("delete.retention.ms", "86400000"),
    ("errors.deadletterqueue.group.enable", "false"),
    ("file.delete.delay.ms", "60000"),
    ("flush.messages", NEVER),
    ("flush.ms", NEVER),
    ("follower.replication.throttled.replicas", ""),
    ("index.interval.bytes", "4096"),
    ("leader.replication.throttled.replicas", ""),
    ("local.retention.bytes", "-2"),
    ("local.retention.ms", "-2"),
    ("max.compaction.lag.ms", NEVER),
    ("max.decompressed.message.bytes", "2147483639"),
    ("max.message.bytes", "1048588"),
    ("message.timestamp.after.max.ms", "3600000"),
    ("message.timestamp.before.max.ms", NEVER),
    ("message.timestamp.type", "CreateTime"),
    ("min.cleanable.dirty.ratio", "0.5"),
    ("min.compaction.lag.ms", "0"),
    ("min.insync.replicas", "1"),
    ("preallocate", "false"),
    ("remote.copy.lag.bytes", "-1"),
    ("remote.copy.lag.ms", "0"),
    ("remote.log.copy.disable", "false"),
    ("remote.log.delete.on.disable", "false"),
    ("remote.storage.enable", "false"),
    ("retention.bytes", "-1"),
    ("retention.ms", "604800000"),
    ("segment.bytes", "1073741824"),
    ("segment.index.bytes", "10485760"),
    ("segment.jitter.ms", "0"),
    ("segment.ms", "604800000"),
    ("unclean.leader.election.enable", "false"),
];

/// The options that Kafka 4 removed, at the defaults of Kafka 3.9.
const KAFKA_3: [(&str, &str); 3] = [
    ("message.downconversion.enable", "true"),
    ("message.format.version", "3.0-IV1"),
    ("message.timestamp.difference.max.ms", NEVER),
];

fn config(options: &[(&str, &str)]) -> TopicConfig {
    TopicConfig::parse(options.iter().copied()).expect("valid options")
}

fn entry(config: &TopicConfig, replicas: usize, name: &str) -> OptionEntry {
    let all = config.describe(Some(replicas));
    all.into_iter().find(|entry| entry.info.name == name).expect("described")
}

fn assert_reads_back(options: &[(&str, &str)]) {
    let config = config(options);
    for (name, value) in options {
        let entry = entry(&config, 3, name);
        assert_eq!((&*entry.value, entry.source), (*value, TopicSource::Topic), "{name}");
    }
    assert_eq!(config.set_options().len(), options.len());
    assert_eq!(TopicConfig::parse(config.set_options()), Ok(config));
}

#[test]
fn every_option_can_be_set_to_its_default_and_deleted() {
    let all = [&KAFKA_4[..], &KAFKA_3[..]].concat();
    assert_reads_back(&all);
    let mut config = config(&all);
    for (name, _) in all {
        let (set, unset) = (BTreeMap::new(), BTreeSet::from([name.to_owned()]));
        config = config.altered(&set, &unset).expect("it is set");
        assert!(!config.set_options().contains_key(name), "{name}");
        assert_eq!(config.altered(&set, &unset).as_ref(), Ok(&config), "{name}");
    }
    assert_eq!(config, TopicConfig::default());
}

#[test]
fn a_new_topic_describes_the_options_of_kafka_4() {
    let mut described = TopicConfig::default().describe(Some(1));
    described.retain(|entry| {
        !["deletion.protection", "durability", "key.expiry.enable", "key.index", "key.partitioner"]
            .contains(&entry.info.name)
            && !super::is_schema_option(entry.info.name)
    });
    assert_eq!(described.len(), KAFKA_4.len());
    for (entry, (name, default)) in described.iter().zip(KAFKA_4) {
        assert_eq!((entry.info.name, &*entry.value), (name, default));
        assert_eq!(entry.no_effect, topic_option(name).is_none(), "{name}");
        assert_eq!(entry.no_effect, entry.info.what.starts_with("Has no effect: "), "{name}");
        assert_eq!(entry.no_effect, !entry.is_relevant(), "{name}");
    }
}

#[test]
fn typical_definitions_read_back_unchanged() {
    // An event stream.
    assert_reads_back(&[
        ("compression.type", "lz4"),
        ("max.message.bytes", "5000000"),
        ("message.timestamp.type", "LogAppendTime"),
        ("retention.ms", "86400000"),
    ]);
    // A commit log.
    assert_reads_back(&[
        ("cleanup.policy", "compact,delete"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("min.compaction.lag.ms", "3600000"),
        ("segment.index.bytes", "1048576"),
    ]);
    // An export from a tuned Kafka 2 cluster, during a reassignment.
    assert_reads_back(&[
        ("file.delete.delay.ms", "1000"),
        ("follower.replication.throttled.replicas", "*"),
        ("leader.replication.throttled.replicas", "0:1,0:2,1:3"),
        ("message.downconversion.enable", "false"),
        ("message.format.version", "2.8-IV1"),
        ("preallocate", "true"),
        ("segment.jitter.ms", "600000"),
    ]);
    // An archive, with what is left from tiered storage.
    assert_reads_back(&[
        ("cleanup.policy", ""),
        ("compression.zstd.level", "-5"),
        ("local.retention.ms", "3600000"),
        ("remote.storage.enable", "false"),
    ]);
}

#[test]
fn values_are_normalized() {
    for (name, given, stored) in [
        ("unclean.leader.election.enable", "True", "true"),
        ("remote.storage.enable", "FALSE", "false"),
        ("file.delete.delay.ms", "1m", "60000"),
        ("leader.replication.throttled.replicas", " 0:1, 1:2 ", "0:1,1:2"),
    ] {
        assert_eq!(config(&[(name, given)]).set_options()[name], stored);
    }
}

#[test]
fn missing_behaviour_and_invalid_values_are_rejected() {
    let error = |name: &str, value: &str| TopicConfig::parse([(name, value)]).expect_err(name);
    for name in ["max.decompressed.message.bytes", "message.timestamp.difference.max.ms"] {
        assert!(matches!(error(name, "1000"), ConfigError::Unsupported { .. }), "{name}");
    }
    let long = "0:1,".repeat(10_000);
    for (name, value) in [
        ("preallocate", "yes"),
        ("segment.index.bytes", "3"),
        ("segment.jitter.ms", "soon"),
        ("message.format.version", "latest"),
        ("leader.replication.throttled.replicas", "*,0:1"),
        ("leader.replication.throttled.replicas", long.as_str()),
    ] {
        assert!(matches!(error(name, value), ConfigError::BadValue { .. }), "{name}");
    }
}

#[test]
fn an_empty_cleanup_policy_keeps_everything() {
    let policy = config(&[("cleanup.policy", " ")]).cleanup_policy;
    assert!(!policy.deletes() && !policy.compacts());
}

#[test]
fn only_defaults_and_throttles_are_discardable() {
    let discardable = |name, value| ignored_option(name).expect("ignored").is_discardable(value);
    assert!(discardable("preallocate", "False"));
    assert!(discardable("leader.replication.throttled.replicas", "0:1"));
    assert!(!discardable("preallocate", "true"));
}

#[test]
fn options_without_effect_are_inherited() {
    let defaults = Arc::new(config(&[("preallocate", "true")]).options().clone());
    let topic = TopicConfig::default().with_defaults(&defaults);
    let entry = entry(&topic, 3, "preallocate");
    assert_eq!((&*entry.value, entry.source), ("true", TopicSource::Cluster));
    assert!(entry.is_relevant() && topic.set_options().is_empty());
}

#[test]
fn only_an_inherited_min_isr_is_capped() {
    let name = "min.insync.replicas";
    let three = config(&[(name, "3")]);
    let inherited = TopicConfig::default().with_defaults(&Arc::new(three.options().clone()));
    assert_eq!(entry(&TopicConfig::default(), 1, name).value, "1");
    assert_eq!(entry(&TopicConfig::default(), 3, name).value, "2");
    assert_eq!(entry(&inherited, 2, name).value, "2");
    assert_eq!(entry(&three, 2, name).value, "3");
}
