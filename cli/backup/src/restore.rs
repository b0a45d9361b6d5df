//! The steps of a restore. Nothing is created before the cluster has validated all of it.

use crate::error::BackupError;
use crate::fill::Filler;
use crate::import::Importer;
use crate::journal::{Journal, Known, Line, Purpose};
use crate::manifest::{TopicEntry, hex};
use crate::plan::RestorePlan;
use crate::progress::Progress;
use crate::target::{Stage, Target};
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_client::{Admin, Client, v1};
use sha2::{Digest as _, Sha256};
use std::path::Path;
use std::sync::Arc;

/// The feature levels that can import batches, and close a topic to clients.
const IMPORTS: u32 = 6;
const CLOSED_TOPICS: u32 = 7;

/// Keeps the description of a restore within the node's limit.
const COMMAND_CHARS: usize = 200;
/// How soon a restore notices that it was cancelled.
const STATE_CHECK: std::time::Duration = std::time::Duration::from_secs(1);

pub const UNFINISHED: &str = "the restore is not finished: run the same command to resume it";

/// Runs a restore, or resumes an interrupted one with the same options.
pub async fn restore(
    client: &Client,
    plan: &RestorePlan,
    progress: Arc<dyn Progress>,
) -> anyhow::Result<()> {
    let (RestorePlan { options, manifest, topics, .. }, admin) = (plan, client.admin());
    let info = admin.cluster_info().await?;
    let feature_level = info.feature_level;
    if feature_level < IMPORTS
        && (options.keep_offsets || plan.queues.iter().any(|it| it.export.has_gaps()))
    {
        return Err(BackupError::FeatureLevel { found: feature_level, expected: IMPORTS }.into());
    }
    let cluster_options = options.cluster_options.then_some(&manifest.cluster_options);
    let restore = Restore {
        plan,
        admin,
        purpose: Purpose { backup: manifest.sha256.clone(), asked: options.command() },
        target: Target { client: client.clone(), topics, cluster_options, feature_level },
        filler: Filler {
            dir: options.dir.clone(),
            client: client.clone(),
            timeout: options.timeout,
            progress: Arc::clone(&progress),
            producers: Arc::default(),
        },
    };
    let cluster = info
        .header
        .unwrap_or_default()
        .cluster_id
        .replace(|it: char| !it.is_ascii_alphanumeric(), "-");
    let journal = options
        .journal
        .clone()
        .unwrap_or_else(|| options.dir.join(format!("restore-{cluster}.journal")));
    let known = Known::load(&journal)?;
    // The cluster may have been upgraded during an interrupted restore.
    let has_open_topics = known.purpose.is_some()
        && restore.target.existing().await?.iter().any(|it| it.restore.is_none());
    match feature_level >= CLOSED_TOPICS && !has_open_topics {
        true => Box::pin(restore.with_closed_topics()).await?,
        false => Box::pin(restore.with_journal(&journal, known)).await?,
    }
    if !options.dry_run {
        // The restore is complete, so a failure to describe the topics must not fail it.
        restore.target.old_records().await.into_iter().flatten().for_each(|it| progress.warn(it));
    }
    Ok(())
}

struct Restore<'a> {
    plan: &'a RestorePlan,
    admin: Admin,
    purpose: Purpose,
    target: Target<'a>,
    filler: Filler,
}

impl Restore<'_> {
    async fn with_closed_topics(&self) -> anyhow::Result<()> {
        let Self { plan, admin, target, purpose: Purpose { backup, asked: command }, .. } = self;
        let restore = v1::TopicRestore {
            id: hex(&Sha256::digest(format!("{backup} {command}"))),
            source: format!(
                "the backup of {} with `{command:.COMMAND_CHARS$}`",
                plan.manifest.created_at
            ),
        };
        let stage = target.stage_of(&restore).await?;
        // Members of the original topic's groups would process its copy too.
        let is_copy = plan.options.new_name.is_some();
        target.check(&stage, plan.groups.iter().filter(|_| is_copy).map(|it| &*it.name)).await?;
        target
            .check_queues(plan.queues.iter().filter(|_| is_copy).map(|it| &*it.name).collect())
            .await?;
        target.begin(&restore, true).await?;
        self.access(true).await?;
        if plan.options.dry_run {
            return Ok(());
        }
        let steps = async {
            let ids = target.begin(&restore, false).await?;
            // Clients that could log in earlier might create the topics themselves.
            self.access(false).await?;
            self.records(self.import_while_closed(&ids)).await?;
            // Before the final options: retention and compaction must know which jobs are unfinished.
            for queue in &plan.queues {
                queue.restore(admin).await.with_context(|| format!("queue {}", queue.name))?;
            }
            for group in &plan.groups {
                admin
                    .restore_offsets(&group.name, &group.commits())
                    .await
                    .with_context(|| format!("group {}", group.name))?;
            }
            target.finish().await?;
            Ok(admin.finish_restore(ids).await?)
        };
        steps.await.map_err(unfinished)
    }

    async fn with_journal(&self, path: &Path, known: Known) -> anyhow::Result<()> {
        let Self { plan, admin, target, purpose, filler } = self;
        if let Some(other) = known.purpose.as_ref().filter(|it| *it != purpose) {
            return Err(BackupError::AnotherRestore {
                path: path.to_owned(),
                asked: other.asked.clone(),
            }
            .into());
        }
        let stage = target.stage(&known).await?;
        let done = if stage == Stage::Filled { known } else { Known::default() };
        let groups = plan.groups.iter().filter(|it| !done.groups.contains(&it.name));
        let queues = plan.queues.iter().filter(|it| !done.queues.contains(&it.name));
        target.check(&stage, groups.clone().map(|it| &*it.name)).await?;
        target.check_queues(queues.clone().map(|it| &*it.name).collect()).await?;
        filler.progress.warn(format!("below feature level {CLOSED_TOPICS}, a restore does not check free space, and the topics' clients must be stopped until it ends"));
        // Before the records, so that they are never readable without their denials.
        self.access(plan.options.dry_run).await?;
        if plan.options.dry_run {
            return Ok(());
        }
        let steps = async {
            let mut journal = Journal::open(path)?;
            if matches!(stage, Stage::Blank(_)) {
                journal.note(&Line::Begun(purpose.clone()))?;
                target.create(&stage).await?;
                journal.note(&Line::Created(target.ids().await?))?;
            }
            if stage != Stage::Filled {
                match plan.options.keep_offsets {
                    true => {
                        let ids = Vec::from_iter(
                            target.describe().await?.into_iter().map(|it| it.topic.topic_id),
                        );
                        self.records(self.importer(false).run(&plan.topics, &ids)).await?;
                    }
                    false => self.records(filler.fill(&plan.topics)).await?,
                }
                journal.note(&Line::Filled)?;
            }
            for queue in queues {
                queue.restore(admin).await.with_context(|| format!("queue {}", queue.name))?;
                journal.note(&Line::Queue(queue.name.clone()))?;
            }
            target.finish().await?;
            for group in groups {
                target
                    .commit(&group.name, group.commits())
                    .await
                    .with_context(|| format!("group {}", group.name))?;
                journal.note(&Line::Group(group.name.clone()))?;
            }
            journal.end()
        };
        steps.await.map_err(unfinished)
    }

    async fn import_while_closed(&self, ids: &[bytes::Bytes]) -> anyhow::Result<()> {
        let superseded = async {
            // An unavailable controller is no reason to stop.
            while !self.target.check_closed(ids).await.is_err_and(|it| it.is::<BackupError>()) {
                tokio::time::sleep(STATE_CHECK).await;
            }
        };
        let importer = self.importer(true);
        let result = tokio::select! {
        result = importer.run(&self.plan.topics, ids) => result,
        () = superseded => Err(anyhow::anyhow!("a topic was deleted meanwhile")),
        };
        self.target.check_closed(ids).await.and(result)
    }

    fn importer(&self, is_closed: bool) -> Importer<'_> {
        Importer { filler: &self.filler, keep_offsets: self.plan.options.keep_offsets, is_closed }
    }

    async fn records(&self, write: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
        self.filler.progress.start(Some(self.plan.topics.iter().map(TopicEntry::bytes).sum()));
        let result = write.await;
        self.filler.progress.end();
        result
    }

    async fn access(&self, validate_only: bool) -> anyhow::Result<()> {
        let progress = &self.filler.progress;
        match (&self.plan.manifest.access, self.plan.options.access) {
            (None, false) => {}
            (Some(_), false) => {
                progress.warn("users and ACLs are not restored without --access".to_owned())
            }
            (None, true) => {
                anyhow::bail!("the backup has no users and ACLs: it was created without --access")
            }
            (Some(entries), true) => {
                let entries = entries.iter().map(|text| STANDARD.decode(text).map(Into::into));
                let entries: Vec<_> =
                    entries.collect::<Result<_, _>>().context("the users in the manifest")?;
                for name in self.admin.import_access(&entries, validate_only).await? {
                    progress.warn(format!("user {name:?} already exists, and is unchanged"));
                }
            }
        }
        Ok(())
    }
}

fn unfinished(error: anyhow::Error) -> anyhow::Error {
    let has_conflict = error.chain().any(|cause| {
        let api = cause.downcast_ref().and_then(ottla_client::ClientError::api);
        api.is_some_and(|it| it.metadata.contains_key("differs_at"))
            || matches!(
                cause.downcast_ref(),
                Some(
                    BackupError::Superseded(_)
                        | BackupError::NotAlone { .. }
                        | BackupError::NotOurs { .. }
                )
            )
    });
    error.context(if has_conflict { "the restore cannot be finished" } else { UNFINISHED })
}
