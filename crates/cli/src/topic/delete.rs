//! `ottla topic delete`.

use crate::connection::Connection;
use ottla_cli::output::{self, Format};
use ottla_client::Client;
use serde_json::json;

/// Delete topics and all their records.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla topic delete orders
  ottla topic delete orders refunds")]
pub(crate) struct Delete {
    /// Topic names.
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,

    #[command(flatten)]
    pub(super) connection: Connection,
}

pub(super) async fn run(client: &Client, args: &Delete) -> anyhow::Result<()> {
    let (admin, format) = (client.admin(), args.connection.format);
    // It may not be the one that somebody had in mind.
    let from = client.cluster_id().map(|id| format!(" from cluster {id}")).unwrap_or_default();
    for name in &args.names {
        admin.delete_topic(name).await?;
        if format == Format::Text {
            output::line(&format!("deleted topic {name}{from}"))?;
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
