//! Rules for the options of the key index.

use super::values::OptionValue;
use super::{ConfigError, TopicConfig};
use ottla_proto::Partitioner;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

pub const KEY_INDEX: &str = "key.index";

pub const KEY_PARTITIONER: &str = "key.partitioner";

pub const KEY_OPTIONS: [&str; 3] = ["key.expiry.enable", KEY_INDEX, KEY_PARTITIONER];

/// The value of `key.index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyIndex {
    Off,
    /// Records are indexed, but an older one may be in the wrong partition, where no lookup finds it.
    Checking,
    /// The request that ends `Checking`. It is never stored.
    Checked,
    On,
}

impl KeyIndex {
    #[must_use]
    pub fn is_enabled(self) -> bool {
        self != Self::Off
    }

    /// The value after `request`, on an existing topic.
    #[must_use]
    pub fn after(self, request: Self, partitions: u32) -> Self {
        match (self, request) {
            (_, Self::Off) | (Self::Off, Self::Checked) => Self::Off,
            (Self::On, _) | (_, Self::Checked) => Self::On,
            _ if partitions == 1 => Self::On,
            _ => Self::Checking,
        }
    }
}

impl fmt::Display for KeyIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Off => "false",
            Self::Checking => "checking",
            Self::Checked => "checked",
            Self::On => "true",
        })
    }
}

impl OptionValue for KeyIndex {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let all = [Self::Off, Self::Checking, Self::Checked, Self::On];
        all.into_iter().find(|it| text.eq_ignore_ascii_case(&it.to_string())).ok_or("true or false")
    }
}

impl OptionValue for Partitioner {
    fn parse(text: &str) -> Result<Self, &'static str> {
        Self::from_name(text).ok_or("murmur2, crc32 or fnv1a")
    }
}

impl TopicConfig {
    /// Like [`check_key_index`](Self::check_key_index), and also rejects a change from `old` that starts
    /// to delete or hide history. Only options of the topic itself count as consent.
    ///
    /// # Errors
    /// The option, and its remedy.
    pub fn check_key_change(&self, old: &Self) -> Result<(), ConfigError> {
        self.check_key_index()?;
        let (was_indexed, has_consent) =
            (old.key_index.is_enabled(), self.options.key_expiry_enable == Some(true));
        let compacts = |it: &Self| it.key_index.is_enabled() && it.cleanup_policy.compacts();
        let is_chosen = self.options.cleanup_policy.is_some() && (has_consent || !was_indexed);
        let (name, value, expected) = if compacts(self) && !compacts(old) && !is_chosen {
            let expected = "delete with key.index, because compaction deletes the history of keys. To \
            accept the loss, set both cleanup.policy and key.expiry.enable=true on the topic";
            ("cleanup.policy", self.cleanup_policy.to_string(), expected)
        } else if self.key_index.is_enabled()
            && old.remote_storage_enable
            && !self.remote_storage_enable
            && self.remote_log_delete_on_disable
            && self.options.remote_log_delete_on_disable.is_none()
            && !has_consent
        {
            let expected = "true with key.index, because the history in the bucket would be deleted. To \
                accept the loss, set key.expiry.enable=true on the topic";
            ("remote.storage.enable", false.to_string(), expected)
        } else if was_indexed
            && self.key_index.is_enabled()
            && self.key_partitioner != old.key_partitioner
        {
            let expected =
                "no change with key.index, because keys would move: set key.index=false first";
            (KEY_PARTITIONER, self.key_partitioner.to_string(), expected)
        } else {
            let without_consent =
                |it: &Self| Self { key_expiry_enable: false, ..it.clone() }.check_key_index();
            return if has_consent || without_consent(old).is_err() {
                Ok(())
            } else {
                without_consent(self)
            };
        };
        Err(ConfigError::BadValue { name, value, expected: expected.to_owned() })
    }

    /// Adds the key options of a mirror's `source` to the `copied` options, unless they are set here, or
    /// would be invalid.
    pub fn adopt_key_options(
        &self,
        copied: &mut BTreeMap<String, String>,
        source: &BTreeMap<String, String>,
    ) {
        let (own, mut all) = (self.set_options(), copied.clone());
        let missing = source.iter().filter(|(name, value)| {
            KEY_OPTIONS.contains(&name.as_str()) && !own.contains_key(*name) && *value != "false"
        });
        all.extend(missing.map(|(name, value)| (name.clone(), value.clone())));
        if self.altered(&all, &[].into()).is_ok_and(|it| it.check_key_change(self).is_ok()) {
            *copied = all;
        }
    }

    /// Replaces the value of `key.index`, if it is set.
    #[must_use]
    pub fn with_key_index(mut self, value: KeyIndex) -> Self {
        if let Some(option) = &mut self.options.key_index {
            (*option, self.key_index) = (value, value);
        }
        self
    }

    /// Rejects options that would break the history of a key. Unlike [`check`](Self::check), this is
    /// meaningful only with the cluster's defaults.
    ///
    /// # Errors
    /// The option, and its remedy.
    pub fn check_key_index(&self) -> Result<(), ConfigError> {
        const UNLIMITED: &str = "-1 with key.index, because retention deletes the history of keys. \
            If only the latest values matter, create the topic with cleanup.policy=compact. To accept \
            the loss, set key.expiry.enable=true on the topic";
        let retention = Some(self.total_retention()).filter(|_| !self.key_expiry_enable);
        let (name, value, expected) = match retention.map_or((None, None), |it| (it.ms, it.bytes)) {
            _ if !self.key_index.is_enabled() => return Ok(()),
            (Some(ms), _) => ("retention.ms", ms.to_string(), UNLIMITED),
            (_, Some(bytes)) => ("retention.bytes", bytes.to_string(), UNLIMITED),
            _ if self.unclean_leader_election_enable => (
                "unclean.leader.election.enable",
                true.to_string(),
                "false with key.index, because an unclean election reuses the versions of keys",
            ),
            _ => return Ok(()),
        };
        Err(ConfigError::BadValue { name, value, expected: expected.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Options after `;` are defaults of the cluster.
    fn config(text: &str) -> TopicConfig {
        let (own, defaults) = text.split_once(';').unwrap_or((text, ""));
        let parse = |text: &str| {
            TopicConfig::parse(text.split_whitespace().filter_map(|it| it.split_once('='))).unwrap()
        };
        parse(own).with_defaults(&parse(&format!("retention.ms=-1 {defaults}")).options.into())
    }

    #[test]
    fn history_is_lost_only_with_the_consent_of_the_topic() {
        let indexed = config("key.index=true remote.storage.enable=true");
        for (options, from_plain, from_indexed) in [
            ("", true, true),
            ("cleanup.policy=compact", true, false),
            ("cleanup.policy=compact key.expiry.enable=true", true, true),
            ("cleanup.policy=compact; key.expiry.enable=true", true, false),
            ("key.expiry.enable=true; cleanup.policy=compact", false, false),
            ("; key.expiry.enable=true retention.ms=1", false, false),
            ("key.expiry.enable=true; retention.ms=1", true, true),
            ("key.partitioner=crc32", true, false),
            ("; remote.log.delete.on.disable=true", true, false),
        ] {
            let new = config(&format!("key.index=true {options}"));
            let results =
                [&config(""), &indexed, &new].map(|old| new.check_key_change(old).is_ok());
            assert_eq!(results, [from_plain, from_indexed, true], "{options}");
        }
    }

    #[test]
    fn a_mirror_adopts_an_index_unless_it_has_opted_out() {
        let source = config("key.index=true key.partitioner=crc32 durability=memory").set_options();
        for (own, adopted) in [("", 2), ("key.index=false", 1), ("retention.ms=1", 0)] {
            let mut copied = BTreeMap::new();
            config(own).adopt_key_options(&mut copied, &source);
            assert_eq!(copied.len(), adopted, "{own}");
        }
    }
}
