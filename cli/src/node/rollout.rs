//! `ottla node check-rollout`: collects the state of a cluster, and applies the rules for a rollout.

mod rules;

use super::Options;
use crate::cluster::restart::accepts_connections;
use crate::unconfirmed::may_pass;
use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use ottla_cli::flags::duration;
use ottla_cli::output::Format;
use ottla_client::{Admin, ClientError, HostPort, Probe, v1};
use ottla_node::MAX_FEATURE_LEVEL;
use ottla_node::config::NodeConfig;
use rules::{Action, Node};
use serde_json::json;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Longer than an election.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);

const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Check whether this release and configuration can replace those of the running nodes.
///
/// Exits with 1 if an option is invalid or misspelled, if a node with this configuration could not
/// join the cluster, or if the rollout would cost the quorum or a partition. It assumes the order of
/// a Kubernetes StatefulSet: the highest id restarts first, and each node is ready before the next
/// one stops. Nothing is changed, and no data directory is read.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla node check-rollout --config next.toml
  ottla node check-rollout --set max_connections=5000   # in a node's container
  ottla node check-rollout --replicas 3 --no-restarts")]
pub(super) struct Args {
    #[command(flatten)]
    options: Options,

    /// Nodes with a higher id are removed. Nodes in another DNS domain than this one are then
    /// neither removed nor restarted.
    #[arg(long, value_name = "N")]
    replicas: Option<u64>,

    /// Nodes whose option `revision` has this value are not restarted.
    #[arg(long, value_name = "LABEL")]
    to_revision: Option<String>,

    /// No node is restarted.
    #[arg(long, conflicts_with = "to_revision")]
    no_restarts: bool,

    /// The rollout repairs the nodes that are down. It is safe if it waits for them before it stops another.
    #[arg(long)]
    repair: bool,

    /// A load balancer of the ready nodes. If neither it nor a voter responds, the cluster counts as
    /// stopped, and only the configuration is checked.
    #[arg(long, value_name = "HOST:PORT")]
    service: Option<HostPort>,

    /// Printed after the problems, if there are any.
    #[arg(long, hide = true)]
    hint: Option<String>,

    /// How long to wait for replicas that are catching up, such as 500ms, 30s or 2m.
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = duration)]
    timeout: Duration,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

pub(super) async fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let problems = check(args).await.unwrap_or_else(|error| vec![format!("{error:#}")]);
    let text = || match problems.is_empty() {
        true => "the rollout is safe".to_owned(),
        false => Vec::from_iter(
            problems.iter().map(|it| format!("rejected: {it}")).chain(args.hint.clone()),
        )
        .join("\n"),
    };
    args.format.print(text, || json!({ "safe": problems.is_empty(), "problems": problems }))?;
    Ok(if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn check(args: &Args) -> anyhow::Result<Vec<String>> {
    let config = args.options.load()?;
    if !config.misspelled.is_empty() {
        return Ok(config.misspelled);
    }
    ottla_node::check_options(&config)?;
    let may_be_stopped = match &args.service {
        Some(service) => !accepts_connections(service).await,
        None => false,
    };
    let timeout = if may_be_stopped { REQUEST_TIMEOUT / 4 } else { REQUEST_TIMEOUT };
    let admin = match super::connect(&config, timeout).await {
        Err(_) if may_be_stopped => return Ok(Vec::new()),
        client => client.context(UNREACHABLE)?.admin(),
    };
    let started = Instant::now();
    loop {
        let nodes = survey(args, &config, &admin).await?;
        let problems = rules::problems(&nodes, args.repair);
        if problems.is_empty()
            || !nodes.iter().any(Node::is_catching_up)
            || started.elapsed() >= args.timeout
        {
            return Ok(problems);
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

const UNREACHABLE: &str = "a node with this configuration cannot reach the cluster. Check that the \
    voters run, that no firewall or network policy blocks them, and that they trust this \
    certificate. Turn TLS on or off by way of `allow`";

async fn survey(args: &Args, config: &NodeConfig, admin: &Admin) -> anyhow::Result<Vec<Node>> {
    let (info, has_quorum) = match admin.cluster_info().await {
        Err(error) if may_pass(&error) => (admin.local_cluster_info().await, false),
        info => (info, true),
    };
    let info = info.context(UNREACHABLE)?;
    let (cluster_id, level) = (info.header.unwrap_or_default().cluster_id, info.feature_level);
    ensure!(
        cluster_id == config.cluster_id,
        "the cluster's id is `{cluster_id}`, and cannot change"
    );
    ensure!(
        level <= MAX_FEATURE_LEVEL.into(),
        "the cluster has feature level {level}, which needs a newer release"
    );
    let (voters, own_host) = (&info.voters, &config.advertised().host);
    let describe = |Probe { node, answer }| async move {
        let (node_id, responds) = (node.node_id, answer.is_ok());
        let restart = match has_quorum {
            true => admin.check_restart(node_id).await?,
            false => rules::without_quorum(node_id, responds),
        };
        let is_foreign = node.endpoint.is_some_and(|it| domain(&it.host) != domain(own_host));
        let action = match args.replicas {
            Some(_) if is_foreign => Action::Unmanaged,
            Some(replicas) if node_id > replicas => Action::Remove,
            _ if args.no_restarts || responds && is_updated(args, admin, node_id).await => {
                Action::Keep
            }
            _ => Action::Restart,
        };
        Ok::<_, ClientError>(Node {
            action,
            is_voter: voters.contains(&node_id),
            replicas: node.replicas,
            restart,
        })
    };
    Ok(try_join_all(admin.probe(info.nodes).await.into_iter().map(describe)).await?)
}

fn domain(host: &str) -> Option<&str> {
    host.split_once('.').map(|(_, domain)| domain)
}

async fn is_updated(args: &Args, admin: &Admin, node: u64) -> bool {
    let matches = |it: &v1::ConfigOption| it.name == "revision" && it.value == args.to_revision;
    args.to_revision.is_some()
        && admin.describe_config(Some(node)).await.is_ok_and(|all| all.iter().any(matches))
}
