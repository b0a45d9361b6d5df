//! Writes the batches of a backup at given offsets. A request that is repeated or late changes nothing.

use crate::batches::PartitionReader;
use crate::error::BackupError;
use crate::fill::{Filler, PARTITIONS_AT_ONCE};
use crate::manifest::{PartitionEntry, TopicEntry, partition_dir};
use crate::mapping::{has_records, renumber};
use anyhow::Context as _;
use bytes::{Bytes, BytesMut};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_client::v1::{self, ErrorReason};
use ottla_client::{ClientError, StartPosition};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A larger batch is sent alone.
const REQUEST_BYTES: usize = 2 * 1024 * 1024;
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

pub(crate) struct Importer<'a> {
    pub(crate) filler: &'a Filler,
    pub(crate) keep_offsets: bool,
    /// Whether the topics are closed to clients.
    pub(crate) is_closed: bool,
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
        imports.buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await
    }

    async fn partition(
        &self,
        topic: &TopicEntry,
        id: &Bytes,
        entry: &PartitionEntry,
    ) -> anyhow::Result<()> {
        let Filler { client, dir, progress, .. } = self.filler;
        let (admin, partition) = (client.admin(), entry.partition);
        let (start, until) =
            if self.keep_offsets { (entry.from, entry.until) } else { (0, entry.records) };
        let end = match self.is_closed {
            true => self.retry(|| admin.imported_end(&topic.name, id.clone(), partition)).await?,
            false => client.offset_of(&topic.name, partition, StartPosition::End).await?,
        };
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
        let (mut pending, mut next) = (BytesMut::new(), 0);
        while let Some(reader) = rest {
            let batches;
            (batches, rest) = reader.read().await?;
            for (header, batch) in batches {
                if !pending.is_empty() && pending.len() + batch.len() > REQUEST_BYTES {
                    send(
                        pending.split(),
                        if self.keep_offsets { header.base_offset } else { next },
                    )
                    .await?;
                }
                if has_records(&header) && header.next_offset() > entry.from {
                    match self.keep_offsets {
                        true => pending.extend_from_slice(&batch),
                        false => {
                            next = renumber((&header, &batch), entry.from, next, &mut pending)?
                        }
                    }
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
                    self.filler.progress.warn(pause.message.clone());
                    since = Instant::now();
                }
                None if is_transient && since.elapsed() < self.filler.patience() => {}
                None => return Err(error),
            }
            sleep(RETRY_BACKOFF).await;
        }
    }
}
