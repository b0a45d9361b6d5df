//! `ottla topic delete`.

use crate::connection::Connection;
use ottla_cli::output::{self, Format};
use ottla_client::{Client, v1};
use ottla_proto::TopicId;
use ottla_proto::health::{DISK_FULL, DISK_LOW};
use serde_json::json;
use std::time::Duration;
use tokio::time::timeout;

/// Delete topics and all their records.
///
/// `ottla topic restore` undoes this for deletion_grace_ms, by default a
/// day, unless the disks fill.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla topic delete orders
  ottla topic delete orders refunds
  ottla topic delete orders --now")]
pub(crate) struct Delete {
    /// Topic names.
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,

    /// Delete immediately and permanently. If no topic has the name, this applies to the deleted
    /// topics that had it.
    #[arg(long)]
    now: bool,

    /// Select one topic with this name, by an id from `ottla topic list --deleted`.
    #[arg(long, requires = "now")]
    id: Option<TopicId>,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(client: &Client, args: &Delete) -> anyhow::Result<()> {
    let (admin, format) = (client.admin(), args.connection.format);
    // It may not be the one that somebody had in mind.
    let from = client.cluster_id().map(|id| format!(" from cluster {id}")).unwrap_or_default();
    if !args.now && has_low_disk(client).await {
        ottla_cli::failure::warn(
            "a disk is low on space and discards deleted topics immediately, so `ottla topic restore` may be unable to undo this",
            format,
        );
    }
    for name in &args.names {
        if args.now {
            let topic_id = args.id.map(|id| id.to_wire().into()).unwrap_or_default();
            admin
                .purge_topic(v1::PurgeTopicRequest {
                    name: name.clone(),
                    topic_id,
                    ..Default::default()
                })
                .await?;
        } else {
            admin.delete_topic(name).await?;
        }
        if format == Format::Text {
            let how = if args.now || is_purged(client, name).await { "permanently " } else { "" };
            output::line(&format!("{how}deleted topic {name}{from}"))?;
        }
    }
    if format == Format::Json {
        let deleted = match &*args.names {
            [name] => json!(name),
            names => json!(names),
        };
        output::json(&json!({ "deleted": deleted }))?;
    }
    Ok(())
}

/// False if the user may not see the cluster's health, or a node is slow to report it.
async fn has_low_disk(client: &Client) -> bool {
    let health = async {
        // A denied request would be audited, and listed among the client's errors.
        let cluster = v1::AclResource {
            kind: v1::ResourceKind::Cluster.into(),
            name: ottla_access::CLUSTER_NAME.to_owned(),
        };
        let caller = client.admin().describe_caller(vec![cluster]).await.ok()?;
        caller
            .rights
            .first()
            .filter(|rights| *rights & 1 << v1::AclOperation::Describe as u32 != 0)?;
        client.admin().cluster_health().await.ok()
    };
    timeout(Duration::from_secs(3), Box::pin(health))
        .await
        .into_iter()
        .flatten()
        .flat_map(|it| it.conditions)
        .any(|it| [DISK_LOW.name, DISK_FULL.name].contains(&&*it.name))
}

/// Whether the cluster confirms that it cannot restore a deleted topic, as below feature level 6.
async fn is_purged(client: &Client, name: &str) -> bool {
    let restorable = client.admin().list_deleted_topics().await;
    restorable.is_ok_and(|topics| topics.iter().all(|topic| topic.name != name))
}
