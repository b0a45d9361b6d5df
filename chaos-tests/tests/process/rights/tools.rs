//! Backups and debug bundles on a cluster that requires TLS and a login.

use super::{Guarded, NAME, PASSWORD, acl};
use crate::bundle::opened;
use crate::plain::succeeded;
use anyhow::Context as _;
use ottla_access::{CLUSTER_NAME, Operation, ResourceKind};
use ottla_chaos::process::binary;
use ottla_client::v1;
use serde_json::{Value, json};
use std::io::Write as _;
use std::net::TcpListener;
use std::process::{Command, Stdio};

/// `ottla` with the cluster's address and authority, run in the cluster's directory.
fn ottla(guarded: &Guarded, args: &[&str]) -> anyhow::Result<Command> {
    let mut command = Command::new(binary()?);
    command.args(args).current_dir(guarded.cluster.dir());
    command.env("OTTLA_BOOTSTRAP", guarded.cluster.bootstrap().join(","));
    command.env("OTTLA_TLS_CA", &guarded.ca);
    Ok(command)
}

/// Runs a command that must succeed, and returns its output.
fn run(command: &mut Command, input: &str) -> anyhow::Result<Vec<u8>> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    child.stdin.take().context("a pipe")?.write_all(input.as_bytes())?;
    succeeded(child.wait_with_output()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_created_and_restored_with_a_login() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    guarded.allow("alice", Operation::All, ResourceKind::Cluster, CLUSTER_NAME).await?;
    for topic in [NAME, "copy"] {
        guarded.allow("alice", Operation::All, ResourceKind::Topic, topic).await?;
    }
    let as_alice = |args: &[&str], input| {
        run(
            ottla(&guarded, args)?.env("OTTLA_USER", "alice").env("OTTLA_PASSWORD", PASSWORD),
            input,
        )
    };
    as_alice(&["produce", NAME], "one\ntwo\n")?;
    let back_up = || as_alice(&["backup", "create", "backup"], "");
    let is_incomplete = |kind| back_up().is_err_and(|it| it.to_string().contains(kind));
    assert!(is_incomplete("may hide topics"));
    guarded.allow("alice", Operation::Read, ResourceKind::Topic, "*").await?;
    assert!(is_incomplete("may hide groups"));
    guarded.allow("alice", Operation::Describe, ResourceKind::Group, "*").await?;
    let permission = v1::AclPermission::Deny.into();
    let denial =
        vec![v1::Acl { permission, ..acl("*", Operation::All, ResourceKind::Topic, "secret") }];
    guarded.admin.alter_acls(denial.clone(), vec![]).await?;
    assert!(is_incomplete("may hide topics"));
    guarded.admin.alter_acls(vec![], denial).await?;
    back_up()?;
    as_alice(&["backup", "restore", "backup", "--topic", NAME, "--as", "copy"], "")?;
    assert_eq!(
        as_alice(&["consume", "copy", "--from", "start", "--until", "end"], "")?,
        b"one\ntwo\n"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_an_own_topic_causes_no_denied_request() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    guarded.allow("alice", Operation::All, ResourceKind::Topic, NAME).await?;
    let mut deletion = ottla(&guarded, &["topic", "delete", NAME])?;
    run(deletion.env("OTTLA_USER", "alice").env("OTTLA_PASSWORD", PASSWORD), "")?;
    let log = guarded.cluster.nodes()[0].log()?;
    assert!(log.contains("DeleteTopicRequest") && !log.contains("refused: "), "{log}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_cannot_change_the_schema_that_validates_it() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    guarded.allow("alice", Operation::Write, ResourceKind::Topic, NAME).await?;
    let alice = guarded.client_as("alice").await?;
    let id = crate::schemas::register(&alice, NAME, "total").await?;
    let set = [("schema.value.validation".to_owned(), "json".to_owned())].into();
    guarded
        .admin
        .alter_topic(NAME, ottla_client::TopicChange { set, ..Default::default() })
        .await?;
    assert_eq!(crate::schemas::register(&alice, NAME, "total").await?, id);
    let (admin, path) = (alice.admin(), format!("/subjects/{NAME}-value/versions"));
    let anything = json!({ "schemaType": "JSON", "schema": "{}" }).to_string();
    let denied = admin.call_registry("POST", &path, &anything).await;
    assert!(format!("{denied:?}").contains("AlterConfigs"), "{denied:?}");
    guarded.allow("alice", Operation::AlterConfigs, ResourceKind::Topic, NAME).await?;
    assert_eq!(admin.call_registry("POST", &path, &anything).await?.status, 200);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bundle_has_the_metrics_that_its_user_may_read() -> anyhow::Result<()> {
    let guarded = Guarded::start_with("http_tls = \"require\"\n").await?;
    guarded.allow("alice", Operation::All, ResourceKind::Cluster, CLUSTER_NAME).await?;
    let http = guarded.cluster.nodes()[0].http_address();
    // It never responds, so a request through it would time out.
    let proxy = TcpListener::bind("127.0.0.1:0")?;
    let proxy_url = format!("http://{}", proxy.local_addr()?);
    let bundle = |user: &str| {
        let (file, dir) = (format!("{user}.tar.gz"), guarded.cluster.dir());
        let mut command = ottla(&guarded, &["cluster", "debug-bundle", "--output", &file])?;
        command.args(["--format", "json", "--http", &format!("1={http}")]);
        // Standard input can be read only once, but gRPC and HTTP both need the password.
        command.args(["--user", user, "--password-file", "-"]);
        command.env("ALL_PROXY", &proxy_url).env_remove("NO_PROXY").env_remove("no_proxy");
        let report: Value = serde_json::from_slice(&run(&mut command, PASSWORD)?)?;
        anyhow::Ok((report, opened(&dir.join(file), &dir.join(user))?))
    };

    let (report, files) = bundle("alice")?;
    assert_eq!(report["missing"], json!([]));
    assert!(files["nodes/1/metrics.txt"].contains("\nottla_partitions_led "));
    assert!(files["queues/described.json"].contains("\"queues\""));
    assert!(files["transactions/list.json"].contains("\"transactions\""));

    let (report, files) = bundle("eve")?;
    assert!(report["missing"].to_string().contains("403 Forbidden"), "{report}");
    assert!(!files.contains_key("nodes/1/metrics.txt"));
    assert!(files["nodes/1/readyz.txt"].starts_with("ready"));

    run(&mut ottla(&guarded, &["node", "health", "--http", &http])?, "").map(drop)
}
