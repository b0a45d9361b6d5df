//! `ottla mirror`: copies topics from another cluster, with the same offsets.

mod alter;
mod create;
mod describe;
pub(crate) mod json;
mod promote;
mod rollback;
mod selection;
mod source;
mod verify;

use crate::connection::Connection;
use clap::Subcommand;
use ottla_cli::output::{printable, section};
use ottla_client::v1;
use serde_json::json;
use std::process::ExitCode;

/// Mirror topics from Kafka or another Ottla cluster, with the same offsets.
///
/// A mirror copies records, topic options, group offsets and, on request, ACLs. Its topics are
/// read-only until they are promoted. Use it to migrate from Kafka, or for disaster recovery.
#[derive(Subcommand)]
pub(crate) enum Command {
    Check(Box<create::Check>),
    Create(Box<create::Create>),
    /// List mirrors with their state and lag.
    #[command(after_help = "\
Examples:
  ottla mirror list
  ottla mirror list --format json | jq '.mirrors[] | {name, state, lag}'")]
    List(Connection),
    Describe(describe::Describe),
    Alter(Box<alter::Alter>),
    /// Stop copying until the mirror is resumed. Its topics stay read-only.
    ///
    /// The source's retention continues, and can delete records before they are copied.
    #[command(after_help = "\
Examples:
  ottla mirror pause old-kafka")]
    Pause(Named),
    Resume(Resume),
    Verify(verify::Verify),
    Promote(promote::Promote),
    Rollback(rollback::Rollback),
    Reverse(Box<promote::Reverse>),
    /// Delete a mirror and its credentials. Promoted topics are kept.
    ///
    /// First promote its topics, or pause the mirror and delete them. A deleted mirror cannot be
    /// reversed or rolled back.
    #[command(after_help = "\
Examples:
  ottla mirror delete old-kafka")]
    Delete(Named),
}

#[derive(clap::Args)]
pub(crate) struct Named {
    /// Mirror name.
    name: String,

    #[command(flatten)]
    connection: Connection,
}

/// Resume a paused mirror, or partitions that stopped because records are missing.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla mirror resume old-kafka
  ottla mirror resume old-kafka --accept-loss orders")]
pub(crate) struct Resume {
    /// Restart the stopped partitions of this topic without the records that cannot be copied.
    /// Repeatable.
    #[arg(long, value_name = "TOPIC")]
    accept_loss: Vec<String>,

    #[command(flatten)]
    mirror: Named,
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Check(args) => return create::check(&args).await,
        Command::Create(args) => create::create(&args).await?,
        Command::List(connection) => describe::list(&connection).await?,
        Command::Describe(args) => describe::describe(&args).await?,
        Command::Alter(args) => alter::run(&args).await?,
        Command::Pause(mirror) => {
            mirror.set_paused(true, Vec::new()).await?;
            mirror.confirm("paused")?;
        }
        Command::Resume(Resume { accept_loss, mirror }) => {
            mirror.warn_unless_stopped(&accept_loss).await?;
            mirror.set_paused(false, accept_loss).await?;
            mirror.confirm("resumed")?;
        }
        Command::Verify(args) => return verify::run(&args).await,
        Command::Rollback(args) => return rollback::run(&args).await,
        Command::Promote(args) => promote::promote(&args).await?,
        Command::Reverse(args) => promote::reverse(&args).await?,
        Command::Delete(mirror) => {
            mirror.connection.client().await?.admin().delete_mirror(&mirror.name).await?;
            mirror.confirm("deleted")?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

impl Named {
    async fn set_paused(&self, paused: bool, accept_loss: Vec<String>) -> anyhow::Result<()> {
        let (name, paused) = (self.name.clone(), Some(paused));
        let request = v1::AlterMirrorRequest { name, paused, accept_loss, ..Default::default() };
        Ok(self.connection.client().await?.admin().alter_mirror(request).await?)
    }

    async fn warn_unless_stopped(&self, topics: &[String]) -> anyhow::Result<()> {
        if topics.is_empty() {
            return Ok(());
        }
        let mirror = self.fetch(&self.connection.client().await?.admin(), false).await?;
        for topic in mirror.topics.iter().filter(|it| topics.contains(&it.name)) {
            if topic.state() == v1::MirrorState::Retrying {
                let text = format!(
                    "--accept-loss has no effect on topic {:?}, which is retrying and has not stopped",
                    topic.name
                );
                ottla_cli::failure::warn(&text, self.connection.format);
            }
        }
        Ok(())
    }

    async fn fetch(
        &self,
        admin: &ottla_client::Admin,
        all_partitions: bool,
    ) -> anyhow::Result<v1::Mirror> {
        // An empty name would select all mirrors.
        let mirrors = admin.describe_mirrors(&self.name, all_partitions).await?;
        let found = mirrors.into_iter().find(|mirror| mirror.name == self.name);
        found.ok_or_else(|| anyhow::anyhow!("mirror {:?} does not exist", self.name))
    }

    fn confirm(&self, done: &str) -> std::io::Result<()> {
        let text = || format!("{done} mirror {}", printable(&self.name));
        self.connection.format.print(text, || json!({ done: self.name }))
    }
}

#[cfg(test)]
fn parse(line: &str) -> Result<Command, clap::Error> {
    use clap::Parser as _;
    let words = ["ottla", "mirror"].into_iter().chain(line.split(' '));
    match crate::Cli::try_parse_from(words)?.command {
        crate::Command::Mirror(command) => Ok(command),
        _ => unreachable!("the line starts with `mirror`"),
    }
}
