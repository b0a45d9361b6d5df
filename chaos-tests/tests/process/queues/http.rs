//! Push to a local receiver.

use super::client;
use super::failures::letters;
use crate::queue_edges::{JOBS, PATIENCE, one_node, send};
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::ProducerRecord;
use ring::hmac;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::time::timeout;

const TOKEN: &str = "Bearer 7f3a-token";

/// Responds to one request, and returns its id and job after verifying its signature.
async fn receive(
    listener: &TcpListener,
    secret: &str,
    status: u16,
) -> anyhow::Result<(String, Value)> {
    let mut stream = BufReader::new(timeout(PATIENCE, listener.accept()).await??.0);
    let (mut headers, mut line) = (BTreeMap::new(), String::new());
    while stream.read_line(&mut line).await? > "\r\n".len() {
        let header = line.split_once(": ");
        headers.extend(header.map(|(name, value)| (name.to_lowercase(), value.trim().to_owned())));
        line.clear();
    }
    let mut body = vec![0; headers["content-length"].parse()?];
    stream.read_exact(&mut body).await?;
    let response =
        format!("HTTP/1.1 {status} Status\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
    stream.write_all(response.as_bytes()).await?;
    assert_eq!(headers["authorization"], TOKEN);
    let key = hmac::Key::new(hmac::HMAC_SHA256, &STANDARD.decode(&secret["whsec_".len()..])?);
    let signed = format!(
        "{}.{}.{}",
        headers["webhook-id"],
        headers["webhook-timestamp"],
        str::from_utf8(&body)?
    );
    assert_eq!(
        headers["webhook-signature"],
        format!("v1,{}", STANDARD.encode(hmac::sign(&key, signed.as_bytes())))
    );
    Ok((headers["webhook-id"].clone(), serde_json::from_slice::<Value>(&body)?["data"].take()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn push_retries_through_a_failover_and_makes_dead_letters() -> anyhow::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/hook", listener.local_addr()?);
    let mut cluster = Cluster::start_with(3, "push_allow = [\"http://127.0.0.1:*\"]\n").await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    cluster.ottla(&["queue", "set", JOBS, "--max-deliveries", "3", "--first-pause", "10ms"])?;
    let headers = cluster.dir().join("headers").display().to_string();
    std::fs::write(&headers, format!("\u{feff}Authorization: {TOKEN}\r\n"))?;
    let pushed =
        cluster.ottla(&["queue", "push", JOBS, "--url", &url, "--headers-file", &headers])?;
    assert_eq!(pushed["push"]["headers"], json!(["Authorization"]));
    cluster
        .ottla(&["queue", "push", JOBS, "--url", &format!("{url}/other")])
        .expect_err("it would get the token");
    let secret = pushed["secret"].as_str().context("no secret")?;
    let client = client(&cluster).await?;
    send(&client, ProducerRecord::value("fails")).await?;
    let (id, _) = receive(&listener, secret, 500).await?;
    for deliveries in [2, 3] {
        let (again, job) = receive(&listener, secret, 500).await?;
        assert_eq!((&again, &job["deliveries"]), (&id, &json!(deliveries)));
    }
    assert!(letters(&client, 1).await?[0].1.contains("500"));

    let described = client.admin().describe_share_group(JOBS).await?;
    assert!(described.push.is_some_and(|push| push.secrets.is_empty()));
    cluster.node(described.coordinator_id).kill()?;
    send(&client, ProducerRecord::value("gone")).await?;
    let (id, job) = receive(&listener, secret, 410).await?;
    assert_eq!(job["value"], "gone");
    wait_until("the push is paused", async || {
        anyhow::ensure!(
            client.admin().describe_share_group(JOBS).await?.push.is_some_and(|push| push.paused())
        );
        Ok(())
    })
    .await?;
    cluster.ottla(&["queue", "push", JOBS, "--paused", "false"])?;
    assert_eq!(receive(&listener, secret, 204).await?.0, id);
    for node in cluster.nodes() {
        assert!(!node.log()?.contains(&secret["whsec_".len()..]), "the secret is in a log");
        assert!(!node.log()?.contains(TOKEN), "the token is in a log");
    }
    Ok(())
}

#[tokio::test]
async fn push_is_off_by_default() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let error = cluster.ottla(&["queue", "push", JOBS, "--url", &url]).expect_err("off");
    assert!(error.to_string().contains("push is off"), "{error}");
    assert_eq!(client.admin().list_share_groups().await?, []);
    Ok(())
}
