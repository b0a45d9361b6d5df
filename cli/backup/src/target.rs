//! The cluster that a backup is restored into: whether it can take the backup, its topics
//! before and after they are filled, and its groups.

use crate::error::BackupError;
use crate::journal::Known;
use crate::manifest::{TopicEntry, hex};
use anyhow::Context as _;
use bytes::Bytes;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_client::{
    Client, ConfigChange, NewTopic, StartPosition, TopicChange, TopicDescription, v1,
};
use ottla_proto::{MAX_BATCH_BYTES, STANDARD_BATCH_BYTES};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The feature level that brought idempotent producers.
const IDEMPOTENCE: u32 = 2;

/// The feature level that can restore queues.
const QUEUES: u32 = 5;

/// Requests under way at once.
const REQUESTS_AT_ONCE: usize = 16;

/// Offsets in one commit. A node takes at most 2,000.
const OFFSETS_OF_A_COMMIT: usize = 1_000;

/// Options of a topic while it is filled, whatever it gets later: nothing is deleted, and records
/// keep their timestamps.
const WHILE_FILLED: [(&str, &str); 4] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("message.timestamp.type", "CreateTime"),
];

/// The same, in a cluster that limits timestamps.
const ANY_DATE: [(&str, &str); 2] = [
    ("message.timestamp.after.max.ms", "9223372036854775807"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
];

/// The feature level that brought these limits.
const DATES: u32 = 4;

/// The feature level that brought tiered storage.
const TIERING: u32 = 5;

/// The feature level that allows batches above [`STANDARD_BATCH_BYTES`].
const LARGE_BATCHES: u32 = 5;

/// Options of all topics while they are filled, in a cluster of this feature level. The largest
/// batches fit.
fn filling(feature_level: u32) -> impl Iterator<Item = (String, String)> {
    let any_date = ANY_DATE.into_iter().filter(move |_| feature_level >= DATES);
    let fixed = WHILE_FILLED.into_iter().chain(any_date);
    let limit = if feature_level >= LARGE_BATCHES { MAX_BATCH_BYTES } else { STANDARD_BATCH_BYTES };
    let limit = ("max.message.bytes".to_owned(), limit.to_string());
    fixed.map(|(key, value)| (key.to_owned(), value.to_owned())).chain([limit])
}

/// How far the restore is, as the cluster shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// No records are written yet. These topics exist already.
    Blank(BTreeSet<String>),
    /// All topics exist and have some of their records.
    Created,
    /// All records are written.
    Filled,
}

impl Stage {
    fn has(&self, topic: &str) -> bool {
        match self {
            Self::Blank(there) => there.contains(topic),
            Self::Created | Self::Filled => true,
        }
    }
}

pub(crate) struct Target<'a> {
    pub(crate) client: Client,
    /// With their options in the new cluster.
    pub(crate) topics: &'a [TopicEntry],
    /// Options to set on the cluster.
    pub(crate) cluster_options: Option<&'a BTreeMap<String, String>>,
    pub(crate) feature_level: u32,
}

impl Target<'_> {
    /// Checks that everything that is missing can be created. Changes nothing.
    pub(crate) async fn check(
        &self,
        stage: &Stage,
        groups: impl Iterator<Item = &str>,
    ) -> anyhow::Result<()> {
        let found = self.feature_level;
        if found < IDEMPOTENCE {
            return Err(BackupError::FeatureLevel { found, expected: IDEMPOTENCE }.into());
        }
        self.are_unused(groups.collect()).await?;
        self.set_on_cluster(true).await?;
        let options = |topic: &TopicEntry| topic.options.clone().into_iter().collect();
        self.create_all(stage, options, true).await
    }

    /// Checks that the cluster can restore these queues, and that they have no workers.
    pub(crate) async fn check_queues(&self, queues: BTreeSet<&str>) -> anyhow::Result<()> {
        if queues.is_empty() {
            return Ok(());
        }
        let found = self.feature_level;
        if found < QUEUES {
            return Err(BackupError::FeatureLevel { found, expected: QUEUES }.into());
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

    /// Finds out whether the topics are absent, or are those that the journal says the restore
    /// created. Any others were created by something else, and are an error.
    pub(crate) async fn stage(&self, known: &Known) -> anyhow::Result<Stage> {
        let there = self.ids().await?;
        let is_ours = known.topics.as_ref() == Some(&there);
        let was_begun = known.purpose.is_some() && known.topics.is_none();
        if there.is_empty() || was_begun && self.are_blank(&there).await? {
            Ok(Stage::Blank(there.into_keys().collect()))
        } else if is_ours {
            Ok(if known.filled { Stage::Filled } else { Stage::Created })
        } else {
            Err(BackupError::TopicsExist(there.into_keys().collect()).into())
        }
    }

    /// Fails if one of the topics exists and does not belong to this restore.
    pub(crate) async fn stage_of(&self, restore: &v1::TopicRestore) -> anyhow::Result<Stage> {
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
        Ok(Stage::Blank(own))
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
            configs: while_filled(topic, self.feature_level),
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

    pub(crate) async fn existing(&self) -> anyhow::Result<Vec<v1::TopicSummary>> {
        let names = BTreeSet::from_iter(self.topics.iter().map(|it| &it.name));
        let mut topics = self.client.admin().list_topics().await?;
        topics.retain(|it| names.contains(&it.name));
        Ok(topics)
    }

    /// Ids of the topics that exist, by name.
    pub(crate) async fn ids(&self) -> anyhow::Result<BTreeMap<String, String>> {
        Ok(self.existing().await?.into_iter().map(|it| (it.name, hex(&it.topic_id))).collect())
    }

    /// Whether these topics are as a restore creates them, and still empty.
    async fn are_blank(&self, names: &BTreeMap<String, String>) -> anyhow::Result<bool> {
        for topic in self.topics.iter().filter(|topic| names.contains_key(&topic.name)) {
            let found = self.client.admin().describe_topic(&topic.name).await?.topic;
            let is_ours = found.partitions.len() == topic.partitions.len()
                && found.configs == while_filled(topic, self.feature_level);
            for partition in found.partitions {
                let end = StartPosition::End;
                let end = self.client.offset_of(&topic.name, partition.partition, end).await?;
                if !is_ours || end > 0 {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Creates the missing topics, with the options for filling.
    pub(crate) async fn create(&self, stage: &Stage) -> anyhow::Result<()> {
        self.set_on_cluster(false).await?;
        let options = |topic: &TopicEntry| while_filled(topic, self.feature_level);
        self.create_all(stage, options, false).await
    }

    async fn set_on_cluster(&self, validate_only: bool) -> anyhow::Result<()> {
        if let Some(options) = self.cluster_options.filter(|options| !options.is_empty()) {
            let set = options.clone().into_iter().collect();
            let change = ConfigChange { set, validate_only, ..ConfigChange::default() };
            self.client.admin().alter_config(change).await.context("options of the cluster")?;
        }
        Ok(())
    }

    async fn create_all(
        &self,
        stage: &Stage,
        options: impl Fn(&TopicEntry) -> HashMap<String, String>,
        validate_only: bool,
    ) -> anyhow::Result<()> {
        let create = |topic: &TopicEntry| {
            let is_there = stage.has(&topic.name);
            let new = NewTopic {
                name: topic.name.clone(),
                partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
                replication_factor: topic.replication_factor,
                configs: options(topic),
                validate_only,
            };
            let (admin, name) = (self.client.admin(), topic.name.clone());
            async move {
                if is_there {
                    return Ok(());
                }
                let created = admin.create_topic(new).await.map(drop);
                created.with_context(|| format!("topic {name}"))
            }
        };
        self.for_all(create).await.map(drop)
    }

    async fn for_all<T, F: Future<Output = anyhow::Result<T>>>(
        &self,
        ask: impl Fn(&TopicEntry) -> F,
    ) -> anyhow::Result<Vec<T>> {
        let asked = stream::iter(self.topics.iter().map(ask));
        asked.buffered(REQUESTS_AT_ONCE).try_collect().await
    }

    /// Gives the filled topics their final options.
    pub(crate) async fn finish(&self) -> anyhow::Result<()> {
        let alter = |topic: &TopicEntry| {
            let (admin, name, mut change) =
                (self.client.admin(), topic.name.clone(), afterwards(topic, self.feature_level));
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
        self.for_all(alter).await.map(drop)
    }

    pub(crate) async fn commit(
        &self,
        group: &str,
        offsets: Vec<v1::OffsetCommit>,
    ) -> anyhow::Result<()> {
        for part in offsets.chunks(OFFSETS_OF_A_COMMIT) {
            self.client.admin().commit_offsets(group, part.to_vec()).await?;
        }
        Ok(())
    }

    pub(crate) async fn describe(&self) -> anyhow::Result<Vec<TopicDescription>> {
        let describe = |topic: &TopicEntry| {
            let (admin, name) = (self.client.admin(), topic.name.clone());
            async move { Ok(admin.describe_topic(&name).await?) }
        };
        self.for_all(describe).await
    }

    /// Warnings of records that retention will delete soon.
    pub(crate) async fn old_records(&self) -> anyhow::Result<Vec<String>> {
        let described = self.describe().await?;
        let now_ms = ottla_host::wall_clock_ms();
        let pairs = self.topics.iter().zip(&described);
        Ok(pairs.filter_map(|(topic, described)| too_old(topic, described, now_ms)).collect())
    }
}

fn while_filled(topic: &TopicEntry, feature_level: u32) -> HashMap<String, String> {
    // A lookup in an incomplete topic would return an old version.
    let options = topic.options.clone().into_iter().filter(|(name, _)| name != "key.index");
    let mut options: HashMap<_, _> = options.chain(filling(feature_level)).collect();
    // Without compaction, a tiered topic would offload its records, and then could not be compacted again.
    if topic.options.get("cleanup.policy").is_some_and(|it| it.contains("compact"))
        && feature_level >= TIERING
    {
        options.insert("remote.storage.enable".to_owned(), "false".to_owned());
    }
    options
}

fn afterwards(topic: &TopicEntry, feature_level: u32) -> TopicChange {
    let filling =
        while_filled(topic, feature_level).into_keys().collect::<BTreeSet<_>>().into_iter();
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

/// A warning, if all records of a partition are older than the topic's retention.
fn too_old(topic: &TopicEntry, described: &TopicDescription, now_ms: i64) -> Option<String> {
    let kept_ms = described.retention_ms()?;
    let newest = |partition: &super::manifest::PartitionEntry| partition.newest_timestamp_ms;
    let mut newest = topic.partitions.iter().filter_map(newest);
    newest.any(|ms| ms < now_ms.saturating_sub(kept_ms)).then(|| {
        let name = &topic.name;
        format!(
            "{name} has records older than its retention.ms of {kept_ms}, which will be \
             deleted soon; `ottla topic alter {name} --config retention.ms=-1` keeps them"
        )
    })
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
        let filling = while_filled(&topic, DATES - 1);
        assert_eq!(filling["cleanup.policy"], "delete");
        assert_eq!((&*filling["segment.bytes"], filling.len()), ("8192", 6));
        let TopicChange { set, mut unset, validate_only } = afterwards(&topic, DATES - 1);
        assert_eq!((set.len(), &*set["cleanup.policy"], validate_only), (2, "compact", false));
        unset.sort();
        let kept = ["max.message.bytes", "message.timestamp.type"];
        assert_eq!(unset, [&kept[..], &["retention.bytes", "retention.ms"]].concat());
        assert_eq!(while_filled(&topic, DATES).len(), 8);
        assert_eq!(afterwards(&topic, DATES).unset.len(), 6);
        assert_eq!(while_filled(&topic, TIERING)["remote.storage.enable"], "false");
        assert_eq!(afterwards(&topic, TIERING).unset.len(), 7);
    }

    #[test]
    fn records_that_are_about_to_go_are_told() {
        let described = |policy: &str, retention: &str| {
            let option = |name: &str, value: &str| v1::TopicOption {
                name: name.to_owned(),
                value: value.to_owned(),
                ..Default::default()
            };
            let options = vec![option("cleanup.policy", policy), option("retention.ms", retention)];
            TopicDescription { options, ..TopicDescription::default() }
        };
        let told = |policy, retention, now| {
            too_old(&topic(&[]), &described(policy, retention), now).is_some()
        };
        assert!(told("delete", "1000", 6_001) && told("compact,delete", "1000", 6_001));
        assert!(!told("delete", "1000", 6_000), "not yet");
        assert!(!told("compact", "1000", 9_000) && !told("delete", "-1", 9_000));
    }
}
