//! `ottla cluster`: nodes, health, membership and options.

mod autopilot;
mod bundle;
mod check;
mod clients;
mod config;
mod disk;
mod drain;
mod features;
mod info;
mod init;
mod integrity;
mod loss;
mod members;
mod rebalance;
pub(crate) mod restart;

use crate::connection::Connection;
use clap::Subcommand;
use ottla_cli::failure::diagnose;
use ottla_cli::output::{self, Format};
use ottla_client::{Admin, ClientError, Probe, v1};
use ottla_proto::health::{CONDITIONS, NODE_DOWN, name_nodes};
use serde_json::{Value, json};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// How often `--watch` polls.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Longest wait for each answer with `--watch`. It allows for a busy machine.
const WATCH_PATIENCE: Duration = Duration::from_secs(3);

/// Longest wait for a majority of the metadata quorum to confirm its leader. An election takes
/// less than a second.
const HEALTH_PATIENCE: Duration = Duration::from_secs(5);

/// Inspect the cluster, and manage its membership and configuration.
#[derive(Subcommand)]
pub(crate) enum Command {
    Init(init::Init),
    Info(Info),
    Health(Health),
    Check(check::Check),
    Clients(clients::Clients),
    Config(config::Config),
    Disk(disk::Disk),
    Add(members::Add),
    Remove(members::Remove),
    ReplaceDisk(members::ReplaceDisk),
    Autopilot(autopilot::Autopilot),
    Maintenance(autopilot::Maintenance),
    Drain(drain::Drain),
    Rebalance(rebalance::Rebalance),
    AcceptLoss(loss::AcceptLoss),
    Features(features::Features),
    RestartCheck(restart::RestartCheck),
    DebugBundle(bundle::DebugBundle),
    NewId(NewId),
}

/// Show the nodes, the active controller, and which nodes are reachable from this host.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster info
  ottla cluster info --bootstrap ottla-1.example.net:7401 --format json")]
pub(crate) struct Info {
    #[command(flatten)]
    connection: Connection,
}

/// Report problems in the cluster. Exits with 1 unless the cluster is healthy.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster health
  ottla cluster health --watch
  ottla cluster health --watch --exit-when-healthy --timeout 60s")]
pub(crate) struct Health {
    /// Check every second and report changes.
    #[arg(long)]
    watch: bool,

    /// With --watch: exit with 0 as soon as the cluster is healthy, or with 1 if it is still
    /// unhealthy after --timeout.
    #[arg(long, requires = "watch")]
    exit_when_healthy: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Generate a cluster ID for `ottla node format`.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster new-id
  ottla node format --config node-1.toml --cluster-id $(ottla cluster new-id)")]
pub(crate) struct NewId {
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Init(args) => init::run(&args)?,
        Command::Info(args) => info::run(&args.connection).await?,
        Command::Health(args) if args.watch => return watch(&args).await,
        Command::Health(args) => {
            let status = Status::of(&args.connection).await?;
            args.connection.format.print(|| status.text(), || status.json())?;
            return Ok(if status.is_healthy() { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        Command::Check(args) => return check::run(&args).await,
        Command::Clients(args) => clients::run(&args).await?,
        Command::Config(args) => config::run(args).await?,
        Command::Disk(args) => return disk::run(&args).await,
        Command::Add(args) => members::add(&args).await?,
        Command::Remove(args) => members::remove(&args).await?,
        Command::ReplaceDisk(args) => members::replace_disk(&args).await?,
        Command::Autopilot(args) => autopilot::run(args).await?,
        Command::Maintenance(args) => autopilot::maintain(&args).await?,
        Command::Drain(args) => return drain::run(&args).await,
        Command::AcceptLoss(args) => loss::run(&args).await?,
        Command::Rebalance(args) => rebalance::run(&args).await?,
        Command::Features(args) => features::run(&args).await?,
        Command::RestartCheck(args) => return restart::run(&args).await,
        Command::DebugBundle(args) => bundle::run(&args).await?,
        Command::NewId(args) => {
            let id = uuid::Uuid::new_v4().to_string();
            args.format.print(|| id.clone(), || json!({ "cluster_id": id }))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn node_json(probe @ Probe { node, answer }: &Probe) -> Value {
    json!({
        "node": node.node_id,
        "address": address_or_dash(node.endpoint.as_ref()),
        "listeners": node.listeners.iter().map(listener_json).collect::<Vec<_>>(),
        "warnings": warnings(probe).collect::<Vec<_>>(),
        "rack": node.rack,
        "state": state(node),
        "reachable": answer.is_ok(),
        "error": answer.as_ref().err().map(ToString::to_string),
        "version": answer.as_ref().ok().map(|info| &info.version),
        "local_replicas": answer.as_ref().ok().and_then(|info| info.local_replicas).map(counts_json),
        "data_directories": answer.as_ref().ok().map(|info| {
            info.data_directories.iter().map(directory_json).collect::<Vec<_>>()
        }),
        "broker_epoch": node.broker_epoch,
        "leaders": node.leaders,
        "replicas": node.replicas,
        "draining": node.draining,
        "leaving_replicas": node.leaving_replicas,
    })
}

fn counts_json(counts: v1::LocalReplicas) -> Value {
    json!({
        "opening": counts.opening,
        "leading": counts.leading,
        "accepting": counts.accepting,
        "following": counts.following,
        "leaderless": counts.leaderless,
        "offline": counts.offline,
    })
}

fn directory_json(directory: &v1::DataDirectory) -> Value {
    json!({
        "path": directory.path,
        "partitions": directory.partitions,
        "state": directory_state(directory),
        "reason": directory.reason,
    })
}

fn directory_state(directory: &v1::DataDirectory) -> &'static str {
    match directory.state() {
        v1::DataDirectoryState::Online => "online",
        v1::DataDirectoryState::Suspect => "suspect",
        v1::DataDirectoryState::Offline => "offline",
        v1::DataDirectoryState::Unspecified => "unknown",
    }
}

/// One line for each data directory that has a problem.
fn bad_directories(probe: &Probe) -> Vec<String> {
    let directories = probe.answer.iter().flat_map(|info| &info.data_directories);
    let bad = directories.filter(|directory| !directory.reason.is_empty());
    let line = |directory: &v1::DataDirectory| {
        let (node, path) = (probe.node.node_id, &directory.path);
        let (state, reason) = (directory_state(directory), &directory.reason);
        format!("  node {node}: data directory {path} is {state}: {reason}")
    };
    bad.map(line).collect()
}

fn warnings(probe: &Probe) -> impl Iterator<Item = &String> {
    probe.answer.iter().flat_map(|info| info.warnings.iter().chain(&info.open_ports))
}

fn address(endpoint: Option<&v1::Endpoint>) -> Option<String> {
    let v1::Endpoint { host, port } = endpoint?;
    Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

fn address_or_dash(endpoint: Option<&v1::Endpoint>) -> String {
    address(endpoint).unwrap_or_else(|| "-".to_owned())
}

fn listener_json(v1::Listener { name, grpc, kafka }: &v1::Listener) -> Value {
    json!({ "name": name, "grpc": address(grpc.as_ref()), "kafka": address(kafka.as_ref()) })
}

fn state(node: &v1::ClusterNode) -> &'static str {
    match (node.registered, node.fenced) {
        (false, _) => "unregistered",
        (true, true) => "fenced",
        (true, false) => "active",
    }
}

/// The cluster's view of its health, and this program's view of its nodes.
struct Status {
    health: v1::GetClusterHealthResponse,
    nodes: Vec<Probe>,
}

impl Status {
    async fn of(connection: &Connection) -> Result<Self, ClientError> {
        let timeout = connection.timeout.min(HEALTH_PATIENCE);
        let connection = Connection { timeout, ..connection.clone() };
        Self::ask(&connection.client().await?.admin()).await
    }

    async fn ask(admin: &Admin) -> Result<Self, ClientError> {
        let nodes = admin.probe(admin.local_cluster_info().await?.nodes).await;
        let health = match admin.cluster_health().await {
            // Without a majority, only the reachability of the nodes is known.
            Err(ClientError::DeadlineExceeded { .. }) => v1::GetClusterHealthResponse::default(),
            health => health?,
        };
        Ok(Self { health, nodes })
    }

    fn unreachable(&self) -> Vec<u64> {
        let gone = self.nodes.iter().filter(|probe| probe.answer.is_err());
        gone.map(|probe| probe.node.node_id).collect()
    }

    fn is_healthy(&self) -> bool {
        self.health.healthy && self.unreachable().is_empty()
    }

    /// The cluster's conditions, and those that only this program sees.
    fn conditions(&self) -> Vec<v1::HealthCondition> {
        let unreachable = name_nodes("unreachable nodes", &self.unreachable());
        let mut all = Vec::from_iter(unreachable.map(|message| NODE_DOWN.with(message)));
        // Without a majority, or from an older release, the response has no conditions.
        match self.health.conditions.is_empty() {
            true => all.extend(self.health.cluster_conditions()),
            false => all.extend(self.health.conditions.iter().cloned()),
        }
        // This program may reach a node that is cut off from the others.
        let has_reported = |id| self.health.integrity.iter().any(|node| node.node_id == id);
        let others = self.nodes.iter().filter(|probe| !has_reported(probe.node.node_id));
        all.extend(others.flat_map(|probe| &probe.answer).flat_map(|it| it.conditions.clone()));
        all.sort_by_key(|it| {
            (!it.is_error, CONDITIONS.iter().position(|known| known.name == it.name))
        });
        all
    }

    fn text(&self) -> String {
        let mut lines = vec![if self.is_healthy() { "healthy" } else { "unhealthy" }.to_owned()];
        for same in self.conditions().chunk_by(|a, b| a.name == b.name) {
            lines.extend(same.iter().map(|it| match it.node_id {
                Some(node) => format!("  node {node}: {}", it.message),
                None => format!("  {}", it.message),
            }));
            let label = if same[0].is_error { "" } else { " (warning)" };
            lines.push(format!("    {}{label}: {}", same[0].name, same[0].remedy));
        }
        // Notices, and the problems of older releases.
        let problems = self.health.address_problems.iter().chain(&self.health.stuck_coordinators);
        let mut others = Vec::from_iter(problems.map(|problem| format!("  {problem}")));
        others.extend(self.health.integrity.iter().flat_map(integrity::lines));
        for probe in &self.nodes {
            others.extend(bad_directories(probe));
            others.extend(
                warnings(probe).map(|text| format!("  node {}: {text}", probe.node.node_id)),
            );
        }
        others.retain(|other| !lines.iter().any(|line| line.ends_with(other.trim_start())));
        [lines, others].concat().join("\n")
    }

    fn json(&self) -> Value {
        let names = |refs: &[v1::PartitionRef]| refs.iter().map(name).collect::<Vec<_>>();
        json!({
            "healthy": self.is_healthy(),
            "conditions": self.conditions().iter().map(condition_json).collect::<Vec<_>>(),
            "controller": self.health.controller_id,
            "unreachable_nodes": self.unreachable(),
            "fenced_nodes": self.health.fenced_nodes,
            "starting_nodes": self.health.starting_nodes,
            "unregistered_nodes": self.health.unregistered_nodes,
            "silent_voters": self.health.silent_voters,
            "learners_behind": self.health.learners_behind,
            "address_problems": self.health.address_problems,
            "stuck_coordinators": self.health.stuck_coordinators,
            "integrity": self.health.integrity.iter().map(integrity::json).collect::<Vec<_>>(),
            "leaderless_partitions": names(&self.health.leaderless_partitions),
            "under_min_isr_partitions": names(&self.health.under_min_isr_partitions),
            "under_replicated_partitions": names(&self.health.under_replicated_partitions),
            "nodes": self.nodes.iter().map(node_json).collect::<Vec<_>>(),
        })
    }
}

fn name(partition: &v1::PartitionRef) -> String {
    format!("{}-{}", partition.topic, partition.partition)
}

fn condition_json(condition: &v1::HealthCondition) -> Value {
    json!({
        "name": condition.name,
        "severity": if condition.is_error { "error" } else { "warning" },
        "node": condition.node_id,
        "message": condition.message,
        "remedy": condition.remedy,
        "alert": condition.alert,
    })
}

/// Prints the health whenever it changes. Only `--exit-when-healthy` ends it.
async fn watch(args: &Health) -> anyhow::Result<ExitCode> {
    let started = Instant::now();
    let connection = Connection { timeout: WATCH_PATIENCE, ..args.connection.clone() };
    let format = connection.format;
    let mut told = String::new();
    loop {
        let (view, healthy) = match Status::of(&connection).await {
            Ok(status) => {
                let healthy = status.is_healthy();
                let view =
                    if format == Format::Json { status.json().to_string() } else { status.text() };
                (view, healthy)
            }
            // Retrying does not fix a wrong address.
            Err(error @ ClientError::InvalidArgument(_)) => return Err(error.into()),
            Err(error) if format == Format::Json => {
                let view = json!({ "healthy": false, "error": error.to_string() });
                (view.to_string(), false)
            }
            Err(error) => (format!("unhealthy\n  {error}"), false),
        };
        if view != told {
            output::line(&view)?;
            told = view;
        }
        if args.exit_when_healthy {
            if healthy {
                return Ok(ExitCode::SUCCESS);
            }
            if started.elapsed() >= args.connection.timeout {
                diagnose("ottla: the cluster did not become healthy in time");
                return Ok(ExitCode::FAILURE);
            }
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client::HostPort;

    fn probe(node_id: u64, reachable: bool) -> Probe {
        let node = v1::ClusterNode { node_id, registered: true, ..v1::ClusterNode::default() };
        let endpoint = HostPort::new("localhost", 7401);
        let answer = if reachable {
            Ok(v1::GetClusterInfoResponse::default())
        } else {
            Err(ClientError::Connect { endpoint, message: "refused".to_owned() })
        };
        Probe { node, answer }
    }

    /// An unreachable node makes a cluster unhealthy, even if the cluster has not noticed yet,
    /// and appears in the JSON.
    #[test]
    fn unreachable_nodes_count_and_are_shown() {
        let health = v1::GetClusterHealthResponse {
            healthy: true,
            controller_id: Some(1),
            ..v1::GetClusterHealthResponse::default()
        };
        let mut status = Status { health, nodes: vec![probe(1, true), probe(2, false)] };
        assert!(!status.is_healthy());
        assert!(
            status
                .text()
                .starts_with("unhealthy\n  unreachable nodes: node 2\n    NODE_DOWN: start")
        );
        assert_eq!(status.json()["nodes"][1]["reachable"], false);
        status.nodes.pop();
        assert_eq!((status.is_healthy(), status.text()), (true, "healthy".to_owned()));
    }
}
