//! Reads of one key's records.

use super::KeyedTopic;
use crate::channel::Connection;
use crate::client::with_timeout;
use crate::{ClientError, Record, RecordHeader};
use bytes::Bytes;
use ottla_proto::v1;

/// Selects a page of a key's records. The default starts with the oldest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryOptions {
    /// Reads backwards.
    pub newest_first: bool,
    /// The offset at which the page starts, inclusive.
    pub from: Option<u64>,
    /// From 1 to 1,000, which is the default. A page also ends after about 1 MiB.
    pub max_records: u32,
}

impl Default for HistoryOptions {
    fn default() -> Self {
        Self { newest_first: false, from: None, max_records: 1_000 }
    }
}

/// Some records of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyPage {
    /// The key's partition.
    pub partition: u32,
    /// The key's current version, or `None` if it has no record.
    pub version: Option<u64>,
    /// May be empty even if another page follows.
    pub records: Vec<Record>,
    /// The options for the next page, or `None` after the last one.
    pub next: Option<HistoryOptions>,
    /// Records below this offset may have been deleted.
    pub cleaned_offset: u64,
    /// False if this page or a later one may lack deleted records.
    pub is_complete: bool,
}

impl KeyedTopic {
    /// Returns the key's latest record, which may be a tombstone. Its offset is the key's version.
    ///
    /// # Errors
    ///
    /// Fails with `INVALID_CONFIG` if the topic has no key index, or if no leader responds in time.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Record>, ClientError> {
        let latest = HistoryOptions { newest_first: true, from: None, max_records: 1 };
        Ok(self.history(key, latest).await?.records.pop())
    }

    /// Returns a page of the key's records.
    ///
    /// # Errors
    ///
    /// Fails like [`get`](Self::get).
    pub async fn history(
        &self,
        key: impl Into<Bytes>,
        options: HistoryOptions,
    ) -> Result<KeyPage, ClientError> {
        let key = key.into();
        let (partitions, partitioner) = self.partitions().await?;
        let route = partitioner.partition(&key, partitions);
        let call = |connection: Connection, timeout| {
            let request = v1::ReadKeyRequest {
                topic: self.name.to_string(),
                topic_id: self.topic_id(),
                key: key.clone(),
                oldest_first: !options.newest_first,
                from_offset: options.from,
                max_records: options.max_records,
                any_node: true,
            };
            async move { connection.keys().read_key(with_timeout(request, timeout)).await }
        };
        let page = self
            .client
            .ask_leader("reading a key", &self.name, route, self.client.deadline(), call)
            .await?
            .into_inner();
        self.on_response(&page.topic_id, page.throttle_ms).await;
        let convert = |v1::ConsumedRecord { offset, timestamp_ms, key, value, headers, .. }| {
            let headers =
                headers.into_iter().map(|it| RecordHeader { name: it.name, value: it.value });
            Record { offset, timestamp_ms, key, value, headers: headers.collect() }
        };
        Ok(KeyPage {
            partition: page.partition,
            version: page.version,
            cleaned_offset: page.cleaned_offset,
            is_complete: options.from.filter(|_| !options.newest_first).unwrap_or(0)
                >= page.cleaned_offset,
            records: page.records.into_iter().map(convert).collect(),
            next: page.next_offset.map(|from| HistoryOptions { from: Some(from), ..options }),
        })
    }
}
