//! `ottla topic restore` and `ottla topic list --deleted`.

use super::{to_json, uuid};
use crate::connection::Connection;
use ottla_cli::output::{Format, table, time};
use ottla_client::{Admin, v1};
use ottla_proto::TopicId;
use serde_json::json;

/// Undo the deletion of a topic, with its records, options and group offsets.
///
/// `ottla topic list --deleted` shows the topics that can be restored.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla topic restore orders
  ottla topic restore orders --as orders-old")]
pub(crate) struct Restore {
    /// The name that the topic had.
    name: String,

    /// Restore it under another name. Its groups and queues continue under that name.
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,

    /// Select one of several deleted topics with this name. Default: the last one.
    #[arg(long)]
    id: Option<TopicId>,

    /// Restore what is left, even if the logs of some partitions were removed to free disk space.
    #[arg(long)]
    accept_loss: bool,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(admin: &Admin, args: Restore, format: Format) -> anyhow::Result<()> {
    let request = v1::RestoreTopicRequest {
        name: args.name,
        topic_id: args.id.map(|id| id.to_wire().into()).unwrap_or_default(),
        new_name: args.new_name.unwrap_or_default(),
        accept_loss: args.accept_loss,
        ..Default::default()
    };
    let topic = admin.restore_topic(request).await?;
    Ok(format.print(|| format!("restored topic {}", topic.name), || to_json(&topic))?)
}

pub(super) async fn list(admin: &Admin, format: Format) -> anyhow::Result<()> {
    let topics = admin.list_deleted_topics().await?;
    let rows = topics.iter().map(|it| {
        let (all, lost) = (it.partitions.to_string(), it.lost_partitions.len().to_string());
        vec![
            it.name.clone(),
            uuid(&it.topic_id),
            all,
            lost,
            time(it.deleted_at_ms),
            time(it.expires_at_ms),
        ]
    });
    let entries = topics.iter().map(|it| {
        json!({
            "name": it.name,
            "topic_id": uuid(&it.topic_id),
            "partitions": it.partitions,
            "lost_partitions": it.lost_partitions,
            "deleted_at_ms": it.deleted_at_ms,
            "expires_at_ms": it.expires_at_ms,
        })
    });
    let text = || table(&["NAME", "ID", "PARTITIONS", "LOST", "DELETED", "EXPIRES"], rows);
    Ok(format.print(text, || json!({ "topics": entries.collect::<Vec<_>>() }))?)
}
