//! Verifies a backup and computes what its restore creates, without a cluster.

use crate::check::check;
use crate::error::BackupError;
use crate::manifest::{GroupEntry, Manifest, TopicEntry};
use crate::progress::Progress;
use crate::queues::Queue;
use crate::selection::{PARTIAL_WARNING, Selection, as_given};
use anyhow::Context as _;
use ottla_client::v1;
use ottla_proto::SCHEMAS_TOPIC;
use ottla_proto::redrive::{self, progress_group};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

/// The flags of `ottla backup restore`.
#[derive(Clone, Default)]
pub struct RestoreOptions {
    pub dir: PathBuf,
    pub selection: Selection,
    pub new_name: Option<String>,
    pub replication_factor: Option<u32>,
    pub configs: Vec<(String, String)>,
    pub cluster_options: bool,
    pub allow_expiry: bool,
    pub without_schemas: bool,
    pub access: bool,
    pub dry_run: bool,
    pub timeout: Duration,
}

/// The selected part of a backup, with its new names and options.
pub struct RestorePlan {
    pub topics: Vec<TopicEntry>,
    pub groups: Vec<Group>,
    pub queues: Vec<Queue>,
    /// See [`Checked::oldest_ms`](crate::check::Checked::oldest_ms).
    pub(crate) oldest_ms: BTreeMap<String, i64>,
    pub(crate) manifest: Manifest,
    pub(crate) options: RestoreOptions,
}

impl RestorePlan {
    /// Reads all selected files on the calling thread.
    pub fn load(args: RestoreOptions, progress: &dyn Progress) -> anyhow::Result<Self> {
        let mut manifest = Manifest::load(&args.dir)?;
        let all_groups = manifest.groups.len();
        let (topics, mut queues) = chosen(&args, &mut manifest, progress)?;
        let redrives: BTreeSet<_> =
            manifest.queues.iter().map(|one| progress_group(&one.queue)).collect();
        let checked = check(&args.dir, &topics, progress);
        if !checked.damages.is_empty() {
            let (dir, problems) = (args.dir, checked.damages.len());
            return Err(BackupError::Damaged { dir, problems }.into());
        }
        let by_name = BTreeMap::from_iter(topics.iter().map(|topic| (&*topic.name, topic)));
        // A position beyond the backup's end would skip the next records.
        let map = |topic: &str, partition: u32, offset: u64| {
            Some(offset.min(by_name.get(topic)?.partitions.get(partition as usize)?.until))
        };
        let groups = Group::all(&manifest.groups, &redrives, map)?;
        for queue in &mut queues {
            queue
                .export
                .map_offsets(|topic, partition, offset| map(topic, partition, offset).unwrap_or(0));
        }
        let count = |all: &[TopicEntry]| all.iter().filter(|it| it.name != SCHEMAS_TOPIC).count();
        let is_partial = count(&topics) < count(&manifest.topics) || groups.len() < all_groups;
        let may_split = is_partial && (checked.has_transactions || !groups.is_empty());
        let mut warnings = Vec::from_iter(may_split.then(|| PARTIAL_WARNING.to_owned()));
        warnings.extend(queues.iter().filter(|queue| queue.has_push).map(
            |Queue { name, .. }| {
                format!(
                    "the push of queue {name} is not in the backup: set it with `ottla queue push`"
                )
            },
        ));
        warnings.into_iter().for_each(|it| progress.warn(it));
        Ok(Self { topics, groups, queues, oldest_ms: checked.oldest_ms, manifest, options: args })
    }
}

impl RestoreOptions {
    /// The flags that a resumed restore must repeat.
    pub(crate) fn command(&self) -> String {
        let Selection { topics, groups } = &self.selection;
        let mut words = vec!["ottla backup restore DIR".to_owned()];
        words.extend(topics.iter().map(|topic| format!("--topic {}", as_given(topic))));
        words.extend(groups.iter().map(|group| format!("--group {}", as_given(group))));
        words.extend(self.new_name.iter().map(|name| format!("--as {name}")));
        words
            .extend(self.replication_factor.map(|factor| format!("--replication-factor {factor}")));
        words.extend(self.configs.iter().map(|(key, value)| format!("--config {key}={value}")));
        words.extend(self.cluster_options.then(|| "--cluster-options".to_owned()));
        words.join(" ")
    }
}

/// The selected topics, with their options in the new cluster, and queues. Other topics' groups are
/// dropped from the manifest.
fn chosen(
    args: &RestoreOptions,
    manifest: &mut Manifest,
    progress: &dyn Progress,
) -> anyhow::Result<(Vec<TopicEntry>, Vec<Queue>)> {
    let names = args.selection.topics(manifest.topics.iter().map(|topic| &*topic.name))?;
    let mut names: Vec<String> = names.into_iter().map(str::to_owned).collect();
    names.retain(|name| name != SCHEMAS_TOPIC);
    let has_schemas = args.new_name.is_none() && !args.without_schemas;
    names.extend(has_schemas.then(|| SCHEMAS_TOPIC.to_owned()));
    let groups = manifest.groups.iter().map(|group| &*group.group);
    let (groups, selected) =
        args.selection.groups(groups, manifest.queues.iter().map(|one| &*one.queue))?;
    let is_copy = args.new_name.is_some() && args.selection.groups.is_empty();
    let entries = manifest.queues.iter().filter(|one| !is_copy && selected.contains(&one.queue));
    let mut queues = entries.map(Queue::from_entry).collect::<anyhow::Result<Vec<_>>>()?;
    let rename = |old: &str| {
        Some(args.new_name.as_ref().unwrap_or(names.iter().find(|name| *name == old)?).clone())
    };
    queues.retain_mut(|queue| queue.select(rename, |it| progress.warn(it)));
    let mut topics = manifest.topics.clone();
    topics.retain(|topic| names.contains(&topic.name));
    for topic in &mut topics {
        match &*topic.name {
            // Nodes upload the registry if they have a bucket.
            SCHEMAS_TOPIC => _ = topic.options.remove("remote.storage.enable"),
            _ => topic.options.extend(args.configs.clone()),
        }
        topic.replication_factor = args.replication_factor.unwrap_or(topic.replication_factor);
    }
    manifest.groups.retain(|group| groups.contains(&group.group));
    for group in &mut manifest.groups {
        group.offsets.retain(|at| names.contains(&at.topic));
    }
    manifest.groups.retain(|group| !group.offsets.is_empty());
    if let Some(name) = &args.new_name {
        let [topic] = &mut *topics else {
            anyhow::bail!(
                "--as {name} requires exactly one topic, but {} are selected",
                topics.len()
            );
        };
        topic.was = Some(std::mem::replace(&mut topic.name, name.clone()));
        if is_copy {
            manifest.groups.clear();
        }
        for at in manifest.groups.iter_mut().flat_map(|group| &mut group.offsets) {
            at.topic.clone_from(name);
        }
    }
    Ok((topics, queues))
}

/// A group, and its offset in each partition.
pub struct Group {
    pub name: String,
    pub offsets: Vec<MappedOffset>,
}

pub struct MappedOffset {
    pub topic: String,
    pub partition: u32,
    pub was: u64,
    pub is: u64,
    metadata: String,
}

impl Group {
    /// The groups in `redrives` also have offsets in their metadata.
    fn all(
        entries: &[GroupEntry],
        redrives: &BTreeSet<String>,
        mut map: impl FnMut(&str, u32, u64) -> Option<u64>,
    ) -> anyhow::Result<Vec<Self>> {
        let of = |entry: &GroupEntry| {
            let moved = entry.offsets.iter().map(|at| {
                let is = map(&at.topic, at.partition, at.offset).with_context(|| {
                    let (group, topic, partition) = (&entry.group, &at.topic, at.partition);
                    format!(
                        "group {group} has an offset for {topic}-{partition}, which is not \
                         in the backup"
                    )
                })?;
                let (topic, mut metadata) = (at.topic.clone(), at.metadata.clone());
                if redrives.contains(&entry.group) {
                    let progress = redrive::Progress::parse(at.offset, &metadata);
                    metadata = progress
                        .map_offsets(|old| map(&topic, at.partition, old).unwrap_or(0))
                        .metadata();
                }
                Ok(MappedOffset { topic, partition: at.partition, was: at.offset, is, metadata })
            });
            let offsets = moved.collect::<anyhow::Result<_>>()?;
            Ok(Self { name: entry.group.clone(), offsets })
        };
        entries.iter().map(of).collect()
    }

    pub(crate) fn commits(&self) -> Vec<v1::OffsetCommit> {
        let commit = |at: &MappedOffset| v1::OffsetCommit {
            topic: at.topic.clone(),
            partition: at.partition,
            offset: at.is,
            metadata: at.metadata.clone(),
            ..Default::default()
        };
        self.offsets.iter().map(commit).collect()
    }
}
