//! Guards against DNS rebinding. Without logins, only the `Host` header distinguishes a client of
//! this node from a web page whose name an attacker has pointed at it.

use http::uri::Authority;
use http::{HeaderMap, header};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::net::IpAddr;

/// The names under which HTTP clients may reach this node, besides addresses and `localhost`.
#[derive(Clone, Debug)]
pub struct AllowedHosts {
    /// The advertised host name. `None` allows every name, because requests need a login.
    pub name: Option<String>,
    /// The `HOST[:PORT]` of each reverse proxy.
    pub proxies: Vec<String>,
}

impl AllowedHosts {
    #[must_use]
    pub fn is_proxy(&self, host: &str) -> bool {
        self.proxies.iter().any(|it| it.eq_ignore_ascii_case(host))
    }

    /// Checks the `Host` header.
    ///
    /// # Errors
    /// `ACCESS_DENIED`.
    pub fn check(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        let header = headers.get(header::HOST).and_then(|it| it.to_str().ok()).unwrap_or_default();
        let Some(name) = self.name.as_ref().filter(|_| !self.is_proxy(header)) else {
            return Ok(());
        };
        let authority = header.parse::<Authority>();
        let host = authority.as_ref().map_or("", Authority::host);
        let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        if is_address
            || host.eq_ignore_ascii_case("localhost")
            || host.eq_ignore_ascii_case(name)
            || self.is_proxy(host)
        {
            return Ok(());
        }
        let message = format!("the host `{host}` is neither `{name}` nor in `console_hosts`");
        Err(ApiError::new(ErrorReason::AccessDenied, message))
    }
}
