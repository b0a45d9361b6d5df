//! Decides where a node may push. A URL lets a user send requests from inside the operator's
//! network, so both the URL and the address that it resolves to must be allowed. Pure.

use http::Uri;
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr};

const MAX_URL_BYTES: usize = 2_048;

/// The entries of `push_allow`.
#[derive(Debug, Default)]
pub struct Guard {
    origins: Vec<Origin>,
    /// Non-public addresses that may be reached.
    networks: Vec<IpNet>,
}

#[derive(Debug)]
struct Origin {
    is_https: bool,
    /// A host, `*` or `*.DOMAIN`.
    host: String,
    /// `None`: any.
    port: Option<u16>,
}

/// An allowed URL.
#[derive(Clone, Debug)]
pub(super) struct Destination {
    pub(super) uri: Uri,
    pub(super) is_https: bool,
    /// In lowercase, without brackets.
    pub(super) host: String,
    pub(super) port: u16,
}

fn normalize(host: &str) -> String {
    let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
    host.parse::<IpAddr>().map_or(host, |address| address.to_string())
}

/// Splits an authority into its host and the text of its port.
fn split_port(authority: &str) -> (&str, Option<&str>) {
    match authority.rsplit_once(':').filter(|(_, port)| !port.contains(']')) {
        Some((host, port)) => (host, Some(port)),
        None => (authority, None),
    }
}

fn parse_port(port: Option<&str>, is_https: bool) -> Option<u16> {
    port.map_or(Some(if is_https { 443 } else { 80 }), |port| {
        port.parse().ok().filter(|port| *port > 0)
    })
}

impl Guard {
    /// Parses entries such as `https://*.example.com`, `http://10.0.0.7:8080` and `10.1.0.0/16`.
    ///
    /// # Errors
    /// Names the entry that is invalid.
    pub fn new(entries: &[String]) -> Result<Self, String> {
        let mut guard = Self::default();
        for entry in entries {
            let expected = "SCHEME://HOST[:PORT], where `*` can replace the port or the start of the \
                            host, or a network such as 10.0.0.0/8";
            guard.add(entry).ok_or_else(|| format!("`{entry}` is not {expected}"))?;
        }
        Ok(guard)
    }

    fn add(&mut self, entry: &str) -> Option<()> {
        let Some((scheme, authority)) = entry.split_once("://") else {
            let address = || entry.parse::<IpAddr>().ok().map(IpNet::from);
            self.networks.push(entry.parse().ok().or_else(address)?);
            return Some(());
        };
        let is_https =
            ["http", "https"].iter().position(|it| it.eq_ignore_ascii_case(scheme))? == 1;
        let (host, port) = split_port(authority.strip_suffix('/').unwrap_or(authority));
        let port = if port == Some("*") { None } else { Some(parse_port(port, is_https)?) };
        let host = normalize(host);
        let name = host.strip_prefix("*.").unwrap_or(&host);
        let is_name = !name.is_empty()
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        (host == "*" || is_name || host.parse::<IpAddr>().is_ok()).then_some(())?;
        self.origins.push(Origin { is_https, host, port });
        Some(())
    }

    /// Checks a URL before its host is resolved. Errors omit its path, which may be a secret.
    pub(super) fn check_url(&self, url: &str) -> Result<Destination, String> {
        if self.origins.is_empty() {
            return Err("push is off: the node's `push_allow` lists no destinations".to_owned());
        }
        let invalid =
            || format!("expected an http:// or https:// URL of at most {MAX_URL_BYTES} bytes");
        let uri: Uri =
            url.parse().ok().filter(|_| url.len() <= MAX_URL_BYTES).ok_or_else(invalid)?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) =
            (uri.scheme_str(), uri.authority())
        else {
            return Err(invalid());
        };
        if authority.as_str().contains('@') {
            return Err("the URL must not contain a user name or password".to_owned());
        }
        let (is_https, (host, port)) = (scheme == "https", split_port(authority.as_str()));
        let (host, port) = (normalize(host), parse_port(port, is_https).ok_or_else(invalid)?);
        let allows = |origin: &Origin| {
            let covers = origin
                .host
                .strip_prefix('*')
                .map_or(origin.host == host, |end| host.ends_with(end));
            covers
                && origin.is_https == is_https
                && origin.port.is_none_or(|allowed| allowed == port)
        };
        if !self.origins.iter().any(allows) {
            return Err(format!("`push_allow` does not list {scheme}://{authority}"));
        }
        let destination = Destination { uri, is_https, host, port };
        if let Ok(address) = destination.host.parse() {
            self.check_address(&destination, address, false)?;
        }
        Ok(destination)
    }

    /// Checks an address that a destination's host resolves to. `is_node` says whether a node of
    /// this cluster listens there.
    pub(super) fn check_address(
        &self,
        to: &Destination,
        address: IpAddr,
        is_node: bool,
    ) -> Result<(), String> {
        let host = &to.host;
        if is_node {
            return Err(format!("port {} of {host} belongs to a node of this cluster", to.port));
        }
        let is_named = *host == address.to_string()
            && self.origins.iter().any(|origin| {
                origin.host == *host && origin.port.is_none_or(|port| port == to.port)
            });
        let address = unwrap_ipv4(address);
        if is_named
            || is_public(address)
            || self.networks.iter().any(|network| network.contains(&address))
        {
            return Ok(());
        }
        Err(format!("{host} has a non-public address, and `push_allow` does not list its network"))
    }
}

/// Returns the IPv4 address that an IPv6 address leads to, if any.
pub(super) fn unwrap_ipv4(address: IpAddr) -> IpAddr {
    let IpAddr::V6(v6) = address else { return address };
    match v6.segments() {
        _ if v6.is_loopback() || v6.is_unspecified() => address,
        // Compatible, mapped, NAT64 and 6to4 addresses.
        [0, 0, 0, 0, 0, 0 | 0xffff, high, low]
        | [0x64, 0xff9b, 0, 0, 0, 0, high, low]
        | [0x2002, high, low, ..] => Ipv4Addr::from(u32::from(high) << 16 | u32::from(low)).into(),
        _ => address,
    }
}

fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => !matches!(
            v4.octets(),
            [0 | 10 | 127 | 224..=255, ..]
                | [100, 64..=127, ..]
                | [169, 254, ..]
                | [172, 16..=31, ..]
                | [192, 168, ..]
                | [192, 0, 0, _]
                | [198, 18..=19, ..]
                // Azure's platform services.
                | [168, 63, 129, 16]
        ),
        // Global unicast, except Teredo, which tunnels to IPv4.
        IpAddr::V6(v6) => {
            matches!(v6.segments(), [0x2000..=0x3fff, second, ..] if (v6.segments()[0], second) != (0x2001, 0))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a URL whose host resolves to `address`.
    fn check(entries: &[&str], url: &str, address: &str) -> Result<(), String> {
        let guard = Guard::new(&Vec::from_iter(entries.iter().map(|entry| entry.to_string())))?;
        guard.check_address(&guard.check_url(url)?, address.parse().expect("an address"), false)
    }

    const PUBLIC: &str = "203.0.113.7";

    #[test]
    fn scheme_host_and_port_must_be_listed() {
        let entries = ["https://*.example.com", "http://Hooks.test:*", "https://one.test:8443/"];
        for (url, is_allowed) in [
            ("https://a.b.example.com/x?y", true),
            ("https://A.EXAMPLE.COM.:443", true),
            ("http://hooks.test:81", true),
            ("https://one.test:8443", true),
            ("https://one.test", false),
            ("http://a.example.com", false),
            ("https://example.com", false),
            ("https://badexample.com", false),
            ("https://a.example.com.evil.test", false),
            ("https://a.example.com@evil.test", false),
            ("https://evil.test#.example.com", false),
            ("https://a.example.com:65979", false),
            ("ftp://a.example.com", false),
            ("a.example.com", false),
        ] {
            assert_eq!(check(&entries, url, PUBLIC).is_ok(), is_allowed, "{url}");
        }
        for entries in [&[][..], &["10.0.0.0/8"]] {
            assert!(
                check(entries, "https://one.test", PUBLIC)
                    .expect_err("off")
                    .contains("push is off")
            );
        }
        for entry in
            ["example.com", "https://", "https://a*.test", "https://a.test/path", "ws://a.test"]
        {
            assert!(Guard::new(&[entry.to_owned()]).is_err(), "{entry}");
        }
    }

    #[test]
    fn a_name_reaches_a_private_network_only_if_that_is_listed() {
        for (address, network) in [
            ("127.0.0.1", "127.0.0.0/8"),
            ("0.0.0.0", "0.0.0.0"),
            ("10.1.2.3", "10.1.0.0/16"),
            ("172.31.0.1", "172.16.0.0/12"),
            ("100.100.0.1", "100.64.0.0/10"),
            ("169.254.7.7", "169.254.0.0/16"),
            ("::1", "::1"),
            ("fd00::7", "fd00::/8"),
            ("fe80::7", "fe80::/10"),
            ("::ffff:10.0.0.1", "10.0.0.1"),
            ("64:ff9b::7f00:1", "127.0.0.1"),
            ("2002:c0a8:101::", "192.168.1.1"),
            ("2001::7", "2001::/32"),
        ] {
            assert!(
                check(&["https://*", "192.168.9.0/24"], "https://a.test", address).is_err(),
                "{address}"
            );
            assert_eq!(check(&["https://*", network], "https://a.test", address), Ok(()));
        }
        assert_eq!(check(&["https://*"], "https://a.test", "2001:db8::1"), Ok(()));
    }

    #[test]
    fn a_listed_address_is_allowed_unless_a_node_listens_there() {
        let entries = ["http://[::1]:8080", "http://*:*"];
        assert_eq!(check(&entries, "http://[0::1]:8080/", "::1"), Ok(()));
        assert!(check(&entries, "http://[::1]:8081/", "::1").is_err());
        assert!(check(&entries, "http://2130706433/", "127.0.0.1").is_err());
        let guard = Guard::new(&["http://127.0.0.1:*".to_owned()]).expect("valid");
        let to = guard.check_url("http://127.0.0.1:7401").expect("listed");
        assert!(guard.check_address(&to, Ipv4Addr::LOCALHOST.into(), true).is_err());
    }
}
