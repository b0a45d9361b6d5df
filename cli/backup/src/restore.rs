//! The steps of a restore. Nothing is created before the cluster has validated all of it.

use crate::error::BackupError;
use crate::import::Importer;
use crate::manifest::{TopicEntry, hex};
use crate::options;
use crate::plan::RestorePlan;
use crate::progress::Progress;
use crate::target::Target;
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_client::{Admin, Client, v1};
use sha2::{Digest as _, Sha256};

/// The feature level that can close a topic to clients.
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
    progress: &dyn Progress,
) -> anyhow::Result<()> {
    let (RestorePlan { options, manifest, .. }, admin) = (plan, client.admin());
    let found = admin.cluster_info().await?.feature_level;
    anyhow::ensure!(
        found >= CLOSED_TOPICS,
        BackupError::FeatureLevel { found, expected: CLOSED_TOPICS }
    );
    let defaults = options::Defaults {
        source: &manifest.cluster_options,
        target: &admin.describe_config(None).await?,
        restores_source: options.cluster_options,
    };
    let topics: Vec<_> = plan.topics.iter().map(|it| defaults.pin(it)).collect::<Result<_, _>>()?;
    let has_chosen_retention =
        options.allow_expiry || options.configs.iter().any(|(name, _)| name == "retention.ms");
    if !has_chosen_retention {
        defaults.check_expiry(&topics, &plan.oldest_ms, ottla_host::wall_clock_ms())?;
    }
    let cluster_options = options.cluster_options.then_some(&manifest.cluster_options);
    let target = Target { client: client.clone(), topics: &topics, cluster_options };
    Box::pin(Restore { plan, admin, target, progress }.run()).await
}

struct Restore<'a> {
    plan: &'a RestorePlan,
    admin: Admin,
    target: Target<'a>,
    progress: &'a dyn Progress,
}

impl Restore<'_> {
    async fn run(&self) -> anyhow::Result<()> {
        let Self { plan, admin, target, .. } = self;
        let (backup, command) = (&plan.manifest.sha256, plan.options.command());
        let restore = v1::TopicRestore {
            // Without the flag, the id would be that of a 0.5.0 restore, which renumbered records.
            id: hex(&Sha256::digest(format!("{backup} {command} --keep-offsets"))),
            source: format!(
                "the backup of {} with `{command:.COMMAND_CHARS$}`",
                plan.manifest.created_at
            ),
        };
        let created = target.created_by(&restore).await?;
        // Members of the original topic's groups would process its copy too.
        let is_copy = plan.options.new_name.is_some();
        target.check(&created, plan.groups.iter().filter(|_| is_copy).map(|it| &*it.name)).await?;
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
            self.import(&ids).await?;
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

    async fn import(&self, ids: &[bytes::Bytes]) -> anyhow::Result<()> {
        let Self { plan: RestorePlan { topics, options, .. }, admin, progress, .. } = self;
        let superseded = async {
            // An unavailable controller is no reason to stop.
            while !self.target.check_closed(ids).await.is_err_and(|it| it.is::<BackupError>()) {
                tokio::time::sleep(STATE_CHECK).await;
            }
        };
        let importer =
            Importer { admin, dir: &options.dir, timeout: options.timeout, progress: *progress };
        progress.start(Some(topics.iter().map(TopicEntry::bytes).sum()));
        let result = tokio::select! {
            result = importer.run(topics, ids) => result,
            () = superseded => Err(anyhow::anyhow!("a topic was deleted meanwhile")),
        };
        progress.end();
        self.target.check_closed(ids).await.and(result)
    }

    async fn access(&self, validate_only: bool) -> anyhow::Result<()> {
        let progress = self.progress;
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
                Some(BackupError::Superseded(_) | BackupError::NotOurs { .. })
            )
    });
    error.context(if has_conflict { "the restore cannot be finished" } else { UNFINISHED })
}
