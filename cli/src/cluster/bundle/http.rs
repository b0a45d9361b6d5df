//! Finds the address of a node's HTTP port.

use ottla_client::HostPort;
use std::net::{IpAddr, SocketAddr};

/// Address of a node's HTTP port as seen from here, derived from its option `http_listen` and
/// its advertised address.
pub(super) fn address(listen: &str, advertised: &HostPort) -> Result<String, String> {
    let parsed: SocketAddr = listen
        .parse()
        .map_err(|_| format!("http_listen is {listen:?}, which is not a valid address"))?;
    if parsed.ip().is_unspecified() {
        return Ok(HostPort::new(advertised.host(), parsed.port()).to_string());
    }
    let is_here = advertised.host() == "localhost"
        || advertised.host().parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    if parsed.ip().is_loopback() && !is_here {
        return Err(format!(
            "its http_listen is {listen}, which is reachable only from its own host"
        ));
    }
    Ok(listen.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_known_or_it_is_said_why_not() {
        let here = HostPort::new("127.0.0.1", 7401);
        let there = HostPort::new("ottla-1.example.net", 7401);
        assert_eq!(address("127.0.0.1:7501", &here), Ok("127.0.0.1:7501".to_owned()));
        assert_eq!(address("0.0.0.0:7501", &there), Ok("ottla-1.example.net:7501".to_owned()));
        assert_eq!(address("10.0.0.7:7501", &there), Ok("10.0.0.7:7501".to_owned()));
        assert!(
            address("127.0.0.1:7501", &there).is_err_and(|why| why.contains("only from its own"))
        );
        assert!(address("nowhere", &here).is_err());
    }
}
