//! `ottla node format`: prepares a data directory for one node of one cluster.
//!
//! Containers start with blank volumes and without an operator, so they format by themselves.
//! If one voter lost its volume, that does no harm: the metadata records the voter's
//! directory, and the node is refused when it starts (`BLANK_DISK_OF_KNOWN_VOTER`). But
//! suppose that a majority of the voters' volumes is lost, or not mounted, while the other
//! nodes are down. Then the blank voters would found a new cluster under the old name, beside
//! the last copy of all data. No metadata is left that could refuse that.
//!
//! So with `--join` a blank directory is formatted only while a majority of the voters
//! answers, as the cluster of the expected name. A directory that is already formatted needs
//! no answer. Otherwise a cluster that is started as a whole would wait for itself.
//!
//! On Kubernetes an init container runs this command. A ConfigMap says whether it joins
//! (`OTTLA_FORMAT_JOIN`), not the pod's template, so that a change restarts nothing. Joining
//! is the default. If a cluster was to be founded and nothing said so, its pods wait in `Init`
//! and say why. Alternatives that do not work: a Job for each volume binds volumes to machines
//! before the pods' anti-affinity applies, and has to run again for each new node; Helm's
//! `IsInstall` is always true in tools that only render; a cluster id drawn at installation
//! keeps two clusters apart, but saves no data.
//!
//! Not its job: which disks a cluster admits. The node decides that from the metadata when it
//! starts.

use super::Options;
use crate::user::random_password;
use anyhow::{Context as _, bail};
use ottla_cli::failure::diagnose;
use ottla_cli::flags::duration;
use ottla_cli::output::{self, Format};
use ottla_client::v1::ErrorReason;
use ottla_client::{ClientError, UserChange};
use ottla_node::config::NodeConfig;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// A directory without either of these files is blank (docs/internals/formats.md).
const META: [&str; 2] = ["meta.properties", "meta.backup"];

/// Format this node's empty data directories.
///
/// A new cluster forms as soon as a majority of its voters start with empty directories and cannot
/// reach any voter that has data. Use --join to prevent this: it formats only if a majority of the
/// existing cluster's voters respond.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla node format --config node-1.toml
  ottla node format --config node-1.toml --superuser admin
  ottla node format --config node-4.toml --join    # join an existing cluster
  ottla node format --config node-1.toml --cluster-id $(ottla cluster new-id)")]
pub(super) struct Args {
    #[command(flatten)]
    options: Options,

    /// Format only if a majority of the cluster's voters respond. No other node is contacted if the
    /// directory is already formatted.
    #[arg(long, env = "OTTLA_FORMAT_JOIN")]
    join: bool,

    /// Create this superuser when the new cluster first starts. Setting it on one node is enough.
    /// Without --new-password-file, a random password is generated and shown once. Ignored with
    /// --join, because the cluster already exists.
    #[arg(long, value_name = "NAME")]
    superuser: Option<String>,

    /// Read the --superuser password from the first line of this file; `-` for standard input.
    #[arg(long, value_name = "FILE", requires = "superuser")]
    new_password_file: Option<PathBuf>,

    /// With --join: how long to wait for a majority of the voters, such as 500ms, 30s or 2m.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration)]
    timeout: Duration,

    /// If this node is one of these, change nothing and wait for SIGTERM. In an init container, this
    /// keeps the node stopped and its volume available to offline commands.
    #[arg(long, value_name = "NODE[,…]", env = "OTTLA_PAUSED_NODES", value_delimiter = ',')]
    pause: Vec<u64>,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub(super) format: Format,
}

pub(super) async fn run(args: &Args) -> anyhow::Result<ExitCode> {
    // The first process of a container ignores signals that it does not handle.
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        result = format(args) => result,
        _ = terminate.recv() => bail!("terminated; nothing was changed"),
    }
}

async fn format(args: &Args) -> anyhow::Result<ExitCode> {
    let config = args.options.load()?;
    if args.pause.contains(&config.node_id) {
        diagnose(&format!("node {} is paused for offline commands", config.node_id));
        return std::future::pending().await;
    }
    // Only this first data directory holds the metadata log, and with it the node's votes.
    if args.join && is_blank(&config.data_dir)? {
        see_cluster(&config, args.timeout).await.map_err(|error| {
            let advice = match error.downcast_ref().and_then(ClientError::reason) {
                Some(ErrorReason::AccessDenied) => {
                    "the voters do not accept this node's certificate as a node certificate; add \
                     one of its names to their `tls_node_names`"
                        .to_owned()
                }
                _ => format!(
                    "--join requires a response from a majority of the voters of cluster {}; to \
                     create a new cluster, format without it (with Helm, see foundCluster in \
                     docs/operate/kubernetes.md); if a majority of the disks is lost, see docs/recovery.md",
                    config.cluster_id
                ),
            };
            let dir = config.data_dir.display();
            error.context(format!("{dir} is blank and was not formatted: {advice}"))
        })?;
    }
    let formatted = ottla_node::format(&config)?;
    // A cluster that is there has users already, or gets them by `ottla user create`.
    let founds = !formatted.is_empty() && !args.join;
    let superuser = args.superuser.as_ref().filter(|_| founds);
    let password = superuser.map(|name| leave_user(&config, name, args)).transpose()?.flatten();
    let dir = config.data_dir.display().to_string();
    let paths: Vec<String> = formatted.iter().map(|path| path.display().to_string()).collect();
    match args.format {
        Format::Json => output::json(&json!({
            "formatted": !paths.is_empty(),
            "formatted_dirs": paths,
            "data_dir": dir,
            "cluster_id": config.cluster_id,
            "node_id": config.node_id,
            "superuser": superuser,
            "password": password,
        }))?,
        Format::Text if !paths.is_empty() => output::line(&format!(
            "formatted {} for node {} of cluster {}",
            paths.join(", "),
            config.node_id,
            config.cluster_id
        ))?,
        Format::Text => diagnose(&format!("{dir} is already formatted; nothing was changed")),
    }
    if let (Format::Text, Some(name)) = (args.format, superuser) {
        output::line(&format!("user {name}, which may do everything"))?;
        password.map_or(Ok(()), |password| output::line(&format!("password {password}")))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the password if it was made here.
fn leave_user(config: &NodeConfig, name: &str, args: &Args) -> anyhow::Result<Option<String>> {
    ottla_access::check_user_name(name, true).map_err(anyhow::Error::msg)?;
    let given = args.new_password_file.as_deref().map(ottla_input::first_line).transpose();
    let given = given.map_err(anyhow::Error::msg)?;
    let made = given.is_none().then(random_password);
    let password = given.or_else(|| made.clone());
    let change = UserChange { password, superuser: Some(true), ..UserChange::default() };
    ottla_node::leave_first_user(config, &change.request(name))
        .context("storing the first user")?;
    Ok(made)
}

fn is_blank(dir: &Path) -> anyhow::Result<bool> {
    for meta in META.map(|name| dir.join(name)) {
        let exists = meta.try_exists();
        if exists.with_context(|| format!("cannot tell whether {} exists", meta.display()))? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Succeeds if the cluster answers and a majority of its voters has confirmed the answer.
async fn see_cluster(config: &NodeConfig, within: Duration) -> anyhow::Result<()> {
    let answer = super::connect(config, within).await?.admin().cluster_info().await?;
    let found = answer.header.unwrap_or_default().cluster_id;
    if found != config.cluster_id {
        bail!("the voters belong to cluster {found}, expected {}", config.cluster_id);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;
    use std::net::TcpListener;

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    /// Runs `format` with `flags` while no voter answers.
    async fn run_alone(dir: &Path, flags: &[&str]) -> anyhow::Result<ExitCode> {
        // Bound, but without a gRPC server. Binding keeps other programs off the ports.
        let silent = [1, 2, 3].map(|id| (id, TcpListener::bind("127.0.0.1:0").expect("free")));
        let voter =
            |(id, at): &(u64, TcpListener)| format!("{id}={}", at.local_addr().expect("bound"));
        let voters = silent.iter().map(voter).collect::<Vec<_>>().join(",");
        let dir = dir.to_str().expect("UTF-8");
        let own = ["format", "--node-id", "1", "--cluster-id", "c", "--voters", &voters];
        let rest = ["--data-dir", dir, "--timeout", "300ms"];
        let line = Line::try_parse_from(own.iter().chain(&rest).chain(flags));
        run(&line.expect("a good line").args).await
    }

    /// Otherwise a majority of blank disks would found a second cluster beside one that is
    /// down.
    #[tokio::test]
    async fn a_blank_directory_joins_no_cluster_that_does_not_answer() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let dir = dir.path().join("data");
        let error = run_alone(&dir, &["--join"]).await.expect_err("nobody answers");
        let told = format!("{error:#}");
        assert!(told.contains("to create a new cluster, format without it"), "{told}");
        assert!(!dir.exists(), "something was made");

        run_alone(&dir, &[]).await.expect("founds");
        assert!(!is_blank(&dir).expect("can be read"));
        // As after a restart of the whole cluster.
        run_alone(&dir, &["--join"]).await.expect("needs nobody");
    }
}
