//! `ottla queue`: share groups, whose workers take records one by one, as jobs.

mod bind;
pub(crate) mod list;
mod peek;
mod push;
mod redrive;
mod set;
mod work;

use crate::connection::Connection;
use clap::Subcommand;
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use ottla_cli::output::{count, printable};
use ottla_client::v1::{self, ErrorReason};
use ottla_client::{
    Admin, Client, ClientError, IsolationLevel, PartitionReader, ReaderOptions, Record,
    StartPosition,
};
use serde_json::json;
use std::process::ExitCode;

/// Manage work queues, their jobs and dead letters.
///
/// A queue is a share group: its workers acquire individual records from topics as jobs. A queue is
/// created automatically when an application first requests jobs from it (`work_queue` in the Rust
/// client, or `KafkaShareConsumer` in Kafka's).
#[derive(Subcommand)]
pub(crate) enum Command {
    List(list::List),
    /// Show a queue's options, its workers, and the jobs in each partition.
    #[command(after_help = "\
Examples:
  ottla queue describe mails
  ottla queue describe mails --format json")]
    Describe(Named),
    Peek(peek::Peek),
    Set(set::Set),
    /// Make the records of a topic that match a filter the jobs of a queue.
    ///
    /// Creates the queue if necessary. A record is a job if it matches any binding. A binding
    /// applies to records that are written afterwards or, if the topic is new to the queue, to all.
    #[command(after_help = "\
Examples:
  ottla queue bind errors logs --routing-pattern '*.error'
  ottla queue bind sms notifications --header channel=sms
  ottla queue bind large orders --dry-run \\
      --value-policy '{\"total\": [{\"numeric\": [\">\", 100]}]}'")]
    Bind(bind::Binding),
    /// Remove a binding. Records that were written earlier remain jobs.
    #[command(after_help = "\
Examples:
  ottla queue unbind errors logs --routing-pattern '*.error'
  ottla queue unbind errors logs --all")]
    Unbind(bind::Binding),
    Work(work::Work),
    Push(push::Push),
    Redrive(redrive::Redrive),
    Cancel(Cancel),
    /// Cancel all waiting and scheduled jobs of a topic. Jobs in progress are kept.
    #[command(after_help = "\
Examples:
  ottla queue purge mails
  ottla queue purge mails --topic mails-retry")]
    Purge(Purge),
    /// Delete a queue. The queue must have no workers.
    ///
    /// The topic is kept, and by default a new queue processes it again from the start.
    #[command(after_help = "\
Examples:
  ottla queue delete mails")]
    Delete(Named),
}

#[derive(clap::Args)]
pub(crate) struct Named {
    /// Queue name.
    #[arg(value_name = "QUEUE")]
    queue: String,

    #[command(flatten)]
    connection: Connection,
}

#[derive(clap::Args)]
pub(crate) struct Purge {
    /// Queue name.
    #[arg(value_name = "QUEUE")]
    queue: String,

    /// Topic name. Default: the queue name.
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,

    #[command(flatten)]
    connection: Connection,
}

/// Cancel a job that no worker has acquired, such as a scheduled job.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla queue cancel mails --partition 2 --offset 1200")]
pub(crate) struct Cancel {
    /// Queue name.
    #[arg(value_name = "QUEUE")]
    queue: String,

    /// Topic name. Default: the queue name.
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,

    /// Partition of the job, as returned to its producer.
    #[arg(long, value_name = "P")]
    partition: u32,

    /// Offset of the job.
    #[arg(long, value_name = "OFFSET")]
    offset: u64,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::List(args) => list::run(&args).await?,
        Command::Describe(args) => list::describe(&args).await?,
        Command::Peek(args) => peek::run(&args).await?,
        Command::Set(args) => set::run(args).await?,
        Command::Bind(args) => bind::run(&args, true).await?,
        Command::Unbind(args) => bind::run(&args, false).await?,
        Command::Work(args) => return work::run(&args).await,
        Command::Push(args) => push::run(args).await?,
        Command::Redrive(args) => redrive::run(&args).await?,
        Command::Cancel(args) => {
            let topic = args.topic.unwrap_or_else(|| args.queue.clone());
            let one = Some((args.partition, args.offset));
            cancel(&args.connection, &args.queue, &topic, one).await?;
        }
        Command::Purge(args) => {
            let topic = args.topic.unwrap_or_else(|| args.queue.clone());
            cancel(&args.connection, &args.queue, &topic, None).await?;
        }
        Command::Delete(args) => {
            args.connection.client().await?.admin().delete_share_group(&args.queue).await?;
            let text = || format!("deleted queue {}", printable(&args.queue));
            args.connection.format.print(text, || json!({ "deleted": args.queue }))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn cancel(
    connection: &Connection,
    queue: &str,
    topic: &str,
    one: Option<(u32, u64)>,
) -> anyhow::Result<()> {
    let cancelled = connection.client().await?.admin().cancel_jobs(queue, topic, one).await?;
    if one.is_some() && cancelled == 0 {
        anyhow::bail!(
            "no such job is waiting: it is done, a worker is processing it, or the queue does \
             not have this topic yet (`ottla queue set --topic`)"
        );
    }
    let text = || format!("{} cancelled", count(cancelled, "job"));
    connection.format.print(text, || json!({ "cancelled": cancelled }))?;
    Ok(())
}

/// Subscribes a queue without topics to the topic with its name, and describes it.
async fn subscribe_by_default(
    admin: &Admin,
    queue: &str,
) -> Result<v1::DescribeShareGroupResponse, ClientError> {
    let found = admin.describe_share_group(queue).await?;
    if found.partitions.is_empty() && found.workers.is_empty() {
        match admin.subscribe_share_group(queue, [queue]).await {
            // The first worker will subscribe the queue to its topics.
            Err(error)
                if error.is(ErrorReason::UnknownTopic) || error.is(ErrorReason::AccessDenied) => {}
            subscribed => subscribed?,
        }
    }
    Ok(found)
}

/// The records that a queue would read, from an offset to the current end.
async fn records(
    client: &Client,
    topic: &str,
    partition: u32,
    from: u64,
) -> Result<BoxStream<'static, Result<Record, ClientError>>, ClientError> {
    let isolation = IsolationLevel::ReadCommitted;
    let start = client.offset_seen(topic, partition, StartPosition::Start, isolation).await?;
    let end = client.offset_seen(topic, partition, StartPosition::End, isolation).await?;
    let options = ReaderOptions { isolation, ..ReaderOptions::default() };
    let from = StartPosition::Offset(from.max(start));
    let reader = PartitionReader::open(client, topic, partition, from, options).await?;
    let batches = reader.read_until(end).into_batches();
    Ok(batches.map_ok(|batch| stream::iter(batch.records).map(Ok)).try_flatten().boxed())
}
