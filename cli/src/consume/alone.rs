//! `ottla consume` without a group: reads partitions from where it is told.

use super::position::Begin;
use super::printer::{Enough, Printer};
use super::{Args, doubt};
use crate::produce::INTERRUPTED;
use anyhow::ensure;
use futures::FutureExt;
use futures::stream::{self, BoxStream, SelectAll, StreamExt, TryStreamExt};
use ottla_cli::failure::warn;
use ottla_client::v1::ErrorReason;
use ottla_client::{
    Client, ClientError, PartitionReader, ReadBatch, ReaderOptions, StartPosition, TopicPartition,
};
use ottla_proto::ApiError;
use std::collections::BTreeMap;
use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;

/// Bytes that nodes may send ahead, over all partitions.
const WINDOW_BYTES: u64 = 64 * 1024 * 1024;

/// Smallest share of one partition: the most that one message of a stream usually holds.
const MIN_PARTITION_WINDOW_BYTES: u64 = 256 * 1024;

/// Offset lookups in flight.
const OFFSETS_AT_ONCE: usize = 64;

pub(super) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    ensure!(args.partition.is_none() || args.topics.len() == 1, "--partition is for one topic");
    if let Begin::At(position) = args.from
        && let Some(doubt) = doubt(position)
    {
        warn(&doubt, args.format());
    }
    let client = args.connection.client().await?;
    let mut known: BTreeMap<&str, u32> = BTreeMap::new();
    for topic in &args.topics {
        known.insert(topic, client.partitions(topic).await?);
    }
    let partitions: Vec<TopicPartition> = match args.partition {
        Some(partition) => known.keys().map(|t| TopicPartition::new(*t, partition)).collect(),
        None => {
            let all = known.iter().flat_map(|(t, count)| (0..*count).map(move |p| (*t, p)));
            all.map(|(topic, partition)| TopicPartition::new(topic, partition)).collect()
        }
    };
    let (readers, ahead): (Vec<_>, Vec<_>) =
        open(&client, &args, &partitions).await?.into_iter().unzip();
    // Counts offsets, some of which may hold no record. That is good enough for a progress
    // bar.
    let total = ahead.into_iter().sum::<Option<u64>>().map(|n| n.min(args.max.unwrap_or(n)));
    let batches = merged(readers);
    let batches = if args.partition.is_none() && args.until.is_none() {
        let later = known.iter().map(|(t, count)| later_partitions(&client, &args, t, *count));
        stream::select(batches, stream::select_all(later)).boxed()
    } else {
        batches.boxed()
    };
    let mut printer = Printer::new(&client, &args, total)?;
    tokio::select! {
        printed = print(batches, &mut printer) => printed?,
        _ = tokio::signal::ctrl_c() => {
            printer.flush()?;
            return Ok(ExitCode::from(INTERRUPTED));
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Opens one reader per partition. With `--until`, also returns how many offsets are ahead of
/// it. All end offsets are taken before anything is read.
async fn open(
    client: &Client,
    args: &Args,
    partitions: &[TopicPartition],
) -> Result<Vec<(Reader, Option<u64>)>, ClientError> {
    let options = reader_options(args, partitions.len() as u64);
    let ranges: Vec<Range> = stream::iter(partitions)
        .map(|one| range(client, args, one))
        .buffered(OFFSETS_AT_ONCE)
        .try_collect()
        .await?;
    stream::iter(partitions.iter().zip(ranges))
        .map(|(TopicPartition { topic, partition }, (from, until))| {
            let options = options.clone();
            async move {
                let reader =
                    PartitionReader::open(client, topic, *partition, from, options).await?;
                let reader = filtered(reader, args);
                let topic: Arc<str> = (&**topic).into();
                Ok(match until {
                    Some(until) => {
                        let ahead = until.saturating_sub(reader.position());
                        ((topic, reader.read_until(until)), Some(ahead))
                    }
                    None => ((topic, reader), None),
                })
            }
        })
        .buffered(OFFSETS_AT_ONCE)
        .try_collect()
        .await
}

/// Where to begin, and the offset to stop before.
type Range = (StartPosition, Option<u64>);

/// What `--from` and `--until` mean for one partition.
async fn range(client: &Client, args: &Args, one: &TopicPartition) -> Result<Range, ClientError> {
    let TopicPartition { topic, partition } = one;
    let offset = |at| client.offset_seen(topic, *partition, at, args.isolation.into());
    let end = match (args.from, args.until) {
        (Begin::At(position), None) => return Ok((position, None)),
        _ => offset(StartPosition::End).await?,
    };
    let from = match args.from {
        Begin::At(position) => position,
        Begin::Last(count) => {
            let start = offset(StartPosition::Start).await?;
            StartPosition::Offset(end.saturating_sub(count).max(start))
        }
    };
    // Otherwise a start beyond the end would read nothing, without an error.
    if let StartPosition::Offset(from) = from
        && from > end
    {
        let message = format!("{one} ends at {end}, before {from}");
        return Err(ApiError::new(ErrorReason::OffsetOutOfRange, message).into());
    }
    let until = match args.until {
        None => None,
        Some(until) => Some(until.of(client, one, end).await?),
    };
    Ok((from, until))
}

fn filtered(reader: PartitionReader, args: &Args) -> PartitionReader {
    // `consume::run` has rejected an invalid filter.
    args.filter.filter().into_iter().flatten().fold(reader, PartitionReader::filter)
}

/// Options for the reader of one of `partitions` partitions.
fn reader_options(args: &Args, partitions: u64) -> ReaderOptions {
    let per_partition = WINDOW_BYTES / partitions.max(1);
    ReaderOptions {
        window_bytes: per_partition
            .clamp(MIN_PARTITION_WINDOW_BYTES, ReaderOptions::default().window_bytes),
        recovery_timeout: args.connection.timeout,
        rack: args.rack.clone(),
        isolation: args.isolation.into(),
        ..ReaderOptions::default()
    }
}

/// The reader of a partition, and its topic.
type Reader = (Arc<str>, PartitionReader);

type Batches<'a> = BoxStream<'a, Result<(Arc<str>, ReadBatch), ClientError>>;

/// Polls the readers in turn, so that no partition starves another.
fn merged(readers: Vec<Reader>) -> SelectAll<Batches<'static>> {
    stream::select_all(readers.into_iter().map(batches))
}

fn batches((topic, reader): Reader) -> Batches<'static> {
    reader.into_batches().map_ok(move |batch| (Arc::clone(&topic), batch)).boxed()
}

/// Records of partitions that are added to the topic from now on. All of their records are
/// new, so each is read from its start. Never ends.
fn later_partitions<'a>(
    client: &Client,
    args: &'a Args,
    topic: &'a str,
    known: u32,
) -> Batches<'a> {
    let read = move |client: Client, partition: u32, of: u32| async move {
        let options = reader_options(args, of.into());
        let start = StartPosition::Start;
        let reader = PartitionReader::open(&client, topic, partition, start, options).await?;
        Ok::<_, ClientError>(batches((topic.into(), filtered(reader, args))))
    };
    stream::unfold((client.clone(), known), move |(client, known)| async move {
        let now = client.more_partitions(topic, known).await;
        let from = client.clone();
        let readers = (known..now).map(move |partition| {
            stream::once(read(from.clone(), partition, now)).try_flatten().boxed()
        });
        Some((stream::iter(readers), (client, now)))
    })
    .flatten()
    .flatten_unordered(None)
    .boxed()
}

/// Prints until every partition has reached its end, or `--max` is reached.
async fn print<W: Write>(mut batches: Batches<'_>, printer: &mut Printer<W>) -> anyhow::Result<()> {
    if printer.left == Some(0) {
        return Ok(());
    }
    loop {
        let next = match batches.next().now_or_never() {
            Some(next) => next,
            None => {
                printer.flush()?;
                batches.next().await
            }
        };
        let Some(batch) = next else { break };
        let (topic, batch) = match batch {
            Ok(read) => read,
            Err(error) => {
                printer.flush()?;
                return Err(error.into());
            }
        };
        if printer.print(&topic, &batch)? == Enough::Yes {
            break;
        }
        // A reader that always has more data must not starve the Ctrl-C handler.
        tokio::task::yield_now().await;
    }
    printer.flush()
}
