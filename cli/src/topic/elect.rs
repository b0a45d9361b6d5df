//! `ottla topic elect`: elects a partition's leader by hand.

use super::partition_json;
use crate::connection::Connection;
use ottla_cli::output::Format;
use ottla_client::{Admin, Elected, Election, v1};
use serde_json::json;

/// Elect a partition's preferred leader, or, with --unclean, any live replica if the partition has
/// no leader. `ottla cluster accept-loss` covers many partitions, and shows what they lose.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla topic elect orders --partition 0
  ottla topic elect orders --partition 0 --unclean")]
pub(crate) struct Elect {
    /// Topic name.
    name: String,

    /// Partition number.
    #[arg(long, value_name = "P")]
    partition: u32,

    /// If no other replica can lead, elect one that may be missing acknowledged records. Clients
    /// lose those records. A replica that returns with them sets them aside.
    #[arg(long)]
    unclean: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(admin: &Admin, args: Elect, format: Format) -> anyhow::Result<()> {
    let election = if args.unclean { Election::Unclean } else { Election::Preferred };
    let Elected { partition, changed } =
        admin.elect_leader(&args.name, args.partition, election).await?;
    let json =
        json!({ "topic": args.name, "partition": partition_json(&partition), "changed": changed });
    Ok(format.print(|| text(&args.name, &partition, changed), || json)?)
}

fn text(topic: &str, partition: &v1::PartitionMetadata, changed: bool) -> String {
    let leader =
        partition.leader_id.map_or_else(|| "no node".to_owned(), |id| format!("node {id}"));
    let how = if changed { "is now led" } else { "is led already" };
    format!("{topic}-{} {how} by {leader}, epoch {}", partition.partition, partition.leader_epoch)
}
