//! Accidents, and what the operator does about them.

use super::Year;
use super::checkpoint::common_image;
use super::workload::{COMPACTED, INDEXED, PLAIN, TIERED, VOLATILE, send, transactional, unique};
use crate::damage::read_all;
use crate::liveness::{Degradation, LinkFault};
use crate::sim::application::retry;
use crate::sim::cluster::name;
use crate::sim::load::created_with;
use crate::sim::{network, os, trace};
use anyhow::{Context as _, ensure};
use ottla_client::{ProducerRecord, v1};
use ottla_commitlog::format::batch_headers;
use ottla_proto::Offset;
use std::ops::Range;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const DURABLE: [&str; 4] = [PLAIN, COMPACTED, INDEXED, TIERED];

/// The time in which all nodes but one elect leaders after a crash: a survey that times out,
/// `election_wait_ms`, and the session of the absent node under the new controller.
const ELECTION_TIME: Duration = Duration::from_secs(8);

/// The time in which the cluster must have excluded a half-connected node.
const DETECTION_TIME: Duration = Duration::from_secs(15);

/// Damage before this byte of a batch can leave its records usable.
const CRC_POSITION: usize = 17;

/// Flips a bit at or after this byte.
fn flip_from(first: usize) -> impl FnOnce(&mut [u8]) {
    move |batch| batch[rand::random_range(first..batch.len())] ^= 1 << rand::random_range(0..8)
}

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

    /// Nodes lag while a bare majority commits. After a power loss, one of that majority is restored from
    /// a snapshot as the manual describes, and boots with the lagging ones, minutes before the rest.
    pub(super) async fn restore_during_outage(&mut self) -> anyhow::Result<()> {
        let (all, voters) = (self.machines.shuffled(), self.machines.voters);
        let nodes = Vec::from_iter(all.iter().copied().filter(|node| *node <= voters));
        let (early, late) = nodes.split_at(nodes.len().div_ceil(2));
        let (restored, lagging) = (early[0], &early[1..]);
        self.assign(INDEXED, vec![restored, lagging[0], late[0]]).await?;
        self.until_healthy().await?;
        let disk = &self.disks(vec![restored]).await?[&restored].0;
        self.machines.kill(lagging).await;
        self.workload.write(&[INDEXED]).await?;
        self.machines.cut_power(&all).await;
        ottla_metadata::recovery::mark_restored(disk)?;
        self.machines.restore(restored, read_all(disk.shared.vfs(), &disk.data_dir)?).await?;
        for group in [early, &late[1..]] {
            self.machines.start(group).await;
            for _ in 0..2 {
                sleep(Duration::from_secs(2)).await;
                self.machines.skip(Duration::from_mins(2)).await;
            }
        }
        self.machines.start(&all).await;
        self.until_healthy().await?;
        self.allow_loss(VOLATILE, 0..Offset::MAX).await
    }

    /// The only copy of a batch is damaged during a crash. That must cost no other, and needs consent.
    pub(super) async fn destroy_batch(&mut self) -> anyhow::Result<()> {
        let nodes = self.machines.shuffled();
        self.set(PLAIN, "min.insync.replicas", "1").await?;
        self.assign(PLAIN, nodes[..1].to_vec()).await?;
        self.workload.write_and_consume(&[PLAIN]).await?;
        self.until_healthy().await?;
        let records = &self.workload.topics[PLAIN].records;
        let record = records[records.len() - rand::random_range(1..=3)].clone();
        self.machines.kill(&nodes[..1]).await;
        self.damage_batch(nodes[0], PLAIN, record.offset, flip_from(CRC_POSITION)).await?;
        self.machines.start(&nodes[..1]).await;
        self.expect_condition("INTEGRITY", PLAIN).await?;
        self.machines.skip(Duration::from_hours(1)).await;
        let loss = self.accept_loss(PLAIN).await?;
        ensure!(loss.start_offset == record.offset, "{loss:?} instead of {record:?}");
        self.allow_loss(PLAIN, record.offset..record.offset + 1).await?;
        self.assign(PLAIN, nodes[..3].to_vec()).await?;
        self.set(PLAIN, "min.insync.replicas", "2").await
    }

    /// The only copy of an abort marker is overwritten. The producer's next commit must not replace it.
    pub(super) async fn destroy_marker(&mut self) -> anyhow::Result<()> {
        let nodes = self.machines.shuffled();
        self.set(COMPACTED, "min.insync.replicas", "1").await?;
        self.assign(COMPACTED, nodes[..1].to_vec()).await?;
        self.workload.write(&[COMPACTED]).await?;
        for commits in [false, true] {
            let transaction = self.workload.begin().await?;
            self.workload.finish(transaction, commits).await?;
        }
        self.until_healthy().await?;
        let marker = self.workload.end(COMPACTED) - 2;
        self.machines.kill(&nodes[..1]).await;
        self.damage_batch(nodes[0], COMPACTED, marker, |batch| batch.fill(0xAA)).await?;
        self.machines.start(&nodes[..1]).await;
        self.accept_loss(COMPACTED).await?;
        self.assign(COMPACTED, nodes[..3].to_vec()).await?;
        self.set(COMPACTED, "min.insync.replicas", "2").await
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
        self.allow_loss(VOLATILE, 0..Offset::MAX).await
    }

    /// After a crash, each replica of a topic has a flipped bit in another batch.
    pub(super) async fn flip_bits(&mut self) -> anyhow::Result<()> {
        let topic = DURABLE[rand::random_range(0..4)];
        self.workload.round().await?;
        self.workload.write_and_consume(&[topic]).await?;
        self.until_healthy().await?;
        let (nodes, replicas) = (self.machines.shuffled(), self.partition(topic).await?.replicas);
        self.machines.kill(&nodes).await;
        let records =
            self.workload.topics[topic].records.iter().rev().filter(|it| it.value.is_some());
        for (node, record) in replicas.into_iter().zip(records) {
            self.damage_batch(node, topic, record.offset, flip_from(0)).await?;
        }
        self.machines.start(&nodes).await;
        Ok(())
    }

    /// Changes the batch at an offset, which is then in no journal.
    async fn damage_batch(
        &self,
        node: u64,
        topic: &str,
        offset: Offset,
        change: impl FnOnce(&mut [u8]),
    ) -> anyhow::Result<()> {
        let disk = &self.disks(vec![node]).await?[&node];
        let mut files = read_all(disk.0.shared.vfs(), &disk.0.data_dir)?;
        let dir = disk.0.data_dir.join(format!("partitions/{}-0", disk.image()?.topic_ids[topic]));
        let own = files.iter_mut().filter(|(path, _)| path.starts_with(&dir));
        for (path, bytes) in own.filter(|(path, _)| path.extension().is_some_and(|it| it == "log"))
        {
            let found =
                batch_headers(bytes).map_while(Result::ok).find(|(it, _)| it.base_offset == offset);
            if let Some((_, range)) = found {
                trace::told(&format!("year: damaging offset {offset} in {}", path.display()));
                change(&mut bytes[range]);
                return self.machines.restore(node, files).await;
            }
        }
        anyhow::bail!("node {node} lacks offset {offset} of {topic}")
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
        self.machines.skip(Duration::from_hours(1)).await;
        let loss = self.accept_loss(PLAIN).await?;
        self.allow_loss(PLAIN, loss.start_offset..Offset::MAX).await?;
        self.machines.start(leader).await;
        self.assign(PLAIN, nodes[..3].to_vec()).await?;
        self.set(PLAIN, "min.insync.replicas", "2").await
    }

    /// Removes lost records from the model. Health must report them, and later ones must be delivered.
    async fn allow_loss(&mut self, topic: &str, offsets: Range<Offset>) -> anyhow::Result<()> {
        let (start, found) = self.read(topic).await?;
        let records = &mut self.workload.model(topic).records;
        let lost = records
            .extract_if(.., |it| {
                it.offset >= start && offsets.contains(&it.offset) && !found.contains(it)
            })
            .count();
        trace::told(&format!("year: {topic} has lost {lost} records"));
        self.workload.write_and_consume(&[topic]).await?;
        if lost > 0 {
            self.expect_condition("DATA_LOST", topic).await?;
        }
        Ok(())
    }

    /// All machines sleep for hours. The first write afterwards must not fail.
    pub(super) async fn suspend_all(&mut self) -> anyhow::Result<()> {
        self.until_healthy().await?;
        let producer = self.workload.client.producer();
        for hours in [0, rand::random_range(2..12)] {
            os::suspend(Duration::from_hours(hours));
            let record = send(&producer, COMPACTED, unique(), Some(unique())).await?;
            self.workload.model(COMPACTED).records.push(record);
        }
        Ok(())
    }

    /// One partition of a restored topic has no leader for its stored marker. The other must work.
    pub(super) async fn restore_without_leader(&mut self) -> anyhow::Result<()> {
        let (client, name) = (&self.workload.client, format!("restored-{}", self.day));
        created_with(client, &name, 2, 1).await?;
        self.until_healthy().await?;
        let absent = self.partition(&name).await?.replicas;
        let producer = transactional(client, &name);
        let write = |partition| {
            let record = ProducerRecord {
                partition: Some(partition),
                value: Some(unique()),
                ..Default::default()
            };
            Box::pin(producer.send_and_wait(&name, record))
        };
        let mut transaction = producer.begin().await?;
        tokio::try_join!(write(0), write(1))?;
        self.admin.delete_topic(&name).await?;
        transaction.abort().await?;
        // The coordinator has stored the markers once it initializes the next producer.
        let next = transactional(client, &name);
        let mut transaction = next.begin().await?;

        self.machines.kill(&absent).await;
        let request = v1::RestoreTopicRequest { name: name.clone(), ..Default::default() };
        retry("restoring a topic", async || {
            drop(self.admin.restore_topic(request.clone()).await);
            Ok(self.admin.describe_topic(&name).await?)
        })
        .await?;
        let record =
            ProducerRecord { partition: Some(1), value: Some(unique()), ..Default::default() };
        Box::pin(next.send_and_wait(&name, record)).await?;
        transaction.commit().await?;
        self.expect_condition("NO_LEADER", &name).await?;
        self.machines.start(&absent).await;
        self.until_healthy().await?;
        Ok(self.admin.delete_topic(&name).await.map(drop)?)
    }

    /// Whatever works while a node is off must also work while it is half-connected.
    pub(super) async fn half_connect(&mut self) -> anyhow::Result<()> {
        use Degradation::{Deaf, InboundBlocked, Mute, OutboundBlocked, PairBlocked, PairCut};
        let (mut others, at_boot) = (self.machines.shuffled(), rand::random());
        let node = if at_boot { self.admin.describe_quorum().await?.leader_id } else { others[0] };
        others.retain(|it| *it != node);
        // This topic stops if the wrong node is sidelined.
        self.assign(PLAIN, others[..2].to_vec()).await?;
        self.until_healthy().await?;
        let hardest = if at_boot { OutboundBlocked } else { PairBlocked };
        let faults = [OutboundBlocked, PairBlocked, InboundBlocked, Mute, Deaf, PairCut];
        let fault = *faults.get(rand::random_range(0..2 * faults.len())).unwrap_or(&hardest);
        let links = match fault {
            PairBlocked => vec![(node, others[0], LinkFault::Blocked)],
            _ => fault.links(node, &Vec::from_iter(1..=self.machines.count)),
        };
        if at_boot {
            // The controller appends an entry about the last of them that no other node has.
            for other in &others {
                self.machines.kill(&[*other]).await;
                sleep(Duration::from_millis(300)).await;
            }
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
        // If both ends of one bad link boot together, either is the half-connected node.
        let is_either = at_boot && matches!(fault, PairBlocked | PairCut);
        let topics = Vec::from_iter(DURABLE.into_iter().filter(|it| !is_either || *it != PLAIN));
        let until = Instant::now() + Duration::from_secs(4);
        while Instant::now() < until {
            let written = timeout(Duration::from_secs(5), self.workload.write(&topics)).await;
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
