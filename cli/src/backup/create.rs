//! `ottla backup create`: writes topics, their options and the groups' offsets to files.

use super::{Selection, Terminal, summary, topics_json};
use crate::connection::Connection;
use ottla_backup::CreateOptions;
use ottla_cli::output::{self, Format};
use serde_json::json;
use std::path::PathBuf;
use std::process::ExitCode;

/// Back up topics, topic configuration, group offsets and queues to a directory.
///
/// Copies committed record batches as stored, while producers and consumers keep running.
/// Transaction commits pause briefly near the end, so that each transaction is either fully
/// included or fully excluded. The directory must be empty or not exist yet. The backup is complete
/// once manifest.json exists. Only the current user can read its files.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla backup create /backups/monday
  ottla backup create /backups/orders --topic orders --topic 'refunds-.*'
  ottla backup create /backups/billing --topic orders --group billing")]
pub(crate) struct Create {
    /// Destination directory.
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    #[command(flatten)]
    selection: Selection,

    /// Do not pause transaction commits. The backup may then contain partial transactions.
    #[arg(long)]
    no_pause: bool,
    /// Also back up all users, with their password hashes, and all ACLs.
    #[arg(long)]
    access: bool,
    /// Succeed even if the user may not read the schema registry.
    #[arg(long)]
    without_schemas: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: &Create) -> anyhow::Result<ExitCode> {
    let client = args.connection.client().await?;
    let options = CreateOptions {
        dir: args.dir.clone(),
        selection: (&args.selection).into(),
        no_pause: args.no_pause,
        access: args.access,
        without_schemas: args.without_schemas,
        timeout: args.connection.timeout,
    };
    let terminal = Terminal::default();
    let manifest = Box::pin(ottla_backup::create(&client, &options, &terminal)).await?;
    match args.connection.format {
        Format::Text => {
            let what = summary(
                &manifest.topics,
                manifest.groups.len(),
                manifest.queues.len(),
                args.access,
            );
            output::line(&format!("backed up {what} to {}", args.dir.display()))?;
        }
        Format::Json => output::json(&json!({
            "dir": args.dir,
            "cluster_id": manifest.cluster_id,
            "topics": topics_json(&manifest.topics),
            "groups": manifest.groups.iter().map(|group| &group.group).collect::<Vec<_>>(),
            "queues": manifest.queues.iter().map(|queue| &queue.queue).collect::<Vec<_>>(),
            "warnings": *terminal.warnings.lock(),
        }))?,
    }
    Ok(ExitCode::SUCCESS)
}
