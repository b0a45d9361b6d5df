//! Whom a client trusts and as whom it logs in, as people configure it: by files and names.

use crate::{Client, ClientError, ClientOptions, HostPort, Login, OwnFiles, TlsFiles};
use std::path::PathBuf;

/// TLS and authentication settings.
///
/// With the default value, connections are unencrypted and unauthenticated.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// PEM file with the CA certificates used to verify nodes. Setting it enables TLS.
    pub tls_ca: Option<PathBuf>,
    /// PEM file with the client certificate, for nodes that request one.
    pub tls_certificate: Option<PathBuf>,
    /// File with the private key of the client certificate.
    pub tls_key: Option<PathBuf>,
    /// The username to authenticate as.
    pub user: Option<String>,
    /// File whose first line is the user's password. If `None`, the password is read from
    /// `OTTLA_PASSWORD`.
    pub password_file: Option<PathBuf>,
    /// File whose first line is a token from an identity provider. Takes precedence over `user`.
    /// The file is read before every request, so another process can rotate the token.
    pub token_file: Option<PathBuf>,
}

impl Credentials {
    /// Reads the settings from `OTTLA_TLS_CA`, `OTTLA_TLS_CERTIFICATE`, `OTTLA_TLS_KEY`,
    /// `OTTLA_USER`, `OTTLA_PASSWORD_FILE` and `OTTLA_TOKEN_FILE`.
    ///
    /// # Errors
    ///
    /// Fails if a variable is not valid UTF-8.
    pub fn from_env() -> Result<Self, ClientError> {
        Self::find(variable)
    }

    /// Asks for each setting by its name.
    pub(crate) fn find(
        setting: impl Fn(&str) -> Result<Option<String>, ClientError>,
    ) -> Result<Self, ClientError> {
        let file = |name| Ok::<_, ClientError>(setting(name)?.map(PathBuf::from));
        Ok(Self {
            tls_ca: file("tls_ca")?,
            tls_certificate: file("tls_certificate")?,
            tls_key: file("tls_key")?,
            user: setting("user")?,
            password_file: file("password_file")?,
            token_file: file("token_file")?,
        })
    }

    /// Connects to a cluster with these settings.
    ///
    /// # Errors
    ///
    /// Fails if the settings are incomplete or specify a login without TLS, or with any error of
    /// [`Client::connect`] or [`Client::connect_as`].
    pub async fn connect(
        &self,
        bootstrap: &[HostPort],
        options: ClientOptions,
    ) -> Result<Client, ClientError> {
        match (self.files()?, self.login()?) {
            (Some(files), Some(login)) => {
                Client::connect_as(&login, files, bootstrap, options).await
            }
            (Some(files), None) => Client::connect_tls(files, bootstrap, options).await,
            (None, None) => Client::connect(bootstrap, options).await,
            (None, Some(_)) => Err(invalid(
                "credentials are sent only over TLS: set tls_ca (--tls-ca), or pass \
                 --plaintext-login",
            )),
        }
    }

    /// Returns the TLS files, or `None` if TLS is not configured.
    ///
    /// # Errors
    ///
    /// Fails if only one of `tls_certificate` and `tls_key` is set, or if they are set without
    /// `tls_ca`.
    pub fn files(&self) -> Result<Option<TlsFiles>, ClientError> {
        let own = match (self.tls_certificate.clone(), self.tls_key.clone()) {
            (Some(certificate), Some(key)) => Some(OwnFiles { certificate, key }),
            (None, None) => None,
            (Some(_), None) => {
                return Err(invalid("tls_certificate needs its key: set tls_key (--tls-key)"));
            }
            (None, Some(_)) => return Err(invalid("tls_key needs its tls_certificate")),
        };
        match self.tls_ca.clone() {
            Some(ca) => Ok(Some(TlsFiles { ca, own })),
            None if own.is_none() => Ok(None),
            None => Err(invalid(
                "a client certificate requires a CA to verify the nodes: set tls_ca (--tls-ca)",
            )),
        }
    }

    /// Loads the login. Returns `None` if neither a user nor a token file is set.
    ///
    /// # Errors
    ///
    /// Fails if the password or token is missing or unreadable.
    pub fn login(&self) -> Result<Option<Login>, ClientError> {
        if let Some(file) = self.token_file.clone() {
            ottla_input::first_line(&file).map_err(ClientError::InvalidArgument)?;
            let latest = move || ottla_input::first_line(&file).unwrap_or_default();
            return Ok(Some(Login::token(latest)));
        }
        let Some(user) = &self.user else { return Ok(None) };
        let password = match &self.password_file {
            Some(file) => ottla_input::first_line(file).map(Some),
            None => ottla_input::variable("OTTLA_PASSWORD"),
        };
        let password = password.map_err(ClientError::InvalidArgument)?;
        let missing = || {
            invalid(
                "a user needs a password: set password_file (--password-file), or OTTLA_PASSWORD",
            )
        };
        Ok(Some(Login::new(user, password.ok_or_else(missing)?)))
    }
}

/// The environment variable of a setting.
pub(crate) fn variable(setting: &str) -> Result<Option<String>, ClientError> {
    let name = format!("OTTLA_{}", setting.to_uppercase());
    ottla_input::variable(&name).map_err(ClientError::InvalidArgument)
}

fn invalid(what: &str) -> ClientError {
    ClientError::InvalidArgument(what.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(settings: &[&str]) -> Credentials {
        let found = |name: &str| settings.contains(&name).then(|| format!("/{name}"));
        Credentials::find(|name| Ok(found(name))).expect("text")
    }

    #[test]
    fn what_belongs_together_is_asked_for_together() {
        assert!(of(&[]).files().expect("open").is_none());
        assert!(of(&["tls_ca"]).files().expect("nodes are known").is_some());
        let own = ["tls_ca", "tls_certificate", "tls_key"];
        assert!(of(&own).files().expect("whole").expect("TLS").own.is_some());
        for (settings, missing) in [
            (&own[1..], "set tls_ca"),
            (&own[..2], "set tls_key"),
            (&["tls_ca", "tls_key"], "needs its tls_certificate"),
        ] {
            let error = of(settings).files().expect_err(missing).to_string();
            assert!(error.contains(missing), "{error}");
        }
    }

    #[tokio::test]
    async fn a_login_is_not_sent_in_the_open() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("password");
        std::fs::write(&file, "secret\n").expect("written");
        let user = Credentials {
            user: Some("alice".to_owned()),
            password_file: Some(file),
            ..Credentials::default()
        };
        let nobody = [HostPort::new("127.0.0.1", 1)];
        let error = user.connect(&nobody, ClientOptions::default()).await.expect_err("no TLS");
        assert!(error.to_string().contains("only over TLS"), "{error}");
    }
}
