//! `ottla backup verify`: checks every byte of a backup, without a cluster.

use super::{Terminal, summary, topics_json};
use ottla_backup::{Damage, Manifest, verify};
use ottla_cli::failure;
use ottla_cli::output::{self, Format};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::ExitCode;

/// Exit code if there is no backup to check.
const CANNOT_TELL: u8 = 2;

/// Verify the manifest and every file and batch of a backup.
///
/// Exits with 0 if the backup is intact, 1 if it is corrupt (each corrupt file is reported with the
/// byte position), or 2 if the manifest is missing or unreadable.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla backup verify /backups/monday
  ottla backup verify /backups/monday --format json | jq .clean

Partitions are stored as log segments. Inspect them with `ottla log dump`:
  ottla log dump /backups/monday/topics/orders/0")]
pub(crate) struct Verify {
    /// Backup directory.
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub(super) format: Format,
}

pub(super) fn run(args: &Verify) -> anyhow::Result<ExitCode> {
    let manifest = match Manifest::load(&args.dir) {
        Ok(manifest) => manifest,
        Err(error) => {
            failure::report(&error, args.format);
            return Ok(ExitCode::from(CANNOT_TELL));
        }
    };
    let damages = verify(&args.dir, &manifest.topics, &Terminal::default());
    match args.format {
        Format::Text => {
            for damage in &damages {
                output::line(&format!("damage: {damage}"))?;
            }
            let what = summary(
                &manifest.topics,
                manifest.groups.len(),
                manifest.queues.len(),
                manifest.access.is_some(),
            );
            let (when, whose) = (&manifest.created_at, &manifest.cluster_id);
            let found = match damages.len() {
                0 => "clean".to_owned(),
                damages => format!("{damages} damaged partitions"),
            };
            output::line(&format!("{what} of cluster {whose} at {when}: {found}"))?;
        }
        Format::Json => {
            let damage = |damage: &Damage| json!({ "path": damage.path, "position": damage.position, "reason": damage.reason });
            output::json(&json!({
                "clean": damages.is_empty(),
                "created_at": manifest.created_at,
                "cluster_id": manifest.cluster_id,
                "topics": topics_json(&manifest.topics),
                "groups": manifest.groups.iter().map(|group| &group.group).collect::<Vec<_>>(),
                "damages": damages.iter().map(damage).collect::<Vec<Value>>(),
            }))?;
        }
    }
    Ok(if damages.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
