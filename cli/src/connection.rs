//! The flags of every command that talks to a cluster.
//!
//! A profile (`ottla profile`) only gives these flags other defaults, see `profile/apply.rs`.

use clap::Args;
use ottla_cli::failure::{diagnose, warn};
use ottla_cli::flags::{CONNECTION_OPTIONS, duration};
use ottla_cli::output::Format;
use ottla_cli::tls::TlsFlags;
use ottla_client::{Client, ClientError, ClientOptions, DEFAULT_BOOTSTRAP, HostPort};
use std::io::IsTerminal;
use std::time::Duration;

/// Longest search for a first node that answers. A running cluster does so within
/// milliseconds, and if none is running, the user should not wait for the whole `--timeout`.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args, Clone, Debug)]
pub(crate) struct Connection {
    /// Nodes for the initial connection, tried in order. Any node of the cluster works.
    #[arg(
        long,
        short_alias = 'b',
        aliases = ["bootstrap-server", "broker-list"],
        value_name = "HOST:PORT[,…]",
        env = "OTTLA_BOOTSTRAP",
        default_value = DEFAULT_BOOTSTRAP
    )]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    pub(crate) bootstrap: String,

    /// Use the settings of this profile; see `ottla profile`.
    #[arg(long, value_name = "NAME", env = "OTTLA_PROFILE")]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    pub(crate) profile: Option<String>,

    /// Client ID, used for quotas and shown by `ottla group describe`.
    #[arg(long, value_name = "NAME", env = "OTTLA_CLIENT_ID", default_value = "ottla")]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    pub(crate) client_id: String,

    #[command(flatten)]
    pub(crate) tls: TlsFlags,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) format: Format,

    /// How long to retry before failing, such as 500ms, 30s or 2m.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration)]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    pub(crate) timeout: Duration,

    /// Log connection attempts and retries to standard error.
    #[arg(long, short)]
    pub(crate) verbose: bool,
}

impl Connection {
    pub(crate) async fn client(&self) -> Result<Client, ClientError> {
        if self.verbose {
            trace();
            let profile = self.profile.iter().map(|name| format!(" (profile {name})"));
            let profile: String = profile.collect();
            diagnose(&format!("ottla: connecting to {}{profile}", self.bootstrap));
        }
        let bootstrap = HostPort::parse_list(&self.bootstrap)?;
        let client = self.tls.connect(&bootstrap, self.options()).await;
        if let (Err(_), Some(profile), Format::Text) = (&client, &self.profile, self.format) {
            warn(&format!("profile {profile} is in use: {}", self.bootstrap), self.format);
        }
        client
    }

    pub(crate) fn options(&self) -> ClientOptions {
        ClientOptions {
            bootstrap_timeout: self.timeout.min(BOOTSTRAP_TIMEOUT),
            request_timeout: self.timeout,
            client_id: self.client_id.clone(),
            ..ClientOptions::default()
        }
    }
}

fn trace() {
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter("ottla=debug,ottla_client=debug")
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .with_target(false);
    // Fails only if a subscriber is set already, and that one will do.
    let _ = subscriber.try_init();
}
