//! Accidents, and what the operator does about them.

use super::Year;
use super::checkpoint::common_image;
use super::workload::{COMPACTED, INDEXED, PLAIN, TIERED, VOLATILE};
use crate::damage::read_all;
use crate::liveness::{Degradation, LinkFault};
use crate::sim::application::retry;
use crate::sim::cluster::name;
use crate::sim::load::created_with;
use crate::sim::{network, trace};
use anyhow::{Context as _, ensure};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const DURABLE: [&str; 4] = [PLAIN, COMPACTED, INDEXED, TIERED];

/// The time in which all nodes but one elect leaders after a crash.
const ELECTION_TIME: Duration = Duration::from_secs(7);

/// The time in which the cluster must have excluded a half-connected node.
const DETECTION_TIME: Duration = Duration::from_secs(15);

impl Year {
    /// A node returns from a snapshot that is weeks old, while the others keep running.
    pub(super) async fn return_from_snapshot(&mut self) -> anyhow::Result<()> {
        let node = self.partition(COMPACTED).await?.replicas[rand::random_range(0..3)];
        let transaction = self.workload.begin().await?;
        let snapshot = self.machines.snapshot(node).await?;
        self.workload.finish(transaction, false).await?;
        self.rounds(4).await?;
        self.until_healthy().await?;
        self.machines.kill(&[node]).await;
        self.machines.restore(node, snapshot).await?;
        self.machines.start(&[node]).await;
        self.rebalance(node).await
    }

    /// All nodes lose power, and one boots minutes after the others. No operator helps.
    pub(super) async fn lose_power(&mut self) -> anyhow::Result<()> {
        let nodes = self.machines.shuffled();
        self.set(PLAIN, "min.insync.replicas", ["1", "2"][rand::random_range(0..2)]).await?;
        self.assign(PLAIN, nodes[..rand::random_range(2..=3)].to_vec()).await?;
        self.workload.round().await?;
        self.until_healthy().await?;
        self.machines.cut_power(&nodes).await;
        self.machines.start(&nodes[1..]).await;
        sleep(ELECTION_TIME).await;
        let image = self.disks(vec![nodes[1]]).await?[&nodes[1]].image()?;
        for (id, partition) in &image.partitions {
            let topic = &image.topics[&id.topic].name;
            let has_leader = partition.leader.is_some_and(|it| it.0 != nodes[0]);
            ensure!(has_leader || topic == VOLATILE, "{topic} has no leader: {partition:?}");
        }
        self.machines.skip(Duration::from_mins(rand::random_range(1..10))).await;
        self.machines.start(&nodes[..1]).await;
        self.assign(PLAIN, nodes[..3].to_vec()).await?;
        self.set(PLAIN, "min.insync.replicas", "2").await?;
        self.until_healthy().await?;
        self.allow_loss(VOLATILE).await
    }

    /// After a crash, each replica of a topic has a flipped bit in another batch.
    pub(super) async fn flip_bits(&mut self) -> anyhow::Result<()> {
        let topic = DURABLE[rand::random_range(0..4)];
        self.workload.round().await?;
        self.workload.write_and_consume(&[topic]).await?;
        self.until_healthy().await?;
        let (nodes, replicas) = (self.machines.shuffled(), self.partition(topic).await?.replicas);
        self.machines.kill(&nodes).await;
        let values =
            self.workload.topics[topic].records.iter().rev().filter_map(|it| it.value.as_ref());
        for (node, value) in replicas.into_iter().zip(values) {
            self.damage_batch(node, value).await?;
        }
        self.machines.start(&nodes).await;
        Ok(())
    }

    /// Flips any bit of the batch with this value, which is then in no journal.
    async fn damage_batch(&self, node: u64, value: &[u8]) -> anyhow::Result<()> {
        let disk = &self.disks(vec![node]).await?[&node].0;
        let mut files = read_all(disk.shared.vfs(), &disk.data_dir)?;
        let in_service =
            files.iter_mut().filter(|(path, _)| path.starts_with(disk.data_dir.join("partitions")));
        for (path, bytes) in
            in_service.filter(|(path, _)| path.extension().is_some_and(|it| it == "log"))
        {
            let mut batches = ottla_commitlog::format::batch_headers(bytes).map_while(Result::ok);
            let found = batches
                .find(|(_, range)| bytes[range.clone()].windows(value.len()).any(|it| it == value));
            drop(batches);
            if let Some((header, range)) = found {
                let at = rand::random_range(0..range.len());
                trace::told(&format!(
                    "year: damaging byte {at} of offset {} in {}",
                    header.base_offset,
                    path.display()
                ));
                bytes[range.start + at] ^= 1 << rand::random_range(0..8);
                return self.machines.restore(node, files).await;
            }
        }
        anyhow::bail!("node {node} lacks {value:?}")
    }

    /// The only in-sync replica dies, and the operator continues with one that lags.
    pub(super) async fn lose_last_replica(&mut self) -> anyhow::Result<()> {
        let nodes = self.machines.shuffled();
        let (leader, follower) = (&nodes[..1], &nodes[1..2]);
        self.set(PLAIN, "min.insync.replicas", "1").await?;
        self.assign(PLAIN, nodes[..2].to_vec()).await?;
        self.until_healthy().await?;
        self.machines.kill(follower).await;
        self.workload.write_and_consume(&[PLAIN]).await?;
        self.machines.kill(leader).await;
        self.machines.start(follower).await;
        self.expect_condition("NO_LEADER", PLAIN).await?;
        retry("accepting the loss", async || {
            Ok(self.admin.elect_leader(PLAIN, 0, ottla_client::Election::Unclean).await?)
        })
        .await?;
        self.allow_loss(PLAIN).await?;
        self.machines.start(leader).await;
        self.assign(PLAIN, nodes[..3].to_vec()).await?;
        self.set(PLAIN, "min.insync.replicas", "2").await
    }

    /// Removes lost records from the model. Health must report them, and later ones must be delivered.
    async fn allow_loss(&mut self, topic: &str) -> anyhow::Result<()> {
        let (start, found) = self.read(topic).await?;
        let records = &mut self.workload.model(topic).records;
        let lost = records.extract_if(.., |it| it.offset >= start && !found.contains(it)).count();
        trace::told(&format!("year: {topic} has lost {lost} records"));
        self.workload.write_and_consume(&[topic]).await?;
        if lost > 0 {
            self.expect_condition("DATA_LOST", topic).await?;
        }
        Ok(())
    }

    /// Whatever works while a node is off must also work while it is half-connected.
    pub(super) async fn half_connect(&mut self) -> anyhow::Result<()> {
        use Degradation::{Deaf, InboundBlocked, Mute, OutboundBlocked, PairBlocked, PairCut};
        let (mut others, at_boot) = (self.machines.shuffled(), rand::random_ratio(1, 3));
        let node = if at_boot { self.admin.describe_quorum().await?.leader_id } else { others[0] };
        others.retain(|it| *it != node);
        // This topic stops if the wrong node is sidelined.
        self.assign(PLAIN, others[..2].to_vec()).await?;
        self.until_healthy().await?;
        let fault = [OutboundBlocked, PairBlocked, InboundBlocked, Mute, Deaf, PairCut]
            [rand::random_range(0..if rand::random() { 2 } else { 6 })];
        let links = match fault {
            PairBlocked => vec![(node, others[0], LinkFault::Blocked)],
            _ => fault.links(node, &Vec::from_iter(1..=self.machines.count)),
        };
        if at_boot {
            // The controller appends an entry about this that no other node has.
            self.machines.kill(&others).await;
            sleep(Duration::from_millis(300)).await;
            self.machines.kill(&[node]).await;
        } else {
            self.machines.kill(&[node]).await;
            self.workload.write_and_consume(&DURABLE).await?;
        }
        trace::told(&format!("year: {fault:?} of {node}"));
        network::set_faults(
            links.into_iter().map(|(from, to, fault)| (name(from), name(to), fault)).collect(),
        );
        self.machines.start(&self.machines.shuffled()).await;
        sleep(DETECTION_TIME).await;
        let until = Instant::now() + Duration::from_secs(4);
        while Instant::now() < until {
            let written = timeout(Duration::from_secs(5), self.workload.write(&DURABLE)).await;
            written.with_context(|| format!("{fault:?} of node {node} stops writes"))??;
            sleep(Duration::from_secs(1)).await;
        }
        network::set_faults(Vec::new());
        self.until_healthy().await?;
        self.assign(PLAIN, vec![others[0], others[1], node]).await
    }

    /// A disk is rolled back without the procedure for that, so that two histories of the metadata
    /// arise. The nodes with the abandoned one must stop, and the others must not.
    pub(super) async fn fork_metadata(&mut self) -> anyhow::Result<()> {
        let (all, voters) = (self.machines.shuffled(), self.machines.voters);
        // The highest id wins a tie, so this node often leads the same term in both histories.
        let (restored, half) = (voters, voters / 2);
        let (abandoned, lagging) =
            (Vec::from_iter(1..=half), Vec::from_iter(voters - half..voters));
        self.machines.kill(&all).await;
        let snapshot = self.machines.snapshot(restored).await?;
        for (side, nodes) in [("abandoned", &abandoned), ("kept", &lagging)] {
            self.machines.kill(&all).await;
            self.machines.restore(restored, snapshot.clone()).await?;
            self.machines.start(&[&nodes[..], &[restored]].concat()).await;
            for index in 0..rand::random_range(1..4) {
                created_with(&self.workload.client, &format!("{side}-{index}"), 1, 1).await?;
            }
            sleep(Duration::from_secs(1)).await;
        }
        let stopping = abandoned.clone();
        self.machines
            .control
            .run(move |cluster| {
                cluster
                    .nodes
                    .iter_mut()
                    .for_each(|(id, node)| node.may_end = stopping.contains(id));
            })
            .await;
        self.machines.start(&abandoned).await;
        retry("detecting the divergence", async || {
            for &node in &abandoned {
                let reason = self
                    .machines
                    .control
                    .run(move |cluster| cluster.nodes[&node].exit_reason.clone())
                    .await;
                ensure!(
                    reason.contains("METADATA_DIVERGED"),
                    "node {node} has not detected it: {reason}"
                );
            }
            common_image(&self.disks([&lagging[..], &[restored]].concat()).await?).map(drop)
        })
        .await
    }
}
