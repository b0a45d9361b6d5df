//! Where a node runs: on this machine's loopback, or on a host of its own in a
//! [`World`](super::world::World).

use super::ports;
use super::world::{Disk, Host, World, address};
use std::ffi::OsStr;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command};
use std::sync::Arc;

/// Ports of nodes with a host of their own.
pub(super) const GRPC_PORT: u16 = 7401;
const HTTP_PORT: u16 = 7501;
const KAFKA_PORT: u16 = 9092;

/// Where nodes run.
#[derive(Clone)]
pub(super) enum Ground {
    Loopback,
    World(Arc<World>),
}

/// Where a node listens.
#[derive(Clone, Copy)]
pub(super) struct Addresses {
    pub(super) grpc: SocketAddr,
    pub(super) http: SocketAddr,
    /// For Kafka's clients, if the node's options have it listen there.
    pub(super) kafka: SocketAddr,
}

pub(super) struct Place {
    pub(super) at: Addresses,
    pub(super) disk: Option<Disk>,
    host: Option<Host>,
}

impl Ground {
    /// The addresses of nodes with these ids.
    pub(super) fn addresses(&self, ids: &[u64]) -> anyhow::Result<Vec<Addresses>> {
        let on = |ip: Ipv4Addr, [grpc, http, kafka]: [u16; 3]| Addresses {
            grpc: (ip, grpc).into(),
            http: (ip, http).into(),
            kafka: (ip, kafka).into(),
        };
        let Self::Loopback = self else {
            let ports = [GRPC_PORT, HTTP_PORT, KAFKA_PORT];
            return Ok(ids.iter().map(|&id| on(address(id), ports)).collect());
        };
        let ports = ports::free(3 * ids.len())?;
        Ok(ports.as_chunks().0.iter().map(|ports| on(Ipv4Addr::LOCALHOST, *ports)).collect())
    }

    /// The place of a node, whose disk is a file below `dir`.
    pub(super) fn place(&self, id: u64, at: Addresses, dir: &Path) -> anyhow::Result<Place> {
        let (host, disk) = match self {
            Self::Loopback => (None, None),
            Self::World(world) => (Some(world.add_host(id)?), Some(world.add_disk(dir)?)),
        };
        Ok(Place { at, disk, host })
    }
}

impl Place {
    /// A command for [`spawn`](Self::spawn).
    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        match self.host {
            None => Command::new(program),
            Some(_) => {
                // Killed when the host's thread ends, and so also when this process is killed:
                // no other process could find it.
                let mut command = Command::new("setpriv");
                command.args(["--pdeathsig", "KILL"]).arg(program);
                command
            }
        }
    }

    /// Starts a process there.
    pub(super) fn spawn(&self, mut command: Command) -> anyhow::Result<Child> {
        match &self.host {
            None => Ok(command.spawn()?),
            Some(host) => Ok(host.run(move || command.spawn())??),
        }
    }
}
