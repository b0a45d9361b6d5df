//! `ottla queue bind` and `unbind`: which records of a topic are a queue's jobs.

use super::records;
use crate::connection::Connection;
use crate::filter::{self, FilterArgs};
use futures::TryStreamExt as _;
use ottla_cli::output::{count, printable};
use ottla_client::{Client, StartPosition, v1};
use ottla_filter::{Bindings, Match};
use serde_json::{Value, json};

/// A dry run reads this many of the latest records of each partition.
const SAMPLE_RECORDS: u64 = 1_000;

/// Matches that a dry run lists.
const MAX_EXAMPLES: usize = 10;

#[derive(clap::Args)]
pub(crate) struct Binding {
    /// Queue name.
    #[arg(value_name = "QUEUE")]
    queue: String,

    /// Topic name.
    #[arg(value_name = "TOPIC")]
    topic: String,

    /// Remove all existing bindings of the queue to this topic first.
    #[arg(long, visible_alias = "all")]
    replace: bool,

    /// Change nothing. Show how the resulting bindings match the topic's latest records.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    filter: FilterArgs,

    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(args: &Binding, adds: bool) -> anyhow::Result<()> {
    let filter = vec![args.filter.filter()?.unwrap_or_default()];
    let (add, remove) = if adds { (filter, Vec::new()) } else { (Vec::new(), filter) };
    let change = v1::BindShareGroupRequest {
        group: args.queue.clone(),
        topic: args.topic.clone(),
        add,
        remove,
        replace: args.replace,
        fencing_token: None,
    };
    let client = args.connection.client().await?;
    if args.dry_run || !adds {
        let mut filters =
            if args.replace && adds { Vec::new() } else { bound(&client, args, adds).await? };
        let before = filters.len();
        let removed: Vec<_> = change.remove.iter().map(ottla_filter::Filter::parse).collect();
        filters.retain(|one| !args.replace && !removed.contains(&ottla_filter::Filter::parse(one)));
        anyhow::ensure!(
            adds || args.replace || filters.len() < before,
            "the queue has no such binding: `ottla queue describe` lists them, and --all removes all"
        );
        if args.dry_run {
            filters.extend(change.add);
            return dry_run(&client, args, filters).await;
        }
    }
    let filters = client.admin().bind_share_group(change).await?;
    let text = || {
        let (queue, topic) = (printable(&args.queue), &args.topic);
        let bindings = count(filters.len() as u64, "binding");
        let lines = filters.iter().map(|one| format!("\n  {}", printable(&filter::flags(one))));
        format!("queue {queue} has {bindings} to topic {topic}{}", lines.collect::<String>())
    };
    let json = || {
        let filters: Value = filters.iter().map(filter::to_json).collect();
        json!({ "queue": args.queue, "topic": args.topic, "filters": filters })
    };
    Ok(args.connection.format.print(text, json)?)
}

/// The queue's filters for the topic. A subscription without bindings ends with the first one.
async fn bound(
    client: &Client,
    args: &Binding,
    adds: bool,
) -> anyhow::Result<Vec<v1::RecordFilter>> {
    let queue = match client.admin().describe_share_group(&args.queue).await {
        Err(error) if adds && error.is(v1::ErrorReason::UnknownGroup) => return Ok(Vec::new()),
        queue => queue?,
    };
    let is_subscribed = queue.partitions.iter().any(|one| one.topic == args.topic);
    let bindings = queue.bindings.into_iter().find(|one| one.topic == args.topic);
    let unfiltered = || Vec::from_iter((is_subscribed && !adds).then(v1::RecordFilter::default));
    Ok(bindings.map_or_else(unfiltered, |one| one.filters))
}

async fn dry_run(
    client: &Client,
    args: &Binding,
    filters: Vec<v1::RecordFilter>,
) -> anyhow::Result<()> {
    let bindings = Bindings::parse(&v1::TopicBindings { filters, ..Default::default() })?;
    let (mut read, mut matched, mut unparsable, mut examples) = (0, 0, 0, Vec::new());
    for partition in 0..client.partitions(&args.topic).await? {
        let end = client.offset_of(&args.topic, partition, StartPosition::End).await?;
        let from = end.saturating_sub(SAMPLE_RECORDS);
        let mut records = records(client, &args.topic, partition, from).await?;
        while let Some(record) = records.try_next().await? {
            read += 1;
            match bindings.matches(partition, record.offset, &record) {
                Match::Yes => {
                    matched += 1;
                    examples.extend(
                        (examples.len() < MAX_EXAMPLES).then_some((partition, record.offset)),
                    );
                }
                Match::Unparsable => unparsable += 1,
                Match::No => {}
            }
        }
    }
    let text = || {
        let mut lines = vec![format!("{matched} of the latest {} match", count(read, "record"))];
        lines.extend(
            (unparsable > 0).then(|| format!("values that are not JSON objects: {unparsable}")),
        );
        lines.extend(
            examples
                .iter()
                .map(|(partition, offset)| format!("  partition {partition}, offset {offset}")),
        );
        lines.join("\n")
    };
    let json = || {
        let example =
            |(partition, offset): &(u32, u64)| json!({ "partition": partition, "offset": offset });
        let examples: Value = examples.iter().map(example).collect();
        json!({ "read": read, "matched": matched, "unparsable": unparsable, "examples": examples })
    };
    Ok(args.connection.format.print(text, json)?)
}
