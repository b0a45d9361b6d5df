//! Local clusters: their files, their ports, and a process for each node.
//!
//! Not its job: when nodes start and stop.

mod cluster;
mod exposure;
mod layout;
pub mod ports;
mod process;

pub use cluster::Cluster;
pub use exposure::{Exposure, PortMap};
pub use layout::{Layout, NodePlan, Plan};
pub use process::Process;

use anyhow::bail;
use ottla_client::{ClientOptions, Credentials, HostPort};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long nodes may take to become a healthy cluster. The longest part is recovery of large
/// logs after a crash.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// How often the cluster is asked whether it is healthy.
const READY_INTERVAL: Duration = Duration::from_millis(25);

/// Waits until the cluster reports that it is healthy.
///
/// # Errors
/// It does not within two minutes.
pub async fn until_healthy(bootstrap: &str) -> anyhow::Result<()> {
    let mut last = String::new();
    let reach = Credentials::from_env()?;
    let healthy = healthy(bootstrap, &reach, |wrong| last = wrong);
    let healthy = timeout(READY_TIMEOUT, healthy).await;
    healthy.unwrap_or_else(|_| {
        bail!("the cluster is not ready after {} s: {last}", READY_TIMEOUT.as_secs())
    })
}

/// Waits for as long as it takes, and tells meanwhile what is wrong.
///
/// # Errors
/// `bootstrap` is no list of addresses.
pub async fn healthy(
    bootstrap: &str,
    reach: &Credentials,
    mut tell: impl FnMut(String),
) -> anyhow::Result<()> {
    let endpoints = HostPort::parse_list(bootstrap)?;
    loop {
        match health(&endpoints, reach).await {
            Ok(None) => return Ok(()),
            Ok(Some(wrong)) => tell(wrong),
            Err(error) => tell(error.to_string()),
        }
        sleep(READY_INTERVAL).await;
    }
}

/// What is wrong with the cluster; `None` if it is healthy.
async fn health(endpoints: &[HostPort], reach: &Credentials) -> anyhow::Result<Option<String>> {
    let options = ClientOptions {
        bootstrap_timeout: Duration::from_secs(1),
        request_timeout: Duration::from_secs(1),
        ..ClientOptions::default()
    };
    let client = reach.connect(endpoints, options).await?;
    let health = client.admin().cluster_health().await?;
    let nodes = |ids: &[u64]| ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    let found = [
        ("fenced nodes", nodes(&health.fenced_nodes)),
        ("unregistered nodes", nodes(&health.unregistered_nodes)),
        ("partitions without leader", health.leaderless_partitions.len().to_string()),
        ("under-replicated partitions", health.under_replicated_partitions.len().to_string()),
    ];
    let wrong = found.iter().filter(|(_, value)| !value.is_empty() && value != "0");
    let wrong: Vec<_> = wrong.map(|(what, value)| format!("{what}: {value}")).collect();
    Ok((!health.healthy).then(|| wrong.join("; ")))
}
