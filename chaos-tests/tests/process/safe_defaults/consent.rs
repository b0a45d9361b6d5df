//! Changes that delete copies, break the order of keys, or run finished jobs again.

use super::{error, text};
use crate::kafka_calls::connect;
use crate::plain::{ottla, succeeded};
use crate::queue_edges::{JOBS, PATIENCE, next, one_node, send};
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, wait_until};
use ottla_client::v1::ErrorReason;
use ottla_client::{Client, ProducerRecord};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::{CreatePartitionsRequest, CreatePartitionsTopic};
use std::process::Output;
use tokio::time::timeout;

fn run(cluster: &Cluster, line: &str, input: &str) -> anyhow::Result<Output> {
    ottla(cluster, &Vec::from_iter(line.split(' ')), input.as_bytes())
}

async fn finish_next(client: &Client, queue: &str) -> anyhow::Result<String> {
    let mut jobs = client.work_queue(JOBS).group(queue).open();
    let job = next(&mut jobs).await?;
    let value = job.value_str().to_string();
    job.accept().await?;
    jobs.close().await;
    wait_until("the worker has left", async || {
        anyhow::ensure!(client.admin().describe_share_group(queue).await?.workers.is_empty());
        Ok(())
    })
    .await?;
    Ok(value)
}

#[tokio::test]
async fn every_port_gives_the_same_consequence() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    cluster.create_topic("t", 1, &[("cleanup.policy", "compact")]).await?;
    succeeded(run(&cluster, "topic alter t --partitions=2", "")?)?;
    succeeded(run(&cluster, "produce t --key-separator=:", "a:1\nb:2\n")?)?;

    let (moved, fewer) =
        ("tombstones do not replace", "up to 2 records in topic `t`: 2 instead of 3");
    for (line, consequence) in [
        ("topic alter t --partitions=4", moved),
        ("topic alter t --config=key.partitioner=crc32", moved),
        ("topic alter t --replication-factor=2", fewer),
        ("topic reassign t --partition=0 --replicas=1,2", fewer),
    ] {
        let rejection = error(run(&cluster, line, "")?)?;
        assert!(rejection.contains(consequence) && rejection.contains("--consent"), "{rejection}");
        assert!(text(run(&cluster, &format!("{line} --dry-run"), "")?)?.contains(consequence));
    }
    let topic = CreatePartitionsTopic { name: "t".to_owned(), count: 4, ..Default::default() };
    let grow =
        CreatePartitionsRequest { topics: vec![topic], timeout_ms: 9_000, validate_only: false };
    let result = connect(&cluster, 2).await?.ask(3, &grow).await?.results.remove(0);
    assert_eq!(result.error_code, ErrorCode::PolicyViolation);
    assert!(result.error_message.is_some_and(|it| it.contains(moved)));
    let file = "[topics.t]\nreplication_factor = 2\nconfig.cleanup.policy = 'compact'";
    let planned = run(&cluster, "apply -", file)?;
    assert!(!planned.status.success() && String::from_utf8(planned.stdout)?.contains(fewer));
    let partitions = cluster.describe("t").await?.partitions;
    assert!(partitions.len() == 2 && partitions.iter().all(|it| it.replicas.len() == 3));

    succeeded(run(&cluster, "topic alter t --partitions=4 --consent", "")?)?;
    succeeded(run(&cluster, "apply - --allow=t", file)?)?;
    Ok(())
}

#[tokio::test]
async fn a_topic_grows_once_its_ordered_queue_is_empty() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient(3).await?;
    cluster.create_topic("t", 1, &[]).await?;
    succeeded(run(&cluster, "queue set q --topic=t --ordered=true", "")?)?;
    succeeded(run(&cluster, "queue set unordered --topic=t", "")?)?;
    succeeded(run(&cluster, "produce t --key-separator=:", "a:1\n")?)?;
    // At least two of them do not coordinate the queue.
    for node in cluster.bootstrap() {
        let grown =
            ottla_chaos::process::ottla(&[node], &["topic", "alter", "t", "--partitions=2"]);
        assert!(format!("{:#}", grown.expect_err("a job waits")).contains("`q`"));
    }
    succeeded(run(&cluster, "queue work q --max=1 -- cat", "")?)?;
    succeeded(run(&cluster, "topic alter t --partitions=2", "")?).map(drop)
}

#[tokio::test]
async fn a_worker_does_not_recreate_a_deleted_queue() -> anyhow::Result<()> {
    let (mut cluster, client) = one_node().await?;
    send(&client, ProducerRecord::value("finished")).await?;
    finish_next(&client, JOBS).await?;
    client.admin().delete_share_group(JOBS).await?;
    for _ in 0..2 {
        let mut jobs = client.work_queue(JOBS).open();
        let rejection = timeout(PATIENCE, jobs.next()).await?.expect_err("deleted");
        assert!(rejection.is(ErrorReason::UnknownGroup), "{rejection}");
        let created = client.admin().subscribe_share_group(JOBS, [JOBS]).await;
        assert!(created.expect_err("it has no start").is(ErrorReason::ConsentRequired));
        cluster.node(1).kill()?;
        cluster.node(1).start()?;
        cluster.wait_healthy().await?;
    }
    cluster.ottla(&["queue", "set", JOBS, "--topic", JOBS, "--begin=end"])?;
    send(&client, ProducerRecord::value("new")).await?;
    assert_eq!(finish_next(&client, JOBS).await?, "new");
    Ok(())
}

#[tokio::test]
async fn a_renamed_queue_keeps_its_progress() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    let queue = |name: &str, more: &str| format!("[queues.{name}]\ntopics = '{JOBS}'\n{more}");
    succeeded(run(&cluster, "apply -", &queue("old", ""))?)?;
    succeeded(run(&cluster, &format!("produce {JOBS}"), "finished\nwaiting\n")?)?;
    succeeded(run(&cluster, "queue work old --max=1 -- cat", "")?)?;

    let copy = run(&cluster, "apply - --report-undeclared=o", &queue("new", ""))?;
    assert!(String::from_utf8(copy.stdout.clone())?.contains("become jobs, even if another queue"));
    let rejection = error(copy)?;
    assert!(
        rejection.contains("--allow new") && rejection.contains("queue old exists, but is not")
    );

    let renamed = queue("new", "renamed_from = 'old'");
    wait_until("the worker has left", async || {
        succeeded(run(&cluster, "apply -", &renamed)?).map(drop)
    })
    .await?;
    assert!(text(run(&cluster, "apply - --dry-run", &renamed)?)?.contains("needs no changes"));
    assert_eq!(client.admin().list_share_groups().await?.len(), 1);
    assert_eq!(finish_next(&client, "new").await?, "waiting");

    let narrowed =
        format!("[queues.new]\nbindings = [{{ topic = '{JOBS}', routing_key = 'typo' }}]");
    assert!(error(run(&cluster, "apply -", &narrowed)?)?.contains("--allow new"));
    Ok(())
}
