//! `ottla transaction`: who writes in transactions, and what is open.

use crate::connection::Connection;
use clap::Subcommand;
use ottla_cli::output::{self, Format, known, printable, table};
use ottla_client::v1;
use serde_json::{Value, json};
use std::process::ExitCode;

/// Inspect and abort transactions.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// List transactional IDs, oldest open transaction first.
    #[command(after_help = "\
Examples:
  ottla transaction list
  ottla transaction list --format json \\
      | jq '.transactions[] | select(.open_seconds > 60)'")]
    List(Connection),
    /// Show the latest transaction of an ID, and the partitions waiting for it to complete.
    #[command(after_help = "\
Examples:
  ottla transaction describe billing-1")]
    Describe(Named),
    /// Abort an open transaction left by a failed producer, to unblock read-committed consumers.
    ///
    /// The producer is fenced: if it is still running, it receives an error and must restart.
    #[command(after_help = "\
Examples:
  ottla transaction abort billing-1")]
    Abort(Named),
}

#[derive(clap::Args)]
pub(crate) struct Named {
    /// Transactional ID.
    #[arg(value_name = "ID")]
    id: String,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::List(connection) => list(&connection).await?,
        Command::Describe(args) => describe(&args).await?,
        Command::Abort(args) => {
            args.connection.client().await?.admin().abort_transaction(&args.id).await?;
            let text = || format!("aborted any open transaction of {}", printable(&args.id));
            args.connection.format.print(text, || json!({ "aborted": args.id }))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn state(state: i32) -> &'static str {
    use v1::TransactionState as S;
    match S::try_from(state) {
        Ok(S::Empty) => "empty",
        Ok(S::Ongoing) => "ongoing",
        Ok(S::PrepareCommit) => "prepare-commit",
        Ok(S::PrepareAbort) => "prepare-abort",
        Ok(S::CompleteCommit) => "complete-commit",
        Ok(S::CompleteAbort) => "complete-abort",
        Ok(S::Unspecified) | Err(_) => "unknown",
    }
}

/// Since when its transaction is open, in seconds.
fn open_seconds(one: &v1::ListedTransaction) -> Option<f64> {
    let now = ottla_host::unix_time().as_millis();
    let since = u128::from(one.since_ms?);
    Some(now.saturating_sub(since) as f64 / 1_000.0)
}

pub(crate) fn to_json(one: &v1::ListedTransaction) -> Value {
    let producer = one.producer.unwrap_or_default();
    json!({
        "transactional_id": one.transactional_id,
        "state": state(one.state),
        "producer_id": producer.producer_id,
        "producer_epoch": producer.producer_epoch,
        "open_seconds": open_seconds(one),
    })
}

async fn list(connection: &Connection) -> anyhow::Result<()> {
    let mut all = connection.client().await?.admin().list_transactions().await?;
    all.sort_by_key(|one| one.since_ms.unwrap_or(u64::MAX));
    if connection.format == Format::Json {
        let all: Vec<_> = all.iter().map(to_json).collect();
        return Ok(output::json(&json!({ "transactions": all }))?);
    }
    let heading = ["TRANSACTIONAL ID", "STATE", "OPEN FOR", "PRODUCER", "EPOCH"];
    let rows = all.iter().map(|one| {
        let producer = one.producer.unwrap_or_default();
        vec![
            one.transactional_id.clone(),
            state(one.state).to_owned(),
            known(open_seconds(one).map(|seconds| format!("{seconds:.1} s"))),
            producer.producer_id.to_string(),
            producer.producer_epoch.to_string(),
        ]
    });
    Ok(output::line(&table(&heading, rows))?)
}

async fn describe(args: &Named) -> anyhow::Result<()> {
    let found = args.connection.client().await?.admin().describe_transaction(&args.id).await?;
    let one = found.transaction.unwrap_or_default();
    if args.connection.format == Format::Json {
        let mut described = to_json(&one);
        let partition =
            |at: &v1::TransactionPartition| json!({ "topic": at.topic, "partition": at.partition });
        described["timeout_ms"] = found.timeout_ms.into();
        described["coordinator"] = found.coordinator_id.into();
        described["partitions"] = found.partitions.iter().map(partition).collect();
        return Ok(output::json(&described)?);
    }
    let producer = one.producer.unwrap_or_default();
    let open = open_seconds(&one).map_or_else(String::new, |open| format!(" for {open:.1} s"));
    output::line(&format!(
        "{}: {}{open}, timeout {} ms, producer {} in epoch {}, coordinated by node {}",
        printable(&one.transactional_id),
        state(one.state),
        found.timeout_ms,
        producer.producer_id,
        producer.producer_epoch,
        found.coordinator_id,
    ))?;
    if !found.partitions.is_empty() {
        let row = |at: &v1::TransactionPartition| vec![at.topic.clone(), at.partition.to_string()];
        output::line(&table(&["TOPIC", "PARTITION"], found.partitions.iter().map(row)))?;
    }
    Ok(())
}
