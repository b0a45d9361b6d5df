//! `ottla group`: consumer groups, their members, offsets and lag.

mod describe;
mod lag;
mod list;
mod seek;

pub(crate) use describe::described;
pub(crate) use list::{json as list_json, names, warn_of_silent};

use crate::connection::Connection;
use anyhow::Context as _;
use clap::Subcommand;
use ottla_cli::output::printable;
use ottla_client::{Client, v1};
use serde_json::json;
use std::process::ExitCode;

/// Manage consumer groups and their offsets.
#[derive(Subcommand)]
pub(crate) enum Command {
    List(list::List),
    /// Show a group's members, partition assignments and lag.
    #[command(after_help = "\
Examples:
  ottla group describe billing
  ottla group describe billing --format json")]
    Describe(Named),
    #[command(visible_alias = "reset")]
    Seek(seek::Seek),
    /// Delete a group and its offsets. The group must have no members.
    #[command(after_help = "\
Examples:
  ottla group delete billing")]
    Delete(Named),
}

#[derive(clap::Args)]
pub(crate) struct Named {
    /// Group name.
    #[arg(value_name = "GROUP")]
    group: String,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::List(args) => list::run(&args).await?,
        Command::Describe(args) => describe::run(&args).await?,
        Command::Seek(args) => seek::run(&args).await?,
        Command::Delete(args) => {
            args.connection.client().await?.admin().delete_group(&args.group).await?;
            let text = || format!("deleted group {}", printable(&args.group));
            args.connection.format.print(text, || json!({ "deleted": args.group }))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn state(state: i32) -> &'static str {
    match v1::GroupState::try_from(state) {
        Ok(v1::GroupState::Empty) => "empty",
        Ok(v1::GroupState::Reconciling) => "reconciling",
        Ok(v1::GroupState::Stable) => "stable",
        Ok(v1::GroupState::Unspecified) | Err(_) => "unknown",
    }
}

async fn partitions(client: &Client, topic: &str) -> anyhow::Result<Vec<u32>> {
    let count = client.partitions(topic).await.with_context(|| format!("topic {topic}"))?;
    Ok((0..count).collect())
}
