//! `ottla cluster init`: writes the files of a secured cluster. It contacts no host.

use crate::certs;
use crate::user::random_password;
use anyhow::{Context as _, anyhow, ensure};
use ottla_cli::flags::host;
use ottla_cli::output::Format;
use ottla_client::HostPort;
use ottla_profiles::ProfileFile;
use serde_json::json;
use std::fs;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

const GRPC_PORT: u16 = 7401;
const HTTP_PORT: u16 = 7501;
const KAFKA_PORT: u16 = 9092;

const ADMINISTRATOR: &str = "admin";
const METRICS_USER: &str = "prometheus";

/// Write the configuration, certificates and administrator's profile of a secured cluster.
///
/// Copy nodes/HOST to each host, and format it with `ottla node format --superuser admin
/// --new-password-file admin.password`. The directory prometheus has the files for scraping metrics.
///
/// Run the command again to renew the certificates, which are valid for a year, or with another
/// host at the end to add a node. The CA, the password and existing configurations are kept.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster init production ottla-{1,2,3}.example.net
  ottla cluster init staging 10.0.0.1 --data-dir /mnt/ottla")]
pub(crate) struct Init {
    /// Name of the cluster and of its profile: letters, digits, `_` and `-`.
    name: String,

    /// The name or address under which clients and other nodes reach each node, from node 1 on.
    #[arg(required = true, value_name = "HOST", value_parser = host)]
    hosts: Vec<String>,

    /// Directory to write to. Default: the cluster's name.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,

    /// The directory on each host to which you copy its files.
    #[arg(long, value_name = "DIR", default_value = "/etc/ottla")]
    config_dir: String,

    /// The data directory on each host.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/ottla")]
    data_dir: String,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

pub(super) fn run(args: &Init) -> anyhow::Result<()> {
    let mut profiles = ProfileFile::open()?;
    let dir = write_files(args, &mut profiles)?;
    let (name, is_default) = (&args.name, profiles.default() == Some(&args.name));
    let text = || {
        let dir = dir.display();
        let selection = match is_default {
            true => format!("commands use the profile {name}"),
            false => format!("to select the cluster, run `ottla profile use {name}`"),
        };
        format!(
            "wrote {dir}; keep it private, because it gives full access\n\
             on each host: copy {dir}/nodes/HOST/* to {}, and run\n  \
             ottla node format --config {0}/ottla.toml --superuser {ADMINISTRATOR} \
             --new-password-file - < {ADMINISTRATOR}.password\n{selection}",
            args.config_dir,
            dir = dir,
        )
    };
    let json = || json!({ "dir": dir.display().to_string(), "profile": name });
    Ok(args.format.print(text, json)?)
}

/// Returns the directory. Nothing is written if the arguments conflict with earlier files.
fn write_files(args: &Init, profiles: &mut ProfileFile) -> anyhow::Result<PathBuf> {
    let name = &args.name;
    let is_legal = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    ensure!(
        (1..=64).contains(&name.len()) && name.chars().all(is_legal),
        "{name:?} is not a cluster name: expected 1 to 64 letters, digits, `_` or `-`"
    );
    let dir = std::path::absolute(args.dir.as_deref().unwrap_or(name.as_ref()))?;
    let (ca_dir, password) = (dir.join("certs"), dir.join(format!("{ADMINISTRATOR}.password")));
    let ca_file = ca_dir.join("ca.pem").display().to_string();
    ensure!(
        !profiles.names().contains(name) || profiles.get(name)?.get("tls_ca") == Some(&ca_file),
        "the profile {name} belongs to another cluster: choose another name, or pass that \
         cluster's --dir"
    );
    let voters = voters(args, &dir.join("nodes"))?;

    create_private(&ca_dir)?;
    ensure!(
        ca_dir.join("ca.key").exists() || !password.exists(),
        "{} is missing, and the nodes would not trust a new CA: restore it",
        ca_dir.join("ca.key").display()
    );
    certs::create_authority(&ca_dir)?;
    let ca = fs::read_to_string(&ca_file).context(ca_file.clone())?;
    write_new(&password, &format!("{}\n", random_password()), 0o600)?;
    for (id, host) in (1..).zip(&args.hosts) {
        let node = dir.join("nodes").join(host);
        create_private(&node.join("certs"))?;
        certs::write_node(&ca_dir, Some(host), &node.join("certs"))?;
        certs::replace_file(&node.join("certs/ca.pem"), &ca, 0o644)?;
        write_new(&node.join("ottla.toml"), &node_config(args, id, host, &voters), 0o644)?;
    }
    let prometheus = dir.join("prometheus");
    create_private(&prometheus.join("certs"))?;
    certs::write_client(&ca_dir, METRICS_USER, &prometheus.join("certs"))?;
    certs::replace_file(&prometheus.join("certs/ca.pem"), &ca, 0o644)?;
    write_new(&prometheus.join("prometheus.yml"), &prometheus_config(args), 0o644)?;

    if !profiles.names().contains(name) {
        let settings = [
            ("bootstrap", addresses(&args.hosts, GRPC_PORT).join(",")),
            ("tls_ca", ca_file),
            ("user", ADMINISTRATOR.to_owned()),
            ("password_file", password.display().to_string()),
        ];
        profiles.set(name, settings.map(|(key, value)| (key.to_owned(), value)).into())?;
        // Another default stays, so that commands do not silently change their cluster.
        if profiles.default().is_none() {
            profiles.set_default(name)?;
        }
        profiles.save()?;
    }
    Ok(dir)
}

/// Returns the initial voters, which stay as they were first written. Checks that no host gets
/// another node's id.
fn voters(args: &Init, nodes: &Path) -> anyhow::Result<toml::Value> {
    let (mut voters, mut first_new) = (None, None);
    for (id, host) in (1..).zip(&args.hosts) {
        let count = args.hosts.iter().filter(|it| it.eq_ignore_ascii_case(host)).count();
        ensure!(count == 1, "the host {host} is listed twice");
        let path = nodes.join(host).join("ottla.toml");
        if !path.exists() {
            first_new.get_or_insert(id);
            continue;
        }
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        let mut config: toml::Table = text.parse().with_context(|| path.display().to_string())?;
        ensure!(
            first_new.is_none() && config.get("node_id") == Some(&toml::Value::Integer(id)),
            "{host} is not node {id}: list the hosts in their first order, and new ones last"
        );
        voters = voters.or(config.remove("voters"));
    }
    let known = fs::read_dir(nodes).map_or(0, Iterator::count);
    if let Some(id) = first_new.filter(|&id| id <= known as i64) {
        let nodes = nodes.display();
        return Err(anyhow!(
            "node {id} is another host: list all hosts of {nodes}, and new ones last"
        ));
    }
    let count = [5, 3].into_iter().find(|&count| args.hosts.len() >= count).unwrap_or(1);
    let initial = (1..).zip(addresses(&args.hosts[..count], GRPC_PORT));
    let initial = initial.map(|(id, address): (u64, _)| (id.to_string(), address.into()));
    Ok(voters.unwrap_or_else(|| toml::Value::Table(initial.collect())))
}

fn node_config(args: &Init, id: i64, host: &str, voters: &toml::Value) -> String {
    let any = if host.contains(':') { "[::]" } else { "0.0.0.0" };
    let [listen, http, kafka] = [GRPC_PORT, HTTP_PORT, KAFKA_PORT].map(|it| format!("{any}:{it}"));
    let [ca, certificate, key] =
        ["ca.pem", "node.pem", "node.key"].map(|it| format!("{}/certs/{it}", args.config_dir));
    let advertise = HostPort::new(host, GRPC_PORT).to_string();
    let (name, data_dir, voters) = (&*args.name, &*args.data_dir, voters.clone());
    let config = toml::toml! {
        cluster_id = name
        node_id = id
        data_dir = data_dir
        listen = listen
        advertise = advertise
        kafka_listen = kafka
        http_listen = http
        console = true
        tls = "require"
        http_tls = "require"
        tls_ca = ca
        tls_certificate = certificate
        tls_key = key
        access_control = "on"
        metrics_users = [METRICS_USER]
        voters = voters
    };
    format!("# `ottla node reference` describes all options.\n{config}")
}

fn prometheus_config(args: &Init) -> String {
    let targets = json!(addresses(&args.hosts, HTTP_PORT));
    format!(
        "global: {{scrape_interval: 15s, evaluation_interval: 15s}}
rule_files: [/usr/share/ottla/ottla.rules.yml]
scrape_configs:
  - job_name: ottla
    scheme: https
    tls_config:
      ca_file: certs/ca.pem
      cert_file: certs/{METRICS_USER}.pem
      key_file: certs/{METRICS_USER}.key
    static_configs:
      - targets: {targets}
"
    )
}

fn addresses(hosts: &[String], port: u16) -> Vec<String> {
    hosts.iter().map(|host| HostPort::new(&**host, port).to_string()).collect()
}

fn create_private(dir: &Path) -> anyhow::Result<()> {
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
    created.with_context(|| format!("creating {}", dir.display()))
}

/// Keeps an existing file, which the user may have edited.
fn write_new(path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    if path.exists() { Ok(()) } else { certs::replace_file(path, text, mode) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_node::config::NodeConfig;
    use std::os::unix::fs::PermissionsExt as _;

    /// Configures every node to find the files of node `a`.
    fn init(root: &Path, name: &str, hosts: &str) -> anyhow::Result<PathBuf> {
        let args = Init {
            name: name.to_owned(),
            hosts: hosts.split(' ').map(str::to_owned).collect(),
            dir: Some(root.join(name)),
            config_dir: root.join(name).join("nodes/a").display().to_string(),
            data_dir: root.join("data").display().to_string(),
            format: Format::Text,
        };
        write_files(&args, &mut ProfileFile::load(&root.join("profiles.toml"))?)
    }

    fn config(dir: &Path, host: &str) -> NodeConfig {
        NodeConfig::load(Some(&dir.join("nodes").join(host).join("ottla.toml")), &[])
            .expect("valid")
    }

    #[test]
    fn a_new_cluster_is_closed_and_its_files_are_private() {
        let root = tempfile::tempdir().expect("a directory");
        let dir = init(root.path(), "shop", "a b ::2").expect("written");
        let node = config(&dir, "a");
        ottla_node::check(&node).expect("it can start");
        assert_eq!((node.open_ports().len(), node.voters.len()), (0, 3));
        assert_eq!(config(&dir, "::2").advertised().to_string(), "[::2]:7401");
        assert_eq!(fs::metadata(&dir).expect("exists").permissions().mode() & 0o077, 0);

        init(root.path(), "other", "a").expect("written");
        let profiles = ProfileFile::load(&root.path().join("profiles.toml")).expect("valid");
        assert_eq!(profiles.default(), Some("shop"));
        assert_eq!(profiles.get("shop").expect("exists")["bootstrap"], "a:7401,b:7401,[::2]:7401");
    }

    #[test]
    fn a_second_run_renews_certificates_and_adds_nodes() {
        let root = tempfile::tempdir().expect("a directory");
        let dir = init(root.path(), "shop", "a b c").expect("written");
        let files =
            ["certs/ca.key", "admin.password", "nodes/a/ottla.toml", "nodes/a/certs/node.pem"];
        let read = || files.map(|file| fs::read(dir.join(file)).expect("exists"));
        let before = read();
        for hosts in ["b a c", "a d c", "a b d", "d", "a b c c"] {
            init(root.path(), "shop", hosts).expect_err(hosts);
        }
        assert_eq!(read(), before);

        init(root.path(), "shop", "a b c d e").expect("written");
        assert!(read()[..3] == before[..3] && read()[3] != before[3]);
        let added = config(&dir, "e");
        assert_eq!((added.node_id, added.voters.len()), (5, 3));

        fs::remove_file(dir.join("certs/ca.key")).expect("removed");
        init(root.path(), "shop", "a b c").expect_err("a new CA would split the cluster");
    }
}
