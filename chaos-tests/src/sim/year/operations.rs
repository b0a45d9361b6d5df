//! The procedures of the manual. The operator repeats a command that was interrupted.

use super::Year;
use super::workload::{COMPACTED, INDEXED, PLAIN, TIERED, TOPICS};
use crate::sim::application::retry;
use anyhow::{Context as _, ensure};
use ottla_client::{Election, TopicChange, v1};
use ottla_proto::COORDINATOR_TOPICS;
use std::time::Duration;

impl Year {
    /// Drains a dead node, which returns weeks later and leads its old partitions.
    pub(super) async fn drain_dead_node(&mut self) -> anyhow::Result<()> {
        if self.machines.count == 3 {
            self.resize().await?;
            self.until_healthy().await?;
        }
        let node = self.partition(COMPACTED).await?.replicas[rand::random_range(0..3)];
        let transaction = self.workload.begin().await?;
        self.machines.kill(&[node]).await;
        self.drain(node).await?;
        self.workload.finish(transaction, false).await?;
        self.rounds(4).await?;
        self.machines.start(&[node]).await;
        retry("cancelling the drain", async || Ok(self.admin.drain_node(node, true).await?))
            .await?;
        self.until_healthy().await?;
        self.machines.interrupting(self.rebalance(node)).await
    }

    /// Adds a learner, or removes it.
    pub(super) async fn resize(&mut self) -> anyhow::Result<()> {
        let node = self.machines.voters + 1;
        if self.machines.count < node {
            self.machines.count = node;
            self.machines.start_blank(node).await?;
            return self.machines.interrupting(self.rebalance(node)).await;
        }
        self.machines.interrupting(self.drain(node)).await?;
        self.machines.kill(&[node]).await;
        self.machines.count -= 1;
        retry("removing a node", async || {
            Ok(self.admin.remove_node(node, false).await.map(drop)?)
        })
        .await
    }

    pub(super) async fn replace_disk(&mut self) -> anyhow::Result<()> {
        let node = self.machines.shuffled()[0];
        self.machines.kill(&[node]).await;
        self.rounds(rand::random_range(0..3)).await?;
        retry("replacing a disk", async || Ok(self.admin.replace_disk(node).await?)).await?;
        self.machines.start_blank(node).await?;
        retry("waiting for the voters", async || {
            let members = self.admin.describe_quorum().await?.members;
            ensure!(
                members.iter().filter(|it| it.voter).count() as u64 == self.machines.voters,
                "{members:?}"
            );
            Ok(())
        })
        .await
    }

    /// Changes the replication factor and options of a topic for some weeks.
    pub(super) async fn reconfigure(&mut self) -> anyhow::Result<()> {
        let topic = [PLAIN, COMPACTED, INDEXED, TIERED][rand::random_range(0..4)];
        for (factor, segment_bytes) in [(rand::random_range(1..=2), "4096"), (3, "1073741824")] {
            self.machines
                .interrupting(async {
                    self.set(topic, "min.insync.replicas", "1").await?;
                    self.set(topic, "segment.bytes", segment_bytes).await?;
                    self.assign(topic, self.machines.shuffled()[..factor].to_vec()).await
                })
                .await?;
            self.until_healthy().await?;
            self.rounds(if factor < 3 { 2 } else { 0 }).await?;
        }
        self.set(topic, "min.insync.replicas", "2").await
    }

    /// Deletes a topic during a transaction, and restores it hours later.
    pub(super) async fn delete_and_restore(&mut self) -> anyhow::Result<()> {
        let name = [PLAIN, COMPACTED, INDEXED, TIERED][rand::random_range(0..4)];
        let transaction = self.workload.begin().await?;
        self.admin.delete_topic(name).await?;
        self.workload.finish(transaction, rand::random()).await?;
        self.machines.skip(Duration::from_hours(rand::random_range(1..20))).await;
        let request = v1::RestoreTopicRequest { name: name.to_owned(), ..Default::default() };
        self.machines
            .interrupting(retry("restoring a topic", async || {
                if self.admin.describe_topic(name).await.is_err() {
                    self.admin.restore_topic(request.clone()).await?;
                }
                Ok(())
            }))
            .await
    }

    /// Gives up what the topic waits for, which must be all that the cluster waits for.
    pub(super) async fn accept_loss(&self, topic: &str) -> anyhow::Result<v1::PartitionLoss> {
        retry("accepting a loss", async || {
            let pending = self.admin.accept_loss(Vec::new()).await?.pending;
            ensure!(
                pending.len() == 1 && pending[0].topic == topic,
                "the cluster waits for {pending:?}"
            );
            self.admin.accept_loss(pending).await?.accepted.pop().context("the loss has changed")
        })
        .await
    }

    async fn drain(&self, node: u64) -> anyhow::Result<()> {
        retry("draining", async || {
            let replicas = self.admin.drain_node(node, false).await?.replicas;
            ensure!(replicas == 0, "node {node} has {replicas} replicas");
            Ok(())
        })
        .await
    }

    /// Makes the node the leader of every partition.
    pub(super) async fn rebalance(&self, node: u64) -> anyhow::Result<()> {
        let moves = TOPICS.into_iter().chain(COORDINATOR_TOPICS).map(|topic| async move {
            let others = self.partition(topic).await?.replicas.into_iter().filter(|it| *it != node);
            self.assign(topic, [node].into_iter().chain(others).take(3).collect()).await
        });
        futures::future::try_join_all(moves).await.map(drop)
    }

    /// Moves a topic, and lets the first replica lead.
    pub(super) async fn assign(&self, topic: &str, replicas: Vec<u64>) -> anyhow::Result<()> {
        retry("moving a partition", async || {
            self.admin
                .with_consent()
                .reassign(topic, [(0, replicas.clone())].into(), false)
                .await?;
            let now = self.admin.elect_leader(topic, 0, Election::Preferred).await?.partition;
            ensure!(now.isr == replicas, "{topic} is on {:?}", now.isr);
            Ok(())
        })
        .await
    }

    pub(super) async fn set(&self, topic: &str, option: &str, value: &str) -> anyhow::Result<()> {
        let change = TopicChange {
            set: [(option.to_owned(), value.to_owned())].into(),
            ..Default::default()
        };
        retry("changing an option", async || {
            Ok(self.admin.alter_topic(topic, change.clone()).await.map(drop)?)
        })
        .await
    }
}
