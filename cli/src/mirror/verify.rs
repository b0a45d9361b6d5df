//! `ottla mirror verify`.

use super::describe::errors;
use super::{Named, section};
use futures::stream::{self, StreamExt as _};
use ottla_cli::output::count;
use ottla_client::v1::{MirrorState, RecordComparison};
use serde_json::json;
use std::process::ExitCode;

const CONCURRENT_PARTITIONS: usize = 4;

/// Compare every copied record with the source's. Exits with 1 if they differ.
///
/// The nodes read both logs completely, while copying continues. In a compacted topic, the last
/// record of each key must be equal.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla mirror verify old-kafka
  ottla mirror verify old-kafka --topic orders")]
pub(crate) struct Verify {
    /// Compare only this topic. Repeatable.
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    mirror: Named,
}

pub(super) async fn run(args: &Verify) -> anyhow::Result<ExitCode> {
    let Named { name, connection } = &args.mirror;
    let admin = connection.client().await?.admin();
    let mut mirror = args.mirror.fetch(&admin, false).await?;
    mirror.topics.retain(|it| args.topics.is_empty() || args.topics.contains(&it.name));
    if let Some(topic) =
        args.topics.iter().find(|name| mirror.topics.iter().all(|it| it.name != **name))
    {
        anyhow::bail!("mirror {name:?} does not copy topic {topic:?}");
    }
    anyhow::ensure!(!mirror.topics.is_empty(), "nothing was verified: the mirror has no topics");
    let partitions =
        mirror.topics.iter().flat_map(|it| (0..it.partition_count).map(|index| (&it.name, index)));
    let verify = async |(topic, index): (&String, u32)| {
        (topic.clone(), index, admin.verify_mirror(name, topic, index).await)
    };
    let mut results = stream::iter(partitions).map(verify).buffered(CONCURRENT_PARTITIONS);
    let (mut equal, mut pending, mut deleted) = (0, 0, 0);
    let mut retained = Vec::new();
    let mut problems = if args.topics.is_empty() { mirror.problems.clone() } else { Vec::new() };
    let stopped = mirror.topics.iter().filter(|it| it.state() == MirrorState::Stopped);
    problems.extend(errors(&Vec::from_iter(stopped.cloned())));
    while let Some((topic, index, result)) = results.next().await {
        let partition = format!("{topic}-{index}");
        let found = result
            .map_err(|error| problems.push(format!("{partition} was not compared: {error}")))
            .unwrap_or_default();
        (equal, pending, deleted) = (
            equal + found.equal_records,
            pending + found.pending_offsets,
            deleted + found.deleted_offsets,
        );
        retained.extend(found.retained_range.map(|range| (topic, index, range.into_inner())));
        for (kind, (records, first, last)) in found.differences {
            let kind = match kind {
                RecordComparison::OnlyHere => "only here",
                RecordComparison::OnlyAtSource => "only at the source",
                _ => "with other contents",
            };
            problems.push(format!(
                "{partition}: {} {kind}, at offsets {first} to {last}",
                count(records, "record")
            ));
        }
    }
    let text = || {
        let skipped = [(pending, "not copied"), (deleted, "deleted here")];
        let skipped = skipped
            .iter()
            .filter(|it| it.0 > 0)
            .map(|(offsets, cause)| format!("{} {cause}", count(*offsets, "offset")));
        let retained = retained.iter().map(|(topic, index, (first, last))| {
            format!("{topic}-{index}: offsets {first} to {last}, which the source has deleted")
        });
        format!(
            "{}, {}{}{}",
            count(equal, "equal record"),
            count(problems.len() as u64, "problem"),
            section("not compared", &Vec::from_iter(skipped.chain(retained))),
            section("problems", &problems)
        )
    };
    let json = || {
        let retained = retained.iter().map(|(topic, index, (first, last))| {
json!({"topic": topic, "partition": index, "first_offset": first, "last_offset": last})});
        json!({
            "equal_records": equal,
            "pending_offsets": pending,
            "deleted_offsets": deleted,
            "retained_ranges": Vec::from_iter(retained),
            "problems": problems,
        })
    };
    connection.format.print(text, json)?;
    Ok(if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
