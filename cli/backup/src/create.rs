//! Writes topics, their options and the groups' offsets to files.

use crate::batches::{create_private_dir, create_private_file};
use crate::copied::Copied;
use crate::cut::{self, Cut};
use crate::error::BackupError;
use crate::manifest::{
    FORMAT, FORMAT_WITH_ACCESS, FORMAT_WITH_QUEUES, Manifest, PartitionEntry, TopicEntry,
    partition_dir, topic_dir,
};
use crate::progress::Progress;
use crate::queues::{self, Queue};
use crate::selection::{PARTIAL_WARNING, Selection};
use crate::source::Source;
use crate::visibility;
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_client::{Admin, Client, StartPosition, v1};
use ottla_proto::{SCHEMAS_TOPIC, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// Each round reads what was written during the previous one, so a copy that needs more would
/// never end.
const MAX_ROUNDS: u32 = 100;

/// Partitions read at once. Together with the size of an answer it bounds the memory.
const PARTITIONS_AT_ONCE: usize = 8;

/// Lets a script tell the backups of a cluster from those of its replacement.
const IDENTITY_FILE: &str = "cluster-identity";

#[derive(Clone, Default)]
pub struct CreateOptions {
    /// A new or empty directory.
    pub dir: PathBuf,
    pub selection: Selection,
    /// Does not pause commits, so that the backup may split transactions.
    pub no_pause: bool,
    /// Includes users and ACLs.
    pub access: bool,
    /// Succeeds even if the user may not read the schema registry.
    pub without_schemas: bool,
    /// How long to wait for a consistent cut, or for a record that cannot be read.
    pub timeout: Duration,
}

/// Creates a backup. It writes files on the calling thread.
pub async fn create(
    client: &Client,
    args: &CreateOptions,
    progress: &dyn Progress,
) -> anyhow::Result<Manifest> {
    let admin = client.admin();
    let info = admin.cluster_info().await?;
    let cluster_id = info.header.unwrap_or_default().cluster_id;
    visibility::check(&admin, &args.selection).await?;
    let created_at = humantime::format_rfc3339_millis(
        UNIX_EPOCH + Duration::from_millis(ottla_host::wall_clock_ms().unsigned_abs()),
    )
    .to_string();
    let (topics, _) = cut::topics(client, &args.selection).await?;
    // Rejects a wrong pattern before anything is copied.
    let (groups, queues) = (admin.list_groups().await?, queues::names(&admin).await?);
    let groups = groups.iter().map(|group| &*group.group);
    let (_, queues) = args.selection.groups(groups, queues.iter().map(String::as_str))?;
    let access = if args.access { Some(admin.export_access().await?) } else { None };
    let cluster_options = cluster_options(&admin).await?;
    if !args.without_schemas
        && topics.iter().all(|topic| topic.name != SCHEMAS_TOPIC)
        && admin.call_registry("GET", "/subjects?limit=1", "").await.is_ok_and(|it| it.body != "[]")
    {
        let problem =
            format!("the backup would lack the schemas, which needs Read on {SCHEMAS_TOPIC}");
        return Err(BackupError::Schemas(problem).into());
    }
    prepare(&args.dir)?;
    save_identity(&args.dir, &info.cluster_identity)?;
    // Before the records are copied, so that the record of every unfinished job is below the cut.
    let (mut queues, mut warnings) = export(&admin, &queues, &topics).await?;
    progress.start(None);
    let copier = Copier { args, client, progress, topics, stable: BTreeMap::new() };
    let (cut, copies) = Box::pin(copier.run()).await?;
    progress.end();
    warnings.extend(self::warnings(&cut, &copies));
    if let Some(queue) = queues.iter().find(|queue| queue.is_outdated(&cut.topics)) {
        anyhow::bail!("a topic of queue {} was re-created during the backup", queue.name);
    }
    let is_copied = |name: &str| cut.topics.iter().any(|topic| topic.name == name);
    queues.retain_mut(|queue| {
        queue.select(|name| is_copied(name).then(|| name.to_owned()), |it| warnings.push(it))
    });
    let mut entries = copies.into_iter().map(|copied| copied.entry);
    let entry = |topic: &v1::TopicMetadata| {
        topic_entry(topic, entries.by_ref().take(topic.partitions.len()).collect())
    };
    let topics = cut.topics.iter().map(entry).collect();
    let manifest = Manifest {
        format: match (args.access, queues.is_empty()) {
            (true, _) => FORMAT_WITH_ACCESS,
            (false, false) => FORMAT_WITH_QUEUES,
            (false, true) => FORMAT,
        },
        access: access.map(|entries| entries.iter().map(|entry| STANDARD.encode(entry)).collect()),
        created_at,
        ottla_version: env!("CARGO_PKG_VERSION").to_owned(),
        cluster_id,
        cluster_options,
        topics,
        groups: cut.groups,
        queues: queues.iter().map(Queue::to_entry).collect(),
        sha256: String::new(),
    };
    manifest.save(&args.dir)?;
    warnings.into_iter().for_each(|it| progress.warn(it));
    Ok(manifest)
}

/// Options that are set on the cluster.
async fn cluster_options(admin: &Admin) -> anyhow::Result<BTreeMap<String, String>> {
    let options = admin.describe_config(None).await?.into_iter();
    let set = options.filter(|option| option.source() == v1::ConfigSource::Cluster);
    Ok(set.filter_map(|option| Some((option.name, option.value?))).collect())
}

/// The queues, and a warning for each that its coordinator cannot export.
async fn export(
    admin: &Admin,
    names: &[String],
    topics: &[v1::TopicMetadata],
) -> anyhow::Result<(Vec<Queue>, Vec<String>)> {
    let topics = topics.iter().map(|topic| &*topic.name).collect();
    let (mut queues, mut warnings) = (Vec::new(), Vec::new());
    for name in names {
        match Queue::export(admin, name, &topics).await {
            Err(error) if error.is(v1::ErrorReason::UnknownGroup) => {}
            Err(error) if error.is(v1::ErrorReason::FeatureLevelTooLow) => {
                warnings.push(format!("queue {name} is not in the backup: {error}"));
            }
            queue => queues.push(queue.with_context(|| format!("queue {name}"))?),
        }
    }
    Ok((queues, warnings))
}

/// Creates the directory, and checks that it is empty.
fn prepare(dir: &Path) -> anyhow::Result<()> {
    create_private_dir(dir).with_context(|| format!("making {}", dir.display()))?;
    let mut files =
        std::fs::read_dir(dir).with_context(|| format!("looking into {}", dir.display()))?;
    match files.next() {
        Some(_) => Err(BackupError::NotEmpty(dir.to_owned()).into()),
        None => Ok(()),
    }
}

fn save_identity(dir: &Path, identity: &str) -> anyhow::Result<()> {
    if identity.is_empty() {
        return Ok(());
    }
    let path = dir.join(IDENTITY_FILE);
    let write = || {
        let mut file = create_private_file(&path)?;
        writeln!(file, "{identity}")?;
        file.sync_all()
    };
    write().with_context(|| format!("writing {}", path.display()))
}

fn warnings(cut: &Cut, copies: &[Copied]) -> Vec<String> {
    if cut.groups.is_empty() && !copies.iter().any(|copied| copied.has_transactions) {
        return Vec::new();
    }
    let not_paused = cut.not_paused.map(|reason| {
        format!(
            "commits were not paused ({reason}): the backup may have only part of a transaction, \
             or a group offset without its output"
        )
    });
    not_paused.into_iter().chain(cut.is_partial.then(|| PARTIAL_WARNING.to_owned())).collect()
}

fn topic_entry(topic: &v1::TopicMetadata, partitions: Vec<PartitionEntry>) -> TopicEntry {
    let replicas =
        topic.partitions.first().map_or(0, |it| it.replicas.len() - it.removing_replicas.len());
    TopicEntry {
        name: topic.name.clone(),
        topic_id: TopicId::from_wire(&topic.topic_id).map(|id| id.to_string()).unwrap_or_default(),
        replication_factor: u32::try_from(replicas).unwrap_or_default(),
        options: topic.configs.clone().into_iter().collect(),
        partitions,
        was: None,
    }
}

struct Copier<'a> {
    args: &'a CreateOptions,
    client: &'a Client,
    progress: &'a dyn Progress,
    topics: Vec<v1::TopicMetadata>,
    /// What is copied below the last stable offsets, by topic id and partition. It is part of
    /// every later cut.
    stable: BTreeMap<(Bytes, u32), Copied>,
}

impl Copier<'_> {
    /// Returns the cut, and the copy of each of its partitions.
    ///
    /// Compaction can remove a record before it is read. Before the cut that is harmless, because
    /// the record that replaced it is in the cut. A gap in a tail takes another round, except in a
    /// mirrored topic: it gets new gaps continually, from the source's markers and compaction.
    async fn run(mut self) -> anyhow::Result<(Cut, Vec<Copied>)> {
        let mut round = 1;
        loop {
            self.stable = self.copy_stable().await?;
            let CreateOptions { selection, no_pause, timeout, .. } = self.args;
            let cut = match no_pause {
                true => Cut::read(self.client, selection, Some("--no-pause")).await?,
                false => Cut::take(self.client, selection, *timeout).await?,
            };
            self.set_topics(cut.topics.clone())?;
            let tails = self.copy_tails(&cut).await?;
            let mirrored = match tails.iter().all(|tail| tail.is_complete) {
                true => BTreeSet::new(),
                false => self.mirrored_topics().await,
            };
            let gap = cut::partitions(&cut.topics).zip(&tails).find(|((topic, _), tail)| {
                let is_accepted = tail.reaches_cut && mirrored.contains(&topic.name);
                !tail.is_complete && !is_accepted
            });
            let Some(((topic, partition), _)) = gap else {
                return Ok((cut, tails.into_iter().map(|tail| tail.after).collect()));
            };
            if round == MAX_ROUNDS {
                let topic = topic.name.clone();
                return Err(BackupError::CompactedMeanwhile { topic, partition }.into());
            }
            tails.iter().try_for_each(|tail| tail.after.discard_since(&tail.before))?;
            round += 1;
        }
    }

    /// Returns no topics if the mirrors cannot be described, which only costs another round.
    async fn mirrored_topics(&self) -> BTreeSet<String> {
        let mirrors = self.client.admin().describe_mirrors("", false).await.unwrap_or_default();
        let topics = mirrors.into_iter().flat_map(|mirror| mirror.topics);
        topics.filter(|it| it.state() != v1::MirrorState::Promoted).map(|it| it.name).collect()
    }

    async fn copy_stable(&self) -> anyhow::Result<BTreeMap<(Bytes, u32), Copied>> {
        let jobs = cut::partitions(&self.topics).map(|(topic, partition)| async move {
            let (source, mut copied) = self.open(topic, partition).await?;
            let until = source.offset(StartPosition::End).await?;
            let done = copied.copy_stable(&source, until, self.progress).await;
            done.with_context(|| format!("copying {}-{partition}", topic.name))?;
            Ok(((topic.topic_id.clone(), partition), copied))
        });
        stream::iter(jobs).buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await
    }

    async fn copy_tails(&self, cut: &Cut) -> anyhow::Result<Vec<Tail>> {
        let ends = cut::partitions(&cut.topics).zip(&cut.high_watermarks);
        let jobs = ends.map(|((topic, partition), &end)| async move {
            let (source, before) = self.open(topic, partition).await?;
            let mut after = before.clone();
            let done = after.copy_tail(&source, end, self.progress).await;
            let is_complete =
                done.with_context(|| format!("copying {}-{partition}", topic.name))?;
            let reaches_cut = after.entry.until >= end;
            Ok(Tail { before, after, is_complete, reaches_cut })
        });
        stream::iter(jobs).buffered(PARTITIONS_AT_ONCE).try_collect().await
    }

    async fn open<'a>(
        &'a self,
        topic: &'a v1::TopicMetadata,
        partition: u32,
    ) -> anyhow::Result<(Source<'a>, Copied)> {
        let timeout = self.args.timeout;
        let source = Source { client: self.client, topic, partition, timeout };
        if let Some(copied) = self.stable.get(&(topic.topic_id.clone(), partition)) {
            return Ok((source, copied.clone()));
        }
        let from = source.offset(StartPosition::Start).await?;
        let dir = partition_dir(&self.args.dir, &topic.name, partition);
        let copied = Copied::new(dir.clone(), partition, from);
        Ok((source, copied.with_context(|| dir.display().to_string())?))
    }

    /// Also removes the files of topics that were deleted or re-created since they were copied.
    fn set_topics(&mut self, topics: Vec<v1::TopicMetadata>) -> anyhow::Result<()> {
        let ids: BTreeSet<&Bytes> = topics.iter().map(|topic| &topic.topic_id).collect();
        for deleted in self.topics.iter().filter(|topic| !ids.contains(&topic.topic_id)) {
            let dir = topic_dir(&self.args.dir, &deleted.name);
            std::fs::remove_dir_all(&dir).with_context(|| dir.display().to_string())?;
        }
        self.topics = topics;
        Ok(())
    }
}

/// A partition's copy before and after its tail was added.
struct Tail {
    before: Copied,
    after: Copied,
    is_complete: bool,
    /// Whether it was copied up to the cut, with or without gaps.
    reaches_cut: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_directory_is_taken() {
        let dir = tempfile::tempdir().expect("a directory");
        let new = dir.path().join("a/b");
        prepare(&new).expect("made");
        prepare(&new).expect("empty");
        let error = prepare(dir.path()).expect_err("not empty").to_string();
        assert!(error.contains("is not empty"), "{error}");
    }
}
