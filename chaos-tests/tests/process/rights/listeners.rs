//! A cluster whose default listener admits only nodes, so that a client fails if it is ever given
//! one of those addresses.

use super::{NAME, PASSWORD, acl};
use crate::queue_edges::{PATIENCE, next};
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_access::{Operation as O, ResourceKind as K};
use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, Node, wait_until};
use ottla_client::v1::ErrorReason as R;
use ottla_client::{
    Client, ClientOptions, Consumer, HostPort, Login, OffsetReset, ProducerRecord, UserChange, v1,
};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::ApiError;
use ottla_proto::internal::v1::transaction_service_client::TransactionServiceClient;
use prost::Message as _;
use tokio::time::timeout;
use tonic::transport::Endpoint;
use v1::log_service_client::LogServiceClient;

const OUTSIDE: &str = "127.0.0.2";

fn outside(address: &str) -> String {
    address.replace("127.0.0.1", OUTSIDE)
}

/// Restarts a node with the listener `external`, whose Kafka port advertises `kafka`.
fn reconfigure(node: &mut Node, kafka: &str) -> anyhow::Result<()> {
    let options = format!(
        r#"access_control = "on"
        authentication = ["node"]
        console = true
        http_listener = "external"
        metrics_users = ["prometheus"]
        [listeners.external]
        listen = "{}"
        kafka_listen = "{}"
        kafka_advertise = "{kafka}"
        authentication = ["plain"]"#,
        outside(&node.address()),
        outside(&node.kafka_address()),
    );
    let mut table: toml::Table = std::fs::read_to_string(node.config_file())?.parse()?;
    table.extend(options.parse::<toml::Table>()?);
    std::fs::write(node.config_file(), table.to_string())?;
    node.stop()?;
    node.start()
}

async fn address_problems(admin: &ottla_client::Admin, expected: &str) -> anyhow::Result<()> {
    wait_until(expected, async || {
        let health = admin.cluster_health().await?;
        let is_reported = health.address_problems.iter().any(|one| one.contains(expected));
        anyhow::ensure!(is_reported && !health.healthy, "{health:?}");
        Ok(())
    })
    .await
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

/// Describes the topic through the console of node 1 at node 2. Returns the gRPC status.
fn through_console(cluster: &Cluster, authorization: &str) -> anyhow::Result<String> {
    let message = v1::DescribeTopicRequest { name: NAME.to_owned(), local: true }.encode_to_vec();
    let body = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
    let http = cluster.nodes()[0].http_address();
    let response = ureq::post(format!("http://{http}/ottla.v1.TopicService/DescribeTopic"))
        .header("content-type", "application/grpc-web+proto")
        .header("ottla-node", "2")
        .header("authorization", authorization)
        .config()
        .proxy(None)
        .build()
        .send(&body[..])?;
    Ok(response.headers().get("grpc-status").map_or(Ok("0"), |it| it.to_str())?.to_owned())
}

fn scrape(node: &Node, authorization: &str) -> anyhow::Result<u16> {
    let request = ureq::get(format!("http://{}/metrics", node.http_address()));
    let config = request.header("authorization", authorization).config().proxy(None);
    Ok(config.http_status_as_error(false).build().call()?.status().as_u16())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_stay_on_the_listener_that_they_came_through() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient(3).await?;
    cluster.create_topic(NAME, 3, &[]).await?;
    let inside = HostPort::parse_list(&cluster.bootstrap().join(","))?;
    let admin = Client::connect(&inside, ClientOptions::default()).await?.admin();
    let kafka: Vec<_> = cluster.nodes().iter().map(|node| outside(&node.kafka_address())).collect();
    reconfigure(cluster.node(1), &kafka[0])?;
    address_problems(&admin, "on listener `external`: 2, 3").await?;
    reconfigure(cluster.node(2), &kafka[0])?;
    address_problems(&admin, &format!("advertise {}: 1, 2", kafka[0])).await?;
    for id in [2, 3] {
        wait_until("all replicas are in sync", async || {
            let health = admin.cluster_health().await?;
            anyhow::ensure!(health.under_replicated_partitions.is_empty(), "{health:?}");
            Ok(())
        })
        .await?;
        reconfigure(cluster.node(id), &kafka[id as usize - 1])?;
    }
    cluster.wait_healthy().await?;
    let info = cluster.operate(&["info"])?;
    assert_eq!(info["nodes"][2]["listeners"][1]["kafka"], kafka[2]);

    for user in ["alice", "prometheus"] {
        let password = Some(PASSWORD.to_owned());
        admin.alter_user(user, UserChange { password, ..UserChange::default() }).await?;
    }
    let kinds = [K::Topic, K::Group, K::TransactionalId];
    admin.alter_acls(kinds.map(|kind| acl("alice", O::All, kind, "*")).into(), vec![]).await?;
    cluster.wait_healthy().await?;

    let (login, options) = (Login::new("alice", PASSWORD), ClientOptions::default);
    let rejected = Client::connect_plaintext_as(&login, &inside, options()).await;
    assert!(rejected.expect_err("only for nodes").is(R::AuthenticationFailed));
    let bootstrap = HostPort::parse_list(&outside(&cluster.nodes()[0].address()))?;
    let rejected = Client::connect(&bootstrap, options()).await;
    assert!(rejected.expect_err("anonymous").is(R::AuthenticationFailed));

    let alice = Client::connect_plaintext_as(&login, &bootstrap, options()).await?;
    let consumer = Consumer::builder(&alice).group("readers").subscribe([NAME]);
    let consumer = consumer.reset(OffsetReset::Earliest).build().await?;
    let mut jobs = alice.work_queue(NAME).open();
    for key in 0..12 {
        alice.producer().send_and_wait(NAME, ProducerRecord::keyed(key.to_string(), "job")).await?;
        timeout(PATIENCE, consumer.next_record()).await??.context("a record")?;
        next(&mut jobs).await?.accept().await?;
    }
    consumer.close().await?;

    let mut redirects = 0;
    for node in cluster.nodes() {
        let channel = Endpoint::from_shared(format!("http://{}", outside(&node.address())))?;
        let channel = channel.connect().await?;
        let fetch = v1::FetchRequest { topic: NAME.to_owned(), ..Default::default() };
        let mut request = tonic::Request::new(fetch);
        request.metadata_mut().insert("authorization", login.authorization().parse()?);
        if let Err(status) = LogServiceClient::new(channel.clone()).fetch(request).await {
            assert_eq!(ApiError::from_status(&status).leader.context("a redirect")?.host, OUTSIDE);
            redirects += 1;
        }
        let request = ottla_proto::internal::v1::WriteMarkerRequest::default();
        let status = TransactionServiceClient::new(channel).write_marker(request).await;
        assert!(status.expect_err("internal").message().contains("default listener"));
    }
    assert_eq!(redirects, 2);

    let all_topics = MetadataRequest { topics: None, ..Default::default() };
    let mut connection = Connection::open(&kafka[0]).await?;
    connection.ask(12, &all_topics).await.expect_err("closed before a login");
    let mut connection = Connection::open(&kafka[0]).await?;
    assert_eq!(connection.log_in("alice", PASSWORD).await?, ErrorCode::None);
    let brokers = connection.ask(12, &all_topics).await?.brokers;
    assert_eq!(Vec::from_iter(brokers.iter().map(|it| format!("{}:{}", it.host, it.port))), kafka);
    // As Java's consumer looks up the topics that a pattern has matched.
    let topic_id = connection.ask(12, &all_topics).await?.topics[0].topic_id;
    let topics = Some(vec![MetadataTopicName { topic_id, name: Some(String::new()) }]);
    let found = connection.ask(12, &MetadataRequest { topics, ..Default::default() }).await?;
    assert_eq!((found.topics[0].error_code, found.topics[0].topic_id), (ErrorCode::None, topic_id));
    let find = FindCoordinatorRequest { key: "readers".to_owned(), ..Default::default() };
    assert_eq!(connection.ask(3, &find).await?.host, OUTSIDE);

    let node = &cluster.nodes()[0];
    assert_eq!(scrape(node, &basic("prometheus", PASSWORD))?, 200);
    assert_eq!((scrape(node, &login.authorization())?, scrape(node, "")?), (403, 401));

    // The second node judges the caller, not the node that forwards the call.
    assert_eq!(through_console(&cluster, &login.authorization())?, "0");
    assert_eq!(through_console(&cluster, &basic("prometheus", PASSWORD))?, "7");
    assert_eq!(through_console(&cluster, &basic("alice", "wrong"))?, "16");
    let forged = STANDARD.encode(r#"{"name": "x", "host": "", "proof": "Node"}"#);
    assert_eq!(through_console(&cluster, &format!("Ottla-Forwarded {forged}"))?, "16");
    let denied =
        |log: String| log.lines().any(|it| it.contains("prometheus") && it.contains("refused"));
    assert!(denied(cluster.nodes()[1].log()?));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_damaged_metadata_does_not_trust_its_users() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient(3).await?;
    let change = UserChange { password: Some(PASSWORD.to_owned()), ..UserChange::default() };
    crate::queues::client(&cluster).await?.admin().alter_user("prometheus", change).await?;
    let kafka = outside(&cluster.node(1).kafka_address());
    reconfigure(cluster.node(1), &kafka)?;
    let login = basic("prometheus", PASSWORD);
    let is_served = |node: &Node| {
        anyhow::ensure!(scrape(node, &login)? == 200);
        Ok(())
    };
    wait_until("the user is known", async || is_served(&cluster.nodes()[0])).await?;
    (1..=3).try_for_each(|id| cluster.node(id).kill())?;
    cluster.node(1).start()?;
    wait_until("an intact node serves metrics alone", async || is_served(&cluster.nodes()[0]))
        .await?;

    cluster.node(1).kill()?;
    std::fs::write(cluster.node(1).data_dir().join("metadata/vote"), "damaged")?;
    cluster.node(1).start()?;
    wait_until("the node has found the damage", async || {
        anyhow::ensure!(cluster.nodes()[0].log()?.contains("its metadata was damaged"));
        Ok(())
    })
    .await?;
    wait_until("the port is bound", async || Connection::open(&kafka).await.map(drop)).await?;
    let mut connection = Connection::open(&kafka).await?;
    // Kafka clients do not retry a rejected login, so it waits instead.
    let kafka_login = tokio::spawn(async move { connection.log_in("prometheus", PASSWORD).await });
    assert_eq!(scrape(&cluster.nodes()[0], &login)?, 503);
    let address = format!("http://{}", outside(&cluster.nodes()[0].address()));
    let channel = Endpoint::from_shared(address)?.connect().await?;
    let mut request = tonic::Request::new(v1::FetchRequest::default());
    request.metadata_mut().insert("authorization", login.parse()?);
    let status = LogServiceClient::new(channel).fetch(request).await.expect_err("is rejected");
    assert_eq!(status.code(), tonic::Code::Unavailable, "{status}");
    assert!(!kafka_login.is_finished());
    (2..=3).try_for_each(|id| cluster.node(id).start())?;
    wait_until("the node has caught up", async || is_served(&cluster.nodes()[0])).await?;
    assert_eq!(kafka_login.await??, ErrorCode::None);
    Ok(())
}
