//! Conditional appends and reads by key, for simulated and real clusters.

mod accounts;
mod checker;
mod context;
mod history;
mod pinned;
mod session;

pub(crate) use context::{Environment, PARTITIONS};

use anyhow::Context as _;
use context::{Context, keys_of};
use futures::FutureExt as _;
use futures::future::try_join_all;
use history::{Call, Entry, Outcome, PartitionHistory, Stored};
use ottla_client::{Client, ClientOptions, StartPosition};
use serde::Serialize;
use session::Session;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use tokio::task::JoinSet;
use tonic::transport::Channel;

/// One client gives up during most faults, and one retries through them.
pub(crate) fn client_options() -> [ClientOptions; 2] {
    [1, 15].map(|seconds| ClientOptions {
        request_timeout: Duration::from_secs(seconds),
        ..Default::default()
    })
}

pub(crate) struct KeyWorkload {
    context: Arc<Context>,
    tasks: JoinSet<anyhow::Result<()>>,
}

impl KeyWorkload {
    /// The topic must exist, but its index may be enabled later.
    pub(crate) fn start(environment: Environment, clients: &[Client], nodes: &[Channel]) -> Self {
        let (context, mut tasks) = (Arc::new(Context::new(environment)), JoinSet::new());
        for partition in 0..PARTITIONS {
            for client in clients {
                tasks.spawn(Session::new(&context, client).run(partition));
            }
            for node in nodes {
                tasks.spawn(pinned::run(Arc::clone(&context), node.clone(), partition));
            }
        }
        // A balance needs the whole history.
        if !context.environment.is_compacted {
            for client in clients {
                tasks.spawn(accounts::run(
                    Arc::clone(&context),
                    client.keys(context.environment.topic),
                ));
            }
        }
        Self { context, tasks }
    }

    /// After the last fault: stops the clients, reads and updates every key, and fetches the log.
    pub(crate) async fn finish(
        mut self,
        client: &Client,
        limit: Duration,
    ) -> anyhow::Result<KeyHistory> {
        self.context.is_over.store(true, SeqCst);
        let Environment { topic, is_compacted, .. } = self.context.environment;
        let finish = async {
            while let Some(ended) = self.tasks.join_next().await {
                ended??;
            }
            let session = Session::new(&self.context, client);
            try_join_all((0..PARTITIONS).flat_map(keys_of).map(|key| session.audit(key))).await?;
            let mut partitions = Vec::new();
            for (index, partition) in (0..).zip(&self.context.partitions) {
                let log = fetch_log(client, topic, index).boxed_local().await?;
                let operations = std::mem::take(&mut partition.lock().operations);
                partitions.push(PartitionHistory { operations, log });
            }
            Ok(KeyHistory { partitions, is_compacted })
        };
        tokio::time::timeout(limit, finish)
            .await
            .context("a key is unavailable after the last fault")?
    }
}

async fn fetch_log(
    client: &Client,
    topic: &str,
    partition: u32,
) -> anyhow::Result<BTreeMap<u64, Entry>> {
    let (mut log, mut position) = (BTreeMap::new(), 0);
    // An abandoned append may still move the end.
    while position < client.offset_of(topic, partition, StartPosition::End).await? {
        let batch =
            client.fetch(topic, partition, position, 1 << 20, Duration::from_secs(1)).await?;
        for record in batch.records {
            let Stored { offset, entry } = Stored::from_record(record)?;
            log.insert(offset, entry);
        }
        position = batch.next_offset;
    }
    Ok(log)
}

/// The operations and the final log of every partition.
#[derive(Debug, Serialize)]
pub struct KeyHistory {
    partitions: Vec<PartitionHistory>,
    is_compacted: bool,
}

impl KeyHistory {
    /// Returns a summary, or the first anomaly.
    pub(crate) fn check(&self) -> anyhow::Result<String> {
        let mut counts = BTreeMap::<_, u64>::new();
        for (index, partition) in self.partitions.iter().enumerate() {
            checker::check(partition, self.is_compacted)
                .with_context(|| format!("partition {index}"))?;
            for operation in &partition.operations {
                let kind = match &operation.call {
                    Call::Read(_) => "reads",
                    Call::Write(write) => match write.outcome {
                        Outcome::Written { offset } if partition.log.contains_key(&offset) => {
                            "written"
                        }
                        Outcome::Written { .. } => "written and compacted",
                        Outcome::KeyConflict { .. } | Outcome::EndConflict { .. } => "conflicts",
                        Outcome::Failed => "failed",
                        Outcome::Unknown => "unknown",
                    },
                };
                *counts.entry(kind).or_default() += 1;
            }
        }
        Ok(Vec::from_iter(counts.iter().map(|(kind, count)| format!("{count} {kind}"))).join(", "))
    }
}
