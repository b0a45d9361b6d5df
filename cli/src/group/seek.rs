//! `ottla group seek`: sets a group's committed offsets.

use super::partitions;
use crate::connection::Connection;
use crate::consume::{doubt, parse_from};
use anyhow::ensure;
use ottla_cli::failure::warn;
use ottla_cli::output::{known, table};
use ottla_client::v1::ErrorReason;
use ottla_client::{Client, StartPosition, v1};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Set a group's committed offsets.
///
/// The group must have no members. It is created if it does not exist.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla group seek billing orders --to start --dry-run
  ottla group seek billing orders --to @2026-01-31T12:00:00Z
  ottla group seek billing orders --to 1500 --partition 3")]
pub(crate) struct Seek {
    /// Group name.
    #[arg(value_name = "GROUP")]
    group: String,

    /// Topic name.
    #[arg(value_name = "TOPIC")]
    topic: String,

    /// New position: start, end, an offset, or @TIME for the first record at or after that time.
    /// TIME is Unix time in milliseconds, a timestamp such as 2026-01-31T12:00:00+02:00 (UTC if no
    /// zone is given), or a relative time such as -1h for an hour ago.
    #[arg(long, value_name = "POSITION", value_parser = parse_from, allow_hyphen_values = true)]
    to: StartPosition,

    /// Change only this partition. Default: all partitions.
    #[arg(long, value_name = "N")]
    partition: Option<u32>,

    /// Show the new offsets without committing them.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: &Seek) -> anyhow::Result<()> {
    if let Some(doubt) = doubt(args.to) {
        warn(&doubt, args.connection.format);
    }
    let client = args.connection.client().await?;
    let chosen = match args.partition {
        Some(partition) => vec![partition],
        None => partitions(&client, &args.topic).await?,
    };
    let mut offsets = Vec::new();
    for partition in chosen {
        let offset = offset(&client, args, partition).await?;
        let topic = args.topic.clone();
        offsets.push(v1::OffsetCommit { topic, partition, offset, ..Default::default() });
    }
    let before = committed(&client, args).await?;
    let rows: Vec<Row> = offsets
        .iter()
        .map(|set| Row {
            partition: set.partition,
            committed: before.get(&set.partition).copied(),
            offset: set.offset,
        })
        .collect();
    if !args.dry_run {
        client.admin().commit_offsets(&args.group, offsets).await?;
    }
    args.connection.format.print(|| text(&rows, args.dry_run), || to_json(args, &rows))?;
    Ok(())
}

/// A partition with its old and its new committed offset.
#[derive(Serialize)]
struct Row {
    partition: u32,
    committed: Option<u64>,
    offset: u64,
}

/// The group's committed offsets in the topic.
async fn committed(client: &Client, args: &Seek) -> anyhow::Result<BTreeMap<u32, u64>> {
    let offsets = match client.admin().describe_group(&args.group).await {
        Ok(group) => group.offsets,
        // The first commit creates the group.
        Err(error) if error.reason() == Some(ErrorReason::UnknownGroup) => {
            let group = &args.group;
            warn(
                &match args.dry_run {
                    true => format!("group {group:?} does not exist: it would be created"),
                    false => format!("group {group:?} does not exist: it is created"),
                },
                args.connection.format,
            );
            Vec::new()
        }
        Err(error) => return Err(error.into()),
    };
    let of_topic = offsets.into_iter().filter(|offset| offset.topic == args.topic);
    Ok(of_topic.map(|offset| (offset.partition, offset.offset)).collect())
}

fn text(rows: &[Row], dry_run: bool) -> String {
    let set = if dry_run { "WOULD BE" } else { "IS" };
    let lines = rows.iter().map(|row| {
        let was = known(row.committed);
        vec![row.partition.to_string(), was, row.offset.to_string()]
    });
    table(&["PARTITION", "WAS", set], lines)
}

fn to_json(args: &Seek, rows: &[Row]) -> Value {
    json!({ "group": args.group, "topic": args.topic, "set": !args.dry_run, "offsets": rows })
}

/// Resolves `--to`. An explicit offset must lie within the partition, or at its end.
async fn offset(client: &Client, args: &Seek, partition: u32) -> anyhow::Result<u64> {
    let topic = &args.topic;
    if let StartPosition::Offset(offset) = args.to {
        let start = client.offset_of(topic, partition, StartPosition::Start).await?;
        let end = client.offset_of(topic, partition, StartPosition::End).await?;
        let is_there = (start..=end).contains(&offset);
        ensure!(is_there, "partition {partition} of {topic} has {start} to {end}, not {offset}");
    }
    Ok(client.offset_of(topic, partition, args.to).await?)
}
