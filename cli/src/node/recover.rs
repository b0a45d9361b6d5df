//! `ottla node inventory`, `mark-restored`, `recover-quorum` and `recover-logs`: offline recovery.

use super::Options;
use anyhow::Context as _;
use ottla_cli::output::{self, Format};
use ottla_node::recovery::{self, Inventory, RecoveryReport, Request, StoppedNode};
use ottla_proto::{NodeId, TopicId};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Two images of the largest size.
const MAX_INVENTORY_BYTES: u64 = 1024 * 1024 * 1024;

/// Describe a stopped node's data in a file, for a recovery on another node.
///
/// The file contains password hashes and mirror credentials. See docs/recovery.md.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla node inventory --config node-2.toml --output node-2.inventory")]
pub(super) struct InventoryArgs {
    #[command(flatten)]
    options: Options,

    /// File to create. It must not exist.
    #[arg(long, value_name = "FILE")]
    output: PathBuf,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Tell a stopped node that its disks were restored from a snapshot.
///
/// A node cannot detect this, and could make the cluster forget what was written since. Run this before
/// its first start. Records that no other node has are given up. See docs/recovery.md.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla node mark-restored --config node-2.toml")]
pub(super) struct MarkRestoredArgs {
    #[command(flatten)]
    options: Options,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

#[derive(clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    options: Options,

    /// The `ottla node inventory` file of another surviving node. May be repeated.
    #[arg(long, value_name = "FILE")]
    inventory: Vec<PathBuf>,

    /// A node whose disks are lost. May be repeated.
    #[arg(long, value_name = "NODE")]
    lost: Vec<u64>,

    /// Name a topic that no surviving metadata describes. May be repeated.
    #[arg(long, value_name = "TOPIC_ID=NAME", value_parser = topic_name)]
    name: Vec<(TopicId, String)>,

    /// Do not read the bucket's catalog. Tiered topics may then be unreadable.
    #[arg(long)]
    without_bucket: bool,
    /// Print the report without recovering.
    #[arg(long)]
    dry_run: bool,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

fn topic_name(text: &str) -> Result<(TopicId, String), String> {
    let (id, name) = text.split_once('=').ok_or("expected TOPIC_ID=NAME")?;
    Ok((id.parse().map_err(|_| format!("`{id}` is not a topic id"))?, name.to_owned()))
}

pub(super) fn inventory(args: &InventoryArgs) -> anyhow::Result<ExitCode> {
    let node = StoppedNode::open(args.options.load()?)?;
    node.replay_journals()?;
    let (inventory, path) = (node.inventory()?, args.output.display().to_string());
    let bytes = inventory.encode()?;
    File::create_new(&args.output)
        .and_then(|mut file| file.write_all(&bytes))
        .with_context(|| format!("cannot write {path}"))?;
    let (node_id, logs) = (inventory.node_id.0, inventory.logs.len() as u64);
    match args.format {
        Format::Json => output::json(&json!({ "node_id": node_id, "logs": logs, "file": path }))?,
        Format::Text => {
            output::line(&format!("wrote {path}: node {node_id}, {}", output::count(logs, "log")))?
        }
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) fn mark_restored(args: &MarkRestoredArgs) -> anyhow::Result<ExitCode> {
    let config = args.options.load()?;
    let node_id = config.node_id;
    StoppedNode::open(config)?.mark_restored()?;
    let text = format!(
        "node {node_id} is marked as restored: data from after the snapshot is lost, unless another node has it"
    );
    args.format.print(|| text, || json!({ "node_id": node_id, "restored": true }))?;
    Ok(ExitCode::SUCCESS)
}

fn read_inventory(path: &Path) -> anyhow::Result<Inventory> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_INVENTORY_BYTES).read_to_end(&mut bytes))
        .and_then(|_| Inventory::decode(&bytes))
        .with_context(|| format!("cannot read {}", path.display()))
}

pub(super) async fn run(args: &Args, from_logs: bool) -> anyhow::Result<ExitCode> {
    let others = args.inventory.iter().map(|it| read_inventory(it)).collect::<Result<_, _>>()?;
    let names = BTreeMap::from_iter(args.name.iter().cloned());
    anyhow::ensure!(names.len() == args.name.len(), "--name is given twice for one topic");
    let node = StoppedNode::open(args.options.load()?)?;
    if !args.dry_run {
        node.check_voters_stopped().await?;
        node.replay_journals()?;
    }
    let (own, lost) = (node.inventory()?, args.lost.iter().copied().map(NodeId).collect());
    let voter = own.node_id;
    let mut request = Request { own, others, lost, names, from_logs, bucket: None };
    if !args.without_bucket {
        let catalog = node.bucket_catalog(&request).await;
        request.bucket =
            catalog.context("cannot read the bucket; if it is lost, add --without-bucket")?;
    }
    let plan = recovery::plan(&request)?;
    if !args.dry_run {
        node.install(&plan)?;
    }
    match args.format {
        Format::Json => output::json(
            &json!({ "dry_run": args.dry_run, "voter": voter.0, "report": plan.report }),
        )?,
        Format::Text => {
            print_report(&plan.report)?;
            output::line(&match args.dry_run {
                true => format!("dry run: node {voter} would become the only voter"),
                false => format!("node {voter} is now the only voter; start it before the others"),
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Shortens `orders-0` and `orders-2` to `orders-0,2`.
fn by_topic(partitions: &[String]) -> String {
    let parts = Vec::from_iter(partitions.iter().filter_map(|name| name.rsplit_once('-')));
    let topics = parts
        .chunk_by(|a, b| a.0 == b.0)
        .map(|all| format!("{}-{}", all[0].0, Vec::from_iter(all.iter().map(|it| it.1)).join(",")));
    Vec::from_iter(topics).join(" ")
}

fn print_report(report: &RecoveryReport) -> std::io::Result<()> {
    let lines = [
        ("source", report.source.clone()),
        ("nodes that keep their data", output::list(&report.kept_nodes)),
        ("nodes that can return only with blank disks", output::list(&report.lost_nodes)),
        ("topics", output::list(&report.topics)),
        ("restorable deleted topics", output::list(&report.deleted_topics)),
        ("partitions that may lack records", by_topic(&report.incomplete_partitions)),
        ("partitions without a surviving replica", by_topic(&report.lost_partitions)),
    ];
    for (label, value) in lines {
        output::line(&format!("{label}: {}", if value.is_empty() { "none" } else { &value }))?;
    }
    report.warnings.iter().try_for_each(|warning| output::line(&format!("warning: {warning}")))
}
