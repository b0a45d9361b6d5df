//! `ottla consume --group`: reads as a member of a consumer group, from its committed offsets.

use super::Args;
use super::position::Begin;
use super::printer::{Enough, Printer};
use crate::produce::{INTERRUPTED, TERMINATED};
use anyhow::{Context as _, ensure};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_cli::failure::warn;
use ottla_cli::output::{Format, count};
use ottla_client::v1::ErrorReason;
use ottla_client::{
    Client, ConsumedBatch, Consumer, ConsumerError, ConsumerEvent, Next, OffsetReset,
    StartPosition, TopicPartition,
};
use std::collections::BTreeMap;
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{MissedTickBehavior, interval};

/// With `--until`: how often the offsets of the other members are polled.
const OTHERS_INTERVAL: Duration = Duration::from_millis(500);

/// Offset lookups in flight.
const OFFSETS_AT_ONCE: usize = 64;

pub(super) async fn run(args: &Args, group: &str) -> anyhow::Result<ExitCode> {
    let client = args.connection.client().await?;
    let ends = match args.until {
        None => None,
        Some(_) => Some(ends(&client, args).await?),
    };
    let consumer = consumer(&client, args, group).await?;
    tokio::spawn(tell_missing(client.clone(), args.topics.clone(), args.format()));
    let mut printer = Printer::new(&client, args, None)?;
    let mut last = None;
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let printed = tokio::select! {
        printed = print(&client, group, &consumer, ends, (&mut printer, args.format()), &mut last) => printed.map(|()| ExitCode::SUCCESS),
        _ = interrupt.recv() => Ok(ExitCode::from(INTERRUPTED)),
        _ = terminate.recv() => Ok(ExitCode::from(TERMINATED)),
    };
    let code = match printer.flush().and(printed) {
        Ok(code) => code,
        Err(error) => {
            // The output failed, so more records may be unread than those of the last batch.
            // Commit nothing. Leave at once, so that the other members need not wait for the
            // session timeout.
            consumer.abandon().await?;
            return Err(error);
        }
    };
    if let Some(last) = last {
        consumer.commit_offsets([last]).await?;
    }
    consumer.close().await?;
    Ok(code)
}

/// Warns of topics that do not exist. A group waits for a topic to be created, but a mistyped
/// name never will be.
async fn tell_missing(client: Client, topics: Vec<String>, format: Format) {
    for topic in topics {
        let found = client.partitions(&topic).await;
        if found.is_err_and(|error| error.reason() == Some(ErrorReason::UnknownTopic)) {
            warn(
                &format!("topic {topic:?} does not exist yet; waiting for it to be created"),
                format,
            );
        }
    }
}

async fn consumer(client: &Client, args: &Args, group: &str) -> anyhow::Result<Consumer> {
    let reset = match args.from {
        Begin::At(StartPosition::Start) => OffsetReset::Earliest,
        Begin::At(StartPosition::End) => OffsetReset::Latest,
        Begin::At(_) | Begin::Last(_) => anyhow::bail!(
            "a group continues from its committed offsets: --from takes start or end, for \
             partitions without one (`ottla group seek {group} TOPIC --to POSITION` moves it)"
        ),
    };
    ensure!(
        args.partition.is_none(),
        "--partition cannot be combined with --group: the coordinator assigns partitions"
    );
    let mut builder = Consumer::builder(client).group(group).reset(reset);
    builder = builder.isolation(args.isolation.into());
    if args.skip_deleted {
        builder = builder.skip_deleted();
    }
    if !args.topics.is_empty() {
        builder = builder.subscribe(args.topics.iter().cloned());
    }
    if let Some(pattern) = &args.pattern {
        builder = builder.subscribe_pattern(pattern.clone());
    }
    if let Some(rack) = &args.rack {
        builder = builder.rack(rack.clone());
    }
    if let Some(name) = &args.instance {
        builder = builder.instance_id(name.clone());
    }
    if let Some(filter) = args.filter.filter()? {
        builder = builder.filter(filter);
    }
    Ok(builder.build().await?)
}

/// The end offset to read to, for each partition that holds records. Taken once, at the start.
async fn ends(client: &Client, args: &Args) -> anyhow::Result<BTreeMap<TopicPartition, u64>> {
    ensure!(args.pattern.is_none(), "--until cannot be combined with --pattern");
    let mut all = Vec::new();
    for topic in &args.topics {
        let count = client.partitions(topic).await?;
        all.extend((0..count).map(|partition| TopicPartition::new(topic.as_str(), partition)));
    }
    let ends = stream::iter(all).map(|one| async move {
        let (topic, partition) = (&*one.topic, one.partition);
        let start = client.offset_of(topic, partition, StartPosition::Start).await?;
        let end =
            client.offset_seen(topic, partition, StartPosition::End, args.isolation.into()).await?;
        let end = match args.until {
            Some(until) => until.of(client, &one, end).await?,
            None => end,
        };
        anyhow::Ok((start < end).then_some((one, end)))
    });
    ends.buffered(OFFSETS_AT_ONCE).try_filter_map(async |end| Ok(end)).try_collect().await
}

/// Prints until `--max` is reached, or until the group has read everything up to `ends`.
/// `last` is the next offset to commit for the latest batch, as far as that was printed.
async fn print<W: Write>(
    client: &Client,
    group: &str,
    consumer: &Consumer,
    ends: Option<BTreeMap<TopicPartition, u64>>,
    (printer, format): (&mut Printer<W>, Format),
    last: &mut Option<(TopicPartition, u64)>,
) -> anyhow::Result<()> {
    let mut others = interval(OTHERS_INTERVAL);
    others.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while printer.left != Some(0) {
        // Asking for the next batch marks this one as processed, so its output must be
        // written.
        printer.flush()?;
        let next = tokio::select! {
            biased;
            next = consumer.next() => next.map_err(explain)?,
            _ = others.tick(), if ends.is_some() => {
                let ends = ends.as_ref().expect("guarded");
                if is_read(client, group, consumer, ends).await? {
                    return Ok(());
                }
                continue;
            }
        };
        *last = None;
        match next {
            None => anyhow::bail!("the group consumer stopped unexpectedly"),
            Some(Next::Event(event)) => tell(&event, format),
            Some(Next::Batch(batch)) => {
                let end = ends.as_ref().map(|ends| ends.get(&batch.partition).copied());
                let (enough, beyond) = print_batch(printer, &batch, end, last)?;
                if enough == Enough::Yes {
                    break;
                }
                if let Some(beyond) = beyond {
                    // The rest is not processed. Errors are ignored: the partition may have
                    // been revoked just now.
                    let _ = consumer.pause([&batch.partition]);
                    let _ = consumer.seek(&batch.partition, StartPosition::Offset(beyond)).await;
                }
            }
        }
    }
    Ok(())
}

/// Prints the records before `end`. `Some(None)` means that nothing of the partition is
/// wanted. Also returns the first offset that was left out.
fn print_batch<W: Write>(
    printer: &mut Printer<W>,
    batch: &ConsumedBatch,
    end: Option<Option<u64>>,
    last: &mut Option<(TopicPartition, u64)>,
) -> anyhow::Result<(Enough, Option<u64>)> {
    let partition = &batch.partition;
    for record in &batch.records {
        if end.is_some_and(|end| end.is_none_or(|end| record.offset >= end)) {
            return Ok((Enough::No, Some(record.offset)));
        }
        let enough = printer.record(&partition.topic, partition.partition, record)?;
        *last = Some((partition.clone(), record.offset + 1));
        if enough == Enough::Yes {
            return Ok((Enough::Yes, None));
        }
    }
    *last = Some((partition.clone(), batch.next_offset));
    Ok((Enough::No, None))
}

/// Whether the group, including this member, has read everything up to `ends`.
async fn is_read(
    client: &Client,
    group: &str,
    consumer: &Consumer,
    ends: &BTreeMap<TopicPartition, u64>,
) -> anyhow::Result<bool> {
    let is_behind = |(one, end): &(&TopicPartition, &u64)| {
        consumer.position(one).is_none_or(|position| position < **end)
    };
    let behind: Vec<_> = ends.iter().filter(is_behind).collect();
    if behind.is_empty() {
        return Ok(true);
    }
    let described = match client.admin().describe_group(group).await {
        // The group is created when its first member joins. Until then it has read nothing.
        Err(error) if error.reason() == Some(ErrorReason::UnknownGroup) => return Ok(false),
        described => described.context("cannot fetch the group's committed offsets")?,
    };
    let is_committed = |(one, end): &(&TopicPartition, &u64)| {
        let mut offsets = described.offsets.iter();
        offsets.any(|known| {
            known.topic == *one.topic && known.partition == one.partition && known.offset >= **end
        })
    };
    Ok(behind.iter().all(is_committed))
}

fn explain(error: ConsumerError) -> anyhow::Error {
    let is_out_of_range = matches!(error, ConsumerError::OutOfRange { .. });
    let error = anyhow::Error::from(error);
    match is_out_of_range {
        true => error.context(
            "the group's next records are gone (--skip-deleted continues at the earliest record)",
        ),
        false => error,
    }
}

/// Reports events to the user, on standard error.
fn tell(event: &ConsumerEvent, format: Format) {
    let line = match event {
        ConsumerEvent::Reset { partition, from, to } => {
            format!("{partition}: offset {from} is out of range; resuming at {to}")
        }
        ConsumerEvent::Gone(partition) => format!("{partition} no longer exists"),
        ConsumerEvent::Delayed { partition, error } => format!("{partition} is delayed: {error}"),
        ConsumerEvent::Lost(partitions) => {
            let lost = count(partitions.len() as u64, "partition");
            format!("this member was fenced by the group and lost {lost}")
        }
        ConsumerEvent::Assigned(_) | ConsumerEvent::Revoking(_) => return,
    };
    warn(&line, format);
}
