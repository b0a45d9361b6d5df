//! The cluster heals and balances itself on disks that cannot take every copy.

use super::Year;
use crate::sim::application::retry;
use anyhow::{anyhow, ensure};
use futures::FutureExt as _;
use ottla_client::{NewTopic, ProducerRecord, v1};
use ottla_commitlog::vfs::{SimVfs, Vfs as _};
use rand::RngExt as _;
use std::time::Duration;
use tokio::time::sleep;

const BULK: &str = "bulk";
const PARTITIONS: u32 = 10;
const KIB: u64 = 1024;
const DELAY_MS: u64 = 1_000;
/// Exceeds the interval of usage reports.
const QUIET_TIME: Duration = Duration::from_secs(3);
const SPACE_CHECK: Duration = Duration::from_millis(50);

impl Year {
    pub(super) async fn heal_on_small_disks(&mut self) -> anyhow::Result<()> {
        self.create_bulk().boxed_local().await?;
        if self.machines.count == 3 {
            self.resize().await?;
        }
        let mut disks = Vec::new();
        for node in self.machines.shuffled() {
            self.until_healthy().await?;
            // A node watches only the disks that have a limit when it starts.
            self.machines.kill(&[node]).await;
            let disk =
                self.machines.control.run(move |it| it.nodes[&node].disk.files.clone()).await;
            disk.limit_growth(Some(rand::random_range(700..4000) * KIB));
            disks.push((node, disk));
            self.machines.start(&[node]).await;
        }
        self.until_healthy().await?;
        let before = self.admin.describe_autopilot().await?;
        self.set_delays(DELAY_MS, DELAY_MS).await?;
        tokio::select! {
            result = self.lose_node().boxed_local() => result?,
            error = until_full(&disks) => return Err(error),
        }
        disks.iter().for_each(|(_, disk)| disk.limit_growth(None));
        self.set_delays(before.heal_after_ms, before.balance_after_ms).await?;
        self.purge(BULK).await
    }

    async fn create_bulk(&self) -> anyhow::Result<()> {
        self.admin
            .create_topic(NewTopic { replication_factor: 3, ..NewTopic::new(BULK, PARTITIONS) })
            .await?;
        let producer = self.workload.client.producer();
        for partition in 0..PARTITIONS {
            let mut value = vec![0_u8; (rand::random_range(100..400) * KIB) as usize];
            rand::rng().fill(&mut value[..]);
            producer
                .send_and_wait(
                    BULK,
                    ProducerRecord { partition: Some(partition), ..ProducerRecord::value(value) },
                )
                .await?;
        }
        Ok(())
    }

    async fn set_delays(&self, heal_ms: u64, balance_ms: u64) -> anyhow::Result<()> {
        let request = v1::AlterAutopilotRequest {
            heal_after_ms: Some(heal_ms),
            balance_after_ms: Some(balance_ms),
            ..Default::default()
        };
        Ok(self.admin.alter_autopilot(request).await?)
    }

    async fn lose_node(&mut self) -> anyhow::Result<()> {
        let node = self.machines.shuffled()[0];
        self.machines.kill(&[node]).await;
        retry("healing", async || {
            let mut moves = self.admin.describe_autopilot().await?.moves;
            moves.retain(|it| it.obstacle.contains("free space"));
            let nodes = self.admin.cluster_info().await?.nodes;
            ensure!(
                nodes.iter().any(|it| it.node_id == node && it.replicas as usize <= moves.len()),
                "node {node} has replicas that fit elsewhere"
            );
            Ok(())
        })
        .await?;
        self.workload.round().await?;
        self.machines.start(&[node]).await;
        retry("reaching zero moves", async || {
            self.until_healthy().await?;
            let before = self.admin.describe_topic(BULK).await?.topic;
            self.workload.round().await?;
            sleep(QUIET_TIME).await;
            let status = self.admin.describe_autopilot().await?;
            ensure!(status.moves.is_empty() && status.balance_obstacle.is_empty(), "{status:?}");
            ensure!(
                self.admin.describe_topic(BULK).await?.topic == before,
                "partitions have moved"
            );
            Ok(())
        })
        .await
    }
}

/// A small disk rejects writes when a twentieth of it is free.
async fn until_full(disks: &[(u64, SimVfs)]) -> anyhow::Error {
    loop {
        for (node, disk) in disks {
            if let Ok(Some(space)) = disk.space("/".as_ref())
                && space.free < space.total / 20
            {
                return anyhow!("moves have filled the disk of node {node}: {space:?}");
            }
        }
        sleep(SPACE_CHECK).await;
    }
}
