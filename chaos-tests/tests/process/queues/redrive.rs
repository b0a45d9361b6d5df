//! `RedriveDeadLetters`: stored progress, cursors, and partitions that other nodes lead.

use crate::queue_edges::{JOBS, next, one_node, send, until_dead_letters};
use crate::queues::client;
use ottla_chaos::process::Cluster;
use ottla_client::processing::redrive;
use ottla_client::{Client, ProducerRecord, StartPosition, partition_for_key, v1};
use ottla_proto::headers::{REPLAYED_FOR, REPLAYED_IN, failure};
use v1::share_group_service_client::ShareGroupServiceClient;

const DEAD: &str = "jobs-dead";

/// A dead letter of the queue with this name, which reads the topic with the same name.
pub(crate) fn letter(queue: &str, key: &str, cause: &str) -> ProducerRecord {
    ProducerRecord::keyed(key.to_owned(), "job")
        .with_header(failure::GROUP, queue.to_owned())
        .with_header(failure::TOPIC, queue.to_owned())
        .with_header(failure::CAUSE, cause.to_owned())
}

async fn write_letters(client: &Client, causes: &[&str]) -> anyhow::Result<()> {
    client.admin().subscribe_share_group(JOBS, [JOBS]).await?;
    for cause in causes {
        client.producer().send_and_wait(DEAD, letter(JOBS, "key", cause)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_letters_return_once_to_the_partitions_of_their_keys() -> anyhow::Result<()> {
    const LETTERS: u64 = 600;
    let cluster = Cluster::start_patient(3).await?;
    cluster.create_topic(JOBS, 3, &[]).await?;
    cluster.create_topic(DEAD, 3, &[]).await?;
    let client = client(&cluster).await?;
    client.admin().subscribe_share_group(JOBS, [JOBS]).await?;
    let producer = client.producer();
    let dead = producer.topic(DEAD).await?;
    let mut expected = [0; 3];
    for key in (0..LETTERS).map(|number| number.to_string()) {
        expected[partition_for_key(key.as_bytes(), 3) as usize] += 1;
        drop(dead.send(letter(JOBS, &key, "failed")).await?);
    }
    producer.flush().await;
    assert_eq!(redrive(&client, &producer, JOBS, DEAD, "").await?, LETTERS);
    assert_eq!(redrive(&client, &producer, JOBS, DEAD, "").await?, 0);
    let queues = client.admin().describe_share_group(JOBS).await?.partitions;
    assert_eq!(Vec::from_iter(queues.iter().map(|it| it.ready)), expected);
    Ok(())
}

#[tokio::test]
async fn progress_of_an_earlier_release_is_kept() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.create_topic(DEAD, 1, &[]).await?;
    write_letters(&client, &["spam", "disk full", "spam", "disk full"]).await?;
    let progress = v1::OffsetCommit {
        topic: DEAD.to_owned(),
        offset: 1,
        metadata: "2 disk\n".to_owned(),
        ..Default::default()
    };
    client.admin().commit_offsets("jobs-redrive", vec![progress]).await?;
    assert_eq!(redrive(&client, &client.producer(), JOBS, DEAD, "").await?, 2);
    Ok(())
}

#[tokio::test]
async fn a_repeated_write_is_deduplicated_after_partitions_were_added() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.create_topic(DEAD, 1, &[]).await?;
    write_letters(&client, &["failed"]).await?;
    let metadata = format!("sending {} 0 0 1 \n", ottla_proto::redrive::producer_id(1));
    let in_flight = v1::OffsetCommit { topic: DEAD.to_owned(), metadata, ..Default::default() };
    let grown = (2..).find(|count| partition_for_key(b"key", *count) > 0).expect("a count");
    for is_repeated in [false, true] {
        if is_repeated {
            cluster.ottla(&["topic", "alter", JOBS, "--partitions", &grown.to_string()])?;
        }
        client.admin().commit_offsets("jobs-redrive", vec![in_flight.clone()]).await?;
        assert_eq!(redrive(&client, &client.producer(), JOBS, DEAD, "").await?, 1);
    }
    for partition in 0..grown {
        let end = client.offset_of(JOBS, partition, StartPosition::End).await?;
        assert_eq!(end, u64::from(partition == 0));
    }
    Ok(())
}

#[tokio::test]
async fn a_cursor_bounds_the_redrive_and_skips_no_later_letter() -> anyhow::Result<()> {
    let (mut cluster, client) = one_node().await?;
    cluster.create_topic(DEAD, 1, &[]).await?;
    write_letters(&client, &["a", "b", "c"]).await?;
    let mut service = ShareGroupServiceClient::new(cluster.node(1).channel()?);
    // This also waits for the coordinator, which a plain gRPC call does not.
    assert_eq!(redrive(&client, &client.producer(), JOBS, DEAD, "none").await?, 0);
    for (end_offset, expected) in [(1, 1), (u64::MAX, 2)] {
        let (group, topic) = (JOBS.to_owned(), DEAD.to_owned());
        let cursor = Some(v1::RedriveCursor { partition: 0, end_offset: Some(end_offset) });
        let mut request = v1::RedriveDeadLettersRequest { group, topic, cursor, cause: "".into() };
        let mut sent = 0;
        while request.cursor.is_some() {
            let response = service.redrive_dead_letters(request.clone()).await?.into_inner();
            sent += response.sent;
            request.cursor = response.cursor;
        }
        assert_eq!(sent, expected);
    }
    write_letters(&client, &["d"]).await?;
    assert_eq!(redrive(&client, &client.producer(), JOBS, DEAD, "").await?, 1);
    Ok(())
}

/// Otherwise every attempt would send the letter again.
#[tokio::test]
async fn no_letter_is_sent_if_its_progress_cannot_be_stored() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.create_topic(DEAD, 1, &[]).await?;
    let cause = "x".repeat(5_000);
    write_letters(&client, &[&cause]).await?;
    assert!(redrive(&client, &client.producer(), JOBS, DEAD, &cause).await.is_err());
    assert_eq!(client.admin().describe_share_group(JOBS).await?.partitions[0].ready, 0);
    Ok(())
}

#[tokio::test]
async fn the_marks_of_an_old_copy_and_of_a_redrive_do_not_route_the_next_stage()
-> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    for (queue, key) in [(JOBS, "one"), ("second", "two")] {
        cluster.ottla(&["queue", "bind", queue, JOBS, "--routing-key", key])?;
    }
    let copy = ProducerRecord::keyed("two", "copy").with_header(REPLAYED_FOR, JOBS);
    send(&client, copy.with_header(REPLAYED_IN, JOBS)).await?;
    let [mut first, mut second] = [JOBS, "second"].map(|it| client.queue(it).open());
    for round in 1..=2 {
        let job = next(&mut first).await?;
        assert_eq!(job.value_str(), "copy");
        let headers = job.headers.clone();
        send(&client, ProducerRecord { headers, ..ProducerRecord::keyed("two", "next") }).await?;
        let stage = next(&mut second).await?;
        assert_eq!(stage.offset, round);
        stage.accept().await?;
        job.reject("again").await?;
        until_dead_letters(&client, round).await?;
        redrive(&client, &client.producer(), JOBS, DEAD, "").await?;
    }
    Ok(())
}

#[tokio::test]
async fn retention_keeps_a_letter_from_its_redrive_on() -> anyhow::Result<()> {
    let (_dir, cluster, client) = crate::tiering::start(1).await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    cluster.create_topic(DEAD, 1, &[("segment.bytes", "4096")]).await?;
    let until_start = async |offset| {
        ottla_chaos::process::wait_until("retention has run", async || {
            anyhow::ensure!(client.offset_of(DEAD, 0, StartPosition::Start).await? == offset);
            Ok(())
        })
        .await
    };
    write_letters(&client, &[&"a".repeat(4_096), &"b".repeat(4_096)]).await?;
    assert_eq!(redrive(&client, &client.producer(), JOBS, DEAD, "b").await?, 1);
    cluster.ottla(&["topic", "alter", DEAD, "--config=retention.ms=1"])?;
    until_start(1).await?;
    next(&mut client.work_queue(JOBS).open()).await?.accept().await?;
    until_start(2).await
}
