//! `ottla profile`: named clusters, with their addresses and other settings.
//!
//! Profiles hold no secrets yet. If that changes, `list` must not show them.

mod apply;

pub(crate) use apply::defaults;
#[cfg(test)]
pub(crate) use apply::unused_settings;

use clap::Subcommand;
use ottla_cli::failure::warn;
use ottla_cli::flags::duration;
use ottla_cli::output::{self, Format, table};
use ottla_client::HostPort;
use ottla_profiles::{Profile, ProfileFile, SETTINGS};
use serde_json::{Value, json};
use std::process::ExitCode;

/// Manage connection profiles: named cluster addresses and credentials.
///
/// A profile holds defaults for --bootstrap, --timeout, --rack, --client-id, --user,
/// --password-file and --tls-…. Select one with --profile, OTTLA_PROFILE or `ottla profile use`.
/// Precedence, from highest to lowest: flags, the profile named by --profile, environment variables
/// such as OTTLA_BOOTSTRAP, and a profile selected any other way. Profiles are stored in
/// ~/.config/ottla/profiles.toml (or under $XDG_CONFIG_HOME/ottla, or at the path in
/// OTTLA_PROFILES). You can edit the file directly.
#[derive(Subcommand)]
pub(crate) enum Command {
    Set(Box<Set>),
    Use(Use),
    Unuse(Unuse),
    List(List),
    Delete(Delete),
}

/// Create or update a profile.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla profile set prod --bootstrap ottla-1.example.net:7401
  ottla profile set prod --timeout 10s
  ottla topic list --profile prod")]
pub(crate) struct Set {
    /// Profile name: letters, digits, `.`, `_` and `-`.
    name: String,

    /// Nodes for the initial connection. Any node of the cluster works.
    #[arg(long, value_name = "HOST:PORT[,…]", value_parser = addresses)]
    bootstrap: Option<String>,

    /// How long commands retry before failing, such as 10s.
    #[arg(long, value_name = "DURATION", value_parser = time)]
    timeout: Option<String>,

    /// Rack of this machine. `ottla consume` prefers replicas in this rack.
    #[arg(long, value_name = "RACK")]
    rack: Option<String>,

    /// Client ID, used for quotas and shown by `ottla group describe`.
    #[arg(long, value_name = "NAME")]
    client_id: Option<String>,

    /// CA certificates for verifying nodes. Enables TLS.
    #[arg(long, value_name = "FILE", value_parser = file)]
    tls_ca: Option<String>,

    /// Client certificate to present to nodes.
    #[arg(long, value_name = "FILE", value_parser = file)]
    tls_certificate: Option<String>,

    /// Private key of the client certificate.
    #[arg(long, value_name = "FILE", value_parser = file)]
    tls_key: Option<String>,

    /// User to log in as.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,

    /// File that contains the user's password.
    #[arg(long, value_name = "FILE", value_parser = file)]
    password_file: Option<String>,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Make a profile the default.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla profile use prod")]
pub(crate) struct Use {
    /// Profile name.
    name: String,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Clear the default profile.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla profile unuse")]
pub(crate) struct Unuse {
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// List all profiles.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla profile list
  ottla profile list --format json")]
pub(crate) struct List {
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Delete a profile.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla profile delete prod")]
pub(crate) struct Delete {
    /// Profile name.
    name: String,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

fn addresses(text: &str) -> Result<String, String> {
    HostPort::parse_list(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

/// Profiles are used from any directory.
fn file(text: &str) -> Result<String, String> {
    let path = std::path::absolute(text).map_err(|error| error.to_string())?;
    path.into_os_string().into_string().map_err(|_| "is not UTF-8".to_owned())
}

fn time(text: &str) -> Result<String, String> {
    duration(text).map(|_| text.to_owned())
}

impl Command {
    pub(crate) fn format(&self) -> Format {
        match self {
            Command::Set(args) => args.format,
            Command::Use(args) => args.format,
            Command::Unuse(args) => args.format,
            Command::List(args) => args.format,
            Command::Delete(args) => args.format,
        }
    }
}

pub(crate) fn run(command: Command) -> anyhow::Result<ExitCode> {
    let format = command.format();
    let mut file = ProfileFile::open()?;
    match command {
        Command::List(_) => match format {
            Format::Text => output::line(&list_text(&file)?)?,
            Format::Json => output::json(&list_json(&file)?)?,
        },
        Command::Set(args) => {
            let tls = [args.tls_ca, args.tls_certificate, args.tls_key];
            let login = [args.user, args.password_file];
            let given = [args.bootstrap, args.timeout, args.rack, args.client_id];
            let given = SETTINGS.iter().zip(given.into_iter().chain(tls).chain(login));
            let settings: Profile =
                given.filter_map(|(name, value)| Some(((*name).to_owned(), value?))).collect();
            anyhow::ensure!(
                !settings.is_empty(),
                "give --bootstrap, --timeout, --rack, --client-id, --tls-…, --user or --password-file"
            );
            file.set(&args.name, settings)?;
            changed(&file, &args.name, "set", format)?;
        }
        Command::Use(args) => {
            file.set_default(&args.name)?;
            if ottla_input::variable("OTTLA_BOOTSTRAP").is_ok_and(|set| set.is_some()) {
                let first = "OTTLA_BOOTSTRAP is set, and overrides this profile unless --profile \
                     selects it";
                warn(first, format);
            }
            changed(&file, &args.name, "used", format)?;
        }
        Command::Unuse(_) => match file.unset_default() {
            Some(name) => changed(&file, &name, "used no more", format)?,
            None => anyhow::bail!("no profile is in use"),
        },
        Command::Delete(args) => {
            file.remove(&args.name)?;
            changed(&file, &args.name, "deleted", format)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn changed(file: &ProfileFile, name: &str, what: &str, format: Format) -> anyhow::Result<()> {
    file.save()?;
    let path = file.path().display().to_string();
    let text = || format!("profile {name} is {what} ({path})");
    format.print(text, || json!({ "profile": name, "done": what, "file": path }))?;
    Ok(())
}

fn list_text(file: &ProfileFile) -> anyhow::Result<String> {
    let head = [
        "PROFILE",
        "ACTIVE",
        "BOOTSTRAP",
        "TIMEOUT",
        "RACK",
        "CLIENT ID",
        "TLS CA",
        "CERTIFICATE",
        "KEY",
        "USER",
        "PASSWORD FILE",
    ];
    let mut rows = Vec::new();
    for name in file.names() {
        let mut profile = file.get(&name)?;
        let used = if file.default() == Some(&name) { "yes" } else { "" };
        let settings = SETTINGS.map(|setting| profile.remove(setting).unwrap_or_default());
        rows.push([vec![name, used.to_owned()], settings.to_vec()].concat());
    }
    // Most profiles have few settings.
    let is_used = |column: usize| column < 2 || rows.iter().any(|row| !row[column].is_empty());
    let used: Vec<usize> = (0..head.len()).filter(|column| is_used(*column)).collect();
    let rows = rows.iter().map(|row| used.iter().map(|column| row[*column].clone()).collect());
    Ok(table(&used.iter().map(|column| head[*column]).collect::<Vec<_>>(), rows))
}

fn list_json(file: &ProfileFile) -> anyhow::Result<Value> {
    let mut profiles = Vec::new();
    for name in file.names() {
        let settings = file.get(&name)?;
        profiles.push(json!({
            "name": name, "used": file.default() == Some(&name), "settings": settings,
        }));
    }
    Ok(json!({ "file": file.path().display().to_string(), "profiles": profiles }))
}
