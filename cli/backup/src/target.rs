//! The cluster that a backup is restored into: whether it can take the backup, its topics
//! before and after they are filled, and its groups.

use crate::error::BackupError;
use crate::manifest::TopicEntry;
use anyhow::Context as _;
use bytes::Bytes;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_client::{Client, ConfigChange, NewTopic, TopicChange, v1};
use ottla_proto::MAX_BATCH_BYTES;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Requests under way at once.
const REQUESTS_AT_ONCE: usize = 16;

/// Options of a topic while it is filled, whatever it gets later: nothing is deleted, and records
/// keep their timestamps.
const WHILE_FILLED: [(&str, &str); 6] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
];

pub(crate) struct Target<'a> {
    pub(crate) client: Client,
    /// With their options in the new cluster.
    pub(crate) topics: &'a [TopicEntry],
    /// Options to set on the cluster.
    pub(crate) cluster_options: Option<&'a BTreeMap<String, String>>,
}

impl Target<'_> {
    /// Checks that everything that is missing can be created. Changes nothing.
    pub(crate) async fn check(
        &self,
        created: &BTreeSet<String>,
        groups: impl Iterator<Item = &str>,
    ) -> anyhow::Result<()> {
        self.are_unused(groups.collect()).await?;
        self.set_on_cluster(true).await?;
        let validate = |topic: &TopicEntry| {
            let is_created = created.contains(&topic.name);
            let new = NewTopic {
                name: topic.name.clone(),
                partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
                replication_factor: topic.replication_factor,
                configs: topic.options.clone().into_iter().collect(),
                validate_only: true,
            };
            let (admin, name) = (self.client.admin(), topic.name.clone());
            async move {
                if is_created {
                    return Ok(());
                }
                admin.create_topic(new).await.map(drop).with_context(|| format!("topic {name}"))
            }
        };
        self.for_all(validate).await
    }

    /// Checks that these queues have no workers.
    pub(crate) async fn check_queues(&self, queues: BTreeSet<&str>) -> anyhow::Result<()> {
        if queues.is_empty() {
            return Ok(());
        }
        let there = self.client.admin().list_share_groups().await?.into_iter();
        let used = there.filter(|queue| queue.workers > 0 && queues.contains(&*queue.group));
        let used: Vec<String> = used.map(|queue| queue.group).collect();
        if used.is_empty() { Ok(()) } else { Err(BackupError::GroupsInUse(used).into()) }
    }

    /// Checks that the groups have no members. That takes a request to every node, so it is
    /// left out if there are no groups.
    async fn are_unused(&self, groups: BTreeSet<&str>) -> anyhow::Result<()> {
        if groups.is_empty() {
            return Ok(());
        }
        let there = self.client.admin().list_groups().await?.into_iter();
        let used = there.filter(|group| group.members > 0 && groups.contains(&*group.group));
        let used: Vec<String> = used.map(|group| group.group).collect();
        if used.is_empty() { Ok(()) } else { Err(BackupError::GroupsInUse(used).into()) }
    }

    /// Returns the topics that an earlier attempt created. Fails if any of the others exists.
    pub(crate) async fn created_by(
        &self,
        restore: &v1::TopicRestore,
    ) -> anyhow::Result<BTreeSet<String>> {
        let (mut own, mut foreign) = (BTreeSet::new(), Vec::new());
        for topic in self.existing().await? {
            match topic.restore {
                Some(it) if it.id == restore.id => _ = own.insert(topic.name),
                Some(it) => {
                    return Err(
                        BackupError::OtherSource { topic: topic.name, origin: it.source }.into()
                    );
                }
                None => foreign.push(topic.name),
            }
        }
        anyhow::ensure!(foreign.is_empty(), BackupError::TopicsExist(foreign));
        Ok(own)
    }

    /// Creates the missing topics, closed to clients, and returns the ids of all.
    pub(crate) async fn begin(
        &self,
        restore: &v1::TopicRestore,
        validate_only: bool,
    ) -> anyhow::Result<Vec<Bytes>> {
        self.set_on_cluster(validate_only).await?;
        let topics = self.topics.iter().map(|topic| v1::begin_restore_request::Topic {
            name: topic.name.clone(),
            replication_factor: topic.replication_factor,
            configs: while_filled(topic),
            partition_bytes: topic.partitions.iter().map(|it| it.bytes()).collect(),
        });
        let request = v1::BeginRestoreRequest {
            restore: Some(restore.clone()),
            topics: topics.collect(),
            validate_only,
        };
        Ok(self.client.admin().begin_restore(request).await?)
    }

    /// Fails with `Superseded` unless the topics still have these ids, and are closed.
    pub(crate) async fn check_closed(&self, ids: &[Bytes]) -> anyhow::Result<()> {
        let closed = BTreeSet::from_iter(
            self.existing().await?.into_iter().filter_map(|it| it.restore.and(Some(it.topic_id))),
        );
        match self.topics.iter().zip(ids).find(|(_, id)| !closed.contains(*id)) {
            Some((topic, _)) => Err(BackupError::Superseded(topic.name.clone()).into()),
            None => Ok(()),
        }
    }

    async fn existing(&self) -> anyhow::Result<Vec<v1::TopicSummary>> {
        let names = BTreeSet::from_iter(self.topics.iter().map(|it| &it.name));
        let mut topics = self.client.admin().list_topics().await?;
        topics.retain(|it| names.contains(&it.name));
        Ok(topics)
    }

    async fn set_on_cluster(&self, validate_only: bool) -> anyhow::Result<()> {
        if let Some(options) = self.cluster_options.filter(|options| !options.is_empty()) {
            let set = options.clone().into_iter().collect();
            let change = ConfigChange { set, validate_only, ..ConfigChange::default() };
            self.client.admin().alter_config(change).await.context("options of the cluster")?;
        }
        Ok(())
    }

    async fn for_all<F: Future<Output = anyhow::Result<()>>>(
        &self,
        request: impl Fn(&TopicEntry) -> F,
    ) -> anyhow::Result<()> {
        stream::iter(self.topics.iter().map(request)).buffered(REQUESTS_AT_ONCE).try_collect().await
    }

    /// Gives the filled topics their final options.
    pub(crate) async fn finish(&self) -> anyhow::Result<()> {
        let alter = |topic: &TopicEntry| {
            let (admin, name, mut change) =
                (self.client.admin(), topic.name.clone(), afterwards(topic));
            // Earlier releases let an indexed topic inherit these.
            if change.set.get("key.index").is_some_and(|it| it != "false") {
                for option in ["cleanup.policy", "key.expiry.enable"] {
                    if let Some(value) = self.cluster_options.and_then(|it| it.get(option)) {
                        change.set.entry(option.to_owned()).or_insert_with(|| value.clone());
                        change.unset.retain(|it| it != option);
                    }
                }
            }
            async move {
                let altered = admin.alter_topic(&name, change).await.map(drop);
                altered.with_context(|| format!("the options of topic {name}"))
            }
        };
        self.for_all(alter).await
    }
}

fn while_filled(topic: &TopicEntry) -> HashMap<String, String> {
    // A lookup in an incomplete topic would return an old version.
    let options = topic.options.clone().into_iter().filter(|(name, _)| name != "key.index");
    let fixed = WHILE_FILLED.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let limit = ("max.message.bytes".to_owned(), MAX_BATCH_BYTES.to_string());
    let mut options: HashMap<_, _> = options.chain(fixed).chain([limit]).collect();
    // Without compaction, a tiered topic would offload its records, and then could not be compacted again.
    if topic.options.get("cleanup.policy").is_some_and(|it| it.contains("compact")) {
        options.insert("remote.storage.enable".to_owned(), "false".to_owned());
    }
    options
}

fn afterwards(topic: &TopicEntry) -> TopicChange {
    let filling = while_filled(topic).into_keys().collect::<BTreeSet<_>>().into_iter();
    let mut set = topic.options.clone();
    // A misplaced key that the source had accepted must not fail the restore. Health reports it.
    if let Some(value) = set.get_mut("key.index").filter(|it| it.eq_ignore_ascii_case("true")) {
        "checking".clone_into(value);
    }
    TopicChange {
        set: set.into_iter().collect(),
        unset: filling.filter(|key| !topic.options.contains_key(key)).collect(),
        validate_only: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::PartitionEntry;

    fn topic(options: &[(&str, &str)]) -> TopicEntry {
        let options = options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let partition = PartitionEntry {
            partition: 0,
            from: 0,
            until: 1,
            records: 1,
            newest_timestamp_ms: Some(5_000),
            files: Vec::new(),
        };
        TopicEntry {
            name: "orders".to_owned(),
            topic_id: String::new(),
            replication_factor: 3,
            options,
            partitions: vec![partition],
            was: None,
        }
    }

    #[test]
    fn a_topic_keeps_everything_while_it_is_filled_and_has_its_options_afterwards() {
        let topic = topic(&[("cleanup.policy", "compact"), ("segment.bytes", "8192")]);
        let filling = while_filled(&topic);
        assert_eq!(filling["cleanup.policy"], "delete");
        assert_eq!(filling["remote.storage.enable"], "false");
        assert_eq!((&*filling["segment.bytes"], filling.len()), ("8192", 9));
        let TopicChange { set, unset, validate_only } = afterwards(&topic);
        assert_eq!((set.len(), &*set["cleanup.policy"], validate_only), (2, "compact", false));
        assert_eq!(unset.len(), 7);
        assert!(unset.iter().all(|it| filling.contains_key(it) && !set.contains_key(it)));
    }
}
