//! `ottla node`: runs one node of a cluster, and the commands to prepare, check and query it.
//!
//! Not its job: running the node (`ottla_node`).

mod check;
mod format;
mod health;
mod recover;
mod reference;
mod rollout;

use anyhow::bail;
use clap::Subcommand;
use ottla_cli::output::Format;
use ottla_client::{Client, ClientOptions, HostPort};
use ottla_host::Tcp;
use ottla_node::config::NodeConfig;
use std::io::Read;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Run a cluster node.
///
/// Flags override `OTTLA_<OPTION>` environment variables, which override the configuration file.
/// Format the data directory with `ottla node format` before starting the node for the first time.
/// Run that command again to format empty directories added to `extra_data_dirs`.
#[derive(clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  ottla node format --config node-1.toml --cluster-id $(ottla cluster new-id)
  ottla node --config node-1.toml
  ottla node --config node-1.toml --log-format json --log-level debug
  ottla node --config node-1.toml --check
  ottla node reference > ottla.toml"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Command>,

    #[command(flatten)]
    options: Options,

    /// Validate the configuration and check that the data directories belong to this node, without
    /// starting it.
    #[arg(long)]
    check: bool,

    /// Output format for --check.
    #[arg(long, value_enum, default_value_t, requires = "check")]
    format: Format,

    /// Exit when standard input closes, so that the node does not outlive its parent process.
    #[arg(long, hide = true)]
    exit_with_parent: bool,
}

#[derive(Subcommand)]
enum Command {
    CheckRollout(Box<rollout::Args>),
    Format(Box<format::Args>),
    Health(health::Args),
    Inventory(Box<recover::InventoryArgs>),
    MarkRestored(Box<recover::MarkRestoredArgs>),
    /// Make this stopped node the only voter, after a majority of the voters was lost.
    ///
    /// Other voters are removed permanently, unless their --inventory is given. Changes that only
    /// they had are lost. Stop all nodes first, and see docs/recovery.md.
    #[command(after_help = "\
Examples:
  ottla node recover-quorum --config node-1.toml --dry-run
  ottla node recover-quorum --config node-1.toml")]
    RecoverQuorum(Box<recover::Args>),
    /// Rebuild the metadata from the data directories, after all nodes lost it.
    ///
    /// This node becomes the only voter. Every other node needs an --inventory, or must be declared
    /// --lost. Stop all nodes first, and see docs/recovery.md.
    #[command(after_help = "\
Examples:
  ottla node recover-logs --config node-1.toml --inventory 2.inv --lost 3")]
    RecoverLogs(Box<recover::Args>),
    Reference(reference::Args),
}

#[derive(clap::Args)]
struct Options {
    /// Configuration file (TOML).
    #[arg(long, value_name = "FILE", env = "OTTLA_CONFIG")]
    config: Option<PathBuf>,

    /// Node ID: 1 or greater, and unique in the cluster.
    #[arg(long, value_name = "N")]
    node_id: Option<String>,

    /// Cluster ID. Must be the same on every node.
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,

    /// Data directory of this node.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,

    /// Listen address for gRPC.
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<String>,

    /// Address advertised to clients and other nodes.
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,

    /// Listen address for HTTP, including health probes.
    #[arg(long, value_name = "IP:PORT")]
    http_listen: Option<String>,

    /// Failure domain of this node.
    #[arg(long)]
    rack: Option<String>,

    /// Voters of the metadata quorum.
    #[arg(long, value_name = "ID=HOST:PORT,…")]
    voters: Option<String>,

    /// Log format: text or json.
    #[arg(long)]
    log_format: Option<String>,

    /// Log level: error, warn, info, debug, trace, or a filter expression.
    #[arg(long)]
    log_level: Option<String>,

    /// Set any configuration file option by name. May be repeated.
    #[arg(long = "set", value_name = "OPTION=VALUE")]
    set: Vec<String>,
}

impl Options {
    fn load(&self) -> anyhow::Result<NodeConfig> {
        let named = [
            ("node_id", &self.node_id),
            ("cluster_id", &self.cluster_id),
            ("data_dir", &self.data_dir),
            ("listen", &self.listen),
            ("advertise", &self.advertise),
            ("http_listen", &self.http_listen),
            ("rack", &self.rack),
            ("voters", &self.voters),
            ("log_format", &self.log_format),
            ("log_level", &self.log_level),
        ];
        let mut flags: Vec<(String, String)> = named
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value.clone()?)))
            .collect();
        for text in &self.set {
            let Some((name, value)) = text.split_once('=') else {
                bail!("--set {text}: is not of the form OPTION=VALUE");
            };
            flags.push((name.to_owned(), value.to_owned()));
        }
        Ok(NodeConfig::load(self.config.as_deref(), &flags)?)
    }
}

/// The exit status of a removed node, which a supervisor should not restart.
const REMOVED: u8 = 78;

pub(crate) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.command {
        Some(Command::CheckRollout(args)) => return rollout::run(&args).await,
        Some(Command::Format(args)) => return format::run(&args).await,
        Some(Command::Health(args)) => return health::run(&args).await,
        Some(Command::Reference(args)) => return reference::run(&args),
        Some(Command::Inventory(args)) => return recover::inventory(&args),
        Some(Command::MarkRestored(args)) => return recover::mark_restored(&args),
        Some(Command::RecoverQuorum(args)) => return recover::run(&args, false).await,
        Some(Command::RecoverLogs(args)) => return recover::run(&args, true).await,
        None => {}
    }
    let config = args.options.load()?;
    if args.check {
        return check::run(&config, args.format);
    }
    let stop = CancellationToken::new();
    if args.exit_with_parent {
        stop_at_end_of_input(stop.clone());
    }
    match ottla_node::run(config, stop).await {
        Err(error) if format!("{error:#}").contains("NODE_REMOVED") => {
            ottla_cli::failure::report(&error, args.format);
            Ok(ExitCode::from(REMOVED))
        }
        result => result.map(|()| ExitCode::SUCCESS),
    }
}

/// Connects to the voters as the node would.
async fn connect(config: &NodeConfig, timeout: Duration) -> anyhow::Result<Client> {
    let voters = config.voter_addresses()?;
    let voters = Vec::from_iter(voters.values().map(|it| HostPort::new(&*it.host, it.port)));
    let options = ClientOptions {
        bootstrap_timeout: timeout,
        request_timeout: timeout,
        ..ClientOptions::default()
    };
    let network = ottla_node::network(config, Arc::new(Tcp::default())).await?;
    Ok(Client::connect_over(network, &voters, options).await?)
}

/// Stops the node when its parent ends. The parent holds the other end of standard input and
/// never writes to it. However the parent ends, the kernel closes the pipe.
fn stop_at_end_of_input(stop: CancellationToken) {
    std::thread::spawn(move || {
        let mut byte = [0];
        // Any data is ignored. The end of the input and an error both mean stop.
        while std::io::stdin().read(&mut byte).is_ok_and(|read| read > 0) {}
        stop.cancel();
    });
}
