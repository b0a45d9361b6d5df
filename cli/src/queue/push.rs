//! `ottla queue push`: where the cluster sends a queue's jobs.

use crate::connection::Connection;
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_cli::output::printable;
use ottla_client::v1::{self, ErrorReason};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Send a queue's jobs to a URL as signed HTTP requests (Standard Webhooks).
///
/// The nodes' `push_allow` option must list the destination. The first call prints a new signing
/// secret, unless you pass one. The secret cannot be shown again. Options that you omit keep their
/// current values.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla queue push hooks --url https://example.com/hooks
  ottla queue push hooks --secret-file secrets.txt
  ottla queue push hooks --paused false
  ottla queue push hooks --remove")]
pub(crate) struct Push {
    /// Queue name.
    #[arg(value_name = "QUEUE")]
    queue: String,

    #[command(flatten)]
    settings: Settings,

    /// Stop pushing, and delete the secrets. The jobs stay in the queue.
    #[arg(long, conflicts_with = "Settings", required_unless_present = "Settings")]
    remove: bool,

    #[command(flatten)]
    connection: Connection,
}

#[derive(clap::Args)]
struct Settings {
    /// The receiver's http or https URL.
    #[arg(long, value_name = "URL")]
    url: Option<String>,

    /// File with the signing secret (whsec_…), or with two lines during a rotation.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,

    /// Pause or resume. A 410 response also pauses the push.
    #[arg(long, value_name = "BOOL")]
    paused: Option<bool>,

    /// Maximum number of requests in flight. Default: 16.
    #[arg(long, value_name = "N")]
    concurrency: Option<u32>,

    /// PEM file with the receiver's CAs. Default: those of the nodes' system.
    #[arg(long, value_name = "FILE")]
    receiver_ca: Option<PathBuf>,
    /// File with request headers, one `Name: value` per line. The values cannot be shown again.
    #[arg(long, value_name = "FILE")]
    headers_file: Option<PathBuf>,
    /// Remove the request headers.
    #[arg(long, conflicts_with = "headers_file")]
    no_headers: bool,
}

fn read(path: &Path) -> anyhow::Result<String> {
    let text =
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let text = text.trim_start_matches('\u{feff}').trim();
    anyhow::ensure!(!text.is_empty(), "{} is empty", path.display());
    Ok(text.to_owned())
}

pub(super) async fn run(args: Push) -> anyhow::Result<()> {
    let Push { queue, settings, remove, connection } = args;
    let admin = connection.client().await?.admin();
    if remove {
        admin.alter_push(&queue, None).await?;
        let text = || format!("queue {} no longer pushes", printable(&queue));
        return Ok(connection.format.print(text, || json!({ "queue": queue, "push": null }))?);
    }
    let is_new = match admin.describe_share_group(&queue).await {
        Err(error) if error.is(ErrorReason::UnknownGroup) => true,
        found => found?.push.is_none(),
    };
    let secrets = settings.secret_file.as_deref().map(read).transpose()?;
    let generated = (is_new && secrets.is_none())
        .then(|| format!("whsec_{}", STANDARD.encode(rand::random::<[u8; 32]>())));
    let secrets = secrets.iter().chain(&generated).flat_map(|text| text.split_whitespace());
    let push = v1::Push {
        url: settings.url,
        headers: settings
            .headers_file
            .as_deref()
            .map(read)
            .transpose()?
            .or(settings.no_headers.then(String::new)),
        secrets: secrets.map(str::to_owned).collect(),
        paused: settings.paused,
        max_concurrency: settings.concurrency,
        ca: settings.receiver_ca.as_deref().map(read).transpose()?,
    };
    match admin.alter_push(&queue, Some(push.clone())).await {
        Err(error) if error.is(ErrorReason::UnknownGroup) => {
            admin.subscribe_share_group(&queue, [&queue]).await?;
            admin.alter_push(&queue, Some(push)).await?;
        }
        altered => altered?,
    }
    let push = super::subscribe_by_default(&admin, &queue).await?.push.unwrap_or_default();
    let text = || {
        let secret = generated.iter().map(|secret| format!("\nsigning secret: {secret}"));
        format!("queue {}: {}{}", printable(&queue), text(&push), secret.collect::<String>())
    };
    let json = || json!({ "queue": queue, "push": to_json(&push), "secret": generated });
    Ok(connection.format.print(text, json)?)
}

pub(super) fn text(push: &v1::Push) -> String {
    let headers = String::from_iter(push.headers().lines().map(|name| format!(", header {name}")));
    format!(
        "push to {}{}{headers}",
        printable(push.url()),
        if push.paused() { " (paused)" } else { "" }
    )
}

pub(super) fn to_json(push: &v1::Push) -> Value {
    json!({
        "url": push.url,
        "paused": push.paused(),
        "concurrency": push.max_concurrency,
        "headers": Vec::from_iter(push.headers().lines()),
    })
}
