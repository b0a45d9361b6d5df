//! What topics hold: offsets, size and rate of each partition, as its leader tells them.

use ottla_cli::output::{known, size};
use ottla_client::{Client, Extent, v1};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::time::Duration;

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

/// The logs that their leaders reported, by topic and partition.
pub(super) struct Logs(HashMap<String, HashMap<u32, v1::PartitionLog>>);

impl Logs {
    /// Loads the logs of `topics`, or of all topics. Failures leave partitions unknown.
    pub(super) async fn load(client: &Client, topics: &[String]) -> Self {
        let since = ottla_host::unix_time().saturating_sub(RECENT).as_millis();
        let logs = client.admin().describe_logs(topics, i64::try_from(since).ok()).await;
        let mut by_topic: HashMap<_, HashMap<_, _>> = HashMap::new();
        for log in logs.unwrap_or_default().found {
            by_topic.entry(log.topic.clone()).or_default().insert(log.partition, log);
        }
        Self(by_topic)
    }

    /// Returns the partitions of a topic in order; `None` for an unknown one.
    pub(super) fn partitions(&self, topic: &str, count: u32) -> Vec<Option<Partition>> {
        let partition = |index| {
            let log = self.0.get(topic)?.get(&index)?;
            let (start, end, log_bytes) = (log.log_start_offset, log.high_watermark, log.log_bytes);
            let records_per_second = log.records_since? as f64 / RECENT.as_secs_f64();
            let held = Held { records: end.saturating_sub(start), log_bytes, records_per_second };
            Some((Extent { start, end, log_bytes }, held))
        };
        (0..count).map(partition).collect()
    }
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
