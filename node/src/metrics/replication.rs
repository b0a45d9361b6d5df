//! Metrics of replication from this node, of its followers' lag, and of the memory that writes
//! hold.

use super::encoder::{BYTES, Encoder};
use ottla_replication::{ReplicationFigures, SentBytes};
use prometheus_client::registry::Unit;
use std::fmt;

pub(super) fn encode(to: &mut Encoder<'_>, figures: &ReplicationFigures) -> fmt::Result {
    let SentBytes { in_sync, catch_up, reassignment } = figures.sent;
    let sent = [("in_sync", in_sync), ("catch_up", catch_up), ("reassignment", reassignment)];
    let sent = sent.map(|(traffic, bytes)| ([("traffic", traffic)], bytes));
    to.counters(("replication_sent", "Bytes of records sent to followers", BYTES), sent)?;
    let help = "Largest lag of a follower of any leader partition, in records";
    let lags = figures.lag.iter().map(|(follower, lag)| ([("follower", follower.0)], *lag));
    to.gauges(("replication_lag", help, Some(&Unit::Other("records".into()))), lags)?;
    let help = "Memory held by produce requests in flight";
    to.gauge(("produce_memory", help, BYTES), figures.produce_bytes as u64)?;
    let help = "Memory limit of produce requests in flight; further requests wait";
    to.gauge(("produce_memory_limit", help, BYTES), figures.produce_bytes_limit as u64)
}
