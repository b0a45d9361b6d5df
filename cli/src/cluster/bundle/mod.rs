//! `ottla cluster debug-bundle`: one file, without secrets, with what it takes to debug a
//! cluster remotely.

mod archive;
mod collect;
mod http;
mod mask;

use crate::connection::Connection;
use archive::Archive;
use collect::Collector;
use ottla_cli::failure::diagnose;
use ottla_cli::http::HttpClient;
use ottla_cli::output::{self, Format, count};
use serde_json::json;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

/// Timeout of one HTTP request.
const HTTP_TIMEOUT: Duration = Duration::from_secs(5);

/// Limit on an HTTP response body: enough for the metrics of ten thousand partitions.
const MAX_HTTP_BYTES: u64 = 32 * 1024 * 1024;

/// Collect diagnostics for a bug report into one archive.
///
/// The bundle contains versions, nodes and quorum state, health, feature levels, cluster and node
/// options with their sources, topics and partitions, reassignments in progress, groups and their
/// lag, mirrors without their credentials, and each node's /metrics and /readyz. It contains no
/// records. Passwords in addresses, and the values of options whose names indicate a secret, are
/// masked. MANIFEST.json lists the contents and anything that could not be collected, such as data
/// from unreachable nodes.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster debug-bundle
  ottla cluster debug-bundle --output trouble.tar.gz
  ottla cluster debug-bundle --http 1=10.0.0.1:7501 --http 2=10.0.0.2:7501
  tar -xzf trouble.tar.gz    # review the contents before sharing")]
pub(crate) struct DebugBundle {
    /// Output file. Default: ottla-debug-TIME.tar.gz in the current directory.
    #[arg(long, value_name = "FILE.tar.gz")]
    output: Option<PathBuf>,

    /// HTTP address of a node, if it is not reachable from here at its `http_listen` address. May
    /// be repeated.
    #[arg(long = "http", value_name = "NODE=HOST:PORT", value_parser = http_address)]
    http: Vec<(u64, String)>,

    #[command(flatten)]
    pub(super) connection: Connection,
}

fn http_address(text: &str) -> Result<(u64, String), String> {
    let (node, address) = ottla_cli::flags::key_value(text)?;
    let node = node.parse().map_err(|_| format!("{node:?} is not a valid node id"))?;
    Ok((node, address))
}

pub(super) async fn run(args: &DebugBundle) -> anyhow::Result<()> {
    let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let root = format!("ottla-debug-{}", now.replace([':', '-'], ""));
    let path = args.output.clone().unwrap_or_else(|| format!("{root}.tar.gz").into());
    let archive = Archive::create(&path, &root)?;
    let credentials = args.connection.tls.credentials();
    let mut http_client = HttpClient::new(&credentials, HTTP_TIMEOUT, MAX_HTTP_BYTES)?;
    // An unusable login also fails the gRPC connection, and the bundle reports it there.
    let login = credentials.login().ok().flatten();
    http_client.authorization = login.map(|login| login.authorization());
    let http = args.http.iter().cloned().collect();
    let mut collector = Collector { archive, http, http_client };
    collector.all(&args.connection).await?;
    let about = json!({ "created_at": now, "ottla_version": ottla_node::VERSION });
    let made = collector.archive.finish(about)?;
    match args.connection.format {
        Format::Text => {
            for (what, why) in &made.missing {
                diagnose(&format!("ottla: omitted {what}: {why}"));
            }
            let (path, size) = (path.display(), output::size(made.bytes as u64));
            let (files, masked) =
                (count(made.files as u64, "file"), count(made.masked as u64, "value"));
            output::line(&format!("{path}: {files}, {size}, {masked} masked"))?;
        }
        Format::Json => {
            let missing = made.missing.iter();
            let missing = missing.map(|(what, why)| json!({ "what": what, "why": why }));
            output::json(&json!({
                "file": path,
                "files": made.files,
                "bytes": made.bytes,
                "masked_values": made.masked,
                "missing": missing.collect::<Vec<_>>(),
            }))?;
        }
    }
    Ok(())
}
