//! `ottla queue peek`: the next jobs, without taking them.

use crate::connection::Connection;
use crate::consume::render;
use anyhow::Context as _;
use futures::TryStreamExt as _;
use ottla_cli::output::Format;
use ottla_client::v1::{self, JobState};
use ottla_client::{Client, Record};
use ottla_filter::{Bindings, Match};
use std::collections::BTreeMap;
use std::io::{self, Write as _};

/// Show waiting jobs without acquiring them.
///
/// Jobs are listed by partition and offset. Those that the queue has not read yet are included even
/// if they are scheduled for later. Redriven jobs come first, with the headers of their dead letters.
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
    let is_partial = found.group.as_ref().is_some_and(|it| it.unmeasured_partitions > 0);
    for queue in found.partitions.iter().filter(|one| is_partial || one.ready + one.unread > 0) {
        let (topic, partition) = (&queue.topic, queue.partition);
        let bindings = found.bindings.iter().find(|one| one.topic == *topic);
        let bindings = bindings.map(Bindings::parse).transpose()?;
        let (states, next) = states(&client, &args.queue, queue, args.connection.format).await?;
        let is_waiting = |job: &v1::ListedJob| job.state() == JobState::Waiting;
        let mut print = |record: &Record| {
            match args.connection.format {
                Format::Text => render::raw(&mut out, &crate::consume::terminal::displayed(record)),
                Format::Json => render::json(&mut out, topic, partition, record, None),
            }
            .context("writing to standard output")
        };
        for job in states.values().filter(|it| is_waiting(it)) {
            if let Some(letter) = job.letter.as_ref().filter(|it| left > 0 && !it.topic.is_empty())
            {
                let mut letters =
                    super::records(&client, &letter.topic, letter.partition, letter.offset).await?;
                if let Some(record) =
                    letters.try_next().await?.filter(|it| it.offset == letter.offset)
                {
                    print(&Record { offset: job.offset, ..record })?;
                    left -= 1;
                }
            }
        }
        let is_in_topic = |job: &v1::ListedJob| is_waiting(job) && job.letter.is_none();
        let first = states.iter().find(|(_, job)| is_in_topic(job));
        let from = first.map_or(next, |(offset, _)| *offset);
        let mut records = super::records(&client, topic, partition, from).await?;
        while left > 0
            && let Some(record) = records.try_next().await?
        {
            let is_bound = |bindings: &Bindings| {
                bindings.matches(partition, record.offset, &record) == Match::Yes
            };
            let is_waiting = match states.get(&record.offset) {
                Some(job) => is_in_topic(job),
                None => record.offset >= next && bindings.as_ref().is_none_or(is_bound),
            };
            if is_waiting {
                print(&record)?;
                left -= 1;
            }
        }
    }
    out.flush().context("writing to standard output")
}

/// The states of a partition's unfinished jobs, and the offset of its first unread record.
async fn states(
    client: &Client,
    group: &str,
    queue: &v1::SharePartition,
    format: Format,
) -> anyhow::Result<(BTreeMap<u64, v1::ListedJob>, u64)> {
    let (mut states, mut next, mut resume) = (BTreeMap::new(), 0, Some(0));
    while let Some(offset) = resume {
        let (group, topic, partition) = (group.to_owned(), queue.topic.clone(), queue.partition);
        let page = match client
            .admin()
            .list_jobs(v1::ListJobsRequest { group, topic, partition, offset })
            .await
        {
            // An earlier release reports only the first waiting job.
            Err(error) if error.is(v1::ErrorReason::FeatureLevelTooLow) => {
                return Ok((BTreeMap::new(), queue.first_ready.unwrap_or(queue.next)));
            }
            page => page?,
        };
        let jobs = page.jobs.unwrap_or_default();
        if let Some(gap) = jobs.gaps.first() {
            let (topic, start) = (&queue.topic, gap.start);
            ottla_cli::failure::warn(
                &format!(
                    "{topic}-{partition}: the jobs that the bucket could not serve, from offset {start} on, are omitted"
                ),
                format,
            );
        }
        states.extend(jobs.jobs.into_iter().map(|job| (job.offset, job)));
        (next, resume) = (jobs.next, page.resume_offset);
    }
    Ok((states, next))
}
