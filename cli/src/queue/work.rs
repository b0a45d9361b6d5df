//! `ottla queue work`: runs a command for each job.

use crate::connection::Connection;
use crate::produce::INTERRUPTED;
use anyhow::Context as _;
use futures::stream::{self, FuturesUnordered, Stream, StreamExt as _};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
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
use tokio::time::timeout;

/// `EX_DATAERR` and `EX_TEMPFAIL` of sysexits.h.
const EXIT_REJECT: i32 = 65;
const EXIT_POSTPONE: i32 = 75;

/// The time between SIGTERM and SIGKILL.
const KILL_AFTER: Duration = Duration::from_secs(5);

/// Linux cannot start a process with a variable above 128 KiB.
const MAX_VARIABLE_BYTES: usize = 64 * 1024;

/// Run a command for each job of a queue.
///
/// The command reads the job's value from standard input. Its exit status settles the job: 0
/// accepts it, 65 makes it a dead letter, 75 postpones it without using up a delivery, and any
/// other status retries it after the queue's backoff. The lease is renewed while the command runs.
///
/// SIGINT, SIGTERM, SIGHUP or SIGQUIT returns the unstarted jobs, and waits for the running commands.
/// A second signal kills them. Unless a command succeeds, its whole process group is killed.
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
    /// Time limit per job. The command then gets SIGTERM, and SIGKILL five seconds later, and the job
    /// is retried. Default: none.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    job_timeout: Option<Duration>,
    /// How long a job stays leased if this process hangs. Default: the queue's lease.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    lease: Option<Duration>,

    /// The program and its arguments. No shell is involved.
    #[arg(value_name = "COMMAND", last = true, required = true)]
    command: Vec<OsString>,

    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(args: &Work) -> anyhow::Result<ExitCode> {
    let mut signals = stop_signals()?;
    let mut queue =
        args.connection.client().await?.queue(&args.queue).at_once(args.concurrency.into());
    if let Some(lease) = args.lease {
        queue = queue.lease(lease);
    }
    let mut jobs = queue.open();
    let mut running = FuturesUnordered::new();
    let (mut left, mut is_stopping, mut failure) = (args.max.unwrap_or(u64::MAX), false, None);
    while left > 0 || !running.is_empty() {
        if left == 0 {
            jobs.stop();
        }
        tokio::select! {
        biased;
        _ = signals.next() => {
            if is_stopping {
                return Ok(ExitCode::from(INTERRUPTED));
            }
            (left, is_stopping) = (0, true);
        }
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
        }
    }
    jobs.close().await;
    failure.map_or(Ok(ExitCode::SUCCESS), Err)
}

fn stop_signals() -> std::io::Result<impl Stream<Item = ()> + Unpin> {
    // `nohup` ignores SIGHUP, which is the lowest bit of this mask. A handler would undo that.
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    let hangup = ignored.is_none_or(|mask| mask & 1 == 0).then(SignalKind::hangup);
    let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::quit()]
        .into_iter()
        .chain(hangup);
    let signals = kinds.map(signal).collect::<Result<Vec<_>, _>>()?;
    Ok(stream::select_all(
        signals.into_iter().map(|mut it| stream::poll_fn(move |context| it.poll_recv(context))),
    ))
}

/// Killed on drop, so that no process of a job runs beside its redelivery.
struct ProcessGroup(Pid);

impl ProcessGroup {
    /// Starts a process that kills the group when its input closes, as it does after SIGKILL of this
    /// one. Returns `None` on a system without a shell.
    fn spawn_watchdog(&self) -> Option<tokio::process::Child> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("read _; kill -s KILL -- -{}", self.0)]);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        shell.process_group(0).kill_on_drop(true).spawn().ok()
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // Fails if all of them have exited.
        let _ = killpg(self.0, Signal::SIGKILL);
    }
}

/// Fails only if the command cannot be started, which is not the job's fault.
async fn process(args: &Work, job: Job) -> anyhow::Result<()> {
    let status = match execute(args, &job).await {
        Ok(status) => status,
        Err(error) => {
            job.postpone(Duration::ZERO).await?;
            return Err(error);
        }
    };
    let cause = status.map_or("the command exceeded its time limit".to_owned(), |status| {
        format!("the command ended with {status}")
    });
    let code = status.and_then(|it| it.code());
    let settled = match code {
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
        Ok(()) if !matches!(code, Some(0 | EXIT_POSTPONE)) => report(&cause),
        Ok(()) => {}
    }
    Ok(())
}

/// Returns `None` if the command exceeds its time limit.
async fn execute(args: &Work, job: &Job) -> anyhow::Result<Option<ExitStatus>> {
    let (program, arguments) = args.command.split_first().context("no command")?;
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
    let group = ProcessGroup(Pid::from_raw(child.id().context("no process id")?.try_into()?));
    let _watchdog = group.spawn_watchdog();
    let mut input = child.stdin.take().context("no standard input")?;
    let feed = async move {
        // The command need not read its input.
        let _ = input.write_all(record.value.as_deref().unwrap_or_default()).await;
        drop(input);
        std::future::pending().await
    };
    let status = tokio::select! {
        status = timeout(args.job_timeout.unwrap_or(Duration::MAX), child.wait()) => status.ok().transpose()?,
        never = feed => never,
    };
    match status {
        Some(status) if status.success() => std::mem::forget(group),
        None if killpg(group.0, Signal::SIGTERM).is_ok() => {
            {
                let ended = async {
                    drop(child.wait().await);
                    // Only a parent can wait for a process.
                    while killpg(group.0, None).is_ok() {
                        tokio::time::sleep(KILL_AFTER / 100).await;
                    }
                };
                let _elapsed = timeout(KILL_AFTER, ended).await;
            }
        }
        _ => {}
    }
    Ok(status)
}
