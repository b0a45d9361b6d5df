//! Bytes sent to followers, their rate limits, and the metrics of replication.

use super::Replicas;
use crate::api::{LedPartition, ReplicationFigures, SentBytes};
use crate::flow::Traffic;
use std::collections::BTreeMap;

impl Replicas {
    /// Bytes of records that this node has sent to followers.
    #[must_use]
    pub fn sent_bytes(&self) -> SentBytes {
        let sent = |traffic| self.context.traffics.sent(traffic);
        SentBytes {
            in_sync: sent(Traffic::Live) + sent(Traffic::Lagging),
            catch_up: sent(Traffic::CatchUp),
            reassignment: sent(Traffic::Moving),
        }
    }

    /// Metrics of this node's replication. Visits every partition.
    #[must_use]
    pub fn figures(&self) -> ReplicationFigures {
        let mut lag = BTreeMap::new();
        for partition in self.context.partitions.read().values() {
            partition.add_lag(&mut lag);
        }

        ReplicationFigures {
            sent: self.sent_bytes(),
            lag,
            produce_bytes: self.produce_memory.held() + self.spare_memory.held(),
            produce_bytes_limit: self.produce_memory.bytes(),
        }
    }

    /// The partitions that this node leads.
    #[must_use]
    pub fn led(&self) -> Vec<LedPartition> {
        let partitions = self.context.partitions.read();
        let led = partitions.iter().filter_map(|(id, partition)| {
            let (status, log) = (partition.leading()?, partition.log()?);
            let (start, end, log_bytes) =
                (status.log_start, status.high_watermark, log.size_bytes());
            let last_stable = (status.watermark_is_current && !log.has_lost_producers())
                .then(|| log.last_stable_offset(end));
            let tail_timestamp_ms = log.tail_timestamp();
            Some(LedPartition { id: *id, start, end, last_stable, tail_timestamp_ms, log_bytes })
        });
        led.collect()
    }

    /// Changes [`Limits::catch_up_bytes_per_second`](crate::Limits) at once.
    pub fn limit_catch_up(&self, bytes_per_second: u64) {
        self.context.traffics.catch_up.set(bytes_per_second);
    }

    /// Changes [`Limits::reassignment_bytes_per_second`](crate::Limits) at once.
    pub fn limit_reassignment(&self, bytes_per_second: u64) {
        self.context.traffics.moving.set(bytes_per_second);
    }

    /// The current limit for reassignments in bytes a second; 0: none.
    #[must_use]
    pub fn reassignment_limit(&self) -> u64 {
        self.context.traffics.moving.get()
    }
}
