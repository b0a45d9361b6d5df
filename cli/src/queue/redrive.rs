//! `ottla queue redrive`: sends dead letters back.

use crate::connection::Connection;
use ottla_cli::output::{count, printable};
use ottla_client::ClientError;
use ottla_client::processing::redrive_with_report;
use ottla_client::v1::ErrorReason;
use ottla_proto::redrive::dead_letter_topic;
use serde_json::json;
use std::collections::BTreeSet;

/// Deliver a queue's dead letters again.
///
/// Each dead letter is sent back once, and is delivered only to this queue.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla queue redrive mails
  ottla queue redrive mails --cause 'mailbox is full'")]
pub(crate) struct Redrive {
    /// Queue name.
    #[arg(value_name = "QUEUE")]
    queue: String,

    /// Redrive only dead letters whose cause contains this text. The rest can be redriven later.
    #[arg(long, value_name = "TEXT")]
    cause: Option<String>,

    #[command(flatten)]
    pub(super) connection: Connection,
}

/// The topics that a queue's dead letters are in.
fn topics(found: &ottla_client::v1::DescribeShareGroupResponse) -> BTreeSet<String> {
    let set = found.options.as_ref().and_then(|options| options.dead_letter_topic.clone());
    match set {
        Some(topic) => BTreeSet::from([topic]),
        None => found.partitions.iter().map(|one| dead_letter_topic(&one.topic)).collect(),
    }
}

pub(super) async fn run(args: &Redrive) -> anyhow::Result<()> {
    let client = args.connection.client().await?;
    let found = client.admin().describe_share_group(&args.queue).await?;
    anyhow::ensure!(
        !found.partitions.is_empty() || found.group.as_ref().is_none_or(|it| it.dead_letters == 0),
        "the queue has dead letters, but you may not describe its topics: a redrive needs Write on them"
    );
    let producer = client.producer();
    let cause = args.cause.as_deref().unwrap_or_default();
    let (mut sent, mut skipped) = (0, Vec::new());
    for topic in topics(&found).iter().filter(|topic| !topic.is_empty()) {
        match client.partitions(topic).await {
            Ok(_) => {
                let report =
                    redrive_with_report(&client, &producer, &args.queue, topic, cause).await?;
                sent += report.sent;
                skipped.extend(report.skipped);
            }
            // The topic does not exist until the first dead letter.
            Err(ClientError::Api(error)) if error.reason == ErrorReason::UnknownTopic => {}
            Err(error) => return Err(error.into()),
        }
    }
    producer.shutdown().await;
    let text = || format!("{} sent back", count(sent, "job"));
    args.connection.format.print(text, || json!({ "sent": sent, "skipped": skipped }))?;
    let Some(first) = skipped.first() else { return Ok(()) };
    let letters = count(skipped.len() as u64, "dead letter");
    anyhow::bail!("{letters} skipped, which the next redrive retries: {}", printable(first))
}
