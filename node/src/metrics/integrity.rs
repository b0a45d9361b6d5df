//! Metrics of the scrubber, of repairs, and of this node's clock.

use super::encoder::{BYTES, Encoder};
use ottla_replication::Integrity;
use prometheus_client::registry::Unit;
use std::fmt;

pub(super) fn encode(to: &mut Encoder<'_>, state: &Integrity) -> fmt::Result {
    to.gauge(
        ("scrub_verified", "Bytes verified in the current pass", BYTES),
        state.scrubbed_bytes,
    )?;
    to.gauge(("scrub_pass", "Size of the current pass", BYTES), state.scrub_total_bytes)?;
    to.counter(("scrub_passes", "Completed passes of the scrubber", None), state.scrub_passes)?;
    to.counter(("repairs", "Repaired segments, replicas and metadata files", None), state.repairs)?;
    let help = "Bytes fetched from other replicas or the bucket to repair segments";
    to.counter(("repair_fetched", help, BYTES), state.repair_fetched_bytes)?;
    let help = "Unrepaired damage and clock errors, as listed by the cluster's health";
    to.gauge(("integrity_problems", help, None), state.problems.len() as u64)?;
    let help = "How far this node's clock is ahead of the others; 0 within ten seconds";
    to.gauge(("clock_skew", help, Some(&Unit::Seconds)), state.clock_skew_ms / 1000)
}
