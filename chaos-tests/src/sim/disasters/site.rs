//! One of the clusters of a run. The seed decides what `rand` returns here.

use crate::sim::application::{client_of, prepare, retry};
use crate::sim::cluster::control::Control;
use crate::sim::cluster::{Cluster, SECOND_CLUSTER};
use crate::sim::mirror::checks::{partitions, read_until};
use crate::sim::mirror::workload::{self, COMPACTED, TOPICS, Workload};
use crate::sim::schemas::SchemaLedger;
use crate::sim::trace;
use bytes::Bytes;
use futures::FutureExt as _;
use ottla_client::IsolationLevel::ReadCommitted;
use ottla_client::{Client, ClientError, Record, StartPosition, TopicChange};
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;
use tokio::time::sleep;

/// The committed records of each partition.
pub(super) type Logs = BTreeMap<(&'static str, u32), Vec<Record>>;

#[derive(Clone)]
pub(super) struct Site {
    pub(super) schemas: std::rc::Rc<SchemaLedger>,
    pub(super) control: Control,
    pub(super) nodes: RangeInclusive<u64>,
    pub(super) is_tiered: bool,
}

pub(super) async fn pause(ms: Range<u64>) {
    sleep(Duration::from_millis(rand::random_range(ms))).await;
}

pub(super) async fn committed_records(
    client: &Client,
    id: (&str, u32),
) -> Result<Vec<Record>, ClientError> {
    let end = client.offset_seen(id.0, id.1, StartPosition::End, ReadCommitted).await?;
    read_until(client, id, ReadCommitted, end).await
}

/// Fails unless readers get the same from both. Of a compacted topic, that is each key's value.
pub(super) fn ensure_equal(source: &Logs, result: &Logs) -> anyhow::Result<()> {
    for (id, records) in source {
        let [expected, found] = [records, &result[id]].map(|records| {
            let last =
                BTreeMap::<&Option<Bytes>, _>::from_iter(records.iter().map(|it| (&it.key, it)));
            let is_live =
                |it: &&Record| id.0 != COMPACTED || it.value.is_some() && last[&it.key] == *it;
            Vec::from_iter(records.iter().filter(is_live))
        });
        let same = expected.iter().zip(&found).take_while(|(one, other)| one == other).count();
        anyhow::ensure!(
            expected == found,
            "{id:?} has {:?} instead of {:?}",
            found.get(same),
            expected.get(same)
        );
    }
    Ok(())
}

impl Site {
    /// Starts another cluster.
    pub(super) async fn next(&self) -> anyhow::Result<Self> {
        let nodes = self.nodes.start() + SECOND_CLUSTER..=self.nodes.end() + SECOND_CLUSTER;
        let next = Self { nodes, ..self.clone() };
        next.each(Cluster::add).await.into_iter().collect::<anyhow::Result<()>>()?;
        Ok(next)
    }

    /// Acts on all nodes at the same moment.
    pub(super) async fn each<T: 'static>(
        &self,
        mut act: impl FnMut(&mut Cluster, u64) -> T + 'static,
    ) -> Vec<T> {
        let nodes = self.nodes.clone();
        self.control.run(move |cluster| nodes.map(|node| act(cluster, node)).collect()).await
    }

    pub(super) async fn client(&self) -> anyhow::Result<Client> {
        retry("connecting", async || Ok(client_of(self.nodes.clone()).await?)).await
    }

    pub(super) async fn create_topics(&self) -> anyhow::Result<()> {
        workload::create_topics(&prepare(self.nodes.clone(), 3).await?).await?;
        for topic in TOPICS.into_iter().filter(|_| self.is_tiered) {
            self.set(topic, "remote.storage.enable", "true").await?;
            if topic != COMPACTED {
                self.set(topic, "local.retention.ms", "1").await?;
            }
        }
        Ok(())
    }

    pub(super) async fn set(&self, topic: &str, option: &str, value: &str) -> anyhow::Result<()> {
        let change = TopicChange {
            set: [(option.to_owned(), value.to_owned())].into(),
            ..Default::default()
        };
        self.client().await?.admin().alter_topic(topic, change).await?;
        Ok(())
    }

    /// All versions of all subjects.
    pub(super) async fn registry(&self) -> anyhow::Result<String> {
        Ok(self.client().await?.admin().call_registry("GET", "/schemas", "").await?.body)
    }

    pub(super) async fn logs(&self) -> anyhow::Result<Logs> {
        let (client, mut logs) = (self.client().await?, Logs::new());
        for id in partitions(&client).await? {
            logs.insert(
                id,
                retry("reading", async || Ok(committed_records(&client, id).await?)).await?,
            );
        }
        Ok(logs)
    }

    /// Runs the applications for a while, and stops them cleanly.
    pub(super) async fn work(&self, workload: &Workload) -> anyhow::Result<()> {
        let client = self.client().await?;
        let stop = pause(1_000..4_000).map(|()| workload.stop());
        let schemas = self.schemas.run(self.nodes.clone(), pause(0..1_000)).boxed_local();
        tokio::try_join!(workload.run(&client).boxed_local(), schemas, stop.map(Ok)).map(drop)
    }

    /// Runs the applications until `before` ends. Then they and all nodes lose power.
    pub(super) async fn lose_after(&self, before: impl Future<Output = ()>) -> anyhow::Result<()> {
        let (client, workload) = (self.client().await?, Workload::default());
        let loss =
            before.then(|()| self.each(|cluster, node| cluster.lose_power(node, rand::random())));
        tokio::select! {
            result = workload.run(&client).boxed_local() => result,
            Err(error) = self.schemas.run(self.nodes.clone(), std::future::pending()).boxed_local() => Err(error),
            _ = loss => Ok(()),
        }
    }

    /// Cuts the power of up to two nodes, one after the other, while `operation` runs.
    pub(super) async fn with_crashes<T>(&self, operation: impl Future<Output = T>) -> T {
        let crashes = async {
            for _ in 0..rand::random_range(0..3) {
                let node = rand::random_range(self.nodes.clone());
                pause(0..2_000).await;
                trace::told(&format!("node {node} loses power"));
                self.control.run(move |cluster| cluster.lose_power(node, rand::random())).await;
                pause(100..1_500).await;
                self.control.run(move |cluster| cluster.start(node)).await;
            }
        };
        tokio::join!(operation, crashes).0
    }
}
