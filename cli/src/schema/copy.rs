//! `ottla schema copy`.

use crate::connection::Connection;
use crate::registry::built_in;
use anyhow::Context as _;
use ottla_cli::output::count;
use ottla_schemas::{CopyPlan, RegistryClient};
use serde_json::json;
use std::path::PathBuf;

/// Copy another registry into the cluster's, with its ids, versions, deletions and settings.
///
/// The command checks for conflicts before it changes anything. Repeat it to copy later changes, or
/// to continue after an interruption.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  ottla schema copy --from http://registry:8081 --dry-run")]
#[command(group = clap::ArgGroup::new("other").args(["from", "to"]).required(true))]
pub(crate) struct Args {
    /// URL of the Confluent-compatible registry to copy from.
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Copy the cluster's registry to this one instead. It must support IMPORT mode.
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    /// File that contains USER:PASSWORD for the other registry.
    #[arg(long, value_name = "FILE")]
    registry_credentials: Option<PathBuf>,
    /// CA certificates of the other registry, in addition to the system's.
    #[arg(long, value_name = "FILE")]
    registry_ca: Option<PathBuf>,
    /// Check and count, but change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(args: &Args) -> anyhow::Result<()> {
    let url = args.from.as_ref().or(args.to.as_ref()).context("set --from or --to")?;
    let other = RegistryClient::new(
        url,
        args.registry_credentials.as_deref(),
        args.registry_ca.as_deref(),
    )?;
    let own = built_in(&args.connection.client().await?);
    let (from, to) = if args.from.is_some() { (other, own) } else { (own, other) };
    let plan = CopyPlan::new(&from, &to).context("nothing was copied")?;
    if !args.dry_run {
        plan.apply(&to).context("the copy is not finished, and the destination may reject new schemas until you repeat it")?;
    }
    let (versions, deletions) = plan.changes();
    let as_text = || {
        let [subjects, versions, deletions] =
            [(plan.subjects, "subject"), (versions, "version"), (deletions, "deletion")]
                .map(|(number, thing)| count(number as u64, thing));
        format!(
            "{} {versions} and {deletions}; the source has {subjects}",
            if args.dry_run { "would copy" } else { "copied" }
        )
    };
    let as_json = || json!({ "subjects": plan.subjects, "versions": versions, "deletions": deletions, "dry_run": args.dry_run });
    Ok(args.connection.format.print(as_text, as_json)?)
}
