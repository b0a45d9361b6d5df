//! A node in a cgroup of 512 MiB survives a thousand consumers or producers, without any option.

use crate::alarms::wrapper;
use crate::kafka_calls::{TOPIC, connect};
use crate::network::not_tried;
use crate::plain::record;
use crate::workload::{Load, WINDOW};
use anyhow::Context as _;
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt as _, stream};
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, wait_until};
use ottla_commitlog::format::{BatchOptions, NewRecord, encode_batch};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::v1;
use std::fs;
use std::path::{Path, PathBuf};

const LIMIT: u64 = 512 << 20;
const CLIENTS: u32 = 1_000;
const PARTITIONS: u32 = 8;

/// Must outlive its processes.
struct Cgroup(PathBuf);

impl Cgroup {
    fn create() -> anyhow::Result<Self> {
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let (parent, file) = match own.lines().find_map(|line| line.split_once(":memory:/")) {
            Some((_, path)) => {
                (Path::new("/sys/fs/cgroup/memory").join(path), "memory.limit_in_bytes")
            }
            None => ("/sys/fs/cgroup".into(), "memory.max"),
        };
        let this = Self(tempfile::Builder::new().prefix("ottla-test-").tempdir_in(parent)?.keep());
        fs::write(this.0.join(file), LIMIT.to_string())?;
        Ok(this)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

/// Runs a step in all clients at once. Each retries, as real clients do when they are disconnected.
async fn all_clients(
    cluster: &Cluster,
    what: &str,
    step: impl AsyncFn(u32) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let (step, started) = (&step, std::time::Instant::now());
    try_join_all(
        (0..CLIENTS).map(|client| wait_until(what, async move || step(client % PARTITIONS).await)),
    )
    .await?;
    println!(
        "{what}: {:.0?}, peak {} MiB",
        started.elapsed(),
        cluster.nodes()[0].peak_memory()? >> 20
    );
    Ok(())
}

fn fetch_everything() -> FetchRequest {
    let partition = |index| FetchPartition { index, max_bytes: 1 << 20, ..Default::default() };
    let partitions = (0..PARTITIONS.cast_signed()).map(partition).collect();
    let topics = vec![FetchTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
    FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: 50 << 20,
        topics,
        ..Default::default()
    }
}

async fn produce(cluster: &Cluster) -> anyhow::Result<()> {
    let value = Some(Bytes::from(vec![7; 900_000]));
    let batch = encode_batch(
        &[NewRecord { value: value.clone(), ..NewRecord::default() }],
        &BatchOptions::default(),
    )?
    .freeze();
    all_clients(cluster, "Kafka producers", async |partition| {
        let mut request = crate::kafka_calls::produce(TOPIC, partition.cast_signed(), -1)?;
        request.topics[0].partitions[0].records = Some(batch.clone());
        let response = connect(cluster, 1).await?.ask(11, &request).await?;
        anyhow::ensure!(
            response.topics[0].partitions[0].error_code == ErrorCode::None,
            "{response:?}"
        );
        Ok(())
    })
    .await?;
    all_clients(cluster, "gRPC producers", async |partition| {
        let payload = Some(record(v1::Record { value: value.clone(), ..Default::default() }));
        let request = v1::ProduceRequest {
            topic: TOPIC.to_owned(),
            partition,
            payload,
            ..Default::default()
        };
        Ok(cluster.log_client(1)?.produce(request).await.map(drop)?)
    })
    .await
}

async fn consume(cluster: &Cluster) -> anyhow::Result<()> {
    all_clients(cluster, "Kafka consumers", async |_| {
        let (mut connection, mut bytes) = (connect(cluster, 1).await?, 0);
        while bytes < 5 << 20 {
            let response = connection.ask(12, &fetch_everything()).await?;
            for partition in response.topics.iter().flat_map(|it| &it.partitions) {
                anyhow::ensure!(partition.error_code == ErrorCode::None, "{partition:?}");
                bytes += partition.records.len();
            }
        }
        Ok(())
    })
    .await?;
    all_clients(cluster, "gRPC consumers", async |partition| {
        let start =
            Some(v1::ConsumeStart { topic: TOPIC.to_owned(), partition, ..Default::default() });
        let request =
            v1::ConsumeRequest { start, add_credit_records: 5, add_credit_bytes: 5 << 20 };
        let request = stream::iter([request]).chain(stream::pending());
        let mut stream = cluster.log_client(1)?.consume(request).await?.into_inner();
        while stream.message().await?.context("the stream ended")?.next_offset < 5 {}
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_node_with_512_mib_serves_a_thousand_clients() -> anyhow::Result<()> {
    let cgroup = match Cgroup::create() {
        Ok(cgroup) => cgroup,
        Err(error) => return not_tried(&error.context("creating a cgroup with a memory limit")),
    };
    let mut cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    let limited =
        wrapper(&cluster, &format!("echo $$ >{}/cgroup.procs; exec", cgroup.0.display()))?;
    cluster.node(1).stop()?;
    cluster.node(1).runs(&limited);
    cluster.node(1).start()?;
    cluster.wait_healthy().await?;
    let (topic, admin) =
        (ottla_client::NewTopic::new(TOPIC, 0), crate::queues::client(&cluster).await?.admin());
    // The Kafka records have no timestamp.
    let configs = [("retention.ms".to_owned(), "-1".to_owned())].into();
    admin
        .create_assigned_topic(
            ottla_client::NewTopic { configs, ..topic },
            vec![vec![1, 2]; PARTITIONS as usize],
        )
        .await?;
    Box::pin(produce(&cluster)).await?;
    // These never read their responses.
    let mut stalled = try_join_all((0..100).map(|_| connect(&cluster, 1))).await?;
    for connection in &mut stalled {
        connection.send(12, &fetch_everything()).await?;
    }
    let mut load = Load::start_retrying(&cluster).await?;
    load.acknowledged(4 * WINDOW as u64).await?;
    load.end().await?;
    Box::pin(consume(&cluster)).await?;
    assert_eq!(cluster.node(1).died()?, None);
    cluster.wait_healthy().await
}
