//! `ottla backup restore`: from files into a cluster.

use super::{Selection, Terminal, summary, topics_json};
use crate::connection::Connection;
use crate::produce::INTERRUPTED;
use ottla_backup::{Group, MappedOffset, RestoreOptions, RestorePlan, UNFINISHED};
use ottla_cli::failure::diagnose;
use ottla_cli::output::{self, Format};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::ExitCode;
use tokio::task::block_in_place;

/// Restore topics, topic configuration, group offsets and queues from a backup.
///
/// The topics must not exist yet (use --as to restore one under another name). Clients get retriable
/// errors for them until the restore ends. Records keep their offsets and timestamps, and topics keep
/// the options that they had in effect.
///
/// Every file and the nodes' free space are checked before anything is created. To resume an interrupted restore, run the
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
    /// Keep the original offsets, as every restore does.
    #[arg(long = "keep-offsets", hide = true)]
    _keep_offsets: bool,
    /// Restore even records that are older than their topic's retention.ms, and let them expire.
    #[arg(long)]
    allow_expiry: bool,
    /// Leave out the schema registry. Records that use it may be decoded with wrong schemas.
    #[arg(long)]
    without_schemas: bool,
    /// Also restore users and ACLs. Existing ones are kept.
    #[arg(long)]
    access: bool,

    /// Validate the restore and show the plan without changing anything.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: Restore) -> anyhow::Result<ExitCode> {
    ottla_cli::flags::each_once(args.configs.clone())?;
    let options = RestoreOptions {
        dir: args.dir.clone(),
        selection: (&args.selection).into(),
        new_name: args.new_name.clone(),
        replication_factor: args.replication_factor,
        configs: args.configs.clone(),
        cluster_options: args.cluster_options,
        allow_expiry: args.allow_expiry,
        without_schemas: args.without_schemas,
        access: args.access,
        dry_run: args.dry_run,
        timeout: args.connection.timeout,
    };
    let terminal = Terminal::default();
    let mut plan = block_in_place(|| RestorePlan::load(options, &terminal))?;
    let client = args.connection.client().await?;
    plan.check_registry(&client).await?;
    tokio::select! {
        result = Box::pin(ottla_backup::restore(&client, &plan, &terminal)) => result?,
        _ = tokio::signal::ctrl_c(), if !args.dry_run => {
            diagnose(&format!("ottla: {UNFINISHED}"));
            return Ok(ExitCode::from(INTERRUPTED));
        }
    }
    show(&args, &plan, &terminal.warnings.lock())?;
    Ok(ExitCode::SUCCESS)
}

fn group_json(group: &Group) -> Value {
    let offset = |at: &MappedOffset| json!({ "topic": at.topic, "partition": at.partition, "was": at.was, "is": at.is });
    json!({ "group": group.name, "offsets": Value::from_iter(group.offsets.iter().map(offset)) })
}

fn show(args: &Restore, plan: &RestorePlan, warnings: &[String]) -> anyhow::Result<()> {
    let RestorePlan { topics, groups, queues, .. } = plan;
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
            "groups": groups.iter().map(group_json).collect::<Vec<_>>(),
            "queues": queues.iter().map(|queue| &queue.name).collect::<Vec<_>>(),
            "warnings": warnings,
        }))?,
    }
    Ok(())
}
