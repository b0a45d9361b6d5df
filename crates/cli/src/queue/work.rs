//! `ottla queue work`: runs a command for each job.

use crate::connection::Connection;
use crate::produce::INTERRUPTED;
use anyhow::Context as _;
use futures::stream::{FuturesUnordered, StreamExt as _};
use ottla_cli::failure::diagnose;
use ottla_cli::flags::duration;
use ottla_cli::output::printable;
use ottla_client::Job;
use serde_json::Value;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::process::{ExitCode, ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

/// `EX_DATAERR` and `EX_TEMPFAIL` of sysexits.h.
const EXIT_REJECT: i32 = 65;
const EXIT_POSTPONE: i32 = 75;

/// Linux cannot start a process with a variable above 128 KiB.
const MAX_VARIABLE_BYTES: usize = 64 * 1024;

/// Run a command for each job of a queue.
///
/// The command reads the job's value from standard input. Its exit status settles the job: 0
/// accepts it, 65 makes it a dead letter, 75 postpones it without using up a delivery, and any
/// other status retries it after the queue's backoff. The lease is renewed while the command runs.
///
/// SIGINT or SIGTERM waits for the running commands. A second signal kills them.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla queue work mails -- ./send-mail.sh
  ottla queue work images --concurrency 4 -- ./resize.sh

Environment of the command:
  OTTLA_JOB_TOPIC, OTTLA_JOB_PARTITION, OTTLA_JOB_OFFSET, OTTLA_JOB_DELIVERIES
  OTTLA_JOB_KEY       unset if the key is null, contains NUL or exceeds 64 KiB
  OTTLA_JOB_HEADERS   a JSON object; unset if it exceeds 64 KiB")]
pub(crate) struct Work {
    /// Queue name.
    #[arg(value_name = "QUEUE")]
    queue: String,

    /// Number of commands that run at the same time.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1000))]
    concurrency: u16,

    /// Exit after this many deliveries.
    #[arg(long, value_name = "N")]
    max: Option<u64>,

    /// How long exit status 75 postpones a job.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    postpone: Duration,

    /// The program and its arguments. No shell is involved.
    #[arg(value_name = "COMMAND", last = true, required = true)]
    command: Vec<OsString>,

    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(args: &Work) -> anyhow::Result<ExitCode> {
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let client = args.connection.client().await?;
    let mut jobs = client.queue(&args.queue).at_once(args.concurrency.into()).open();
    let mut running = FuturesUnordered::new();
    let (mut left, mut is_stopping, mut failure) = (args.max.unwrap_or(u64::MAX), false, None);
    while left > 0 || !running.is_empty() {
        tokio::select! {
            job = jobs.next(), if left > 0 && running.len() < args.concurrency.into() => match job {
                Ok(Some(job)) => {
                    left -= 1;
                    running.push(process(args, job));
                }
                Ok(None) => left = 0,
                Err(error) => (left, failure) = (0, Some(error.into())),
            },
            Some(done) = running.next() => if let Err(error) = done {
                (left, failure) = (0, Some(error));
            },
            _ = async { tokio::select! { got = interrupt.recv() => got, got = terminate.recv() => got } } => {
                if is_stopping {
                    return Ok(ExitCode::from(INTERRUPTED));
                }
                (left, is_stopping) = (0, true);
            }
        }
    }
    jobs.close().await;
    failure.map_or(Ok(ExitCode::SUCCESS), Err)
}

/// Fails only if the command cannot be started, which is not the job's fault.
async fn process(args: &Work, job: Job) -> anyhow::Result<()> {
    let status = match execute(&args.command, &job).await {
        Ok(status) => status,
        Err(error) => {
            job.postpone(Duration::ZERO).await?;
            return Err(error);
        }
    };
    let cause = format!("the command ended with {status}");
    let settled = match status.code() {
        Some(0) => job.accept().await,
        Some(EXIT_REJECT) => job.reject(&cause).await,
        Some(EXIT_POSTPONE) => job.postpone(args.postpone).await,
        _ => job.fail(&cause).await,
    };
    let report = |what: &str| {
        let (partition, offset) = (&job.partition, job.record.offset);
        diagnose(&format!("ottla: job {partition}@{offset}: {}", printable(what)));
    };
    match settled {
        Err(error) => report(&format!("{cause}, but the job may be delivered again: {error}")),
        Ok(()) if !matches!(status.code(), Some(0 | EXIT_POSTPONE)) => report(&cause),
        Ok(()) => {}
    }
    Ok(())
}

async fn execute(command: &[OsString], job: &Job) -> anyhow::Result<ExitStatus> {
    let (program, arguments) = command.split_first().context("no command")?;
    let record = &job.record;
    let headers = record.headers.iter().map(|header| {
        (String::from_utf8_lossy(&header.name), ottla_http_api::json::bytes(header.value.as_ref()))
    });
    let headers = headers.collect::<Value>().to_string();
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env("OTTLA_JOB_TOPIC", &*job.partition.topic)
        .env("OTTLA_JOB_PARTITION", job.partition.partition.to_string())
        .env("OTTLA_JOB_OFFSET", record.offset.to_string())
        .env("OTTLA_JOB_DELIVERIES", job.deliveries.to_string());
    for (name, value) in
        [("OTTLA_JOB_KEY", record.key.as_deref()), ("OTTLA_JOB_HEADERS", Some(headers.as_bytes()))]
    {
        match value.filter(|value| value.len() <= MAX_VARIABLE_BYTES && !value.contains(&0)) {
            Some(value) => command.env(name, OsStr::from_bytes(value)),
            None => command.env_remove(name),
        };
    }
    // In its own process group, the command does not receive the terminal's Ctrl-C.
    let child = command.stdin(Stdio::piped()).process_group(0).kill_on_drop(true).spawn();
    let mut child = child.with_context(|| format!("cannot run {}", program.display()))?;
    let mut input = child.stdin.take().context("no standard input")?;
    let feed = async move {
        // The command need not read its input.
        let _ = input.write_all(record.value.as_deref().unwrap_or_default()).await;
        drop(input);
        std::future::pending().await
    };
    tokio::select! {
        status = child.wait() => Ok(status?),
        never = feed => never,
    }
}
