//! Which ports other hosts can use without authentication or TLS.

use super::{AccessMode, AuthMethod, ConfigError, NodeConfig, TlsMode};
use ottla_tls::ClientAuth;
use std::fmt;
use std::net::SocketAddr;

/// A port that is not bound to loopback, and lacks authentication or TLS.
struct OpenPort {
    protocol: &'static str,
    option: String,
    address: SocketAddr,
    authenticates: bool,
}

impl fmt::Display for OpenPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { protocol, option, address, authenticates } = self;
        let lacks = if *authenticates { "TLS" } else { "authentication" };
        write!(
            f,
            "the {protocol} port {address} (`{option}`) is open to other hosts without {lacks}"
        )
    }
}

impl NodeConfig {
    /// A sentence for each port that other hosts can use without TLS or without authenticating.
    #[must_use]
    pub fn open_ports(&self) -> Vec<String> {
        self.find_open_ports().iter().map(ToString::to_string).collect()
    }

    /// Rejects unauthenticated access from other hosts, unless it was asked for. This is separate
    /// from loading, because offline commands open no port.
    pub(crate) fn check_exposure(&self) -> Result<(), ConfigError> {
        let open = self.find_open_ports().into_iter().filter(|port| !port.authenticates);
        let open = Vec::from_iter(open.map(|port| port.to_string()));
        if open.is_empty() || self.allow_unauthenticated {
            return Ok(());
        }
        let message = format!(
            "{}. Set `allow_unauthenticated = true` (OTTLA_ALLOW_UNAUTHENTICATED=true) to give \
             those hosts full access. Otherwise bind to 127.0.0.1, or secure the cluster: see \
             `ottla cluster init` and docs/operate/security.md",
            open.join("; ")
        );
        Err(ConfigError::invalid("allow_unauthenticated", message))
    }

    fn find_open_ports(&self) -> Vec<OpenPort> {
        let has_acls = self.access_control == AccessMode::On;
        let mut open = Vec::new();
        let mut add = |protocol, option, address: SocketAddr, authenticates, is_encrypted: bool| {
            if !(address.ip().to_canonical().is_loopback() || authenticates && is_encrypted) {
                open.push(OpenPort { protocol, option, address, authenticates });
            }
        };
        for listener in self.listeners() {
            let is_encrypted = listener.mode == TlsMode::Require;
            let trusts_everyone = listener.mode == TlsMode::Off && listener.lists(AuthMethod::Node);
            let authenticates = has_acls && !trusts_everyone
                || is_encrypted && listener.tls.client_auth == ClientAuth::Required;
            for (protocol, option, port) in listener.ports() {
                add(protocol, listener.option(option), port.listen, authenticates, is_encrypted);
            }
        }
        let http = self.listener_of_http();
        let trusts_everyone = http.mode == TlsMode::Off && http.lists(AuthMethod::Node);
        let authenticates = has_acls && !trusts_everyone || self.console_requires_certificate();
        if self.has_console() {
            // Probes may do without TLS, so its absence is not reported here.
            add("console", "http_listen".to_owned(), self.http_listen, authenticates, true);
        }
        if let Some(address) = self.rest_listen {
            let is_encrypted = http.mode == TlsMode::Require;
            add("REST", "rest_listen".to_owned(), address, authenticates, is_encrypted);
        }
        open
    }

    pub(crate) fn console_requires_certificate(&self) -> bool {
        let listener = self.listener_of_http();
        listener.mode == TlsMode::Require && listener.tls.client_auth == ClientAuth::Required
    }

    /// Misspelled environment variables, and options that are easy to overlook.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let any_issuer = (self.oauth_jwks.is_some() && self.oauth_issuer.is_none()).then_some(
            "`oauth_issuer` is not set: a key is valid for the issuer that it states, or for any \
             issuer if it states none. Entra requires this option",
        );
        self.misspelled.iter().cloned().chain(any_issuer.map(str::to_owned)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVERYWHERE: (&str, &str) = ("listen", "0.0.0.0:7401");
    const TLS: (&str, &str) = ("tls", "require");
    const ACLS: (&str, &str) = ("access_control", "on");
    const CERTIFICATES: (&str, &str) = ("tls_client_auth", "required");
    const CONSOLE: [(&str, &str); 2] = [("console", "true"), ("http_listen", "0.0.0.0:7501")];

    fn config(more: &[(&str, &str)]) -> NodeConfig {
        let own = [("node_id", "1"), ("cluster_id", "c"), ("data_dir", "d")];
        let files = [("tls_ca", "a"), ("tls_certificate", "b"), ("tls_key", "c")];
        let rest = [("voters", "1=127.0.0.1:7401"), ("advertise", "a:1")];
        let all = own.iter().chain(&rest).chain(&files).chain(more);
        let flags: Vec<_> = all.map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        NodeConfig::load(None, &flags).expect("a valid configuration")
    }

    #[test]
    fn unauthenticated_access_from_other_hosts_must_be_asked_for() {
        let cases: [(&[(&str, &str)], &str); 10] = [
            (&[EVERYWHERE], "gRPC"),
            (&[("listen", "10.0.0.1:7401")], "gRPC"),
            (&[("kafka_listen", "[::]:9092")], "Kafka"),
            (&[("rest_listen", "0.0.0.0:7601")], "REST"),
            (&CONSOLE, "console"),
            (&[("listeners.out.listen", "10.0.0.1:1")], "listeners.out.listen"),
            (&[EVERYWHERE, TLS], "gRPC"),
            (&[EVERYWHERE, TLS, ("access_control", "observe")], "gRPC"),
            (&[EVERYWHERE, ("tls", "allow"), CERTIFICATES], "gRPC"),
            (&[EVERYWHERE, ACLS, ("authentication", "node")], "gRPC"),
        ];
        for (options, port) in cases {
            let error = config(options).check_exposure().expect_err(port).to_string();
            assert!(error.contains(port) && error.contains("allow_unauthenticated = true"));
            let allowed = config(&[options, &[("allow_unauthenticated", "true")]].concat());
            allowed.check_exposure().expect("asked for");
            assert!(allowed.open_ports()[0].ends_with("without authentication"), "{options:?}");
        }
    }

    #[test]
    fn loopback_and_authenticated_ports_need_no_option() {
        let cases: [&[(&str, &str)]; 5] = [
            &[("kafka_listen", "127.0.0.1:9092"), ("rest_listen", "[::1]:7601")],
            &[("http_listen", "0.0.0.0:7501")],
            &[EVERYWHERE, TLS, ACLS, CONSOLE[0], CONSOLE[1]],
            &[EVERYWHERE, TLS, CERTIFICATES, CONSOLE[0], CONSOLE[1]],
            &[EVERYWHERE, TLS, ACLS, ("authentication", "node")],
        ];
        for options in cases {
            assert_eq!(config(options).open_ports(), [""; 0], "{options:?}");
        }
        let unencrypted = config(&[EVERYWHERE, ("tls", "allow"), ACLS]);
        unencrypted.check_exposure().expect("clients log in");
        assert!(unencrypted.open_ports()[0].ends_with("without TLS"));
    }
}
