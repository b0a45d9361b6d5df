//! The Kafka port, as a client sees it that was not written by anybody who knows us: wrong bytes,
//! versions from the future, and what clients do where Kafka is not quite Kafka.

use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, ottla, wait_until};
use ottla_commitlog::format::{
    BatchOptions, Compression, NewRecord, ProducerSequence, batch_headers, decode_records,
    encode_batch,
};
use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, read_response};
use std::time::Duration;
use tokio::time::Instant;

/// Far longer than anything here takes when it works.
const PATIENCE: Duration = Duration::from_secs(30);

async fn cluster() -> anyhow::Result<(Cluster, String)> {
    let options = format!("{KAFKA_LISTEN}auto_create_topics = true\n");
    let cluster = Cluster::start_patient_with(1, &options).await?;
    let address = cluster.nodes()[0].kafka_address();
    Ok((cluster, address))
}

#[tokio::test]
async fn strangers_are_answered_or_hung_up_on() -> anyhow::Result<()> {
    let (_cluster, address) = cluster().await?;
    let mut client = Connection::open(&address).await?;
    // A client from the future: it is told, in the first version's layout, which to use.
    let header = [0, 18, 0, 99, 0, 0, 0, 7, 0xff, 0xff, 0, 1, 2];
    client.send_bytes(&[&13_i32.to_be_bytes()[..], &header].concat()).await?;
    let told = read_response::<ApiVersionsRequest>(0, client.frame().await?)?;
    assert_eq!(told.error_code, ErrorCode::UnsupportedVersion);
    assert_eq!((told.api_keys.len(), told.api_keys[0].api_key), (1, 18));
    // It goes on with one that is known.
    let told = client.ask(3, &ApiVersionsRequest::default()).await?;
    let produce = told.api_keys.iter().find(|api| api.api_key == 0).expect("produce");
    assert_eq!((produce.min_version, produce.max_version), (0, 13));

    for bytes in [
        &b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"[..],
        &[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc], // a TLS client
        &[0xff, 0xff, 0xff, 0xff],
        &[0x7f, 0xff, 0xff, 0xff],
        &[0, 0, 0, 0],
        &[0, 0, 0, 10, 0, 99, 0, 0, 0, 0, 0, 1, 0xff, 0xff], // no such request
        &[0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff],
    ] {
        assert!(Connection::open(&address).await?.gets_hung_up_on(bytes).await?, "{bytes:?}");
    }
    Ok(())
}

fn write(topic: &str, sequence: i32, damaged: bool) -> anyhow::Result<ProduceRequest> {
    let producer = Some(ProducerSequence { id: 7, epoch: 0, base_sequence: sequence });
    let record = NewRecord { value: Some("v".into()), ..NewRecord::default() };
    let options = BatchOptions { producer, ..BatchOptions::default() };
    let mut batch = encode_batch(&[record], &options)?;
    // As Java's producer does, which knows no leader epoch.
    batch[12..16].fill(0xff);
    if damaged {
        *batch.last_mut().expect("a byte") ^= 1;
    }
    let partition = ProducePartition { index: 0, records: Some(batch.freeze()) };
    let topic =
        ProduceTopic { name: topic.to_owned(), partitions: vec![partition], ..Default::default() };
    Ok(ProduceRequest { acks: -1, timeout_ms: 30_000, topics: vec![topic], ..Default::default() })
}

/// A client has several batches under way. The partition does not know the producer yet, so it
/// would take the second one although the first was refused.
#[tokio::test]
async fn no_batch_overtakes_one_that_was_refused() -> anyhow::Result<()> {
    let (_cluster, address) = cluster().await?;
    let mut client = Connection::open(&address).await?;
    let name = Some("t".to_owned());
    let topics = Some(vec![MetadataTopicName { name, ..Default::default() }]);
    let shown = client.ask(12, &MetadataRequest { topics, ..Default::default() }).await?;
    assert_eq!(shown.topics[0].error_code, ErrorCode::None, "it was created: {shown:?}");
    let broker = &shown.brokers[0];
    assert_eq!(format!("{}:{}", broker.host, broker.port), address);
    assert_eq!(shown.topics[0].partitions[0].leader_id, 1);

    let mut codes = Vec::new();
    for (sequence, damaged) in [(0, true), (1, false), (0, false), (1, false), (1, false)] {
        let written = client.ask(11, &write("t", sequence, damaged)?).await?;
        let partition = &written.topics[0].partitions[0];
        codes.push((partition.error_code, partition.base_offset));
    }
    let refused = |code| (code, -1);
    assert_eq!(
        codes,
        [
            refused(ErrorCode::CorruptMessage),
            refused(ErrorCode::LeaderNotAvailable),
            (ErrorCode::None, 0),
            (ErrorCode::None, 1),
            // Sent again, it is where it was.
            (ErrorCode::None, 1),
        ]
    );
    Ok(())
}

/// A partition goes from one node to another and back. What was refused in between is no reason to
/// refuse what follows now: librdkafka gives up for good then.
#[tokio::test]
async fn a_refused_batch_may_be_written_elsewhere() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    let config = ["--replication-factor", "2", "--config", "min.insync.replicas=1"];
    let create = [&["topic", "create", "t", "--partitions", "1"][..], &config].concat();
    ottla(&cluster.bootstrap(), &create)?;
    let first = cluster.leader("t", 0).await?;
    let replicas = cluster.describe("t").await?.partitions[0].replicas.clone();
    let second = replicas.into_iter().find(|node| *node != first).expect("two replicas");
    let mut at = Vec::new();
    for node in [first, second] {
        at.push(Connection::open(&cluster.node(node).kafka_address()).await?);
    }
    let code = |written: ProduceResponse| written.topics[0].partitions[0].error_code;
    let refused = code(at[1].ask(11, &write("t", 0, false)?).await?);
    assert_eq!(refused, ErrorCode::NotLeaderOrFollower);
    for sequence in 0..2 {
        assert_eq!(code(at[0].ask(11, &write("t", sequence, false)?).await?), ErrorCode::None);
    }
    cluster.node(first).kill()?;
    let leads = async || {
        anyhow::ensure!(cluster.leader("t", 0).await? == second, "another leads");
        Ok(())
    };
    wait_until("the other replica leads", leads).await?;
    let next = code(at[1].ask(11, &write("t", 2, false)?).await?);
    assert_eq!(next, ErrorCode::None);
    Ok(())
}

#[tokio::test]
async fn a_read_waits_for_what_it_asks_for() -> anyhow::Result<()> {
    let (cluster, address) = cluster().await?;
    cluster.create_topic("t", 1, &[]).await?;
    let mut reader = Connection::open(&address).await?;
    let fetch = |fetch_offset, max_wait_ms, min_bytes| {
        let partition =
            FetchPartition { fetch_offset, max_bytes: 1 << 20, ..FetchPartition::default() };
        let topic =
            FetchTopic { name: "t".to_owned(), partitions: vec![partition], ..Default::default() };
        FetchRequest { max_wait_ms, min_bytes, topics: vec![topic], ..FetchRequest::default() }
    };
    // Answered once the partition has a leader.
    let partition = ListOffsetsPartition { timestamp: -1, ..ListOffsetsPartition::default() };
    let topic = ListOffsetsTopic { name: "t".to_owned(), partitions: vec![partition] };
    let end = ListOffsetsRequest { topics: vec![topic], ..ListOffsetsRequest::default() };
    assert_eq!(reader.ask(7, &end).await?.topics[0].partitions[0].offset, 0);
    let begun = Instant::now();
    let empty = reader.ask(12, &fetch(0, 200, 1)).await?;
    let partition = &empty.topics[0].partitions[0];
    assert_eq!((partition.error_code, partition.high_watermark), (ErrorCode::None, 0));
    assert!(partition.records.is_empty() && begun.elapsed() >= Duration::from_millis(200));

    let mut writer = Connection::open(&address).await?;
    let written = async { writer.ask(11, &write("t", 0, false)?).await };
    let waits = fetch(0, 30_000, 1);
    let (found, written) = tokio::join!(reader.ask(12, &waits), written);
    assert_eq!(written?.topics[0].partitions[0].base_offset, 0);
    assert!(!found?.topics[0].partitions[0].records.is_empty(), "it was woken");

    let beyond = reader.ask(12, &fetch(9, 30_000, 1)).await?;
    assert_eq!(beyond.topics[0].partitions[0].error_code, ErrorCode::OffsetOutOfRange);
    assert!(begun.elapsed() < PATIENCE, "an error is told at once");
    Ok(())
}

#[tokio::test]
async fn batches_are_compressed_as_their_topic_says() -> anyhow::Result<()> {
    let (cluster, address) = cluster().await?;
    cluster.create_topic("t", 1, &[("compression.type", "zstd")]).await?;
    let mut client = Connection::open(&address).await?;
    let record = NewRecord { value: Some(vec![b'v'; 1_000].into()), ..NewRecord::default() };
    for compression in [Compression::None, Compression::Gzip, Compression::Zstd] {
        let options = BatchOptions { compression, ..BatchOptions::default() };
        let batch = encode_batch(std::slice::from_ref(&record), &options)?.freeze();
        let partitions = vec![ProducePartition { index: 0, records: Some(batch) }];
        let topics = vec![ProduceTopic { name: "t".to_owned(), partitions, ..Default::default() }];
        let write = ProduceRequest { acks: -1, timeout_ms: 30_000, topics, ..Default::default() };
        let written = client.ask(11, &write).await?;
        assert_eq!(written.topics[0].partitions[0].error_code, ErrorCode::None);
    }
    let partition = FetchPartition { max_bytes: 1 << 20, ..FetchPartition::default() };
    let topic =
        FetchTopic { name: "t".to_owned(), partitions: vec![partition], ..Default::default() };
    let fetch = FetchRequest { max_bytes: 1 << 20, topics: vec![topic], ..Default::default() };
    let mut found = client.ask(12, &fetch).await?;
    let batches = found.topics.remove(0).partitions.remove(0).records;
    let codecs = batch_headers(&batches).map(|found| found?.0.compression());
    assert_eq!(codecs.collect::<Result<Vec<_>, _>>()?, [Compression::Zstd; 3]);
    for read in decode_records(&batches) {
        assert_eq!(read?.value, record.value);
    }
    Ok(())
}

/// The first partition fills the answer. A client that was told nothing of the second would take
/// the whole answer for none.
#[tokio::test]
async fn a_full_answer_tells_of_every_partition() -> anyhow::Result<()> {
    let (cluster, address) = cluster().await?;
    let mut client = Connection::open(&address).await?;
    for topic in ["a", "b"] {
        cluster.create_topic(topic, 1, &[]).await?;
        client.ask(11, &write(topic, 0, false)?).await?;
    }
    let topic = |name: &str| FetchTopic {
        name: name.to_owned(),
        partitions: vec![FetchPartition { max_bytes: 1 << 20, ..FetchPartition::default() }],
        ..Default::default()
    };
    let topics = vec![topic("a"), topic("b")];
    let fetch = FetchRequest { max_bytes: 1, min_bytes: 1, topics, ..FetchRequest::default() };
    let found = client.ask(12, &fetch).await?;
    let [a, b] = [0, 1].map(|at| &found.topics[at].partitions[0]);
    assert!(!a.records.is_empty() && b.records.is_empty());
    assert_eq!((b.error_code, b.high_watermark, b.log_start_offset), (ErrorCode::None, 1, 0));
    Ok(())
}

#[tokio::test]
async fn a_fetch_that_its_limit_cuts_short_reads_once() -> anyhow::Result<()> {
    let (cluster, address) = cluster().await?;
    let mut client = Connection::open(&address).await?;
    cluster.create_topic("t", 1, &[]).await?;
    for _ in 0..2 {
        client.ask(11, &write("t", 0, false)?).await?;
    }
    let partitions = vec![FetchPartition { max_bytes: 1, ..FetchPartition::default() }];
    let topics = vec![FetchTopic { name: "t".to_owned(), partitions, ..Default::default() }];
    let (min_bytes, max_bytes, max_wait_ms) = (1 << 20, 1 << 20, 5_000);
    let fetch = FetchRequest { min_bytes, max_bytes, max_wait_ms, topics, ..Default::default() };
    assert!(!client.ask(12, &fetch).await?.topics[0].partitions[0].records.is_empty());
    let metrics = cluster.nodes()[0].get("/metrics").await?;
    assert!(metrics.lines().any(|line| line == "ottla_fetches_total 1"), "{metrics}");
    Ok(())
}

#[tokio::test]
async fn quotas_throttle_and_never_fail_a_request() -> anyhow::Result<()> {
    let quotas = "client_quotas = \"*:producer_byte_rate=2048,*:consumer_byte_rate=2048\"\n";
    let cluster = Cluster::start_patient_with(1, &format!("{KAFKA_LISTEN}{quotas}")).await?;
    cluster.create_topic("t", 2, &[]).await?;
    let mut client = Connection::open(&cluster.nodes()[0].kafka_address()).await?;
    // The first batch alone is minutes of both quotas.
    let record = NewRecord { value: Some(vec![b'v'; 500_000].into()), ..NewRecord::default() };
    let records = Some(encode_batch(&[record], &BatchOptions::default())?.freeze());
    let mut large = write("t", 0, false)?;
    large.topics[0].partitions =
        [0, 1].map(|index| ProducePartition { index, records: records.clone() }).into();
    let written = client.ask(11, &large).await?;
    assert!(written.topics[0].partitions.iter().all(|one| one.error_code == ErrorCode::None));
    assert!(written.throttle_time_ms > 60_000, "{written:?}");

    let partition = FetchPartition { max_bytes: 1 << 20, ..FetchPartition::default() };
    let topic =
        FetchTopic { name: "t".to_owned(), partitions: vec![partition], ..Default::default() };
    let fetch = FetchRequest { max_bytes: 1 << 20, topics: vec![topic], ..Default::default() };
    assert!(!client.ask(12, &fetch).await?.topics[0].partitions[0].records.is_empty());
    let throttled = client.ask(12, &fetch).await?;
    assert_eq!((throttled.error_code, throttled.topics.len()), (ErrorCode::None, 0));
    assert!(throttled.throttle_time_ms > 60_000, "{throttled:?}");

    // The next write waits until the quota is lifted.
    client.send(11, &large).await?;
    cluster.operate(&["config", "--set", "client_quotas=nobody:request_rate=1"])?;
    let written = client.answer::<ProduceRequest>(11).await?;
    assert_eq!((written.topics[0].partitions[0].base_offset, written.throttle_time_ms), (1, 0));
    Ok(())
}
