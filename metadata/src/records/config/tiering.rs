//! Rules for the options of tiered storage.

use super::{ConfigError, TopicConfig, TopicOptions, UNLIMITED, ignored_option};
use ottla_commitlog::Retention;
use std::collections::{BTreeMap, BTreeSet};

/// In `local.retention.*`: the value of `retention.*`.
pub(super) const INHERITED: i64 = -2;

const NAMES: [&str; 5] = [
    "local.retention.bytes",
    "local.retention.ms",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
];

impl TopicOptions {
    pub(super) fn has_tiering_options(&self) -> bool {
        self.local_retention_bytes.is_some()
            || self.local_retention_ms.is_some()
            || self.remote_log_copy_disable.is_some()
            || self.remote_log_delete_on_disable.is_some()
            || self.remote_storage_enable.is_some()
    }
}

impl TopicConfig {
    /// How much of the topic is kept, on disk and in the bucket together.
    #[must_use]
    pub fn total_retention(&self) -> Retention {
        let limit = |value| u64::try_from(value).ok().filter(|_| self.cleanup_policy.deletes());
        Retention { ms: limit(self.retention_ms), bytes: limit(self.retention_bytes) }
    }

    /// How much of what was uploaded stays on disk.
    #[must_use]
    pub fn local_retention(&self) -> Retention {
        let total = self.total_retention();
        let limit =
            |local, total| if local == INHERITED { total } else { u64::try_from(local).ok() };
        Retention {
            ms: limit(self.local_retention_ms, total.ms),
            bytes: limit(self.local_retention_bytes, total.bytes),
        }
    }

    /// Rejects a local retention above the total one, as Kafka does.
    pub(super) fn check_local_retention(&self) -> Result<(), ConfigError> {
        let (local, total) = (self.local_retention(), self.total_retention());
        let pairs = [
            ("local.retention.ms", local.ms, "retention.ms", total.ms),
            ("local.retention.bytes", local.bytes, "retention.bytes", total.bytes),
        ];
        for (name, local, total_name, total) in pairs {
            if let Some(total) = total.filter(|_| self.remote_storage_enable)
                && local.is_none_or(|local| local > total)
            {
                return Err(ConfigError::BadValue {
                    name,
                    value: local.map_or_else(|| UNLIMITED.to_string(), |it| it.to_string()),
                    expected: format!("at most {total_name}, which is {total}"),
                });
            }
        }
        Ok(())
    }
}

/// Whether an option can be stored only from
/// [`FeatureLevel::KAFKA_OPTIONS`](crate::records::FeatureLevel::KAFKA_OPTIONS) on.
#[must_use]
pub fn is_kafka_option(name: &str) -> bool {
    NAMES.contains(&name) || ignored_option(name).is_some()
}

/// Whether a cluster that cannot store such an option yet accepts and discards the value.
#[must_use]
pub fn is_discardable(name: &str, value: &str) -> bool {
    if !NAMES.contains(&name) {
        return ignored_option(name).is_some_and(|option| option.is_discardable(value));
    }
    let (default, set) = (TopicConfig::default(), BTreeMap::from([(name.into(), value.into())]));
    let values = |it: &TopicConfig| it.entries().map(|(_, value, _)| value).collect::<Vec<_>>();
    default.altered(&set, &BTreeSet::new()).is_ok_and(|it| values(&it) == values(&default))
}

/// Whether the option turns tiered storage on.
#[must_use]
pub fn enables_tiering(name: &str, value: &str) -> bool {
    name == "remote.storage.enable"
        && TopicConfig::parse([(name, value)]).is_ok_and(|config| config.remote_storage_enable)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tiered(options: &[(&str, &str)]) -> Result<TopicConfig, ConfigError> {
        TopicConfig::parse([("remote.storage.enable", "true")].iter().chain(options).copied())
    }

    #[test]
    fn local_retention_defaults_to_the_total() {
        let config = tiered(&[("retention.ms", "9"), ("local.retention.bytes", "5")]).unwrap();
        assert_eq!(config.local_retention(), Retention { ms: Some(9), bytes: Some(5) });
        let archive = tiered(&[("cleanup.policy", ""), ("local.retention.ms", "30d")]).unwrap();
        assert_eq!(archive.total_retention(), Retention { ms: None, bytes: None });
    }

    #[test]
    fn local_retention_cannot_exceed_the_total() {
        for local in ["10", "-1"] {
            let error =
                tiered(&[("retention.ms", "9"), ("local.retention.ms", local)]).unwrap_err();
            assert!(error.to_string().contains("at most retention.ms"), "{error}");
        }
    }

    #[test]
    fn only_defaults_are_discardable() {
        assert!(is_discardable("remote.storage.enable", "False"));
        assert!(is_discardable("local.retention.ms", "-2"));
        assert!(!is_discardable("remote.storage.enable", "true"));
        assert!(!is_discardable("retention.bytes", "-1"));
    }
}
