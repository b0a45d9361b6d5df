//! The addresses of a local cluster for clients on other hosts, or outside its container.

use anyhow::{Context as _, ensure};
use ottla_client::HostPort;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

/// Where the standard ports listen, and how clients reach them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exposure {
    /// The interface to bind.
    pub ip: IpAddr,
    /// The host that clients connect to.
    pub host: String,
    /// The ports that clients reach under another number.
    pub ports: PortMap,
}

impl Exposure {
    pub(super) fn listen(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.ip, port)
    }

    pub(super) fn advertise(&self, port: u16) -> String {
        HostPort::new(&*self.host, *self.ports.0.get(&port).unwrap_or(&port)).to_string()
    }

    /// Checks that the map has only the cluster's `ports`, and gives each a distinct address.
    pub(super) fn check(&self, ports: &[u16]) -> anyhow::Result<()> {
        for (inside, outside) in &self.ports.0 {
            ensure!(
                ports.contains(inside),
                "{outside}:{inside}: the cluster has no port {inside}; the order is OUTSIDE:INSIDE"
            );
            let users = ports.iter().filter(|it| self.advertise(**it) == self.advertise(*inside));
            ensure!(users.count() == 1, "two ports would be advertised as {outside}");
        }
        Ok(())
    }
}

/// Published ports, by the port that they forward to. The text form is `OUTSIDE:INSIDE,…`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortMap(BTreeMap<u16, u16>);

impl FromStr for PortMap {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let port = |text: &str| text.parse().ok().filter(|port: &u16| *port > 0);
        let mut map = BTreeMap::new();
        let pairs = text.trim_start_matches('\u{feff}').split([',', '\n']).map(str::trim);
        for pair in pairs.filter(|pair| !pair.is_empty()) {
            // As in Docker, an address may precede the ports.
            let mut ports = pair.rsplit(':').map(port);
            let (inside, outside) =
                ports.next().flatten().zip(ports.next().flatten()).with_context(|| {
                    format!("expected two ports as OUTSIDE:INSIDE, not `{pair}`")
                })?;
            ensure!(map.insert(inside, outside).is_none(), "port {inside} is mapped twice");
        }
        Ok(Self(map))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advertised(map: &str) -> anyhow::Result<[String; 2]> {
        let exposure = Exposure { ip: [0; 4].into(), host: "::1".into(), ports: map.parse()? };
        exposure.check(&[7401, 9092])?;
        Ok([7401, 9092].map(|port| exposure.advertise(port)))
    }

    #[test]
    fn only_mapped_ports_change() {
        assert_eq!(advertised("19092:9092").expect("valid"), ["[::1]:7401", "[::1]:19092"]);
        for map in ["127.0.0.1:1:7401, 2:9092", "\u{feff}1:7401\r\n2:9092\r\n"] {
            assert_eq!(advertised(map).expect("valid"), ["[::1]:1", "[::1]:2"]);
        }
    }

    #[test]
    fn invalid_maps_are_rejected() {
        for (map, message) in [
            ("9092", "expected two ports"),
            ("0:9092", "expected two ports"),
            ("9092:19092", "no port 19092"),
            ("1:9092,2:9092", "mapped twice"),
            ("7401:9092", "advertised as 7401"),
        ] {
            let error = advertised(map).expect_err(map).to_string();
            assert!(error.contains(message), "{map}: {error}");
        }
    }
}
