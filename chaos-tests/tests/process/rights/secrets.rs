//! What becomes of passwords.

use super::{Guarded, NAME, PASSWORD};
use crate::bundle::opened;
use crate::plain::{ottla, succeeded};
use anyhow::Context as _;
use ottla_access::{Operation, ResourceKind};
use ottla_chaos::process::{Cluster, binary, wait_until};
use ottla_client::{Client, ClientOptions, HostPort, v1};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// `alice:correct horse`, as HTTP has it.
const HEADER: &str = "YWxpY2U6Y29ycmVjdCBob3JzZQ";

/// Parts of the password in base64, at each of the three alignments.
const ENCODED: [&str; 3] = ["Y29ycmVjdCBob3Jz", "b3JyZWN0IGhvcnNl", "cnJlY3QgaG9y"];

fn files_below(dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let (mut files, mut dirs) = (Vec::new(), vec![dir.to_owned()]);
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            if path.is_dir() { dirs.push(path) } else { files.push(path) }
        }
    }
    Ok(files)
}

/// Neither in the nodes' logs, however much they say, nor in metadata, topics or a bundle.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_is_written_nowhere() -> anyhow::Result<()> {
    let mut guarded = Guarded::start_with("log_level = \"trace\"\n").await?;
    assert_eq!(guarded.seen_by("alice").await?, Vec::<String>::new());
    let certs = guarded.cluster.dir().join("certs");
    let bundle = guarded.cluster.dir().join("bundle.tar.gz");
    let made = Command::new(binary()?)
        .args(["cluster", "debug-bundle", "--output"])
        .arg(&bundle)
        .args(["--bootstrap", &guarded.cluster.bootstrap().join(","), "--tls-ca"])
        .arg(&guarded.ca)
        .args(["--user", "alice"])
        .env("OTTLA_PASSWORD", PASSWORD)
        .output()?;
    succeeded(made)?;
    let unpacked = guarded.cluster.dir().join("bundle");
    fs::create_dir(&unpacked)?;
    succeeded(Command::new("tar").arg("-xzf").arg(&bundle).arg("-C").arg(&unpacked).output()?)?;
    // Everything is on the disk.
    anyhow::ensure!(guarded.cluster.node(1).stop()?.success(), "stopped badly");

    let key = fs::read_to_string(certs.join("node.key"))?;
    let key = key.lines().nth(1).context("a key")?;
    let mut has_logged_in = false;
    for path in files_below(guarded.cluster.dir())? {
        let bytes = fs::read(&path)?;
        let text = String::from_utf8_lossy(&bytes);
        let has = |secret: &str| text.contains(secret);
        assert!(!has(PASSWORD) && !has(HEADER), "{}", path.display());
        assert!(!has(key) || path.starts_with(&certs), "{}", path.display());
        has_logged_in |= path.ends_with("log") && has("alice");
    }
    assert!(has_logged_in, "there is no log in which a password could be");
    Ok(())
}

/// Only the metadata files contain it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirrors_password_is_never_shown() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    guarded.allow("alice", Operation::All, ResourceKind::Topic, NAME).await?;
    let cluster = Cluster::start_patient_with(1, "log_level = \"trace\"\n").await?;
    let node = &cluster.nodes()[0];
    let source = v1::MirrorSource {
        bootstrap_servers: vec![guarded.cluster.nodes()[0].kafka_address()],
        tls: true,
        tls_ca: fs::read_to_string(&guarded.ca)?,
        sasl_mechanism: "PLAIN".to_owned(),
        sasl_username: "alice".to_owned(),
        sasl_password: PASSWORD.to_owned(),
        ..Default::default()
    };
    let (name, source) = ("east".to_owned(), Some(source));
    let request = v1::CreateMirrorRequest { name, source, ..Default::default() };
    let mut shown = vec![format!("{request:?}")];
    let bootstrap = HostPort::parse_list(&node.address())?;
    let client = Client::connect(&bootstrap, ClientOptions::default()).await?;
    client.admin().create_mirror(request).await?;
    wait_until("the topic is copied", async || {
        let metrics = node.get("/metrics").await?;
        let copying = r#"ottla_mirror_partitions{mirror="east",state="copying"} 1"#;
        anyhow::ensure!(metrics.contains(copying), "{metrics}");
        Ok(())
    })
    .await?;

    let run = |args: &[&str], path: &Path| {
        let path = path.display().to_string();
        let output = ottla(&cluster, &[args, &[path.as_str()]].concat(), b"")?;
        anyhow::Ok(String::from_utf8(succeeded(output)?)?)
    };
    let dump = run(&["log", "dump", "--records"], &node.data_dir())?;
    assert!(dump.contains("hidden: contains mirror credentials"), "{dump}");
    let backup = cluster.dir().join("backup");
    run(&["backup", "create"], &backup)?;
    shown.extend([dump, fs::read_to_string(backup.join("manifest.json"))?, node.log()?]);
    let bundle = cluster.dir().join("bundle.tar.gz");
    run(&["cluster", "debug-bundle", "--output"], &bundle)?;
    let files = opened(&bundle, &cluster.dir().join("bundle"))?;
    assert!(files["mirrors/described.json"].contains("SASL_SSL (PLAIN)"), "{files:?}");
    shown.extend(files.into_values());
    for text in shown {
        assert!(!ENCODED.iter().chain([&PASSWORD]).any(|secret| text.contains(secret)), "{text}");
    }
    Ok(())
}
