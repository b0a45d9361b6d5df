//! Free TCP ports for listeners.

use anyhow::ensure;
use parking_lot::Mutex;
use rand::RngExt;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;

/// Below Linux's ephemeral range: while a killed node is down, no outgoing connection can take
/// its port.
const RANGE: Range<u16> = 12_000..32_000;

/// Ports that are tried at most.
const TRIES: usize = 1_000;

/// The port of a node that is down or still starting looks free, but a parallel test must not get it.
static ASSIGNED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

/// Finds `count` free ports that this process has not used yet.
pub(super) fn free(count: usize) -> anyhow::Result<Vec<u16>> {
    let ports: Vec<_> = (0..TRIES)
        .map(|_| rand::rng().random_range(RANGE))
        .filter(|port| ASSIGNED.lock().insert(*port))
        .filter(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok())
        .take(count)
        .collect();
    ensure!(ports.len() == count, "found only {} of {count} free ports in {RANGE:?}", ports.len());
    Ok(ports)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_assigned_once_even_if_nothing_listens_on_it() -> anyhow::Result<()> {
        assert_eq!(BTreeSet::from_iter([free(500)?, free(500)?].concat()).len(), 1_000);
        Ok(())
    }
}
