//! The offsets and sizes of partitions.

use crate::channel::Connection;
use crate::client::with_timeout;
use crate::groups::reached;
use crate::{Admin, Client, ClientError, Reached};
use ottla_proto::v1;
use std::cmp::Reverse;
use std::time::Duration;
use v1::OffsetPosition as Position;

/// The offset range and size of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Offset of the first record.
    pub start: u64,
    /// The high watermark: all records below this offset are committed.
    pub end: u64,
    /// Size of the log on the leader's disk, in bytes.
    pub log_bytes: u64,
}

impl Admin {
    /// Returns the offsets and sizes of the partitions of `topics`, or of all topics if it is empty,
    /// with one request per node. With `since_ms`, it also counts the records from that timestamp on.
    ///
    /// Partitions without a reachable leader are missing.
    ///
    /// # Errors
    ///
    /// Fails if no node responds.
    pub async fn describe_logs(
        &self,
        topics: &[String],
        since_ms: Option<i64>,
    ) -> Result<Reached<v1::PartitionLog>, ClientError> {
        let request = v1::DescribeLogsRequest { topics: topics.to_vec(), since_ms };
        let call = async |to: Connection, request| to.log().describe_logs(request).await;
        let (responses, silent) = reached(self.ask_every_node(request, call).await?);
        let mut found: Vec<_> = responses.into_iter().flat_map(|node| node.partitions).collect();
        // A former leader may still report a partition, with an older high watermark.
        found.sort_by_cached_key(|log| {
            (log.topic.clone(), log.partition, Reverse(log.high_watermark))
        });
        found.dedup_by(|old, new| (&old.topic, old.partition) == (&new.topic, new.partition));
        Ok(Reached { found, silent })
    }
}

impl Client {
    /// Returns the offset range and size of a partition.
    ///
    /// Compaction and transactions leave offsets without a record, so the partition may contain
    /// fewer than `end - start` records.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_TOPIC` or `UNKNOWN_PARTITION`, or if no leader responds in time.
    pub async fn extent(&self, topic: &str, partition: u32) -> Result<Extent, ClientError> {
        let at = async |position: Position| {
            let (topic, position) = (topic.to_owned(), position.into());
            let isolation = v1::IsolationLevel::ReadUncommitted.into();
            let request = v1::ListOffsetsRequest {
                topic,
                partition,
                position,
                isolation,
                ..Default::default()
            };
            self.list_offsets("finding the offsets", request).await
        };
        let end = at(Position::Latest).await?;
        // Retention may have passed the end that was read before.
        let start = at(Position::Earliest).await?.offset.min(end.offset);
        Ok(Extent { start, end: end.offset, log_bytes: end.log_bytes })
    }

    pub(crate) async fn list_offsets(
        &self,
        what: &str,
        request: v1::ListOffsetsRequest,
    ) -> Result<v1::ListOffsetsResponse, ClientError> {
        let (topic, partition) = (&request.topic, request.partition);
        let what = format!("{what} of {topic}-{partition}");
        let call = |connection: Connection, timeout: Duration| {
            let request = with_timeout(request.clone(), timeout);
            async move { connection.log().list_offsets(request).await }
        };
        // It is large, and part of every future that reads.
        let answer = Box::pin(self.ask_leader(&what, topic, partition, self.deadline(), call));
        Ok(answer.await?.into_inner())
    }
}
