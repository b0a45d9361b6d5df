//! Warnings about configurations that work, but may admit strangers.

use super::{AccessMode, AuthMethod, NodeConfig, TlsMode};
use ottla_tls::ClientAuth;

impl NodeConfig {
    /// A sentence for each port that other hosts can use without TLS or without authenticating.
    #[must_use]
    pub fn open_ports(&self) -> Vec<String> {
        let mut open = Vec::new();
        for listener in self.listeners() {
            let authenticates = self.access_control == AccessMode::On
                || listener.tls.client_auth == ClientAuth::Required;
            let lacks = match listener.mode {
                TlsMode::Require if authenticates => continue,
                TlsMode::Require => "without authentication",
                TlsMode::Off if listener.lists(AuthMethod::Node) => "with node privileges",
                TlsMode::Off | TlsMode::Allow => "without TLS",
            };
            for (what, option, port) in
                listener.ports().filter(|it| !it.2.listen.ip().is_loopback())
            {
                let (address, option) = (port.listen, listener.option(option));
                open.push(format!(
                    "the {what} port {address} (`{option}`) is open to other hosts {lacks}"
                ));
            }
        }
        let is_guarded =
            self.access_control == AccessMode::On || self.console_requires_certificate();
        if self.has_console() && !self.http_listen.ip().is_loopback() && !is_guarded {
            let address = self.http_listen;
            open.push(format!(
                "the console at {address} (`http_listen`) shows records without authentication"
            ));
        }
        if let Some(address) = self.rest_listen.filter(|address| !address.ip().is_loopback()) {
            let has_tls = self.listener_of_http().mode == TlsMode::Require;
            let lacks = if has_tls { "authentication" } else { "TLS" };
            if !(has_tls && is_guarded) {
                open.push(format!(
                    "the REST port {address} (`rest_listen`) is open to other hosts without {lacks}"
                ));
            }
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

    #[test]
    fn what_others_can_use_is_named() {
        let config = |more: &[(&str, &str)]| {
            let own = [("node_id", "1"), ("cluster_id", "c"), ("data_dir", "d")];
            let files = [("tls_ca", "a"), ("tls_certificate", "b"), ("tls_key", "c")];
            let rest = [("voters", "1=127.0.0.1:7401"), ("advertise", "a:1")];
            let all = own.iter().chain(&rest).chain(&files).chain(more);
            let flags: Vec<_> = all.map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
            NodeConfig::load(None, &flags).expect("a good configuration").open_ports()
        };
        let everywhere = ("listen", "0.0.0.0:7401");
        assert!(config(&[("kafka_listen", "127.0.0.1:9092")]).is_empty(), "only this host");
        let open = config(&[everywhere, ("kafka_listen", "0.0.0.0:9092")]);
        assert!(open.len() == 2 && open[0].contains("gRPC") && open[1].ends_with("without TLS"));
        assert!(config(&[everywhere, ("tls", "require")])[0].ends_with("without authentication"));
        let certificates = [everywhere, ("tls", "require"), ("tls_client_auth", "required")];
        assert!(config(&certificates).is_empty());
        assert!(config(&[everywhere, ("tls", "require"), ("access_control", "on")]).is_empty());
        let console = [("console", "true"), ("http_listen", "0.0.0.0:7501")];
        assert!(config(&console)[0].contains("console"));
        assert!(config(&[&console[..], &certificates].concat()).is_empty());
        let nodes = [everywhere, ("access_control", "on"), ("authentication", "node")];
        assert!(config(&nodes)[0].ends_with("with node privileges"));
    }
}
