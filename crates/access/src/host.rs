//! The host of an ACL: one address, or a range of them.

use core::net::IpAddr;
use ipnet::IpNet;

/// The hosts that an ACL applies to, unless it applies to all.
pub(crate) enum Hosts {
    One(IpAddr),
    Range(IpNet),
}

impl Hosts {
    /// Returns `None` for anything else, such as a host name or `0.0.0.0`, which never matches.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        // Callers' addresses are canonical, so a range of IPv4-mapped addresses contains none.
        let is_canonical = |range: &IpNet| range.addr() == range.addr().to_canonical();
        let range = || text.parse().ok().filter(is_canonical).map(Self::Range);
        address(text).filter(|one| !one.is_unspecified()).map(Self::One).or_else(range)
    }

    pub(crate) fn contains(&self, host: IpAddr) -> bool {
        match self {
            Self::One(one) => *one == host,
            Self::Range(range) => range.contains(&host),
        }
    }
}

/// Parses an address into its canonical form: `::ffff:127.0.0.1` is `127.0.0.1`.
pub(crate) fn address(text: &str) -> Option<IpAddr> {
    text.parse().ok().map(|address: IpAddr| address.to_canonical())
}
