//! The options that make a development cluster reachable beyond loopback.

use anyhow::Context as _;
use ottla_cli::failure::diagnose;
use ottla_cli::flags::host;
use ottla_cli::local::{Exposure, PortMap};
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
#[command(next_help_heading = "Containers and other hosts")]
pub(super) struct NetworkArgs {
    /// Accept clients on this address instead of loopback. In a container, use 0.0.0.0. Without
    /// --secure, anyone who can connect has full access.
    #[arg(long, value_name = "IP", value_parser = ip, conflicts_with_all = ["any_port", "fixture"])]
    listen: Option<IpAddr>,

    /// The host name or address that clients connect to. Default: the address of --listen, or
    /// loopback if that is a wildcard.
    #[arg(long, value_name = "HOST", requires = "listen", value_parser = host)]
    advertise: Option<String>,

    /// The ports that are published under another number, as in `docker run -p`. May be repeated.
    #[arg(long, value_name = "OUTSIDE:INSIDE[,…]", requires = "listen")]
    port_map: Vec<String>,

    /// Wait until this file exists and is not empty, and read --port-map from it. Use it if the
    /// published ports are known only after the container has started.
    #[arg(long, value_name = "FILE", requires = "listen", conflicts_with = "port_map")]
    port_map_file: Option<PathBuf>,
}

impl NetworkArgs {
    /// Returns `None` if the cluster stays on loopback.
    pub(super) async fn exposure(&self) -> anyhow::Result<Option<Exposure>> {
        let Some(ip) = self.listen else { return Ok(None) };
        let host = self.advertise.clone().unwrap_or_else(|| match ip {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.to_string(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.to_string(),
            ip => ip.to_string(),
        });
        let ports = match &self.port_map_file {
            Some(path) => wait_for_map(path).await.with_context(|| path.display().to_string())?,
            None => self.port_map.join(",").parse().context("--port-map")?,
        };
        Ok(Some(Exposure { ip, host, ports }))
    }
}

async fn wait_for_map(path: &Path) -> anyhow::Result<PortMap> {
    diagnose(&format!("waiting for the port map in {}", path.display()));
    loop {
        match std::fs::read_to_string(path) {
            Ok(text) if !text.is_empty() => return text.parse(),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

fn ip(text: &str) -> anyhow::Result<IpAddr> {
    text.parse().context("expected an IP address without a port, such as 0.0.0.0")
}
