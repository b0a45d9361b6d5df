//! Gives restored topics the options that they had in effect. Pure.

use crate::error::BackupError;
use crate::manifest::TopicEntry;
use ottla_client::v1;
use ottla_proto::SCHEMAS_TOPIC;
use std::collections::BTreeMap;

/// These depend on the new cluster's nodes and bucket, and do not affect which records it keeps.
const PLACEMENT: [&str; 2] = ["min.insync.replicas", "remote.storage.enable"];

/// The cluster-wide options that topics inherit.
pub(crate) struct Defaults<'a> {
    /// Those that were set on the backup's cluster.
    pub(crate) source: &'a BTreeMap<String, String>,
    /// All options of the new cluster.
    pub(crate) target: &'a [v1::ConfigOption],
    /// Whether the restore sets `source` on the new cluster.
    pub(crate) restores_source: bool,
}

impl Defaults<'_> {
    /// Sets each option on the topic that it would otherwise inherit with another value.
    pub(crate) fn pin(&self, topic: &TopicEntry) -> Result<TopicEntry, BackupError> {
        let mut pinned = topic.clone();
        // The names of node options have no dots.
        let inherited = self.target.iter().filter(|it| {
            it.name.contains('.')
                && !it.no_effect
                && !PLACEMENT.contains(&&*it.name)
                && !topic.options.contains_key(&it.name)
                && topic.name != SCHEMAS_TOPIC
        });
        for option in inherited {
            let value = match self.source.get(&option.name) {
                Some(_) if self.restores_source => continue,
                Some(value) => value,
                None if option.source() != v1::ConfigSource::Cluster => continue,
                None => {
                    let unknown = || BackupError::UnknownDefault(option.name.clone());
                    option.topic_default.as_ref().ok_or_else(unknown)?
                }
            };
            if option.value.as_ref() != Some(value) {
                pinned.options.insert(option.name.clone(), value.clone());
            }
        }
        Ok(pinned)
    }

    /// Fails if retention could delete records of these pinned topics as soon as they are restored.
    pub(crate) fn check_expiry(
        &self,
        topics: &[TopicEntry],
        oldest_ms: &BTreeMap<String, i64>,
        now_ms: i64,
    ) -> Result<(), BackupError> {
        let expires = |topic: &&TopicEntry| {
            let value = |name: &str| {
                let of_target = || self.target.iter().find(|it| it.name == name)?.value.as_ref();
                topic.options.get(name).or(self.source.get(name)).or_else(of_target)
            };
            let retention_ms = value("retention.ms").and_then(|it| it.parse::<i64>().ok());
            value("cleanup.policy").is_some_and(|policy| policy.contains("delete"))
                && retention_ms.zip(oldest_ms.get(&topic.name)).is_some_and(|(kept, oldest)| {
                    kept >= 0 && *oldest < now_ms.saturating_sub(kept)
                })
        };
        let names = Vec::from_iter(topics.iter().filter(expires).map(|it| it.name.clone()));
        if names.is_empty() { Ok(()) } else { Err(BackupError::WouldExpire(names)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Pairs<'a> = &'a [(&'a str, &'a str)];

    fn map(pairs: Pairs<'_>) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn topic(options: Pairs<'_>) -> TopicEntry {
        TopicEntry {
            name: "orders".to_owned(),
            topic_id: String::new(),
            replication_factor: 3,
            options: map(options),
            partitions: Vec::new(),
            was: None,
        }
    }

    fn cluster(set: Pairs<'_>) -> Vec<v1::ConfigOption> {
        let option = |(name, default): (&str, &str)| {
            let value = map(set).remove(name);
            let source =
                value.as_ref().map_or(v1::ConfigSource::Default, |_| v1::ConfigSource::Cluster);
            v1::ConfigOption {
                name: name.to_owned(),
                value: value.or(Some(default.to_owned())),
                source: source.into(),
                topic_default: Some(default.to_owned()),
                ..Default::default()
            }
        };
        [("retention.ms", "1000"), ("cleanup.policy", "delete"), ("min.insync.replicas", "2")]
            .map(option)
            .into()
    }

    #[test]
    fn a_topic_keeps_its_effective_options() {
        let pinned = |own, source, target, restores_source| {
            let defaults =
                Defaults { source: &map(source), target: &cluster(target), restores_source };
            defaults.pin(&topic(own)).unwrap().options
        };
        let (forever, brief): (Pairs<'_>, Pairs<'_>) =
            (&[("retention.ms", "-1")], &[("retention.ms", "5")]);
        assert_eq!(pinned(&[], forever, &[], false), map(forever));
        assert_eq!(pinned(&[], forever, forever, false), map(&[]));
        assert_eq!(pinned(&[], forever, brief, true), map(&[]));
        assert_eq!(pinned(&[], &[], brief, true), map(&[("retention.ms", "1000")]));
        assert_eq!(pinned(brief, forever, &[], false), map(brief));
        assert_eq!(pinned(&[], &[("min.insync.replicas", "3")], &[], false), map(&[]));
    }

    #[test]
    fn records_past_their_retention_fail_the_restore() {
        let defaults =
            Defaults { source: &map(&[]), target: &cluster(&[]), restores_source: false };
        let oldest_ms = [("orders".to_owned(), 5_000)].into();
        let expires =
            |own, now_ms| defaults.check_expiry(&[topic(own)], &oldest_ms, now_ms).is_err();
        assert!(expires(&[], 6_001) && !expires(&[], 6_000));
        assert!(expires(&[("cleanup.policy", "compact,delete")], 6_001));
        assert!(!expires(&[("cleanup.policy", "compact")], 9_000));
        assert!(!expires(&[("retention.ms", "-1")], 9_000));
    }
}
