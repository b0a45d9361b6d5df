//! Network addresses in text form: `host:port` or `[::1]:port`.

use ottla_proto::v1;
use std::fmt;

/// Host and port of a node's gRPC services.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct HostPort {
    host: String,
    port: u16,
}

impl HostPort {
    /// Creates an address from a host and port. Pass IPv6 addresses without brackets.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self { host: host.into(), port }
    }

    /// Returns the host name or IP address. IPv6 addresses have no brackets.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the port of the node's gRPC services.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Converts from the wire format. `None` if the port is invalid.
    pub(crate) fn from_wire(endpoint: &v1::Endpoint) -> Option<Self> {
        let port = u16::try_from(endpoint.port).ok().filter(|port| *port > 0)?;
        Some(Self::new(endpoint.host.clone(), port))
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_round_trip() {
        for text in ["127.0.0.1:7401", "node-1.example:7401", "[::1]:7401"] {
            assert_eq!(text.parse::<HostPort>().expect(text).to_string(), text);
        }
        assert_eq!("[::1]:1".parse::<HostPort>().expect("IPv6").host(), "::1");
    }

    #[test]
    fn what_is_no_address_is_refused() {
        for text in ["", "localhost", "localhost:", ":7401", "localhost:0", "a:70000", "::1:7401"] {
            assert!(text.parse::<HostPort>().is_err(), "{text}");
        }
    }

    #[test]
    fn lists_ignore_spaces_and_empty_parts() {
        let list = HostPort::parse_list(" a:1, b:2,").expect("two addresses");
        assert_eq!(list, [HostPort::new("a", 1), HostPort::new("b", 2)]);
        assert!(HostPort::parse_list(" ,").is_err());
    }
}
