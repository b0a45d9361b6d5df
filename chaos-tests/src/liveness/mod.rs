//! Two oracles for partly broken clusters: clients make progress while a healthy majority exists, and
//! whenever they cannot, health says so.
//!
//! Probes write, read and commit on every node, over gRPC and the Kafka protocol. They stay connected and
//! have long timeouts, so they leave a broken node only if the cluster makes them.

mod degradation;
mod oracle;

pub use degradation::{Degradation, SLOW_BYTES_PER_SECOND};
pub(crate) use degradation::{DiskFault, LinkFault};

use crate::kafka_workload::{Environment, KafkaProbe};
use anyhow::Context as _;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oracle::Observations;
use ottla_client::{
    Client, NewTopic, PartitionReader, ProducerRecord, ReaderOptions, StartPosition, v1,
};
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

/// Has a partition for each node.
pub const TOPIC: &str = "probes";

const GROUPS: [&str; 4] = ["probe-a", "probe-b", "probe-c", "probe-d"];

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const HEALTH_INTERVAL: Duration = Duration::from_secs(2);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);

/// Collects the results of the probes.
#[derive(Clone)]
pub struct Monitor(Arc<Mutex<(Instant, Observations)>>);

impl Default for Monitor {
    fn default() -> Self {
        Self(Arc::new(Mutex::new((Instant::now(), Observations::default()))))
    }
}

impl Monitor {
    /// Forgets all results.
    pub fn reset(&self) {
        let (started, seen) = &mut *self.0.lock();
        let successes = seen.successes.keys().map(|probe| (probe.clone(), Vec::new())).collect();
        (*started, *seen) = (Instant::now(), Observations { successes, ..Observations::default() });
    }

    /// Fails unless every probe has succeeded since the reset, and the cluster was healthy.
    pub fn check_recovered(&self) -> anyhow::Result<()> {
        let seen = &self.0.lock().1;
        anyhow::ensure!(
            !seen.healthy.is_empty(),
            "the cluster is not healthy: {:?}",
            seen.conditions
        );
        seen.successes.iter().try_for_each(|(probe, times)| {
            times.first().map(drop).with_context(|| format!("{probe} is stalled"))
        })
    }

    /// Judges the time since the reset, and returns the longest stall.
    pub fn check(&self, fault: Degradation) -> anyhow::Result<Duration> {
        let (started, seen) = &*self.0.lock();
        seen.check(started.elapsed(), fault.max_stall())
            .with_context(|| format!("during {fault:?}"))
    }

    /// Creates the topic and starts the probes, which run until the result is dropped.
    pub(crate) async fn start(
        &self,
        client: &Client,
        kafka: Environment,
        nodes: Vec<Channel>,
    ) -> anyhow::Result<JoinSet<()>> {
        let partitions = nodes.len() as u32;
        client
            .admin()
            .create_topic(NewTopic { replication_factor: 3, ..NewTopic::new(TOPIC, partitions) })
            .await?;
        let (mut tasks, kafka) = (JoinSet::new(), KafkaProbe::factory(kafka, TOPIC));
        for (index, group) in (0..partitions).zip(GROUPS.into_iter().cycle()) {
            let name = |what| format!("{what} {index}");
            tasks.spawn(self.repeat(name("Kafka producer"), kafka(index), |it| it.write().boxed()));
            tasks.spawn(self.repeat(name("Kafka consumer"), kafka(index), |it| it.read().boxed()));
            tasks.spawn(
                self.repeat(name("Kafka committer"), kafka(index), move |it| {
                    it.commit(group).boxed()
                }),
            );
            tasks.spawn(self.repeat(name("gRPC producer"), client.producer(), move |producer| {
                let record =
                    ProducerRecord { partition: Some(index), ..ProducerRecord::value("probe") };
                async { producer.send_and_wait(TOPIC, record).await.is_ok() }.boxed()
            }));
            let reader = PartitionReader::open(
                client,
                TOPIC,
                index,
                StartPosition::Start,
                ReaderOptions::default(),
            )
            .await?;
            tasks.spawn(self.repeat(name("gRPC consumer"), reader, |reader| {
                async {
                    let has_read =
                        matches!(reader.next_batch().await, Ok(Some(it)) if !it.records.is_empty());
                    // A backlog in the client would hide a stall.
                    while let Ok(Ok(Some(_))) =
                        timeout(PROBE_INTERVAL / 50, reader.next_batch()).await
                    {
                    }
                    has_read
                }
                .boxed()
            }));
            tasks.spawn(self.repeat(name("gRPC committer"), client.admin(), move |admin| {
                let offset = v1::OffsetCommit { topic: TOPIC.to_owned(), ..Default::default() };
                async move { admin.commit_offsets(group, vec![offset]).await.is_ok() }.boxed()
            }));
        }
        nodes.into_iter().for_each(|node| drop(tasks.spawn(self.clone().poll_health(node))));
        Ok(tasks)
    }

    fn repeat<S: Send + 'static>(
        &self,
        probe: String,
        mut state: S,
        attempt: impl Fn(&mut S) -> BoxFuture<'_, bool> + Send + 'static,
    ) -> BoxFuture<'static, ()> {
        let this = self.clone();
        this.0.lock().1.successes.insert(probe.clone(), Vec::new());
        Box::pin(async move {
            loop {
                if attempt(&mut state).await {
                    let (started, seen) = &mut *this.0.lock();
                    seen.successes.entry(probe.clone()).or_default().push(started.elapsed());
                }
                sleep(PROBE_INTERVAL).await;
            }
        })
    }

    async fn poll_health(self, node: Channel) {
        let mut client = ClusterServiceClient::new(node);
        loop {
            let sent = Instant::now();
            let response =
                timeout(HEALTH_TIMEOUT, client.get_cluster_health(v1::GetClusterHealthRequest {}));
            if let Ok(Ok(response)) = response.await {
                let ((started, seen), health) = (&mut *self.0.lock(), response.into_inner());
                let header = health.header.unwrap_or_default();
                let call = sent.checked_duration_since(*started).filter(|_| health.healthy);
                seen.healthy.extend(call.map(|sent| (header.node_id, sent..started.elapsed())));
                seen.conditions = health.conditions.into_iter().map(|it| it.message).collect();
                if health.controller_id == Some(header.node_id) {
                    seen.fenced.insert(header.metadata_offset, health.fenced_nodes);
                }
            }
            sleep(HEALTH_INTERVAL).await;
        }
    }
}
