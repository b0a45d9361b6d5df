//! `ottla dev`: runs a local cluster in the foreground. Each node is a separate process, so
//! that users can kill it.

mod fixture;
mod network;
mod secure;

use anyhow::{Context, bail};
use futures::future::{FutureExt, select_all};
use ottla_cli::failure::diagnose;
use ottla_cli::local::{Cluster, Layout, Plan, Process, healthy, ports};
use ottla_cli::output::{self, Format};
use ottla_client::{ClientOptions, Credentials, DEFAULT_BOOTSTRAP, HostPort};
use serde_json::json;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tempfile::TempDir;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, sleep};

/// How long nodes may take to stop before they are killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause before a dead node is restarted. Without it, a node that cannot start would fill its
/// log.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// How often it is said why the cluster is not ready. It may wait for its user, as when a disk
/// is full.
const TOLD_EVERY: Duration = Duration::from_secs(15);

/// Start a local cluster for development.
///
/// Runs in the foreground until Ctrl-C. Each node is a separate process, and its PID is printed so
/// that you can kill it to test failover. Once the cluster is up, `ready` is printed on its own
/// line. Running again with the same directory restarts the same cluster with its data.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla dev
  ottla dev --nodes 1 --dir /tmp/one
  ottla dev --any-port --restart
  ottla dev --secure --dir /tmp/secured
  ottla dev --nodes 1 --listen 0.0.0.0 --port-map 19092:9092")]
pub(crate) struct Args {
    /// Number of nodes. Default: the number already in the directory, or 3 for a new cluster.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=5))]
    nodes: Option<u16>,

    /// Directory for the cluster's configuration and data.
    #[arg(long, value_name = "DIR", default_value = "ottla-data")]
    dir: PathBuf,

    /// Use free ports instead of 7401… (gRPC), 7501… (HTTP) and 9092… (Kafka).
    #[arg(long)]
    any_port: bool,

    /// Enable TLS and access control. Creates certificates and an administrator, and prints login
    /// instructions. A cluster created with this flag stays secured on later runs.
    #[arg(long)]
    secure: bool,

    /// Apply this file or directory, as `ottla apply` does, before the cluster is ready. May be repeated.
    #[arg(long, value_name = "PATH")]
    apply: Vec<PathBuf>,

    /// As in `ottla apply`.
    #[arg(long, value_name = "NAME[,…]", value_delimiter = ',', requires = "apply")]
    allow: Vec<String>,

    /// Restart nodes automatically when they exit.
    #[arg(long)]
    restart: bool,

    /// Run for a test, on free ports and in a temporary directory. Each line of standard input is a
    /// command: `kill NODE`, `freeze NODE`, `resume NODE`, `restart NODE` or `leader TOPIC PARTITION`.
    /// When the input closes, the nodes are killed and their data is deleted.
    #[arg(long, conflicts_with_all = ["dir", "restart"])]
    fixture: bool,

    /// Output format for addresses and events.
    #[arg(long, value_enum, default_value_t)]
    format: Format,

    #[command(flatten)]
    network: network::NetworkArgs,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    // Handle signals before any node is started, so that none is left running.
    let mut stop = StopSignals::new()?;
    if args.fixture {
        fixture::check_options()?;
    }
    let documents = (!args.apply.is_empty()).then(|| ottla_apply::load(&args.apply)).transpose()?;
    let temporary = args
        .fixture
        .then(|| TempDir::with_prefix("ottla-"))
        .transpose()
        .context("cannot create a temporary directory")?;
    let layout = Layout::open(temporary.as_ref().map_or(&args.dir, TempDir::path))?;
    let plan = plan(&args, &layout)?;
    layout.check_stopped(&plan)?;
    let exposure = tokio::select! {
        exposure = args.network.exposure() => exposure?,
        () = stop.received() => return Ok(ExitCode::SUCCESS),
    };
    let plan = match exposure {
        Some(exposure) => ports::exposed(plan, exposure)?,
        None if args.any_port || args.fixture => plan,
        None => ports::standard(plan)?,
    };
    if plan.secure {
        secure::make_certificates(&layout, &plan)?;
    } else if plan.exposure.as_ref().is_some_and(|it| !it.ip.is_loopback()) {
        diagnose("anyone who can connect has full access; --secure requires a login");
    }
    // Each node is another process of this binary.
    let program = std::env::current_exe().context("cannot locate the current executable")?;
    let mut dev = Dev { args, documents, cluster: Cluster::start(program, layout, plan)? };
    let outcome = tokio::select! {
        outcome = dev.supervise() => outcome,
        () = stop.received() => Ok(()),
    };
    tokio::select! {
        () = dev.stop() => {}
        // On a second signal, exit at once. The remaining nodes are killed with `dev`.
        () = stop.received() => {}
    }
    outcome.map(|()| ExitCode::SUCCESS)
}

/// The cluster stored in the directory, or a new one.
fn plan(args: &Args, layout: &Layout) -> anyhow::Result<Plan> {
    let Some(known) = layout.load()? else {
        let cluster_id = uuid::Uuid::new_v4().to_string();
        let plan = Plan::new(cluster_id, args.nodes.unwrap_or(3));
        return Ok(Plan { secure: args.secure, ..plan });
    };
    let plan = Plan { secure: known.secure || args.secure, ..known };
    match args.nodes {
        Some(nodes) if usize::from(nodes) != plan.nodes.len() => bail!(
            "{} holds a cluster of {} nodes, not {nodes}; use another --dir for another cluster",
            layout.dir().display(),
            plan.nodes.len()
        ),
        _ => Ok(plan),
    }
}

struct Dev {
    args: Args,
    documents: Option<ottla_apply::Documents>,
    cluster: Cluster,
}

impl Dev {
    async fn supervise(&mut self) -> anyhow::Result<()> {
        if self.args.fixture {
            return fixture::serve(self).await;
        }
        self.wait_until_ready().await?;
        self.watch().await
    }

    /// Returns credentials with full access.
    async fn wait_until_ready(&mut self) -> anyhow::Result<Credentials> {
        self.announce()?;
        let bootstrap = self.cluster.plan.bootstrap();
        let reach = match self.cluster.plan.secure {
            true => secure::reach(&self.cluster.layout),
            false => Credentials::from_env()?,
        };
        let mut told_at = Instant::now();
        let tell = |wrong: String| {
            if told_at.elapsed() >= TOLD_EVERY {
                told_at = Instant::now();
                diagnose(&format!("not ready yet: {wrong}"));
            }
        };
        self.cluster.wait_for(healthy(&bootstrap, &reach, tell)).await?;
        // Before the administrator is set up, because the files may give it another password.
        if let Some(documents) = &self.documents {
            let admin = reach
                .connect(&HostPort::parse_list(&bootstrap)?, ClientOptions::default())
                .await?
                .admin();
            let nodes = self.cluster.plan.nodes.len() as u32;
            Box::pin(crate::apply::set_up(
                &admin,
                documents,
                nodes,
                &self.args.allow,
                self.args.format,
            ))
            .await?;
        }
        if self.cluster.plan.secure {
            secure::introduce(&self.cluster.layout, &bootstrap, self.args.format).await?;
        }
        self.announce_ready()?;
        Ok(reach)
    }

    fn announce_ready(&self) -> anyhow::Result<()> {
        let plan = &self.cluster.plan;
        let nodes: Vec<_> = plan.nodes.iter().map(|node| plan.advertised(node)).collect();
        let bootstrap = Vec::from_iter(nodes.iter().map(|[grpc, ..]| grpc.as_str())).join(",");
        if self.args.format == Format::Json {
            output::json(&json!({ "event": "ready", "bootstrap": bootstrap }))?;
            return Ok(());
        }
        if !plan.secure && bootstrap != DEFAULT_BOOTSTRAP {
            output::line(&format!("to connect, run: export OTTLA_BOOTSTRAP={bootstrap}"))?;
        }
        if plan.exposure.is_some() {
            output::line(&format!(
                "on this host or in this container: --bootstrap {}",
                plan.bootstrap()
            ))?;
        }
        if let Some([_, http, _, rest]) = nodes.first() {
            let scheme = if plan.secure { "https" } else { "http" };
            let http = http.replace("127.0.0.1:", "localhost:");
            output::line(&format!("schema registry: {scheme}://{rest}"))?;
            output::line(&format!("in a browser: {scheme}://{http}/"))?;
        }
        output::line("ready")?;
        Ok(())
    }

    /// Prints all addresses.
    fn announce(&self) -> anyhow::Result<()> {
        let dir = self.cluster.layout.dir().display().to_string();
        let cluster_id = &self.cluster.plan.cluster_id;
        let json = || json!({ "event": "cluster", "cluster_id": cluster_id, "dir": dir });
        self.args.format.print(|| format!("cluster {cluster_id} in {dir}"), json)?;
        self.cluster.nodes.iter().try_for_each(|node| self.announce_node(node))
    }

    fn announce_node(&self, process: &Process) -> anyhow::Result<()> {
        let node = &process.node;
        let [grpc, http, kafka, rest] = self.cluster.plan.advertised(node);
        let dir = self.cluster.layout.node_dir(node).display().to_string();
        let pid = process.pid;
        match self.args.format {
            Format::Text => {
                let id = node.node_id;
                output::line(&format!(
                    "node {id}  pid {pid}  gRPC {grpc}  HTTP {http}  Kafka {kafka}  REST {rest}  {dir}"
                ))?;
            }
            Format::Json => output::json(&json!({
                "event": "node", "node": node.node_id, "pid": pid,
                "grpc": grpc, "http": http, "kafka": kafka, "rest": rest, "dir": dir,
            }))?,
        }
        Ok(())
    }

    /// Reports nodes that die, and restarts them if requested. Returns when none is left.
    async fn watch(&mut self) -> anyhow::Result<()> {
        loop {
            let (dead, status) = self.cluster.next_exit().await;
            // Another process may get this PID. A failure must not stop the other nodes.
            let _ = std::fs::remove_file(self.cluster.layout.pid_path(&dead.node));
            self.announce_death(&dead, &status)?;
            if self.args.restart {
                sleep(RESTART_PAUSE).await;
                self.cluster.restart(dead.node.node_id)?;
                self.announce_node(self.cluster.nodes.last().context("the restarted node")?)?;
            }
            if self.cluster.nodes.is_empty() {
                bail!("all nodes have exited");
            }
        }
    }

    fn announce_death(&self, dead: &Process, status: &str) -> anyhow::Result<()> {
        let (id, pid, restart) = (dead.node.node_id, dead.pid, self.args.restart);
        match self.args.format {
            Format::Json => output::json(&json!({
                "event": "gone", "node": id, "pid": pid, "status": status, "restart": restart,
            }))?,
            Format::Text if restart => {
                diagnose(&format!("node {id} (pid {pid}) exited: {status}; restarting it"));
            }
            Format::Text => {
                let config = self.cluster.layout.config_path(&dead.node);
                diagnose(&format!(
                    "node {id} (pid {pid}) exited: {status}; to restart it, restart `ottla dev`, \
                     or run it separately: ottla node --config {}",
                    config.display()
                ));
                let (running, total) = (self.cluster.nodes.len(), self.cluster.plan.nodes.len());
                if running > 0 && running * 2 <= total {
                    diagnose(&format!(
                        "{} of {total} nodes have exited; the cluster needs a majority to work",
                        total - running
                    ));
                }
            }
        }
        Ok(())
    }

    /// Stops all nodes at once, gracefully if possible.
    async fn stop(&mut self) {
        if self.args.fixture {
            self.cluster.stop(Duration::ZERO).await;
            return;
        }
        for id in self.cluster.stop(STOP_TIMEOUT).await {
            let seconds = STOP_TIMEOUT.as_secs();
            diagnose(&format!("node {id} did not stop within {seconds} s and was killed"));
        }
    }
}

/// SIGINT, SIGTERM or SIGHUP (the terminal was closed).
struct StopSignals([Signal; 3]);

impl StopSignals {
    fn new() -> anyhow::Result<Self> {
        let watch = |kind| signal(kind).context("cannot watch for signals");
        Ok(Self([
            watch(SignalKind::interrupt())?,
            watch(SignalKind::terminate())?,
            watch(SignalKind::hangup())?,
        ]))
    }

    async fn received(&mut self) {
        select_all(self.0.iter_mut().map(|signal| signal.recv().boxed())).await;
    }
}
