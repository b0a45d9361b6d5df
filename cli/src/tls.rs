//! How a cluster is reached with TLS, and as whom, by flags.

use crate::flags::CONNECTION_OPTIONS;
use ottla_client::{Client, ClientError, ClientOptions, Credentials, HostPort};
use std::path::PathBuf;

/// The variables are those of a node's options, so that a command in its container speaks to
/// it without flags.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct TlsFlags {
    /// Enable TLS and verify nodes against the CA certificates in this file (PEM).
    #[arg(long, value_name = "FILE", env = "OTTLA_TLS_CA")]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    tls_ca: Option<PathBuf>,

    /// Client certificate to present when a node requests one (PEM).
    #[arg(long, value_name = "FILE", env = "OTTLA_TLS_CERTIFICATE")]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    tls_certificate: Option<PathBuf>,

    /// Private key of the client certificate.
    #[arg(long, value_name = "FILE", env = "OTTLA_TLS_KEY")]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    tls_key: Option<PathBuf>,

    /// Log in as this user, with the password from OTTLA_PASSWORD or --password-file.
    #[arg(long, value_name = "NAME", env = "OTTLA_USER")]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    user: Option<String>,

    /// Read the user's password from the first line of this file; `-` for standard input.
    #[arg(long, value_name = "FILE", env = "OTTLA_PASSWORD_FILE")]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    password_file: Option<PathBuf>,

    /// Log in with the identity provider token on the first line of this file. The file is read
    /// before every request, so another process can rotate the token.
    #[arg(long, value_name = "FILE", env = "OTTLA_TOKEN_FILE", conflicts_with = "user")]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    token_file: Option<PathBuf>,

    /// Send the password or token without TLS. The listener must allow plaintext logins.
    #[arg(long, env = "OTTLA_PLAINTEXT_LOGIN")]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    plaintext_login: bool,
}

impl TlsFlags {
    /// Connects to a cluster.
    ///
    /// # Errors
    /// Those of [`Credentials::connect`].
    pub async fn connect(
        &self,
        bootstrap: &[HostPort],
        options: ClientOptions,
    ) -> Result<Client, ClientError> {
        let credentials = self.credentials();
        if self.plaintext_login
            && self.tls_ca.is_none()
            && let Some(login) = credentials.login()?
        {
            return Client::connect_plaintext_as(&login, bootstrap, options).await;
        }
        credentials.connect(bootstrap, options).await
    }

    /// What the flags say.
    #[must_use]
    pub fn credentials(&self) -> Credentials {
        Credentials {
            tls_ca: self.tls_ca.clone(),
            tls_certificate: self.tls_certificate.clone(),
            tls_key: self.tls_key.clone(),
            user: self.user.clone().filter(|user| !user.is_empty()),
            password_file: self.password_file.clone(),
            token_file: self.token_file.clone(),
        }
    }
}
