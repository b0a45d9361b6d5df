//! Records above 8 MiB pass wherever their topic allows them, and otherwise fail alone.

use crate::kafka_calls::{connect, produce};
use crate::plain::{fetch, ottla, record, succeeded, verify};
use crate::queue_edges::next;
use crate::queues::client;
use anyhow::{Context as _, ensure};
use bytes::Bytes;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, read_replica, wait_until};
use ottla_client::{Compression, Producer, ProducerOptions, ProducerRecord};
use ottla_commitlog::format::{
    BatchOptions, NewRecord, ProducerSequence, decode_records, encode_batch,
};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::{FetchPartition, FetchRequest, FetchTopic, ProduceRequest};
use ottla_proto::v1::produce_stream_response::Outcome;
use ottla_proto::{ApiError, MAX_BATCH_BYTES, v1};
use std::collections::BTreeMap;
use std::time::Duration;

const MIB: usize = 1024 * 1024;

/// Budgets that are smaller than any large record here.
const SMALL_BUDGETS: &str = "max_in_flight_produce_bytes = 8388608\nhot_tail_bytes = 8388608\n\
                             max_connection_bytes = 17825792\n";

/// A Kafka request with the first batch of an idempotent producer.
pub(crate) fn kafka_write(
    topic: &str,
    partition: i32,
    value: &Bytes,
) -> anyhow::Result<ProduceRequest> {
    let producer = Some(ProducerSequence { id: 7, epoch: 0, base_sequence: 0 });
    let record = NewRecord { value: Some(value.clone()), ..NewRecord::default() };
    let batch = encode_batch(&[record], &BatchOptions { producer, ..BatchOptions::default() })?;
    let mut request = produce(topic, partition, 0)?;
    request.topics[0].partitions[0].records = Some(batch.freeze());
    Ok(request)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_record_passes_and_an_oversized_one_fails_alone() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient_with(3, &format!("{KAFKA_LISTEN}{SMALL_BUDGETS}")).await?;
    let value = Bytes::from(vec![b'x'; 20 * MIB]);
    passes_both_ports(&cluster, &value).await?;
    becomes_a_dead_letter(&cluster, &value).await?;
    fails_alone(&cluster, &value).await
}

/// Each port writes a record to three replicas, and reads the other port's.
async fn passes_both_ports(cluster: &Cluster, value: &Bytes) -> anyhow::Result<()> {
    let options = [("max.message.bytes", "21MiB"), ("min.insync.replicas", "3")];
    cluster.create_topic("large", 1, &options).await?;
    let leader = cluster.leader("large", 0).await?;
    let producer = client(cluster).await?.producer();
    let written = producer.send_and_wait("large", ProducerRecord::value(value.clone())).await?;
    assert_eq!(written.offset, Some(0));
    let mut kafka = connect(cluster, leader).await?;
    let written = kafka.ask(11, &kafka_write("large", 0, value)?).await?;
    let written = &written.topics[0].partitions[0];
    assert_eq!((written.error_code, written.base_offset), (ErrorCode::None, 1));

    let partitions = vec![FetchPartition { max_bytes: 1, ..Default::default() }];
    let topics = vec![FetchTopic { name: "large".to_owned(), partitions, ..Default::default() }];
    let fetched = kafka.ask(12, &FetchRequest { topics, ..Default::default() }).await?;
    let first = decode_records(&fetched.topics[0].partitions[0].records).next();
    assert!(first.context("a record")??.value.as_ref() == Some(value));
    assert!(fetch(cluster, leader, "large", 1).await?[0].value.as_ref() == Some(value));
    Ok(())
}

async fn becomes_a_dead_letter(cluster: &Cluster, value: &Bytes) -> anyhow::Result<()> {
    let client = client(cluster).await?;
    let mut jobs = client.work_queue("large").at_once(1).open();
    let job = next(&mut jobs).await?;
    assert!(job.record.value.as_ref() == Some(value));
    job.reject("too much work").await?;
    next(&mut jobs).await?.accept().await?;
    wait_until("the dead letter is written", async || {
        let letters = client.fetch("large-dead", 0, 0, 1, Duration::ZERO).await?.records;
        ensure!(letters.first().context("none yet")?.value.as_ref() == Some(value), "it differs");
        Ok(())
    })
    .await
}

async fn fails_alone(cluster: &Cluster, value: &Bytes) -> anyhow::Result<()> {
    let partitions = cluster.create_topic("small", 4, &[]).await?.partitions;
    let mut led = BTreeMap::<_, Vec<u32>>::new();
    for partition in partitions {
        led.entry(partition.leader_id.context("a leader")?).or_default().push(partition.partition);
    }
    let (leader, led) = led.into_iter().find(|(_, led)| led.len() > 1).context("4 on 3 nodes")?;
    let (first, second) = (i32::try_from(led[0])?, i32::try_from(led[1])?);

    // The next request reuses the sequence of the rejected batch.
    let mut mixed = kafka_write("small", first, value)?;
    mixed.topics[0].partitions.append(&mut produce("small", second, 0)?.topics[0].partitions);
    let mut kafka = connect(cluster, leader).await?;
    kafka.send(11, &mixed).await?;
    kafka.send(11, &produce("small", first, 0)?).await?;
    let mut outcomes = Vec::new();
    for _ in 0..2 {
        let response = kafka.answer::<ProduceRequest>(11).await?;
        let partitions = response.topics[0].partitions.iter();
        outcomes.extend(partitions.map(|one| (one.index, one.error_code, one.base_offset)));
    }
    let (too_large, ok) = (ErrorCode::MessageTooLarge, ErrorCode::None);
    assert_eq!(outcomes, [(first, too_large, -1), (second, ok, 0), (first, ok, 0)]);

    let values = [Bytes::from("before"), value.clone(), Bytes::from("after")];
    let requests = (1..).zip(values).map(|(correlation_id, value)| {
        let payload = Some(record(v1::Record { value: Some(value), ..Default::default() }));
        let (topic, partition) = ("small".to_owned(), led[0]);
        let request = Some(v1::ProduceRequest { topic, partition, payload, ..Default::default() });
        v1::ProduceStreamRequest { correlation_id, request }
    });
    let requests = futures::stream::iter(requests.collect::<Vec<_>>());
    let mut responses = cluster.log_client(leader)?.produce_stream(requests).await?.into_inner();
    let mut outcomes = BTreeMap::new();
    while let Some(response) = responses.message().await? {
        let outcome = match response.outcome.context("an outcome")? {
            Outcome::Response(written) => Ok(written.base_offset),
            Outcome::Error(error) => Err(ApiError::from(error).reason),
        };
        outcomes.insert(response.correlation_id, outcome);
    }
    let too_large = Err(v1::ErrorReason::RecordTooLarge);
    assert_eq!(outcomes, BTreeMap::from([(1, Ok(Some(1))), (2, too_large), (3, Ok(Some(2)))]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn the_largest_records_survive_catch_up_compaction_restart_and_backup() -> anyhow::Result<()>
{
    let options = format!("{SMALL_BUDGETS}log_cleaner_backoff_ms = 20\n");
    let mut cluster = Cluster::start_patient_with(3, &options).await?;
    let limit = MAX_BATCH_BYTES.to_string();
    let options = [
        ("max.message.bytes", &*limit),
        ("cleanup.policy", "compact"),
        ("segment.bytes", "1MiB"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    let topic = cluster.create_topic("large", 1, &options).await?;
    let follower = cluster.leader("large", 0).await? % 3 + 1;
    cluster.node(follower).kill()?;

    // Key `a` is written twice, `b` is compressed, and the last record finishes their segment.
    let [old, packed, new] = ["o", "p", "n"].map(|letter| letter.repeat(64 * MIB));
    let client = client(&cluster).await?;
    client.producer().send_and_wait("large", ProducerRecord::keyed("a", old)).await?;
    let zstd = ProducerOptions { compression: Compression::Zstd, ..ProducerOptions::default() };
    let compressed = ProducerRecord::keyed("b", packed.clone());
    Producer::new(&client, zstd).send_and_wait("large", compressed).await?;
    let lines = format!("a:{new}\nc:last\n");
    succeeded(ottla(&cluster, &["produce", "large", "--key-separator", ":"], lines.as_bytes())?)?;

    cluster.node(follower).start()?;
    wait_until("the follower has caught up", async || {
        ensure!(cluster.describe("large").await?.partitions[0].isr.len() == 3, "not in sync");
        Ok(())
    })
    .await?;
    wait_until("the old value is compacted away", async || {
        let records = client.fetch("large", 0, 0, 1, Duration::ZERO).await?.records;
        ensure!(records.iter().all(|record| record.offset > 0), "it is still there");
        Ok(())
    })
    .await?;
    let dir = tempfile::tempdir()?;
    let backup = dir.path().join("backup");
    let backup = backup.to_str().context("a path in UTF-8")?;
    succeeded(ottla(&cluster, &["backup", "create", backup], b"")?)?;

    // A crash, so that recovery reads the large batches.
    cluster.node(follower).kill()?;
    cluster.node(follower).start()?;
    cluster.wait_healthy().await?;
    for id in 1..=3 {
        cluster.node(id).stop()?;
    }
    for node in cluster.nodes() {
        verify(&node.data_dir())?;
        // Each replica is compacted on its own.
        let records = read_replica(node, &topic, 0)?;
        let kept = records.iter().filter(|(offset, _)| *offset > 0).map(|(_, value)| &**value);
        assert!(kept.eq([&*packed, &*new, "last"]), "node {}", node.id());
    }
    drop((cluster, client));

    let second = Cluster::start_patient_with(1, SMALL_BUDGETS).await?;
    succeeded(ottla(&second, &["backup", "restore", backup, "--replication-factor", "1"], b"")?)?;
    let consumed = succeeded(ottla(&second, &["consume", "large", "--until", "end"], b"")?)?;
    assert!(consumed == format!("{packed}\n{new}\nlast\n").as_bytes());
    Ok(())
}
