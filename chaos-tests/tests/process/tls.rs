//! A running cluster changes to TLS and access control node by node, while it is written to.

use anyhow::Context as _;
use ottla_access::{CLUSTER_NAME, Operation, Permission, ResourceKind};
use ottla_chaos::process::{Cluster, PATIENCE, binary, ottla, wait_until};
use ottla_client::{
    Client, ClientOptions, Consumer, HostPort, OwnFiles, Producer, ProducerOptions, ProducerRecord,
    StartPosition, TlsFiles, TopicPartition, v1,
};
use ottla_host::{ChannelOptions, Network, Tcp};
use ottla_proto::AUDIT_TOPIC;
use ottla_proto::v1::topic_service_client::TopicServiceClient;
use ottla_tls::{Plain, Tls};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

/// The certificates of this cluster, made as its operator would.
fn certificates(dir: &Path) -> anyhow::Result<TlsFiles> {
    let node = ["node", "node", "--host", "localhost"];
    for args in [&["ca"][..], &node, &["client", "alice"]] {
        let made =
            Command::new(binary()?).arg("certs").args(args).arg("--dir").arg(dir).output()?;
        anyhow::ensure!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    }
    let own = OwnFiles { certificate: dir.join("alice.pem"), key: dir.join("alice.key") };
    Ok(TlsFiles { ca: dir.join("ca.pem"), own: Some(own) })
}

/// Opens a channel without a login, on a network that may use TLS.
pub(crate) async fn channel(network: &Arc<dyn Network>, address: &str) -> anyhow::Result<Channel> {
    let address: HostPort = address.parse()?;
    Ok(ChannelOptions::new(PATIENCE).connect(network, address.host(), address.port()).await?)
}

/// Sets options in the nodes' files. Those that are set already are replaced.
fn configure(cluster: &Cluster, options: &[(&str, String)]) -> anyhow::Result<()> {
    for node in cluster.nodes() {
        let text = fs::read_to_string(node.config_file())?;
        let mut table: toml::Table = text.parse()?;
        for (name, value) in options {
            table.insert((*name).to_owned(), value.as_str().into());
        }
        table.insert("console".to_owned(), true.into());
        fs::write(node.config_file(), table.to_string())?;
    }
    Ok(())
}

/// Restarts one node after the other, as an upgrade does.
async fn restart_each(cluster: &mut Cluster, client: &Client) -> anyhow::Result<()> {
    for id in 1..=3 {
        anyhow::ensure!(cluster.node(id).stop()?.success(), "node {id} stopped badly");
        cluster.node(id).start()?;
        wait_until("all nodes are well again", async || {
            let health = client.admin().cluster_health().await?;
            anyhow::ensure!(health.healthy, "{health:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Writes one number after the other until it is stopped. Returns how many were acknowledged.
fn write(client: &Client, from: u64, stop: &CancellationToken) -> JoinHandle<anyhow::Result<u64>> {
    let (client, stop) = (client.clone(), stop.clone());
    tokio::spawn(async move {
        let producer = Producer::new(&client, ProducerOptions::default());
        let topic = producer.topic("t").await?;
        let mut next = from;
        while !stop.is_cancelled() {
            topic.send(ProducerRecord::value(next.to_string())).await?.await?;
            next += 1;
        }
        Ok(next)
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_cluster_is_secured() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient(3).await?;
    cluster.create_topic("t", 1, &[("min.insync.replicas", "2")]).await?;
    let certs = cluster.dir().join("certs");
    let alice = certificates(&certs)?;
    let bootstrap = HostPort::parse_list(&cluster.bootstrap().join(","))?;
    let plain = Client::connect(&bootstrap, ClientOptions::default()).await?;

    let path = |name: &str| certs.join(name).display().to_string();
    configure(
        &cluster,
        &[
            ("tls", "allow".to_owned()),
            ("tls_ca", path("ca.pem")),
            ("tls_certificate", path("node.pem")),
            ("tls_key", path("node.key")),
            ("tls_client_auth", "required".to_owned()),
        ],
    )?;
    let stop = CancellationToken::new();
    let writing = write(&plain, 0, &stop);
    restart_each(&mut cluster, &plain).await?;
    stop.cancel();
    let written = writing.await??;

    // What alice does is allowed before it has to be.
    let rights = [
        (Operation::Write, ResourceKind::Topic, "t"),
        (Operation::Read, ResourceKind::Topic, "t"),
        (Operation::Describe, ResourceKind::Cluster, CLUSTER_NAME),
        (Operation::DescribeConfigs, ResourceKind::Topic, "t"),
        (Operation::DescribeConfigs, ResourceKind::Cluster, CLUSTER_NAME),
    ];
    let acls = rights.map(|(operation, kind, name)| v1::Acl {
        kind: kind.code().into(),
        name: name.to_owned(),
        user: "alice".to_owned(),
        operation: operation.code().into(),
        permission: Permission::Allow.code().into(),
        ..Default::default()
    });
    plain.admin().alter_acls(acls.into(), vec![]).await?;

    // Clients change while nodes take both.
    let secured = Client::connect_tls(alice.clone(), &bootstrap, ClientOptions::default()).await?;
    configure(&cluster, &[("tls", "require".to_owned()), ("access_control", "on".to_owned())])?;
    let stop = CancellationToken::new();
    let writing = write(&secured, written, &stop);
    restart_each(&mut cluster, &secured).await?;
    stop.cancel();
    let written = writing.await??;

    let consumer = Consumer::builder(&secured)
        .assign_at(TopicPartition::new("t", 0), StartPosition::Start)
        .build()
        .await?;
    for number in 0..written {
        let record = consumer.next_record().await?.context("it has ended")?;
        assert_eq!(record.offset, number);
        assert_eq!(record.value.as_deref(), Some(number.to_string().as_bytes()));
    }
    // She may not pause commits, and can back up her topic all the same.
    let (dir, ca) = (path("backup"), path("ca.pem"));
    let (certificate, key) = (path("alice.pem"), path("alice.key"));
    let tls = ["--tls-ca", &ca, "--tls-certificate", &certificate, "--tls-key", &key];
    let backup = ottla(
        &cluster.bootstrap(),
        &[&["backup", "create", &dir, "--topic=t"], &tls[..]].concat(),
    )?;
    assert_eq!(backup["topics"][0]["records"], written);
    let refused = secured.admin().delete_topic("t").await.expect_err("alice may not");
    assert_eq!(refused.reason(), Some(v1::ErrorReason::AccessDenied), "{refused}");
    let options =
        || ClientOptions { bootstrap_timeout: Duration::from_secs(1), ..ClientOptions::default() };
    Client::connect(&bootstrap, options()).await.expect_err("without TLS");
    let nobody = TlsFiles { ca: certs.join("ca.pem"), own: None };
    Client::connect_tls(nobody, &bootstrap, options()).await.expect_err("without a certificate");

    // Probes need no certificate, and may do without TLS. Metrics are for those who log in.
    cluster.nodes()[0].get("/readyz").await?;
    let refused = cluster.nodes()[0].get("/metrics").await.expect_err("nobody has logged in");
    assert!(refused.to_string().contains("401"), "{refused}");
    // A password must not replace the certificate at the console.
    let http = cluster.nodes()[0].http_address();
    let call = ureq::post(format!("http://{http}/ottla.v1.TopicService/ListTopics"));
    let call = call.header("content-type", "application/grpc-web+proto").config().proxy(None);
    let response = call.build().send(&[0; 5][..])?;
    let message = response.headers().get("grpc-message").context("a rejection")?.to_str()?;
    assert!(message.contains("tls_client_auth"), "{message}");
    each_node_writes_the_audit_log(&cluster, alice).await
}

/// A refusal by each node is in the one topic, wherever its leader is.
async fn each_node_writes_the_audit_log(cluster: &Cluster, alice: TlsFiles) -> anyhow::Result<()> {
    let (ca, certs) = (alice.ca.clone(), cluster.dir().join("certs"));
    let tls = Tls::open(alice).await?;
    let network = ottla_tls::outgoing(Arc::new(Tcp::default()), tls, Plain::Refused);
    for address in cluster.bootstrap() {
        let channel = channel(&network, &address).await?;
        let request = v1::DeleteTopicRequest { name: "secret".to_owned(), ..Default::default() };
        TopicServiceClient::new(channel).delete_topic(request).await.expect_err("alice may not");
    }
    let own = OwnFiles { certificate: certs.join("node.pem"), key: certs.join("node.key") };
    let bootstrap = HostPort::parse_list(&cluster.bootstrap().join(","))?;
    let files = TlsFiles { ca, own: Some(own) };
    let client = Client::connect_tls(files, &bootstrap, ClientOptions::default()).await?;
    wait_until("the refusals of all nodes are there", async || {
        let consumer = Consumer::builder(&client)
            .assign_at(TopicPartition::new(AUDIT_TOPIC, 0), StartPosition::Start);
        let consumer = consumer.build().await?;
        let mut nodes = BTreeSet::new();
        while nodes.len() < 3 {
            let next = timeout(Duration::from_secs(5), consumer.next_record());
            let record = next.await??.context("it has ended")?;
            let event: Value = serde_json::from_slice(record.value.as_deref().context("a value")?)?;
            if event["action"] == "Delete topic `secret`" {
                assert_eq!(
                    (&event["user"], &event["outcome"]),
                    (&"alice".into(), &"refused".into())
                );
                assert_eq!(event["request"], "DeleteTopicRequest");
                nodes.insert(event["node"].as_u64());
            }
        }
        Ok(())
    })
    .await
}
