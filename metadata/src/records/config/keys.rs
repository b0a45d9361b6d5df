//! Rules for the options of the key index.

use super::values::OptionValue;
use super::{ConfigError, TopicConfig};
use serde::{Deserialize, Serialize};
use std::fmt;

pub const KEY_INDEX: &str = "key.index";

/// They can be stored from feature level 6 on.
pub const KEY_OPTIONS: [&str; 2] = ["key.expiry.enable", KEY_INDEX];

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

impl TopicConfig {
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
            If only the latest values matter, set cleanup.policy=compact instead. To accept the loss, \
            set key.expiry.enable=true";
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
