//! Metrics of this node's logs.

use super::encoder::{BYTES, Encoder};
use super::histogram::{self, MICROS};
use ottla_commitlog::Shared;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;
use std::fmt;

pub(super) fn encode(to: &mut Encoder<'_>, shared: &Shared) -> fmt::Result {
    let (figures, hot) = (shared.figures(), shared.hot_tail_use());
    to.counter(("log_appends", "Appends written", None), figures.appends.get())?;
    to.counter(("log_appended_records", "Records appended", None), figures.appended_records.get())?;
    to.counter(("log_appended", "Bytes appended", BYTES), figures.appended_bytes.get())?;
    to.counter(("log_hot_tail_hits", "Reads served from memory", None), hot.hits)?;
    to.counter(("log_hot_tail_misses", "Reads that went to the disk", None), hot.misses)?;
    to.gauge(("log_hot_tail", "Memory held by recently appended batches", BYTES), hot.bytes)?;
    to.gauge(
        ("key_index_memory", "Memory held by key indexes", BYTES),
        shared.key_index_bytes() as u64,
    )?;
    let (seconds, appends, records) =
        (Unit::Seconds, Unit::Other("appends".into()), Unit::Other("records".into()));
    let histograms = [
        ("log_sync", "Duration of an fdatasync", &seconds, &figures.sync_micros),
        (
            "log_sync_wait",
            "Time that a caller waits for a sync",
            &seconds,
            &figures.sync_wait_micros,
        ),
        ("log_sync_batch", "Appends in one sync", &appends, &figures.sync_appends),
        ("log_sync_batch", "Records in one sync", &records, &figures.sync_records),
        ("log_sync_batch", "Bytes in one sync", &Unit::Bytes, &figures.sync_bytes),
    ];
    for (name, help, unit, histogram) in histograms {
        let scale = if matches!(unit, Unit::Seconds) { MICROS } else { 1.0 };
        let family = to.0.encode_descriptor(name, help, Some(unit), MetricType::Histogram)?;
        histogram::encode(family, histogram, scale)?;
    }
    Ok(())
}
