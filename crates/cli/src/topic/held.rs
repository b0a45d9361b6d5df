//! What topics hold: offsets, size and rate of each partition, as its leader tells them.

use futures::stream::{self, StreamExt};
use ottla_cli::output::{known, size};
use ottla_client::{Client, ClientError, Extent, StartPosition};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::timeout;

/// Partitions that are asked for at the same time.
const AT_ONCE: usize = 64;

/// Longest wait for a leader. Without one, what its partition holds is shown as unknown.
const PATIENCE: Duration = Duration::from_secs(2);

/// A rate is that of the last minute, by the timestamps of the records.
const RECENT: Duration = Duration::from_secs(60);

/// What a partition or a topic holds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Held {
    pub(super) records: u64,
    pub(super) log_bytes: u64,
    pub(super) records_per_second: f64,
}

/// The offsets of a partition, and what is between them.
pub(super) type Partition = (Extent, Held);

impl Held {
    /// The cells `RECORDS`, `SIZE` and `PER SECOND`.
    pub(super) fn cells(held: Option<Self>) -> [String; 3] {
        [
            known(held.map(|held| held.records)),
            known(held.map(|held| size(held.log_bytes))),
            known(held.map(|held| format!("{:.1}", held.records_per_second))),
        ]
    }

    /// Adds `records`, `log_bytes` and `records_per_second`.
    pub(super) fn tell(held: Option<Self>, json: &mut Value) {
        json["records"] = json!(held.map(|held| held.records));
        json["log_bytes"] = json!(held.map(|held| held.log_bytes));
        json["records_per_second"] = json!(held.map(|held| held.records_per_second));
    }
}

/// What each of a topic's partitions holds, in their order; `None` where no leader says so.
pub(super) async fn partitions(client: &Client, topic: &str, count: u32) -> Vec<Option<Partition>> {
    let ask = |partition| async move {
        timeout(PATIENCE, held(client, topic, partition)).await.ok()?.ok()
    };
    stream::iter(0..count).map(ask).buffered(AT_ONCE).collect().await
}

async fn held(client: &Client, topic: &str, partition: u32) -> Result<Partition, ClientError> {
    let extent = client.extent(topic, partition).await?;
    let now = ottla_host::unix_time();
    let since = i64::try_from(now.saturating_sub(RECENT).as_millis()).unwrap_or(i64::MAX);
    let since = client.offset_of(topic, partition, StartPosition::Timestamp(since)).await?;
    let recent = extent.end.saturating_sub(since);
    let held = Held {
        records: extent.end - extent.start,
        log_bytes: extent.log_bytes,
        records_per_second: recent as f64 / RECENT.as_secs_f64(),
    };
    Ok((extent, held))
}

/// What a topic holds; `None` unless all of its partitions are known.
pub(super) fn total(partitions: &[Option<Partition>]) -> Option<Held> {
    partitions.iter().try_fold(Held::default(), |sum, partition| {
        let (_, held) = (*partition)?;
        Some(Held {
            records: sum.records + held.records,
            log_bytes: sum.log_bytes + held.log_bytes,
            records_per_second: sum.records_per_second + held.records_per_second,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_known_if_all_its_partitions_are() {
        let extent = Extent { start: 2, end: 5, log_bytes: 100 };
        let held = Held { records: 3, log_bytes: 100, records_per_second: 0.5 };
        let (one, both) =
            (Some((extent, held)), Held { records: 6, log_bytes: 200, records_per_second: 1.0 });
        assert_eq!(total(&[one, one]), Some(both));
        assert_eq!(total(&[one, None]), None);
        assert_eq!(Held::cells(Some(both)), ["6", "200 B", "1.0"]);
        assert_eq!(Held::cells(None), ["-"; 3]);
    }
}
