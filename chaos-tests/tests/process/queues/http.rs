//! The REST API, and push to a local receiver.

use super::client;
use super::failures::letters;
use crate::queue_edges::{JOBS, PATIENCE, one_node, send};
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, wait_until};
use ottla_client::ProducerRecord;
use ring::hmac;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::time::timeout;

fn post(address: &str, path: &str, body: &Value) -> anyhow::Result<(u16, Value)> {
    let config = ureq::Agent::config_builder().http_status_as_error(false).proxy(None).build();
    let request = config.new_agent().post(format!("http://{address}/v1/{path}"));
    let mut response = request.content_type("application/json").send(body.to_string())?;
    Ok((response.status().as_u16(), serde_json::from_str(&response.body_mut().read_to_string()?)?))
}

#[tokio::test]
async fn any_node_serves_any_step_of_a_job() -> anyhow::Result<()> {
    // The REST API gets the port that is reserved for Kafka clients.
    let mut cluster =
        Cluster::start_patient_with(3, &KAFKA_LISTEN.replace("kafka", "rest")).await?;
    cluster.create_topic(JOBS, 1, &[("max.message.bytes", "1000")]).await?;
    let [first, second, third] = [1, 2, 3].map(|node| cluster.node(node).kafka_address());
    let records =
        json!([{ "value": "x".repeat(2_000) }, { "key": "k", "value": { "base64": "/wA=" } }]);
    let (status, produced) = post(&first, "topics/jobs/records", &json!({ "records": records }))?;
    assert_eq!(
        (status, &produced["records"][1]),
        (413, &json!({ "partition": 0, "offset": 0 })),
        "{produced}"
    );
    let take = || {
        let (status, taken) = post(&second, "queues/jobs/take", &json!({ "wait_ms": 30_000 }))?;
        anyhow::ensure!(status == 200, "{taken}");
        Ok(taken["jobs"][0].clone())
    };
    let settle = |job: &Value, verdict: &str| {
        let settlement = json!({ "receipt": job["receipt"], "verdict": verdict, "pause_ms": 0 });
        anyhow::Ok(post(&third, "queues/jobs/settle", &json!({ "settlements": [settlement] }))?.0)
    };
    let released = take()?;
    assert_eq!((&released["key"], &released["value"]), (&json!("k"), &records[1]["value"]));
    assert_eq!((settle(&released, "extend")?, settle(&released, "release")?), (200, 200));
    let job = take()?;
    assert_eq!(job["deliveries"], 2);
    assert_eq!((settle(&released, "reject")?, settle(&job, "accept")?), (409, 200));
    assert_eq!(post(&first, "queues/jobs/take", &json!({ "wait_ms": 0 }))?.1["jobs"], json!([]));
    assert_eq!(settle(&json!({ "receipt": "?" }), "accept")?, 400);
    assert_eq!(post(&first, "topics/none/records", &json!({ "records": [{}] }))?.0, 404);
    Ok(())
}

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
    let pushed = cluster.ottla(&["queue", "push", JOBS, "--url", &url])?;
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
