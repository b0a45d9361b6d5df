//! `ottla backup restore`: from files into a cluster.
//!
//! ```text
//! files ─▶ check ─▶ target ─▶ create ─▶ fill ─▶ queues ─▶ options ─▶ groups
//! ```
//! Nothing is created before every byte was read and the cluster was asked whether it can
//! take all of it. From then on a journal says how far it is: the same command goes on with
//! what was interrupted.

use super::check::check;
use super::error::BackupError;
use super::fill::Filler;
use super::journal::{Journal, Known, Line, Purpose};
use super::manifest::{GroupEntry, Manifest, TopicEntry};
use super::queues::Queue;
use super::target::{Stage, Target};
use super::{PARTIAL_WARNING, Selection, as_given, summary, topics_json, warn};
use crate::connection::Connection;
use crate::produce::INTERRUPTED;
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_cli::failure::diagnose;
use ottla_cli::output::{self, Format};
use ottla_cli::progress::{Progress, Unit};
use ottla_client::v1;
use ottla_proto::redrive::{self, progress_group};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use tokio::task::block_in_place;

/// Restore topics, topic configuration, group offsets and queues from a backup.
///
/// The topics must not exist yet (use --as to restore one under another name), and the groups must
/// have no members. Partition counts, record order, keys, values, headers and timestamps are
/// preserved. Without --keep-offsets, offsets restart at 0, and group offsets are translated to point
/// to the same records.
///
/// Every file is verified before anything is created. To resume an interrupted restore, run the
/// same command again.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla backup restore /backups/monday --dry-run
  ottla backup restore /backups/monday
  ottla backup restore /backups/monday --topic orders --as orders-monday
  ottla backup restore /backups/monday --topic orders --replication-factor 1 \\
      --config retention.ms=-1")]
pub(crate) struct Restore {
    /// Backup directory.
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    #[command(flatten)]
    selection: Selection,

    /// Restore a single topic under this name, for example to compare it with the existing topic.
    /// Groups are restored only if selected with --group.
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,

    /// Number of replicas per partition. Default: the original replication factor.
    #[arg(long, value_name = "R", value_parser = clap::value_parser!(u32).range(1..))]
    replication_factor: Option<u32>,

    /// Set this option on all restored topics. May be repeated.
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = ottla_cli::flags::key_value)]
    configs: Vec<(String, String)>,

    /// Also restore the cluster configuration.
    #[arg(long)]
    cluster_options: bool,
    /// Give every record its original offset. Needs Alter on the cluster.
    #[arg(long)]
    keep_offsets: bool,
    /// Also restore users and ACLs. Existing ones are kept.
    #[arg(long)]
    access: bool,

    /// File that tracks progress until the restore completes. Default: one file per target cluster,
    /// next to the manifest.
    #[arg(long, value_name = "FILE")]
    journal: Option<PathBuf>,

    /// Validate the restore and show the plan without changing anything.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: Restore) -> anyhow::Result<ExitCode> {
    let mut manifest = Manifest::load(&args.dir)?;
    let all_groups = manifest.groups.len();
    let (topics, mut queues) = chosen(&args, &mut manifest)?;
    let redrives: BTreeSet<_> =
        manifest.queues.iter().map(|one| progress_group(&one.queue)).collect();
    let mut offsets: Vec<_> = queues.iter().flat_map(Queue::offsets).collect();
    Group::all(&manifest.groups, &redrives, |topic, partition, offset| {
        offsets.push((topic.to_owned(), partition, offset));
        Some(offset)
    })?;
    let bytes = topics.iter().map(TopicEntry::bytes).sum();
    let progress = Progress::new(Unit::Bytes, Some(bytes), true);
    let checked = block_in_place(|| check(&args.dir, offsets, &topics, &progress));
    drop(progress);
    if !checked.damages.is_empty() {
        let (dir, problems) = (args.dir, checked.damages.len());
        return Err(BackupError::Damaged { dir, problems }.into());
    }
    let by_name = BTreeMap::from_iter(topics.iter().map(|topic| (&*topic.name, topic)));
    let map = |topic: &str, partition: u32, offset: u64| match args.keep_offsets {
        true => Some(offset.min(by_name.get(topic)?.partitions.get(partition as usize)?.until)),
        false => checked.offset(topic, partition, offset),
    };
    let groups = Group::all(&manifest.groups, &redrives, map)?;
    for queue in &mut queues {
        queue
            .export
            .map_offsets(|topic, partition, offset| map(topic, partition, offset).unwrap_or(0));
    }
    let is_partial = topics.len() < manifest.topics.len() || groups.len() < all_groups;
    let may_split = is_partial && (checked.has_transactions || !groups.is_empty());
    let mut warnings = Vec::from_iter(may_split.then(|| PARTIAL_WARNING.to_owned()));
    warnings.extend(queues.iter().filter(|queue| queue.has_push).map(|Queue { name, .. }| {
        format!("the push of queue {name} is not in the backup: set it with `ottla queue push`")
    }));
    let client = args.connection.client().await?;
    let cluster_options = args.cluster_options.then_some(&manifest.cluster_options);
    let feature_level = client.admin().cluster_info().await?.feature_level;
    let target = Target { client: client.clone(), topics: &topics, cluster_options, feature_level };
    let begun = Begun::look(&args, &manifest, &target).await?;
    let left = || groups.iter().filter(|group| !begun.groups.contains(&group.name));
    target.check(&begun.stage, left().map(|group| &*group.name)).await?;
    let pending: Vec<_> =
        queues.iter().filter(|queue| !begun.queues.contains(&queue.name)).collect();
    target.check_queues(pending.iter().map(|queue| &*queue.name).collect()).await?;
    if args.keep_offsets || pending.iter().any(|queue| queue.export.has_gaps()) {
        super::import::check(feature_level)?;
    }
    warnings.extend(restore_access(&args, &manifest, &client.admin()).await?);
    for topic in topics.iter().filter(|it| {
        !args.keep_offsets && it.options.get("key.index").is_some_and(|it| it != "false")
    }) {
        warnings.push(format!(
            "without --keep-offsets, the keys of {} may get other versions",
            topic.name
        ));
    }
    warn(&warnings);
    if !args.dry_run {
        tokio::select! {
            done = carry_out(&args, &target, &begun, left(), &pending) => done.map_err(unfinished)?,
            _ = tokio::signal::ctrl_c() => {
                diagnose(&format!("ottla: {GOES_ON}"));
                return Ok(ExitCode::from(INTERRUPTED));
            }
        }
    }
    show(&args, &topics, &groups, &queues, &warnings)?;
    Ok(ExitCode::SUCCESS)
}

/// Precedes the records, so that they are never readable without their denials. Returns warnings.
async fn restore_access(
    args: &Restore,
    manifest: &Manifest,
    admin: &ottla_client::Admin,
) -> anyhow::Result<Vec<String>> {
    let entries = match (&manifest.access, args.access) {
        (None, false) => return Ok(Vec::new()),
        (Some(_), false) => {
            return Ok(vec!["users and ACLs are not restored without --access".to_owned()]);
        }
        (None, true) => {
            anyhow::bail!("the backup has no users and ACLs: it was created without --access")
        }
        (Some(entries), true) => entries.iter().map(|text| STANDARD.decode(text).map(Into::into)),
    };
    let entries: Vec<_> = entries.collect::<Result<_, _>>().context("the users in the manifest")?;
    let kept = admin.import_access(&entries, args.dry_run).await?;
    Ok(kept.iter().map(|name| format!("user {name:?} already exists, and is unchanged")).collect())
}

const GOES_ON: &str = "the restore is not finished: run the same command to resume it";

fn unfinished(error: anyhow::Error) -> anyhow::Error {
    let spoilt = |cause: &(dyn std::error::Error + 'static)| {
        let cause = cause.downcast_ref();
        matches!(cause, Some(BackupError::NotAlone { .. } | BackupError::NotOurs { .. }))
    };
    let goes_on = !error.chain().any(spoilt);
    error.context(if goes_on { GOES_ON } else { "the restore cannot be finished" })
}

/// An earlier attempt at the same restore, if there was one.
struct Begun {
    journal: PathBuf,
    purpose: Purpose,
    stage: Stage,
    /// Groups whose offsets are committed.
    groups: BTreeSet<String>,
    /// Queues that are restored.
    queues: BTreeSet<String>,
}

impl Begun {
    async fn look(
        args: &Restore,
        manifest: &Manifest,
        target: &Target<'_>,
    ) -> anyhow::Result<Self> {
        let journal = match &args.journal {
            Some(path) => path.clone(),
            None => {
                let info = target.client.admin().local_cluster_info().await?;
                let cluster = info.header.unwrap_or_default().cluster_id;
                let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
                let cluster: String = cluster.chars().map(plain).collect();
                args.dir.join(format!("restore-{cluster}.journal"))
            }
        };
        let purpose = Purpose { backup: manifest.sha256.clone(), asked: args.asked() };
        let known = Known::load(&journal)?;
        if let Some(other) = known.purpose.as_ref().filter(|other| **other != purpose) {
            let (path, asked) = (journal, other.asked.clone());
            return Err(BackupError::AnotherRestore { path, asked }.into());
        }
        let stage = target.stage(&known).await?;
        let (groups, queues) =
            if stage == Stage::Filled { (known.groups, known.queues) } else { Default::default() };
        Ok(Self { journal, purpose, stage, groups, queues })
    }
}

impl Restore {
    fn asked(&self) -> String {
        let Selection { topics, groups } = &self.selection;
        let mut asked = vec!["ottla backup restore DIR".to_owned()];
        asked.extend(topics.iter().map(|topic| format!("--topic {}", as_given(topic))));
        asked.extend(groups.iter().map(|group| format!("--group {}", as_given(group))));
        asked.extend(self.new_name.iter().map(|name| format!("--as {name}")));
        asked
            .extend(self.replication_factor.map(|factor| format!("--replication-factor {factor}")));
        asked.extend(self.configs.iter().map(|(key, value)| format!("--config {key}={value}")));
        asked.extend(self.cluster_options.then(|| "--cluster-options".to_owned()));
        asked.extend(self.keep_offsets.then(|| "--keep-offsets".to_owned()));
        asked.join(" ")
    }
}

async fn carry_out(
    args: &Restore,
    target: &Target<'_>,
    begun: &Begun,
    groups: impl Iterator<Item = &Group>,
    queues: &[&Queue],
) -> anyhow::Result<()> {
    let topics = target.topics;
    let mut journal = Journal::open(&begun.journal)?;
    if matches!(begun.stage, Stage::Blank(_)) {
        journal.note(&Line::Begun(begun.purpose.clone()))?;
        target.create(&begun.stage).await?;
        journal.note(&Line::Created(target.ids().await?))?;
    }
    if begun.stage != Stage::Filled {
        let bytes = topics.iter().map(TopicEntry::bytes).sum();
        let filler = Filler {
            dir: args.dir.clone(),
            client: target.client.clone(),
            timeout: args.connection.timeout,
            progress: Arc::new(Progress::new(Unit::Bytes, Some(bytes), true)),
            producers: Arc::default(),
        };
        match args.keep_offsets {
            true => super::import::run(&filler, topics).await?,
            false => filler.fill(topics).await?,
        }
        journal.note(&Line::Filled)?;
    }
    // Before the final options: retention and compaction must know which jobs are unfinished.
    for queue in queues {
        let restored = queue.restore(&target.client.admin()).await;
        restored.with_context(|| format!("all records are there; queue {}", queue.name))?;
        journal.note(&Line::Queue(queue.name.clone()))?;
    }
    target.finish().await?;
    for group in groups {
        let commit = target.commit(&group.name, group.commits());
        commit.await.with_context(|| format!("all records are there; group {}", group.name))?;
        journal.note(&Line::Group(group.name.clone()))?;
    }
    journal.end()?;
    target.old_records().await?.iter().for_each(|warning| diagnose(warning));
    Ok(())
}

/// The selected topics, with their options in the new cluster, and queues. Other topics' groups are
/// dropped from the manifest.
fn chosen(
    args: &Restore,
    manifest: &mut Manifest,
) -> anyhow::Result<(Vec<TopicEntry>, Vec<Queue>)> {
    let overrides = ottla_cli::flags::each_once(args.configs.clone())?;
    let names = args.selection.topics(manifest.topics.iter().map(|topic| &*topic.name))?;
    let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
    let groups = manifest.groups.iter().map(|group| &*group.group);
    let (groups, selected) =
        args.selection.groups(groups, manifest.queues.iter().map(|one| &*one.queue))?;
    let is_copy = args.new_name.is_some() && args.selection.groups.is_empty();
    let entries = manifest.queues.iter().filter(|one| !is_copy && selected.contains(&one.queue));
    let mut queues = entries.map(Queue::from_entry).collect::<anyhow::Result<Vec<_>>>()?;
    let rename = |old: &str| {
        Some(args.new_name.as_ref().unwrap_or(names.iter().find(|name| *name == old)?).clone())
    };
    queues.retain_mut(|queue| queue.export.select(rename));
    let mut topics = manifest.topics.clone();
    topics.retain(|topic| names.contains(&topic.name));
    for topic in &mut topics {
        topic.options.extend(overrides.clone());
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
struct Group {
    name: String,
    offsets: Vec<Moved>,
}

struct Moved {
    topic: String,
    partition: u32,
    was: u64,
    is: u64,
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
                Ok(Moved { topic, partition: at.partition, was: at.offset, is, metadata })
            });
            let offsets = moved.collect::<anyhow::Result<_>>()?;
            Ok(Self { name: entry.group.clone(), offsets })
        };
        entries.iter().map(of).collect()
    }

    fn commits(&self) -> Vec<v1::OffsetCommit> {
        let commit = |at: &Moved| v1::OffsetCommit {
            topic: at.topic.clone(),
            partition: at.partition,
            offset: at.is,
            metadata: at.metadata.clone(),
            ..Default::default()
        };
        self.offsets.iter().map(commit).collect()
    }

    fn json(&self) -> Value {
        let offset = |at: &Moved| json!({ "topic": at.topic, "partition": at.partition, "was": at.was, "is": at.is });
        let offsets: Vec<Value> = self.offsets.iter().map(offset).collect();
        json!({ "group": self.name, "offsets": offsets })
    }
}

fn show(
    args: &Restore,
    topics: &[TopicEntry],
    groups: &[Group],
    queues: &[Queue],
    warnings: &[String],
) -> anyhow::Result<()> {
    match args.connection.format {
        Format::Text => {
            let done = if args.dry_run { "would restore" } else { "restored" };
            output::line(&format!(
                "{done} {}",
                summary(topics, groups.len(), queues.len(), args.access)
            ))?;
        }
        Format::Json => output::json(&json!({
            "dir": args.dir,
            "restored": !args.dry_run,
            "topics": topics_json(topics),
            "groups": groups.iter().map(Group::json).collect::<Vec<_>>(),
            "queues": queues.iter().map(|queue| &queue.name).collect::<Vec<_>>(),
            "warnings": warnings,
        }))?,
    }
    Ok(())
}
