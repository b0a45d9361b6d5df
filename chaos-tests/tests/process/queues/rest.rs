//! The REST API.

use super::client;
use super::failures::state;
use crate::queue_edges::{JOBS, send};
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, wait_until};
use ottla_client::ProducerRecord;
use ottla_proto::headers::DELIVER_AT;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;

fn call(
    address: &str,
    (method, path): (&str, &str),
    headers: &[(&str, &str)],
    body: &Value,
) -> anyhow::Result<(u16, Value)> {
    let config = ureq::Agent::config_builder().http_status_as_error(false).proxy(None).build();
    let request =
        ureq::http::Request::builder().method(method).uri(format!("http://{address}/v1/{path}"));
    let request =
        headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let mut response = match body {
        Value::Null => config.new_agent().run(request.body(())?)?,
        _ => config
            .new_agent()
            .run(request.header("content-type", "application/json").body(body.to_string())?)?,
    };
    Ok((response.status().as_u16(), serde_json::from_str(&response.body_mut().read_to_string()?)?))
}

fn post(address: &str, path: &str, body: &Value) -> anyhow::Result<(u16, Value)> {
    call(address, ("POST", path), &[], body)
}

/// Returns the body of a request that must succeed.
fn ok(address: &str, method: &str, path: &str, body: &Value) -> anyhow::Result<Value> {
    let (status, body) = call(address, (method, path), &[], body)?;
    anyhow::ensure!(status == 200, "{status}: {body}");
    Ok(body)
}

/// The REST API gets the port that is reserved for Kafka clients.
async fn start<const N: usize>() -> anyhow::Result<(Cluster, [String; N])> {
    let mut cluster =
        Cluster::start_patient_with(N as _, &KAFKA_LISTEN.replace("kafka", "rest")).await?;
    let addresses = std::array::from_fn(|index| cluster.node(index as u64 + 1).kafka_address());
    Ok((cluster, addresses))
}

#[tokio::test]
async fn any_node_serves_any_step_of_a_job() -> anyhow::Result<()> {
    let (cluster, [first, second, third]) = start().await?;
    cluster.create_topic(JOBS, 1, &[("max.message.bytes", "1000")]).await?;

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

#[tokio::test]
async fn a_queue_is_created_bound_counted_and_deleted() -> anyhow::Result<()> {
    let (_cluster, [node]) = start().await?;
    assert_eq!(post(&node, "queues/jbos/take", &json!({}))?.1["error"]["reason"], "UNKNOWN_GROUP");
    let created = ok(&node, "PUT", "queues/jobs", &json!({ "options": { "lease_ms": 90_000 } }))?;
    assert_eq!(
        (&created["topics"], &created["options"]["lease_ms"]),
        (&json!([JOBS]), &json!(90_000))
    );
    assert_eq!(ok(&node, "PUT", "topics/jobs", &json!({}))?["created"], false);
    let filters = json!([{ "headers": { "to": ["sms"] } }]);
    assert_eq!(
        ok(&node, "PUT", "queues/sms/bindings/jobs", &json!({ "filters": filters }))?["bindings"]
            [JOBS],
        filters
    );

    let unbound = ok(&node, "PUT", "queues/none/bindings/jobs", &json!({ "filters": [] }))?;
    assert_eq!(unbound["bindings"][JOBS], json!([]));

    // More than a queue reads ahead.
    let later = (ottla_host::wall_clock_ms() + 3_600_000).to_string();
    for (headers, count) in [
        (json!({ "to": "sms" }), 5_000),
        (json!({ "to": "sms", DELIVER_AT: later }), 7),
        (json!({}), 3),
    ] {
        let records = vec![json!({ "value": "x".repeat(500), "headers": headers }); count];
        ok(&node, "POST", "topics/jobs/records", &json!({ "records": records }))?;
    }
    ok(
        &node,
        "POST",
        "queues/sms/take",
        &json!({ "max": 2, "wait_ms": 30_000, "lease_ms": 600_000 }),
    )?;
    for (queue, expected) in [("queues/jobs", [5_003, 7, 0, 0]), ("queues/sms", [4_998, 7, 2, 0])] {
        wait_until("the jobs are counted", async || {
            let found = ok(&node, "GET", queue, &Value::Null)?;
            anyhow::ensure!(
                ["ready", "delayed", "leased", "uncounted"].map(|name| found[name].clone())
                    == expected,
                "{found}"
            );
            Ok(())
        })
        .await?;
    }
    ok(&node, "DELETE", "queues/jobs", &Value::Null)?;
    for (queue, lease_ms) in [("queues/jobs", 1), ("queues/no%20topic", 5_000)] {
        let settings = json!({ "options": { "lease_ms": lease_ms } });
        assert_eq!(call(&node, ("PUT", queue), &[], &settings)?.0, 400);
        assert_eq!(call(&node, ("GET", queue), &[], &Value::Null)?.0, 404);
    }
    assert_eq!(
        call(&node, ("PUT", "queues/jobs"), &[("content-encoding", "gzip")], &json!({}))?.0,
        415
    );
    Ok(())
}

#[tokio::test]
async fn lease_durations_survive_a_restart() -> anyhow::Result<()> {
    let (mut cluster, [node]) = start().await?;
    ok(&node, "PUT", "queues/jobs", &json!({ "options": { "lease_ms": 1_000 } }))?;
    ok(&node, "POST", "topics/jobs/records", &json!({ "records": [{}, {}] }))?;
    let take = || {
        ok(
            &node,
            "POST",
            "queues/jobs/take",
            &json!({ "max": 2, "wait_ms": 30_000, "lease_ms": 600_000 }),
        )
    };
    let extend = |job: &Value, ms: u32| {
        let settlement = json!({ "receipt": job["receipt"], "verdict": "extend", "lease_ms": ms });
        ok(&node, "POST", "queues/jobs/settle", &json!({ "settlements": [settlement] }))
    };
    let taken = take()?;
    extend(&taken["jobs"][1], 2_000)?;
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    cluster.wait_healthy().await?;
    assert_eq!((&taken["lease_ms"], &take()?["jobs"][0]["offset"]), (&json!(600_000), &json!(1)));
    let release =
        json!({ "receipt": taken["jobs"][0]["receipt"], "verdict": "extend", "lease_ms": 0 });
    let next =
        ok(&node, "POST", "queues/jobs/take", &json!({ "settlements": [release, release] }))?;
    assert_eq!((&next["jobs"][0]["offset"], &next["settlements"][0]), (&json!(0), &json!({})));
    assert_eq!(next["settlements"][1]["error"]["reason"], "JOB_NOT_LEASED");
    Ok(())
}

#[tokio::test]
async fn an_idempotency_key_drops_only_repeats() -> anyhow::Result<()> {
    let (_cluster, nodes) = start::<3>().await?;
    ok(&nodes[0], "PUT", "topics/jobs", &json!({ "partitions": 1 }))?;
    ok(&nodes[0], "PUT", "queues/jobs", &json!({ "options": { "repeat_window_ms": 600_000 } }))?;
    let requests = [
        ("order", "a b b", 200),
        ("order", "b", 200),
        ("order", "c", 422),
        ("order#1", "b", 200),
        ("", "d", 400),
        ("order", "a b b", 200),
    ];
    for ((key, values, status), node) in requests.into_iter().zip(nodes.iter().cycle()) {
        let records = Vec::from_iter(values.split(' ').map(|value| json!({ "value": value })));
        let response = call(
            node,
            ("POST", "topics/jobs/records"),
            &[("idempotency-key", key)],
            &json!({ "records": records }),
        )?;
        assert_eq!(response.0, status, "{key}: {values}");
    }
    wait_until("the repeats are counted", async || {
        ok(
            &nodes[0],
            "POST",
            "queues/jobs/take",
            &json!({ "max": 9, "wait_ms": 0, "lease_ms": 600_000 }),
        )?;
        let queue = ok(&nodes[0], "GET", "queues/jobs", &Value::Null)?;
        anyhow::ensure!(queue["leased"] == 4 && queue["totals"]["duplicates"] == 4, "{queue}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn stalled_clients_block_no_request_and_use_up_no_delivery() -> anyhow::Result<()> {
    let (cluster, [node]) = start().await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    cluster.ottla(&["queue", "set", JOBS, "--max-deliveries", "1", "--lease", "6s"])?;
    let client = client(&cluster).await?;
    // Six times as large in JSON, which exceeds the buffers of a socket.
    for _ in 0..2 {
        send(&client, ProducerRecord::value(vec![0; 1_000_000])).await?;
    }
    let mut stalled = Vec::new();
    let upload = ("topics/jobs/records", "transfer-encoding: chunked\r\n\r\n1\r\n{\r\n");
    for (path, rest) in [("queues/jobs/take", "content-length: 9\r\n\r\n{\"max\":9}")]
        .into_iter()
        .chain([upload; 8])
    {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(4_096)?;
        let mut stream = socket.connect(node.parse()?).await?;
        let head = "host: localhost\r\ncontent-type: application/json";
        stream
            .write_all(format!("POST /v1/{path} HTTP/1.1\r\n{head}\r\n{rest}").as_bytes())
            .await?;
        stalled.push(stream);
    }
    stalled[0].read_u8().await?;
    ok(&node, "POST", "topics/jobs/records", &json!({ "records": [{}] }))?;
    assert!(state(&client).await?.leased > 0, "the write waited for the stalled clients");
    wait_until("the jobs are returned", async || {
        let queue = state(&client).await?;
        anyhow::ensure!((queue.ready, queue.dead_letters) == (3, 0), "{queue:?}");
        Ok(())
    })
    .await?;
    let taken = ok(&node, "POST", "queues/jobs/take", &json!({}))?;
    assert_eq!(
        (&taken["jobs"][0]["offset"], &taken["jobs"][0]["deliveries"]),
        (&json!(0), &json!(1))
    );
    Ok(())
}

#[tokio::test]
async fn a_recreated_queue_does_not_wait_for_the_long_poll_of_its_predecessor() -> anyhow::Result<()>
{
    let (_cluster, [node]) = start().await?;
    ok(&node, "PUT", "topics/jobs", &json!({}))?;
    ok(&node, "POST", "topics/jobs/records", &json!({ "records": [{}] }))?;
    for _ in 0..2 {
        ok(&node, "PUT", "queues/jobs", &json!({ "options": { "begins_at_end": false } }))?;
        assert_eq!(
            ok(&node, "POST", "queues/jobs/take", &json!({ "wait_ms": 7_000 }))?["jobs"][0]["offset"],
            0
        );
        wait_until("the worker has left", async || {
            ok(&node, "DELETE", "queues/jobs", &Value::Null).map(drop)
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_foreign_host_name_is_rejected() -> anyhow::Result<()> {
    let (cluster, [node]) = start().await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    cluster.ottla(&["queue", "set", JOBS, "--topic", JOBS])?;
    let status = |host| call(&node, ("GET", "queues/jobs"), &[("host", host)], &Value::Null);
    assert_eq!((status("localhost:7601")?.0, status("other.example")?.0), (200, 403));
    Ok(())
}
