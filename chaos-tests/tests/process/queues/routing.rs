//! Bindings, consumer filters and temporary queues.

use super::failures::state;
use crate::plain::{ottla, succeeded};
use crate::queue_edges::{JOBS, PATIENCE, next, one_node, send};
use ottla_chaos::process::wait_until;
use ottla_client::{Client, Jobs, ProducerRecord, v1};
use serde_json::json;
use tokio::time::timeout;

async fn send_all(client: &Client, keys: &[&'static str]) -> anyhow::Result<()> {
    for key in keys {
        send(client, ProducerRecord::value(*key).routing_key(*key)).await?;
    }
    Ok(())
}

async fn expect(jobs: &mut Jobs, values: &[&str]) -> anyhow::Result<()> {
    for value in values {
        let job = next(jobs).await?;
        assert_eq!(job.value_str(), *value);
        job.accept().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_record_is_routed_by_the_bindings_at_the_time_of_its_write() -> anyhow::Result<()> {
    const KEYS: [&str; 3] = ["db.error", "db.info", "web.info"];
    let (mut cluster, client) = one_node().await?;
    for (command, pattern) in
        [("bind", "*.error"), ("bind", "db.#"), ("unbind", "*.error"), ("unbind", "db.#")]
    {
        cluster.ottla(&["queue", command, JOBS, JOBS, "--routing-pattern", pattern])?;
        send_all(&client, &KEYS).await?;
    }
    cluster.ottla(&["queue", "bind", JOBS, JOBS, "--routing-key", "last"])?;
    send_all(&client, &["last"]).await?;
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    let expected = ["db.error", "db.error", "db.info", "db.error", "db.info", "last"];
    let peeked = succeeded(ottla(&cluster, &["queue", "peek", JOBS], b"")?)?;
    assert_eq!(Vec::from_iter(str::from_utf8(&peeked)?.lines()), expected);
    expect(&mut client.queue(JOBS).open(), &expected).await?;
    assert_eq!(state(&client).await?.skipped, 7);
    Ok(())
}

#[tokio::test]
async fn a_dry_run_and_an_invalid_filter_change_nothing() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "bind", JOBS, JOBS, "--header", "a=b"])?;
    for value in [r#"{"total": 50}"#, r#"{"total": 150}"#, "not JSON"] {
        send(&client, ProducerRecord::value(value)).await?;
    }
    let policy = r#"{"total": [{"numeric": [">", 100]}]}"#;
    assert_eq!(
        cluster.ottla(&["queue", "bind", JOBS, JOBS, "--value-policy", policy, "--dry-run"])?,
        json!({ "read": 3, "matched": 1, "unparsable": 1, "examples": [{ "partition": 0, "offset": 1 }] })
    );
    for (value, position) in [
        (r#"{"total": [{"numeric": ["~", 1]}]}"#.to_owned(), "total"),
        ("{\n  total".to_owned(), "line 2"),
        (format!(r#"{{"a": ["{}"]}}"#, "x".repeat(20_000)), "byte 16384"),
    ] {
        let add =
            vec![v1::RecordFilter::default(), v1::RecordFilter { value, ..Default::default() }];
        let (group, topic) = (JOBS.to_owned(), JOBS.to_owned());
        let change =
            v1::BindShareGroupRequest { group, topic, add, replace: true, ..Default::default() };
        let error = client.admin().bind_share_group(change).await.expect_err("invalid");
        assert!(
            error.is(v1::ErrorReason::InvalidRequest) && error.to_string().contains(position),
            "{error}"
        );
    }
    assert_eq!(
        cluster.ottla(&["queue", "describe", JOBS])?["bindings"],
        json!([{ "topic": JOBS, "filters": [{ "header_policy": r#"{"a":["b"]}"# }] }])
    );
    Ok(())
}

#[tokio::test]
async fn a_filtered_consumer_commits_past_records_that_do_not_match() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    send_all(&client, &["a.x", "b.y", "c.x", "d.y"]).await?;
    let consume = ["consume", JOBS, "--until", "end", "--routing-pattern", "*.x"];
    for group in [&[][..], &["--group", "readers"]] {
        assert_eq!(succeeded(ottla(&cluster, &[&consume, group].concat(), b"")?)?, b"a.x\nc.x\n");
    }
    assert_eq!(client.admin().describe_group("readers").await?.offsets[0].offset, 4);
    Ok(())
}

#[tokio::test]
async fn a_temporary_queue_starts_at_the_end_and_is_deleted_when_idle() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    send_all(&client, &["old"]).await?;
    let filter = |key: &str| v1::RecordFilter { key: Some(key.to_owned()), ..Default::default() };
    let mut jobs = client.temporary_queue(JOBS, vec![filter("old"), filter("new")]).open();
    timeout(PATIENCE, jobs.connected()).await??;
    send_all(&client, &["other", "new"]).await?;
    expect(&mut jobs, &["new"]).await?;
    let name = client.admin().list_share_groups().await?.remove(0).group;
    cluster.ottla(&["queue", "set", &name, "--idle-timeout", "100ms"])?;
    jobs.close().await;
    wait_until("the queue is deleted", async || {
        anyhow::ensure!(client.admin().list_share_groups().await?.is_empty());
        Ok(())
    })
    .await
}

#[tokio::test]
#[ignore = "more than a minute: .ci/long faults"]
async fn a_subscriber_that_asks_for_no_jobs_keeps_its_queue() -> anyhow::Result<()> {
    let (mut cluster, client) = one_node().await?;
    let start = Some(v1::WorkStart { group: JOBS.to_owned(), ..Default::default() });
    let requests = tokio_stream::once(v1::WorkRequest { start, ..Default::default() });
    let mut service = super::ShareGroupServiceClient::new(cluster.node(1).channel()?);
    let mut stream =
        service.work(futures::StreamExt::chain(requests, tokio_stream::pending())).await?;
    stream.get_mut().message().await?;
    cluster.ottla(&["queue", "set", JOBS, "--idle-timeout", "1s"])?;
    // A coordinator forgets a silent worker after a minute.
    timeout(3 * PATIENCE, stream.get_mut().message()).await.expect_err("the stream stays open");
    assert_eq!(state(&client).await?.workers, 1);
    Ok(())
}
