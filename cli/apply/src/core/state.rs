//! What a cluster has, as far as the caller may see it and the files concern it.

use ottla_access::{Acl, User};
use ottla_metadata::records::{ConfigError, TopicConfig};
use ottla_proto::v1;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) type Options = BTreeMap<String, String>;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) caller: v1::DescribeCallerResponse,
    pub(crate) topics: BTreeMap<String, v1::TopicSummary>,
    pub(crate) topic_defaults: Options,
    pub(crate) restorable_topics: BTreeSet<String>,
    pub(crate) queues: BTreeMap<String, v1::DescribeShareGroupResponse>,
    /// For each declared push that the caller may change.
    pub(crate) pushes: BTreeMap<String, v1::ValidatePushResponse>,
    /// By subject and number, including soft-deleted ones.
    pub(crate) versions: BTreeMap<(String, i64), Value>,
    /// The empty subject has the registry's own.
    pub(crate) subjects: BTreeMap<String, SubjectSettings>,
    pub(crate) users: BTreeMap<String, v1::User>,
    /// Empty unless the caller may change passwords.
    pub(crate) password_hashes: BTreeMap<String, User>,
    pub(crate) acls: BTreeMap<String, BTreeSet<Acl>>,
    pub(crate) quotas: BTreeMap<String, BTreeMap<String, u64>>,
}

pub(crate) struct SubjectSettings {
    pub(crate) config: Value,
    pub(crate) mode: Value,
}

impl State {
    pub(crate) fn cluster_id(&self) -> &str {
        self.caller.header.as_ref().map_or("", |it| &it.cluster_id)
    }

    /// A topic's options together with the cluster's defaults.
    pub(crate) fn in_force(&self, options: &Options) -> Result<TopicConfig, ConfigError> {
        TopicConfig::parse(self.topic_defaults.iter().chain(options))
    }

    pub(super) fn is_mirrored(&self, topic: &str) -> bool {
        self.topics.get(topic).is_some_and(|it| it.is_mirrored)
    }

    pub(super) fn live_versions(&self, subject: &str) -> impl DoubleEndedIterator<Item = &Value> {
        self.versions
            .range((subject.to_owned(), 0)..(subject.to_owned(), i64::MAX))
            .map(|it| it.1)
            .filter(|it| it["deleted"] != true)
    }
}
