//! What an interrupted restore has left in a partition: how many records, and whether they are
//! the backup's.

use crate::error::BackupError;

use anyhow::Context as _;
use ottla_client::{Client, ClientError, Record, StartPosition, v1::ErrorReason};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// Bytes that are read back at once.
const FETCH_BYTES: u32 = 1024 * 1024;

/// How long one request waits for more to be committed.
const COMMIT_WAIT: Duration = Duration::from_millis(500);

/// The records that a partition already has, from offset 0 on.
pub(crate) struct There {
    client: Client,
    topic: String,
    partition: u32,
    pub(crate) end: u64,
    /// Records read back and not yet compared.
    read: VecDeque<Record>,
}

impl There {
    /// Waits until everything written is committed: the records that an interrupted restore
    /// sent last may be on their leader only.
    pub(crate) async fn look(
        client: &Client,
        topic: &str,
        partition: u32,
        patience: Duration,
    ) -> anyhow::Result<Self> {
        let begun = Instant::now();
        loop {
            let in_time = begun.elapsed() < patience;
            match settled_end(client, topic, partition).await {
                Ok(Some(end)) => {
                    let (client, topic) = (client.clone(), topic.to_owned());
                    return Ok(Self { client, topic, partition, end, read: VecDeque::new() });
                }
                Ok(None) if in_time => {}
                Ok(None) => anyhow::bail!("written records were not committed within {patience:?}"),
                // The request itself has waited for as long as it may.
                Err(error) if error.is_retriable() && in_time => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Below this offset every record was acknowledged at its right place. The first attempt
    /// may not have known the fate of later ones.
    pub(crate) fn trusted(&self) -> u64 {
        self.end.saturating_sub(MAX_UNKNOWN as u64)
    }

    /// Checks that the partition has this record of the backup at this offset. To be called
    /// with one offset after the other.
    pub(crate) async fn prove(&mut self, offset: u64, record: &Record) -> anyhow::Result<()> {
        if self.read.is_empty() {
            let (topic, partition) = (&self.topic, self.partition);
            let fetched =
                self.client.fetch(topic, partition, offset, FETCH_BYTES, Duration::ZERO).await?;
            self.read.extend(fetched.records);
        }
        let found = self.read.pop_front().context("previously written records are missing")?;
        if found != (Record { offset, ..record.clone() }) {
            return Err(BackupError::NotOurs { offset }.into());
        }
        Ok(())
    }
}

/// The end of a partition. `None` if its leader has more than is committed; some time was
/// spent waiting for that.
async fn settled_end(
    client: &Client,
    topic: &str,
    partition: u32,
) -> Result<Option<u64>, ClientError> {
    let end = client.offset_of(topic, partition, StartPosition::End).await?;
    // A leader that has more accepts the offset behind the end, and has nothing to return yet.
    match client.fetch(topic, partition, end + 1, 1, Duration::ZERO).await {
        Err(error) if error.reason() == Some(ErrorReason::OffsetOutOfRange) => Ok(Some(end)),
        Err(error) => Err(error),
        Ok(_) => {
            client.fetch(topic, partition, end, 1, COMMIT_WAIT).await?;
            Ok(None)
        }
    }
}

/// Records of one partition that are sent and not yet acknowledged, at most. It is more than
/// the producer's buffer can hold, unless records are tiny.
pub(crate) const MAX_UNKNOWN: usize = 64 * 1024;
