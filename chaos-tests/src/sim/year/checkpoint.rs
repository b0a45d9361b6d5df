//! Compares a healthy cluster with the model.

use super::Year;
use super::disk::DiskCopy;
use super::model::{DAY_MS, DEFAULT_RETENTION_DAYS, live_keys};
use super::workload::{CONSUMED, INDEXED, PERMANENT, TOPICS};
use crate::sim::application::retry;
use crate::sim::mirror::checks::read_until;
use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use ottla_client::IsolationLevel::ReadCommitted;
use ottla_client::{Record, StartPosition};
use ottla_host::wall_clock_ms;
use ottla_metadata::image::Image;
use ottla_proto::internal::v1::{
    GroupRecordKey, OffsetValue, ShareQueueValue, ShareRecordKey, TransactionKey, group_record_key,
    share_record_key,
};
use ottla_proto::{GROUPS_TOPIC, Offset, SHARES_TOPIC, TRANSACTIONS_TOPIC, TopicId};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};

/// Sizes that must not grow with the age of the cluster, by name.
pub(super) type Footprint = BTreeMap<&'static str, usize>;

/// Allows for more replicas than at first, and for compactions that are not due yet.
const MAX_GROWTH: usize = 3;

/// How long an expired name may remain. Its coordinator may have restarted before each expiry check.
const MAX_OVERDUE_DAYS: u64 = 143;

/// The default of `offsets_retention_ms`.
const OFFSET_DAYS: u64 = 365;

impl Year {
    pub(super) fn checkpoint(&mut self) -> LocalBoxFuture<'_, anyhow::Result<()>> {
        async {
            self.until_healthy().await?;
            self.workload.round().await?;
            // Markers and metadata may still be on their way to a follower.
            retry("comparing the disks", async || self.check_disks().await).await?;
            self.check_reads().await
        }
        .boxed_local()
    }

    /// Returns the log start and the committed records, as clients see them.
    pub(super) async fn read(&self, topic: &str) -> anyhow::Result<(Offset, Vec<Record>)> {
        let client = &self.workload.client;
        retry("reading", async || {
            let end = client.offset_seen(topic, 0, StartPosition::End, ReadCommitted).await?;
            let records = read_until(client, (topic, 0), ReadCommitted, end).await?;
            Ok((client.offset_seen(topic, 0, StartPosition::Start, ReadCommitted).await?, records))
        })
        .await
    }

    async fn check_reads(&self) -> anyhow::Result<()> {
        for topic in TOPICS {
            let ((start, records), model) = (self.read(topic).await?, &self.workload.topics[topic]);
            model
                .check(start, &records)
                .and(model.check_retention(start, wall_clock_ms()))
                .context(topic)?;
        }
        let (records, index) =
            (&self.workload.topics[INDEXED].records, &self.workload.client.keys(INDEXED));
        let live = &live_keys(records);
        let keys = BTreeSet::from_iter(records.iter().filter_map(|it| it.key.clone()));
        futures::future::try_join_all(keys.into_iter().map(|key| async move {
            let found = index.get(key.clone()).await?.and_then(|record| record.value);
            ensure!(found.as_ref() == live.get(&key), "the index has {found:?} for {key:?}");
            Ok(())
        }))
        .await
        .map(drop)
    }

    pub(super) async fn disks(&self, nodes: Vec<u64>) -> anyhow::Result<BTreeMap<u64, DiskCopy>> {
        self.machines
            .control
            .run(|cluster| {
                nodes
                    .into_iter()
                    .map(|node| Ok((node, DiskCopy::open(node, &cluster.files(node)?)?)))
                    .collect()
            })
            .await
    }

    async fn check_disks(&self) -> anyhow::Result<()> {
        let disks = self.disks(self.machines.shuffled()).await?;
        let image = common_image(&disks)?;
        for (id, partition) in &image.partitions {
            let (topic, mut first) = (&*image.topics[&id.topic].name, None);
            ensure!(partition.isr == partition.replicas, "{topic} is under-replicated");
            for node in &partition.isr {
                let mut check = || {
                    let (start, records) = disks[&node.0].records(*id)?;
                    if let Some(model) = self.workload.topics.get(topic) {
                        return model.check(start, &records);
                    }
                    let state = live_keys(&records);
                    ensure!(
                        *first.get_or_insert_with(|| state.clone()) == state,
                        "the replicas differ"
                    );
                    self.check_coordinator(&image, topic, state)
                };
                check().with_context(|| format!("{topic} on node {node}"))?;
            }
        }
        Ok(())
    }

    fn check_coordinator(
        &self,
        image: &Image,
        topic: &str,
        state: BTreeMap<Bytes, Bytes>,
    ) -> anyhow::Result<()> {
        let mut names = BTreeSet::new();
        for (key, value) in state {
            match topic {
                TRANSACTIONS_TOPIC => {
                    _ = names.insert(TransactionKey::decode(key)?.transactional_id)
                }
                GROUPS_TOPIC => {
                    let GroupRecordKey { group, fact } = GroupRecordKey::decode(key)?;
                    let Some(group_record_key::Fact::OffsetOf(of)) = fact else { continue };
                    let read =
                        TopicId::from_wire(&of.topic_id).and_then(|id| image.topics.get(&id));
                    let end =
                        self.workload.end(&read.context("an offset of an unknown topic")?.name);
                    let offset = OffsetValue::decode(value)?.offset;
                    ensure!(
                        if group == PERMANENT { offset <= end } else { offset == 1 },
                        "group {group} is at offset {offset} of {end}"
                    );
                    names.insert(group);
                }
                SHARES_TOPIC => {
                    let ShareRecordKey { group, fact } = ShareRecordKey::decode(key)?;
                    let Some(share_record_key::Fact::QueueOf(_)) = fact else { continue };
                    let (offset, end) =
                        (ShareQueueValue::decode(value)?.end, self.workload.end(&group));
                    ensure!(offset == end, "queue {group} is at offset {offset} of {end}");
                    names.insert(group);
                }
                _ => {}
            }
        }
        if topic == SHARES_TOPIC {
            ensure!(names.len() == CONSUMED.len(), "the queues are {names:?}");
        } else if [GROUPS_TOPIC, TRANSACTIONS_TOPIC].contains(&topic) {
            let kept_days =
                if topic == GROUPS_TOPIC { OFFSET_DAYS } else { DEFAULT_RETENTION_DAYS };
            for (name, used_ms) in &self.workload.temporary {
                let days = ((wall_clock_ms() - used_ms) / DAY_MS).unsigned_abs();
                match names.contains(name) {
                    true => ensure!(
                        days < kept_days + MAX_OVERDUE_DAYS,
                        "{name} remains after {days} days"
                    ),
                    false => {
                        ensure!(days >= kept_days, "{name} is lost")
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) async fn footprint(&self) -> anyhow::Result<Footprint> {
        let mut sizes = Footprint::from([("set-aside files", 0)]);
        let mut add = |name, size| *sizes.entry(name).or_default() += size;
        for node in 1..=self.machines.count {
            for (path, bytes) in self.machines.snapshot(node).await? {
                let is_in = |dir: &str| path.iter().any(|part| part == dir);
                if is_in("partitions") {
                    add("files of partitions", 1);
                    add("bytes of partitions", bytes.len());
                } else if is_in("set-aside") && !is_in("metadata") {
                    add("set-aside files", 1);
                }
            }
        }
        let disk = &self.disks(vec![1]).await?[&1];
        let image = disk.image()?;
        add("bytes of metadata", image.to_records().iter().map(|it| it.encode().len()).sum());
        let objects = self
            .machines
            .control
            .run(|cluster| cluster.bucket.iter().map(|it| it.store.objects().len()).sum());
        add("objects in the bucket", objects.await);
        Ok(sizes)
    }

    pub(super) async fn check_growth(&self, baseline: Footprint) -> anyhow::Result<()> {
        retry("checking for growth", async || {
            for (name, size) in self.footprint().await? {
                ensure!(
                    size <= MAX_GROWTH * baseline[name],
                    "the {name} have grown from {} to {size}",
                    baseline[name]
                );
            }
            Ok(())
        })
        .await
    }
}

/// Returns the metadata, if all disks have the same.
pub(super) fn common_image(disks: &BTreeMap<u64, DiskCopy>) -> anyhow::Result<Image> {
    let mut images = disks.values().map(DiskCopy::image).collect::<Result<Vec<_>, _>>()?;
    images.dedup();
    ensure!(images.len() == 1, "nodes {:?} have different metadata", disks.keys());
    Ok(images.swap_remove(0))
}
