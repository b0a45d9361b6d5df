//! What clients did, and what a replica must therefore contain.

use anyhow::ensure;
use bytes::Bytes;
use ottla_client::Record;
use ottla_proto::Offset;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const DAY_MS: i64 = 86_400_000;
pub(super) const DEFAULT_RETENTION_DAYS: u64 = 7;
pub(super) const TIERED_DAYS: u64 = 30;

/// A topic with one partition.
#[derive(Default)]
pub(super) struct TopicModel {
    /// `None` if the topic is compacted.
    pub(super) retention_days: Option<u64>,
    /// The acknowledged records, without those of aborted transactions.
    pub(super) records: Vec<Record>,
    /// The values of writes that were repeated after an error, and may therefore appear twice.
    pub(super) repeated: BTreeSet<Option<Bytes>>,
}

/// Returns the latest value of each key that is not deleted.
pub(super) fn live_keys(records: &[Record]) -> BTreeMap<Bytes, Bytes> {
    let latest = BTreeMap::from_iter(records.iter().map(|it| (&it.key, &it.value)));
    latest.into_iter().filter_map(|(key, value)| key.clone().zip(value.clone())).collect()
}

impl TopicModel {
    /// Compares the committed records of a replica, whose local log starts at `start`.
    pub(super) fn check(&self, start: Offset, found: &[Record]) -> anyhow::Result<()> {
        if self.retention_days.is_none() {
            let (expected, found) = (live_keys(&self.records), live_keys(found));
            for key in expected.keys().chain(found.keys()) {
                let (expected, found) = (expected.get(key), found.get(key));
                ensure!(expected == found, "key {key:?} is {found:?} instead of {expected:?}");
            }
            return Ok(());
        }
        for record in self.records.iter().filter(|it| it.offset >= start) {
            ensure!(found.contains(record), "{record:?} is lost");
        }
        for record in found {
            ensure!(
                self.records.contains(record) || self.repeated.contains(&record.value),
                "{record:?} was aborted, lost or never written"
            );
        }
        Ok(())
    }

    /// Fails if a record below the partition's log start has not expired.
    pub(super) fn check_retention(&self, start: Offset, now_ms: i64) -> anyhow::Result<()> {
        for record in self.records.iter().filter(|it| it.offset < start) {
            let age_days = ((now_ms - record.timestamp_ms) / DAY_MS).unsigned_abs();
            ensure!(
                self.retention_days.is_some_and(|days| age_days >= days),
                "{record:?} was deleted early"
            );
        }
        Ok(())
    }
}
