//! How the clients of one listener may authenticate.

use ottla_metadata::records::DEFAULT_LISTENER;
use ottla_tls::Tls;
use serde::Deserialize;
use std::sync::Arc;

/// A value of the option `authentication`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuthMethod {
    Scram,
    /// A password: SASL PLAIN, or HTTP Basic.
    Plain,
    /// A token: SASL OAUTHBEARER, or HTTP Bearer.
    Oauth,
    Certificate,
    Anonymous,
    /// Admits no clients.
    Node,
}

/// How a listener recognizes nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeAuth {
    /// Nodes do not use it.
    Never,
    Certificate,
    /// Every peer is a node, because only nodes can reach the port.
    Network,
}

/// The name and the security settings of a listener.
#[derive(Clone, Debug)]
pub struct ListenerPolicy {
    /// Selects the addresses that its clients get.
    pub name: Arc<str>,
    pub tls: Option<Arc<Tls>>,
    /// `None` allows all, but sends no secret without TLS.
    pub methods: Option<Vec<AuthMethod>>,
    pub nodes: NodeAuth,
}

impl Default for ListenerPolicy {
    fn default() -> Self {
        let name = DEFAULT_LISTENER.into();
        Self { name, tls: None, methods: None, nodes: NodeAuth::Certificate }
    }
}

impl ListenerPolicy {
    pub(super) fn allows(&self, method: AuthMethod, is_encrypted: bool) -> bool {
        let exposes_secret =
            matches!(method, AuthMethod::Plain | AuthMethod::Oauth) && !is_encrypted;
        match &self.methods {
            // On a listener that has TLS, listing a method does not opt out of encryption.
            Some(methods) => methods.contains(&method) && !(exposes_secret && self.tls.is_some()),
            None => !exposes_secret,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::AuthMethod::{Anonymous, Plain, Scram};
    use super::*;

    #[test]
    fn a_plaintext_password_is_an_explicit_choice() {
        let default = ListenerPolicy::default();
        assert!(default.allows(Plain, true) && !default.allows(Plain, false));
        assert!(default.allows(Scram, false) && default.allows(Anonymous, false));
        let plain = ListenerPolicy { methods: Some(vec![Plain]), ..default };
        assert!(plain.allows(Plain, false));
        assert!(!plain.allows(Scram, true) && !plain.allows(Anonymous, true));
    }
}
