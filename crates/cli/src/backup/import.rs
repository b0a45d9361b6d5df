//! Restores the batches of a backup at their original offsets.

use super::error::BackupError;
use super::fill::{Filler, PARTITIONS_AT_ONCE, read_ahead};
use super::manifest::{PartitionEntry, TopicEntry, partition_dir};
use super::mapping::has_records;
use anyhow::Context as _;
use bytes::BytesMut;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_client::{Admin, StartPosition, v1};

const FEATURE_LEVEL: u32 = 6;

/// A larger batch is sent alone.
const REQUEST_BYTES: usize = 2 * 1024 * 1024;

pub(super) fn check(found: u32) -> Result<(), BackupError> {
    if found < FEATURE_LEVEL {
        Err(BackupError::FeatureLevel { found, expected: FEATURE_LEVEL })
    } else {
        Ok(())
    }
}

pub(super) async fn run(filler: &Filler, topics: &[TopicEntry]) -> anyhow::Result<()> {
    let (admin, mut imports) = (&filler.client.admin(), Vec::new());
    for topic in topics {
        let topic_id = admin.describe_topic(&topic.name).await?.topic.topic_id;
        for entry in &topic.partitions {
            let request = v1::ImportBatchesRequest {
                topic: topic.name.clone(),
                topic_id: topic_id.clone(),
                partition: entry.partition,
                log_start_offset: entry.from,
                from_offset: entry.from,
                ..Default::default()
            };
            imports.push((topic, entry, request));
        }
    }
    let imports = stream::iter(imports).map(async |(topic, entry, request)| {
        let result = partition(filler, admin, (topic, entry), request).await;
        result.with_context(|| format!("{}-{}", topic.name, entry.partition))
    });
    imports.buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await
}

async fn partition(
    filler: &Filler,
    admin: &Admin,
    (topic, entry): (&TopicEntry, &PartitionEntry),
    mut request: v1::ImportBatchesRequest,
) -> anyhow::Result<()> {
    let end = filler.client.offset_of(&topic.name, entry.partition, StartPosition::End).await?;
    if end > entry.until {
        return Err(BackupError::NotOurs { offset: entry.until }.into());
    }
    let mut send = async |batches: BytesMut, until_offset| {
        // The node compares the last part of an interrupted restore with the backup.
        if until_offset >= end {
            admin
                .import_batches(v1::ImportBatchesRequest {
                    record_batches: batches.freeze(),
                    until_offset,
                    ..request.clone()
                })
                .await?;
        }
        request.from_offset = until_offset;
        anyhow::Ok(())
    };
    let dir = partition_dir(&filler.dir, topic.folder(), entry.partition);
    let (mut batches, mut pending) = (read_ahead(dir, entry.files.clone()), BytesMut::new());
    while let Some(batch) = batches.recv().await {
        let (header, batch) = batch?;
        if !pending.is_empty() && pending.len() + batch.len() > REQUEST_BYTES {
            send(pending.split(), header.base_offset).await?;
        }
        if has_records(&header) && header.next_offset() > entry.from {
            pending.extend_from_slice(&batch);
        }
        filler.progress.add(batch.len() as u64);
    }
    send(pending, entry.until).await
}
