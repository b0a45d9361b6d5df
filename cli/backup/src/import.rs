//! Writes the batches of a backup at given offsets. A request that is repeated or late changes nothing.

use crate::batches::PartitionReader;
use crate::error::BackupError;
use crate::manifest::{PartitionEntry, TopicEntry, partition_dir};
use crate::progress::Progress;
use crate::records::has_records;
use anyhow::Context as _;
use bytes::{Bytes, BytesMut};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_client::v1::{self, ErrorReason};
use ottla_client::{Admin, ClientError};
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A larger batch is sent alone.
const REQUEST_BYTES: usize = 2 * 1024 * 1024;
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

const CONCURRENT_PARTITIONS: usize = 8;

/// Minutes without a leader should not end a restore that takes hours.
const MIN_RETRY_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct Importer<'a> {
    pub(crate) admin: &'a Admin,
    pub(crate) dir: &'a Path,
    pub(crate) timeout: Duration,
    pub(crate) progress: &'a dyn Progress,
}

impl Importer<'_> {
    /// `ids` has the id of each topic.
    pub(crate) async fn run(&self, topics: &[TopicEntry], ids: &[Bytes]) -> anyhow::Result<()> {
        let partitions = topics
            .iter()
            .zip(ids)
            .flat_map(|(topic, id)| topic.partitions.iter().map(move |it| (topic, id, it)));
        let imports = stream::iter(partitions).map(async |(topic, id, entry)| {
            self.partition(topic, id, entry)
                .await
                .with_context(|| format!("{}-{}", topic.name, entry.partition))
        });
        imports.buffer_unordered(CONCURRENT_PARTITIONS).try_collect().await
    }

    async fn partition(
        &self,
        topic: &TopicEntry,
        id: &Bytes,
        entry: &PartitionEntry,
    ) -> anyhow::Result<()> {
        let Self { admin, dir, progress, .. } = self;
        let (partition, start, until) = (entry.partition, entry.from, entry.until);
        let end = self.retry(|| admin.imported_end(&topic.name, id.clone(), partition)).await?;
        if end > until {
            return Err(BackupError::NotOurs { offset: until }.into());
        }
        let mut from = start;
        let mut send = async |batches: BytesMut, until_offset| {
            let request = v1::ImportBatchesRequest {
                topic: topic.name.clone(),
                topic_id: id.clone(),
                partition,
                log_start_offset: start,
                from_offset: std::mem::replace(&mut from, until_offset),
                until_offset,
                record_batches: batches.freeze(),
            };
            // The node compares the last part of an interrupted restore with the backup.
            match until_offset >= end {
                true => self.retry(|| admin.import_batches(request.clone())).await,
                false => Ok(()),
            }
        };
        let mut rest =
            Some(PartitionReader::new(partition_dir(dir, topic.folder(), partition), &entry.files));
        let mut pending = BytesMut::new();
        while let Some(reader) = rest {
            let batches;
            (batches, rest) = reader.read().await?;
            for (header, batch) in batches {
                if !pending.is_empty() && pending.len() + batch.len() > REQUEST_BYTES {
                    send(pending.split(), header.base_offset).await?;
                }
                if has_records(&header) && header.next_offset() > entry.from {
                    pending.extend_from_slice(&batch);
                }
                progress.add(batch.len() as u64);
            }
        }
        Ok(send(pending, until).await?)
    }

    /// Waits for a leader for some minutes, and for free space indefinitely.
    async fn retry<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        call: impl Fn() -> F,
    ) -> Result<T, ClientError> {
        let mut since = Instant::now();
        loop {
            let error = match call().await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            // A late request of an earlier attempt may have taken the offsets.
            let is_transient = error.is_retriable()
                || error.is_indefinite()
                || matches!(error, ClientError::DeadlineExceeded { .. })
                || error.is(ErrorReason::OffsetOutOfRange);
            match error.api().filter(|it| it.metadata.contains_key("restore_paused")) {
                Some(pause) => {
                    self.progress.warn(pause.message.clone());
                    since = Instant::now();
                }
                None if is_transient && since.elapsed() < self.timeout.max(MIN_RETRY_TIMEOUT) => {}
                None => return Err(error),
            }
            sleep(RETRY_BACKOFF).await;
        }
    }
}
