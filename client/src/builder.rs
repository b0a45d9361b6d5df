//! One way to connect, with any combination of TLS, a login and options.

use crate::client::secure;
use crate::{
    Client, ClientError, ClientOptions, DEFAULT_BOOTSTRAP, HostPort, Login, OwnFiles, TlsFiles,
};
use ottla_host::Tcp;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Configures and connects a [`Client`]. To use the environment instead, call [`Client::from_env`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct ClientBuilder {
    bootstrap: Option<String>,
    ca: Option<PathBuf>,
    certificate: Option<OwnFiles>,
    login: Option<Login>,
    allows_plaintext_login: bool,
    options: ClientOptions,
}

impl Client {
    /// Returns a builder whose defaults connect to `ottla dev`, without TLS.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }
}

impl ClientBuilder {
    /// Sets the comma-separated `HOST:PORT` addresses of some of the cluster's nodes.
    pub fn bootstrap(mut self, nodes: impl Into<String>) -> Self {
        self.bootstrap = Some(nodes.into());
        self
    }

    /// Enables TLS, and verifies nodes against the CAs in this PEM file.
    pub fn tls_ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca = Some(file.into());
        self
    }

    /// Presents a client certificate. The PEM files are reloaded when they change.
    pub fn tls_certificate(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.certificate = Some(OwnFiles { certificate: certificate.into(), key: key.into() });
        self
    }

    /// Authenticates with a password or a token.
    pub fn login(mut self, login: Login) -> Self {
        self.login = Some(login);
        self
    }

    /// Allows a login without TLS, for a network that has its own encryption.
    pub fn allow_plaintext_login(mut self) -> Self {
        self.allows_plaintext_login = true;
        self
    }

    /// Sets [`ClientOptions::client_id`].
    pub fn client_id(mut self, id: impl Into<String>) -> Self {
        self.options.client_id = id.into();
        self
    }

    /// Sets [`ClientOptions::request_timeout`].
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.options.request_timeout = timeout;
        self
    }

    /// Replaces all options, including the client id and the request timeout.
    pub fn options(mut self, options: ClientOptions) -> Self {
        self.options = options;
        self
    }

    /// Tries each address until a node responds.
    ///
    /// # Errors
    ///
    /// Returns [`ClientError::InvalidArgument`] for an invalid address or TLS file, or for
    /// credentials without TLS. Otherwise fails like [`Client::connect_as`].
    pub async fn connect(self) -> Result<Client, ClientError> {
        let bootstrap =
            HostPort::parse_list(self.bootstrap.as_deref().unwrap_or(DEFAULT_BOOTSTRAP))?;
        let needs_tls =
            self.certificate.is_some() || self.login.is_some() && !self.allows_plaintext_login;
        let network = match self.ca {
            Some(ca) => secure(TlsFiles { ca, own: self.certificate }).await?,
            None if needs_tls => {
                let message = "a login or a client certificate needs TLS: call `tls_ca`";
                return Err(ClientError::InvalidArgument(message.to_owned()));
            }
            None => Arc::new(Tcp::default()),
        };
        Client::connect_with(network, self.login.as_ref(), &bootstrap, self.options).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn credentials_need_tls() {
        let plain = Client::builder().bootstrap("node.invalid:1");
        for builder in [
            plain.clone().login(Login::new("a", "b")),
            plain.allow_plaintext_login().tls_certificate("a", "b"),
        ] {
            let error = builder.connect().await.expect_err("rejected");
            assert!(error.to_string().contains("call `tls_ca`"), "{error}");
        }
    }
}
