//! `ottla certs`: certificates for clusters without an authority of their own.

mod kubernetes;

use anyhow::{Context as _, bail, ensure};
use clap::Subcommand;
use ottla_cli::output::Format;
use ottla_tls::{Authority, Issued};
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// The name in the certificates of all nodes. Who shows one with the name in its own certificate
/// is a node to a node (`tls_node_names`).
const NODE: &str = "ottla-node";

/// How long an authority holds, and what it has signed.
const CA_DAYS: u32 = 3650;
const NODE_DAYS: u32 = 365;

/// Names of a node that commands on its own host use.
const HERE: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Generate TLS certificates for a small cluster.
///
/// A certificate authority (CA) signs the node and client certificates, and nodes and clients trust
/// that CA. All files are stored in one directory: NAME.pem is public, NAME.key is secret.
#[derive(Subcommand)]
pub(crate) enum Command {
    Ca(Ca),
    Node(Node),
    Client(Client),
    Kubernetes(kubernetes::Args),
}

/// Create a CA: the certificate ca.pem, for nodes and clients, and the signing key ca.key.
///
/// Do not store ca.key on the nodes: anyone who has it can issue any certificate.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla certs ca
  ottla certs ca --dir /root/certs --days 7300")]
pub(crate) struct Ca {
    #[command(flatten)]
    shared: Shared,

    /// Validity period in days.
    #[arg(long, value_name = "N", default_value_t = CA_DAYS, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
}

/// Create or renew a node's certificate and key. With access control enabled, this certificate
/// grants full access.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla certs node ottla-1 --host ottla-1.example.net
  ottla certs node ottla-1 --host ottla-1.example.net,10.0.0.1 --days 90")]
pub(crate) struct Node {
    /// Base name of the files: letters, digits, `.`, `_` and `-`.
    name: String,

    /// Host names and IP addresses of the node, as set in its `advertise` and `kafka_advertise`
    /// options. localhost, 127.0.0.1 and ::1 are always included.
    #[arg(long, value_name = "HOST[,…]", required = true, value_delimiter = ',')]
    host: Vec<String>,

    /// Create a CA first if none exists.
    #[arg(long)]
    create_ca: bool,

    #[command(flatten)]
    shared: Shared,

    /// Validity period in days.
    #[arg(long, value_name = "N", default_value_t = NODE_DAYS, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
}

/// Create or renew a client's certificate and key.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla certs client alice
  ottla topic list --tls-ca certs/ca.pem --tls-certificate certs/alice.pem \\
      --tls-key certs/alice.key")]
pub(crate) struct Client {
    /// Client name, used in the certificate and the file names: letters, digits, `.`, `_` and `-`.
    name: String,

    #[command(flatten)]
    shared: Shared,

    /// Validity period in days.
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
}

#[derive(clap::Args)]
struct Shared {
    /// Directory for certificates and keys.
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

pub(crate) fn run(command: &Command) -> anyhow::Result<ExitCode> {
    let (shared, name, issued) = match command {
        Command::Kubernetes(args) => return kubernetes::run(args),
        Command::Ca(args) => {
            let key = args.shared.dir.join("ca.key");
            let exists = key.try_exists().with_context(|| format!("reading {}", key.display()))?;
            ensure!(
                !exists,
                "{} exists, and replacing it would invalidate the certificates it signed: use \
                 another --dir",
                key.display()
            );
            (&args.shared, "ca", new_authority(args.days)?)
        }
        Command::Node(args) => {
            let dir = &args.shared.dir;
            if args.create_ca {
                create_authority(dir)?;
            }
            let hosts = with_loopback(args.host.iter().map(String::as_str));
            (&args.shared, &*args.name, issue(dir, (&args.name, NODE), &hosts, args.days)?)
        }
        Command::Client(args) => {
            ensure!(
                args.name != NODE,
                "{NODE} is the name that nodes use to authenticate each other"
            );
            let issued = issue(&args.shared.dir, (&args.name, &args.name), &[], args.days)?;
            (&args.shared, &*args.name, issued)
        }
    };
    let (certificate, key) = write(&shared.dir, name, &issued)?;
    let (certificate, key) = (certificate.display().to_string(), key.display().to_string());
    let text = || format!("created {certificate} and {key}");
    shared.format.print(text, || json!({ "certificate": certificate, "key": key }))?;
    Ok(ExitCode::SUCCESS)
}

fn new_authority(days: u32) -> anyhow::Result<Issued> {
    Authority::create("Ottla CA", holding(days)).map_err(anyhow::Error::msg)
}

/// Creates a CA unless `dir` has one.
pub(crate) fn create_authority(dir: &Path) -> anyhow::Result<()> {
    let ca = dir.join("ca.key");
    if !ca.try_exists().with_context(|| format!("reading {}", ca.display()))? {
        write(dir, "ca", &new_authority(CA_DAYS)?)?;
    }
    Ok(())
}

/// Writes `node.pem` and `node.key` to `to`, signed by the CA in `ca_dir`.
pub(crate) fn write_node(ca_dir: &Path, host: Option<&str>, to: &Path) -> anyhow::Result<()> {
    write(to, "node", &issue(ca_dir, ("node", NODE), &with_loopback(host), NODE_DAYS)?).map(drop)
}

/// Writes a client's certificate and key to `to`, signed by the CA in `ca_dir`.
pub(crate) fn write_client(ca_dir: &Path, name: &str, to: &Path) -> anyhow::Result<()> {
    write(to, name, &issue(ca_dir, (name, name), &[], NODE_DAYS)?).map(drop)
}

fn with_loopback<'a>(hosts: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    BTreeSet::from_iter(hosts.into_iter().chain(HERE)).into_iter().map(str::to_owned).collect()
}

fn holding(days: u32) -> Duration {
    Duration::from_secs(u64::from(days) * 24 * 60 * 60)
}

/// `file` and `name`: that of its files, and that in the certificate.
fn issue(
    dir: &Path,
    (file, name): (&str, &str),
    hosts: &[String],
    days: u32,
) -> anyhow::Result<Issued> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ['.', '_', '-'].contains(&c);
    if file.is_empty() || file.starts_with('.') || !file.chars().all(is_plain) || file == "ca" {
        bail!(
            "{file:?} is not a valid certificate name: use letters, digits, `.`, `_` and `-`, \
             and not `ca`"
        );
    }
    let read = |file: &str| match fs::read_to_string(dir.join(file)) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            bail!(
                "cannot sign: {} does not exist; create it with `ottla certs ca`",
                dir.join(file).display()
            )
        }
        read => read.with_context(|| format!("reading {}", dir.join(file).display())),
    };
    let authority = Issued { certificate: read("ca.pem")?, key: read("ca.key")? };
    let authority = Authority::open(&authority).map_err(anyhow::Error::msg);
    let authority = authority.with_context(|| format!("the authority in {}", dir.display()))?;
    authority.issue(name, hosts, holding(days)).map_err(anyhow::Error::msg)
}

/// Writes both files, the key first: a node that reads between the two waits for the other.
fn write(dir: &Path, name: &str, issued: &Issued) -> anyhow::Result<(PathBuf, PathBuf)> {
    let paths = (dir.join(format!("{name}.pem")), dir.join(format!("{name}.key")));
    fs::create_dir_all(dir).with_context(|| format!("making {}", dir.display()))?;
    for (path, text, mode) in
        [(&paths.1, &issued.key, 0o600), (&paths.0, &issued.certificate, 0o644)]
    {
        replace_file(path, text, mode)?;
    }
    Ok(paths)
}

/// Replaces a file atomically and durably.
pub(crate) fn replace_file(path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    let new = path.with_extension(format!("new-{}", std::process::id()));
    let write = || {
        let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)
    };
    write().with_context(|| format!("writing {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;
    use std::os::unix::fs::PermissionsExt as _;

    #[derive(clap::Parser)]
    struct Line {
        #[command(subcommand)]
        args: Command,
    }

    fn certs(dir: &Path, line: &str) -> Result<(), String> {
        let words = ["certs"].into_iter().chain(line.split(' '));
        let dir = ["--dir", dir.to_str().expect("UTF-8")];
        let line = Line::try_parse_from(words.chain(dir)).map_err(|error| error.to_string())?;
        run(&line.args).map(drop).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn an_authority_is_never_replaced_and_a_certificate_is() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = &dir.path().join("certs");
        let early = certs(dir, "client alice").expect_err("nobody to sign");
        assert!(early.contains("create it with `ottla certs ca`"), "{early}");
        certs(dir, "node n --host h --create-ca").expect("made");
        let authority = fs::read(dir.join("ca.key")).expect("made too");
        certs(dir, "node n --host h --create-ca").expect("made again");
        assert_eq!(fs::read(dir.join("ca.key")).expect("the same"), authority);
        let twice = certs(dir, "ca").expect_err("there is one");
        assert!(twice.contains("use another --dir"), "{twice}");

        let read = |file: &str| fs::read_to_string(dir.join(file)).expect("a file");
        certs(dir, "client alice").expect("made");
        let first = (read("alice.pem"), read("alice.key"));
        certs(dir, "client alice").expect("made again");
        let second = (read("alice.pem"), read("alice.key"));
        assert!(first.0 != second.0 && first.1 != second.1);
        for secret in ["ca.key", "alice.key"] {
            let mode = fs::metadata(dir.join(secret)).expect("a file").permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{secret}");
        }
        assert_eq!(fs::read_dir(dir).expect("a directory").count(), 6, "nothing is left over");

        for wrong in ["client ca", "client ../x", "client .x", "node n", "client a --days 0"] {
            certs(dir, wrong).expect_err(wrong);
        }
    }
}
