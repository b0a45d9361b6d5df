//! `ottla queue peek`: the next jobs, without taking them.

use crate::connection::Connection;
use crate::consume::render;
use anyhow::Context as _;
use ottla_cli::output::Format;
use ottla_client::{Client, PartitionReader, ReaderOptions, StartPosition, v1};
use std::io::{self, Write as _};

/// Show the next jobs without acquiring them.
///
/// Reads each partition from its next waiting job onward, so the output may include jobs that are
/// in progress or completed.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla queue peek mails
  ottla queue peek mails --max 1 --format json")]
pub(crate) struct Peek {
    /// Queue name.
    #[arg(value_name = "QUEUE")]
    queue: String,

    /// Maximum number of jobs to show.
    #[arg(long, short = 'n', value_name = "N", default_value_t = 10)]
    max: u64,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(args: &Peek) -> anyhow::Result<()> {
    let client = args.connection.client().await?;
    let found = client.admin().describe_share_group(&args.queue).await?;
    let (mut out, mut left) = (io::stdout().lock(), args.max);
    for queue in found.partitions.iter().filter(|one| one.ready + one.unread > 0) {
        left -= show(args, &client, queue, left, &mut out).await?;
    }
    out.flush().context("writing to standard output")
}

/// Returns how many were shown.
async fn show(
    args: &Peek,
    client: &Client,
    queue: &v1::SharePartition,
    most: u64,
    out: &mut io::StdoutLock<'static>,
) -> anyhow::Result<u64> {
    let (topic, partition) = (&queue.topic, queue.partition);
    let end = client.offset_of(topic, partition, StartPosition::End).await?;
    let from = queue.first_ready.unwrap_or(queue.next);
    let options = ReaderOptions::default();
    let from = StartPosition::Offset(from);
    let reader = PartitionReader::open(client, topic, partition, from, options).await?;
    let mut reader = reader.read_until(end);
    let mut shown = 0;
    while shown < most
        && let Some(batch) = reader.next_batch().await?
    {
        for record in batch.records.iter().take(usize::try_from(most - shown)?) {
            match args.connection.format {
                Format::Text => render::raw(out, record),
                Format::Json => render::json(out, topic, partition, record, None),
            }
            .context("writing to standard output")?;
            shown += 1;
        }
    }
    Ok(shown)
}
