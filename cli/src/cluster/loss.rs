//! `ottla cluster accept-loss`: lets partitions continue without records that no running replica has.

use crate::connection::Connection;
use ottla_cli::output;
use ottla_client::v1::PartitionLoss;
use ottla_proto::health::{name_nodes, name_offsets};
use serde_json::{Value, json};

/// List the records that partitions wait for, and with --yes give them up.
///
/// A partition waits if its complete replicas are down or damaged. Start every node that you can first,
/// and see docs/damage.md.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster accept-loss
  ottla cluster accept-loss --topic orders --yes")]
pub(crate) struct AcceptLoss {
    /// Only this topic.
    #[arg(long)]
    topic: Option<String>,

    /// Only this partition.
    #[arg(long, value_name = "P", requires = "topic")]
    partition: Option<u32>,

    /// Give up the records. This cannot be undone.
    #[arg(long)]
    yes: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(args: &AcceptLoss) -> anyhow::Result<()> {
    let admin = args.connection.client().await?.admin();
    if let Some(topic) = &args.topic {
        // A misspelt name must not look like a topic without losses.
        let count = admin.describe_topic(topic).await?.topic.partitions.len();
        anyhow::ensure!(
            args.partition.is_none_or(|it| (it as usize) < count),
            "topic {topic} has {}",
            output::count(count as u64, "partition")
        );
    }
    let is_selected = |loss: &PartitionLoss| {
        args.topic.as_ref().is_none_or(|it| *it == loss.topic)
            && args.partition.is_none_or(|it| it == loss.partition)
    };
    let mut losses = admin.accept_loss(Vec::new()).await?;
    losses.pending.retain(is_selected);
    if args.yes && !losses.pending.is_empty() {
        losses = admin.accept_loss(losses.pending).await?;
        losses.pending.retain(is_selected);
    }
    losses.earlier.retain(is_selected);
    let (earlier, accepted, pending) = (&losses.earlier, &losses.accepted, &losses.pending);
    Ok(args.connection.format.print(
        || text(earlier, accepted, pending),
        || json!({ "earlier": json(earlier), "accepted": json(accepted), "pending": json(pending) }),
    )?)
}

fn text(
    earlier: &[PartitionLoss],
    accepted: &[PartitionLoss],
    pending: &[PartitionLoss],
) -> String {
    let line = |verb: &str, loss: &PartitionLoss| {
        let offsets = name_offsets(loss.start_offset, loss.end_offset, loss.is_tail);
        let absent = name_nodes("; unavailable replicas that may have them", &loss.absent_nodes);
        format!("{}-{} {verb} {offsets}{}", loss.topic, loss.partition, absent.unwrap_or_default())
    };
    let mut lines = Vec::from_iter(earlier.iter().map(|loss| line("lost earlier:", loss)));
    lines.extend(accepted.iter().map(|loss| line("has given up", loss)));
    lines.extend(pending.iter().map(|loss| line("would lose", loss)));
    if !pending.is_empty() {
        lines.push(
            "transactions that were open at these offsets may be aborted, even committed ones"
                .to_owned(),
        );
        lines.push(
            "if a node started without its journal volume, first stop it and mount that volume"
                .to_owned(),
        );
        lines.push("run this command with --yes to give these records up".to_owned());
    } else if accepted.is_empty() {
        lines.push("no partition with a running replica waits for lost records".to_owned());
    }
    lines.join("\n")
}

fn json(losses: &[PartitionLoss]) -> Value {
    losses
        .iter()
        .map(|loss| {
            json!({
                "topic": loss.topic,
                "partition": loss.partition,
                "start_offset": loss.start_offset,
                "end_offset": loss.end_offset,
                "is_tail": loss.is_tail,
                "absent_nodes": loss.absent_nodes,
            })
        })
        .collect()
}
