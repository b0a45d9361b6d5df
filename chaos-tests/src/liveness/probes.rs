//! Clients that use every node, over gRPC and the Kafka protocol. They stay connected and have long
//! timeouts, so they leave a broken node only if the cluster makes them.

use super::{Monitor, TOPIC};
use crate::kafka_workload::{Environment, KafkaProbe};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_client::{
    Client, Consumer, NewTopic, PartitionReader, Producer, ProducerOptions, ProducerRecord,
    ReaderOptions, StartPosition, TransactionError, v1,
};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

const GROUPS: [&str; 4] = ["probe-a", "probe-b", "probe-c", "probe-d"];

const PROBE_INTERVAL: Duration = Duration::from_millis(500);

impl Monitor {
    /// Creates the topic and starts the probes, which run until the result is dropped.
    pub(crate) async fn start(
        &self,
        client: &Client,
        kafka: Environment,
        nodes: Vec<Channel>,
    ) -> anyhow::Result<JoinSet<()>> {
        let partitions = nodes.len() as u32;
        // The bucket may be down for a whole fault.
        let configs = [("remote.storage.enable".to_owned(), "false".to_owned())].into();
        client
            .admin()
            .create_topic(NewTopic {
                replication_factor: 3,
                configs,
                ..NewTopic::new(TOPIC, partitions)
            })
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
                async move { producer.send_and_wait(TOPIC, record(index)).await.is_ok() }.boxed()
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
            self.start_coordinated(&mut tasks, client, index).await?;
        }
        nodes.into_iter().for_each(|node| drop(tasks.spawn(self.clone().poll_health(node))));
        Ok(tasks)
    }

    /// Starts the clients that keep a session with a coordinator.
    async fn start_coordinated(
        &self,
        tasks: &mut JoinSet<()>,
        client: &Client,
        index: u32,
    ) -> anyhow::Result<()> {
        let name = |kind| format!("probe-{kind}-{index}");
        let options =
            ProducerOptions { transactional_id: Some(name("transaction")), ..Default::default() };
        tasks.spawn(self.repeat(
            name("transaction"),
            Producer::new(client, options),
            move |producer| transact(producer, index).map(|result| result.is_ok()).boxed(),
        ));
        let jobs = client.work_queue(TOPIC).group(name("queue")).at_once(1).open();
        tasks.spawn(self.repeat(name("queue"), jobs, |jobs| {
            async { matches!(jobs.next().await, Ok(Some(job)) if job.accept().await.is_ok()) }
                .boxed()
        }));
        let member =
            Consumer::builder(client).group(name("group")).subscribe([TOPIC]).manual_commit();
        tasks.spawn(self.repeat(name("group"), member.build().await?, |member| {
            async {
                matches!(member.next_batch().await, Ok(Some(_))) && member.commit().await.is_ok()
            }
            .boxed()
        }));
        Ok(())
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
}

fn record(partition: u32) -> ProducerRecord {
    ProducerRecord { partition: Some(partition), ..ProducerRecord::value("probe") }
}

async fn transact(producer: &Producer, partition: u32) -> anyhow::Result<()> {
    let mut transaction = producer.begin().await?;
    producer.send_and_wait(TOPIC, record(partition)).await?;
    loop {
        match transaction.commit().await {
            Err(TransactionError::Unknown { .. }) => sleep(PROBE_INTERVAL).await,
            result => return Ok(result?),
        }
    }
}
