//! Connections in one line: to the nodes that a string names, or to the cluster that the
//! environment names.

use crate::credentials::variable;
use crate::{Client, ClientError, ClientOptions, Credentials, HostPort};
use ottla_profiles::{Profile, ProfileFile, place};
use std::str::FromStr;

/// The bootstrap addresses used when no cluster is configured: the nodes of `ottla dev`.
///
/// All three are listed so that clients can still connect while one is stopped.
pub const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403";

/// Connects to a cluster without TLS, using the default options.
///
/// `nodes` is a comma-separated list of `HOST:PORT` addresses of any of the cluster's nodes.
///
/// ```no_run
/// # async fn connect() -> Result<(), ottla_client::ClientError> {
/// let client = ottla_client::connect("localhost:7401").await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// Fails if `nodes` cannot be parsed, or with any error of [`Client::connect`].
pub async fn connect(nodes: &str) -> Result<Client, ClientError> {
    Client::connect(&HostPort::parse_list(nodes)?, ClientOptions::default()).await
}

impl Client {
    /// Connects using the same environment variables and profiles as the `ottla` CLI.
    ///
    /// The addresses come from `OTTLA_BOOTSTRAP`, and the TLS files and login from the variables
    /// listed at [`Credentials::from_env`]. Settings without a variable come from the profile named
    /// by `OTTLA_PROFILE`, or else from the one selected with `ottla profile use`. If nothing is
    /// configured, the client connects to `ottla dev` on the local machine.
    ///
    /// A profile's `rack` applies only to `ottla consume`. In an application, set
    /// [`ConsumerBuilder::rack`](crate::ConsumerBuilder::rack) instead.
    ///
    /// # Errors
    ///
    /// Fails if the profile does not exist or a setting is invalid, or with any error of
    /// [`connect`](Self::connect).
    pub async fn from_env() -> Result<Self, ClientError> {
        let settings = Settings::new(variable, &profile(variable("profile")?)?)?;
        settings.credentials.connect(&settings.nodes, settings.options).await
    }
}

/// The profile of this name, or the one that is used by default.
fn profile(named: Option<String>) -> Result<Profile, ClientError> {
    if named.is_none() && place(|name| std::env::var_os(name)).is_none() {
        return Ok(Profile::new());
    }
    let found = ProfileFile::open().and_then(|file| {
        let name = named.or_else(|| file.default().map(str::to_owned));
        name.map_or_else(|| Ok(Profile::new()), |name| file.get(&name))
    });
    found.map_err(|error| ClientError::InvalidArgument(format!("{error:#}")))
}

/// What the environment says of a cluster.
#[derive(Debug)]
struct Settings {
    nodes: Vec<HostPort>,
    credentials: Credentials,
    options: ClientOptions,
}

impl Settings {
    /// A variable comes before the same setting of a profile.
    fn new(
        variable: impl Fn(&str) -> Result<Option<String>, ClientError>,
        profile: &Profile,
    ) -> Result<Self, ClientError> {
        // The profile's password is that of its own user.
        let other_user = variable("user")?.is_some();
        let setting = |name: &str| {
            let kept = profile.get(name).filter(|_| name != "password_file" || !other_user);
            Ok::<_, ClientError>(variable(name)?.or_else(|| kept.cloned()))
        };
        let mut options = ClientOptions::default();
        if let Some(name) = setting("client_id")? {
            options.client_id = name;
        }
        if let Some(text) = profile.get("timeout") {
            let time = ottla_input::duration(text);
            options.request_timeout = time.map_err(ClientError::InvalidArgument)?;
            options.bootstrap_timeout = options.bootstrap_timeout.min(options.request_timeout);
        }
        let nodes = setting("bootstrap")?.unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned());
        let credentials = Credentials::find(setting)?;
        Ok(Self { nodes: HostPort::parse_list(&nodes)?, credentials, options })
    }
}

impl HostPort {
    /// Parses a comma-separated list of `HOST:PORT` addresses.
    ///
    /// # Errors
    ///
    /// Returns [`ClientError::InvalidArgument`] if the list is empty or an address is invalid.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, ClientError> {
        let list: Vec<Self> = text
            .split(',')
            .map(str::trim)
            .filter(|part| !part.is_empty())
            .map(str::parse)
            .collect::<Result<_, _>>()?;
        if list.is_empty() {
            return Err(ClientError::InvalidArgument("no address given".to_owned()));
        }
        Ok(list)
    }
}

impl FromStr for HostPort {
    type Err = ClientError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (host, port) = ottla_input::host_port(text).map_err(ClientError::InvalidArgument)?;
        Ok(Self::new(host, port))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn settings(variables: &[(&str, &str)], profile: &[(&str, &str)]) -> Settings {
        let text = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let variables: Profile = variables.iter().map(text).collect();
        let profile = profile.iter().map(text).collect();
        Settings::new(|name| Ok(variables.get(name).cloned()), &profile).expect("valid")
    }

    #[test]
    fn a_variable_comes_before_a_profile_and_both_before_the_default() {
        let nodes = |settings: Settings| settings.nodes[0].to_string();
        let profile = [("bootstrap", "a:1"), ("timeout", "2s"), ("client_id", "nightly")];
        assert_eq!(nodes(settings(&[], &[])), "127.0.0.1:7401");
        assert_eq!(nodes(settings(&[], &profile)), "a:1");
        assert_eq!(nodes(settings(&[("bootstrap", "b:1")], &profile)), "b:1");
        let options = settings(&[], &profile).options;
        assert_eq!(options.client_id, "nightly");
        assert_eq!(
            [options.request_timeout, options.bootstrap_timeout],
            [Duration::from_secs(2); 2]
        );
    }

    /// Another user has another password.
    #[test]
    fn a_password_goes_with_its_user() {
        let profile = [("user", "admin"), ("password_file", "admin.txt")];
        let of = |variables: &[(&str, &str)]| settings(variables, &profile).credentials;
        assert!(of(&[]).password_file.is_some());
        let bob = of(&[("user", "bob")]);
        assert_eq!((bob.user.as_deref(), bob.password_file), (Some("bob"), None));
    }
}
