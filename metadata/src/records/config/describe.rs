//! A topic's options as clients see them.

use super::ignored::IGNORED_OPTIONS;
use super::{OptionInfo, TopicConfig, TopicSource, topic_options};

/// A topic option with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OptionEntry {
    /// The option.
    pub info: OptionInfo,
    /// Its value in force.
    pub value: String,
    /// Where the value is set.
    pub source: TopicSource,
    /// Whether the option exists only for compatibility with Kafka.
    pub no_effect: bool,
}

impl OptionEntry {
    /// Whether it has an effect or is set. Only Kafka clients expect the other options.
    #[must_use]
    pub fn is_relevant(&self) -> bool {
        !self.no_effect || self.source != TopicSource::Default
    }
}

impl TopicConfig {
    /// Lists all options, sorted by name.
    ///
    /// An inherited `min.insync.replicas` is capped at the number of `replicas`, as it is for
    /// writes. The topic's own value is not, so that a tool reads back what it set.
    #[must_use]
    pub fn describe(&self, replicas: Option<usize>) -> Vec<OptionEntry> {
        let mut all = Vec::new();
        for (info, (name, value, source)) in topic_options().into_iter().zip(self.entries()) {
            let value = match replicas {
                Some(replicas) if name == "min.insync.replicas" && source != TopicSource::Topic => {
                    self.effective_min_isr(replicas).to_string()
                }
                _ => value,
            };
            all.push(OptionEntry { info, value, source, no_effect: false });
        }
        for option in IGNORED_OPTIONS {
            let own = self.options.ignored.get(option.name);
            let (value, source) = match (own, self.inherited.ignored.get(option.name)) {
                (Some(value), _) => (value.clone(), TopicSource::Topic),
                (None, Some(value)) => (value.clone(), TopicSource::Cluster),
                (None, None) if option.is_removed => continue,
                (None, None) => (option.default.to_owned(), TopicSource::Default),
            };
            all.push(OptionEntry { info: option.info(), value, source, no_effect: true });
        }
        all.sort_by_key(|entry| entry.info.name);
        all
    }
}
