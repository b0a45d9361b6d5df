//! `ottla apply` and `ottla export`.

use crate::connection::Connection;
use anyhow::Context as _;
use ottla_apply::{Documents, Field, Mode, Plan, SECTIONS, Scope};
use ottla_cli::failure::{self, diagnose};
use ottla_cli::output::{self, Format, count, printable};
use ottla_client::Admin;
use serde_json::json;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// 1 is an error, and 2 a wrong command line.
const DRIFT: u8 = 3;

/// Make the cluster match files that declare topics, queues, schemas, users and quotas.
///
/// What the files do not name is left alone. Everything is validated before the first change, and an
/// interrupted run can be repeated. `ottla export` shows the format.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla apply cluster.toml --dry-run
  ottla apply teams/shop/ --allow shop.orders")]
pub(crate) struct Args {
    /// TOML files, directories with such files, or - for standard input.
    #[arg(value_name = "PATH", required = true)]
    paths: Vec<PathBuf>,

    /// Show the changes without making them. Exits with 3 if there are any.
    #[arg(long)]
    dry_run: bool,

    /// Consent to changes that destroy or move the records of these topics, queues or subjects, or of
    /// all with '*'.
    #[arg(long, value_name = "NAME[,…]", value_delimiter = ',')]
    allow: Vec<String>,

    /// Report the topics and queues with this prefix that the files do not declare.
    #[arg(long, value_name = "PREFIX")]
    report_undeclared: Option<String>,

    /// Apply only these sections.
    #[arg(long, value_name = "SECTION[,…]", value_delimiter = ',', value_parser = SECTIONS)]
    only: Vec<String>,

    #[command(flatten)]
    connection: Connection,
}

/// Print the cluster's topics, queues, schemas, users and quotas as a file for `ottla apply`.
///
/// It has no secrets, but refers to files in secrets/ for them.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla export > cluster.toml
  ottla export --prefix shop. --only topics,queues")]
pub(crate) struct Export {
    /// Export only names with this prefix.
    #[arg(long)]
    prefix: Option<String>,

    /// Export only these sections.
    #[arg(long, value_name = "SECTION[,…]", value_delimiter = ',', value_parser = SECTIONS)]
    only: Vec<String>,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(
    Args { paths, dry_run, allow, report_undeclared, only, connection }: Args,
) -> anyhow::Result<ExitCode> {
    let (documents, format) = (ottla_apply::load(&paths)?, connection.format);
    let (admin, mode) =
        (connection.client().await?.admin(), if dry_run { Mode::DryRun } else { Mode::Apply });
    let plan = ottla_apply::prepare(
        &admin,
        &documents,
        &Scope { sections: only, owned_prefix: report_undeclared, ..Scope::default() },
        mode,
    )
    .await?;
    plan.warnings.iter().for_each(|it| warn(it, format));
    // A closed pipe must not end the run with status 0, so errors of the output are ignored.
    if format == Format::Text && !plan.changes.is_empty() {
        drop(output::line(&text(&plan)));
    }
    let result = match (plan.check_consent(&allow), dry_run) {
        (Ok(()), false) => ottla_apply::execute(&admin, &plan, connection.timeout).await,
        (Err(error), true) => {
            warn(&error.to_string(), format);
            Ok(())
        }
        (consent, _) => consent.context("nothing was changed"),
    };

    let differs = !plan.changes.is_empty() || plan.has_unresolved_drift;
    let (cluster, changes) =
        (printable(&plan.cluster_id), count(plan.changes.len() as u64, "change"));
    drop(match format {
        Format::Json => output::json(
            &json!({ "cluster_id": plan.cluster_id, "applied": !dry_run && result.is_ok(), "changes": plan.changes, "warnings": plan.warnings }),
        ),
        Format::Text if result.is_err() => Ok(()),
        Format::Text if !differs => output::line(&format!("cluster {cluster} needs no changes")),
        Format::Text => output::line(&format!(
            "{} {changes} to cluster {cluster}",
            if dry_run { "would make" } else { "made" }
        )),
    });
    result.map(|()| if dry_run && differs { DRIFT.into() } else { ExitCode::SUCCESS })
}

/// Applies files to the cluster of `ottla dev`, whose standard output is for its events.
pub(crate) async fn set_up(
    admin: &Admin,
    documents: &Documents,
    nodes: u32,
    allow: &[String],
    format: Format,
) -> anyhow::Result<()> {
    let plan =
        ottla_apply::prepare(admin, documents, &Scope::default(), Mode::Development { nodes })
            .await?;
    plan.warnings.iter().for_each(|it| warn(it, format));
    if format == Format::Text && !plan.changes.is_empty() {
        diagnose(&text(&plan));
    }
    plan.check_consent(allow)?;
    ottla_apply::execute(admin, &plan, Duration::from_secs(300)).await
}

pub(crate) async fn export(
    Export { prefix, only, connection }: Export,
) -> anyhow::Result<ExitCode> {
    let scope = Scope { sections: only, prefix: prefix.unwrap_or_default(), ..Scope::default() };
    let (file, warnings) = ottla_apply::export(&connection.client().await?.admin(), &scope).await?;
    warnings.iter().for_each(|it| warn(it, connection.format));
    match connection.format {
        Format::Text => std::io::Write::write_all(&mut std::io::stdout(), file.as_bytes())?,
        Format::Json => output::json(&toml::from_str(&file)?)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// The same texts can be errors.
fn warn(text: &str, format: Format) {
    failure::warn(
        &format!("{}{text}", if format == Format::Text { "warning: " } else { "" }),
        format,
    );
}

fn text(plan: &Plan) -> String {
    Vec::from_iter(plan.changes.iter().map(|it| {
        format!("{} {}{}", it.action, printable(&it.resource), details(&it.fields, &it.impacts))
    }))
    .join("\n")
}

/// Each line starts with a line break.
pub(crate) fn details(fields: &[Field], impacts: &[String]) -> String {
    let values = fields.iter().flat_map(|it| {
        [('-', &it.old), ('+', &it.new)]
            .into_iter()
            .filter_map(|(sign, value)| Some(format!("{sign} {} = {}", it.name, value.as_ref()?)))
    });
    values
        .chain(impacts.iter().map(|it| format!("! {it}")))
        .map(|it| format!("\n  {}", printable(&it)))
        .collect()
}
