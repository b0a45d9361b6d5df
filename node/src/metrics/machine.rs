//! Metrics of the process.

use super::encoder::{BYTES, Encoder, SECONDS};
use ottla_host::Usage;
use prometheus_client::metrics::MetricType;
use rustix::process::{Resource, getrlimit};
use std::fmt;
use std::time::Duration;

/// `started` is the time since the Unix epoch at which the process started.
pub(super) fn encode(to: &mut Encoder<'_>, started: Duration) -> fmt::Result {
    to.0.encode_descriptor("build", "Build information", None, MetricType::Info)?
        .encode_info(&[("version", crate::VERSION)])?;
    // Without /proc there are no such metrics.
    let Ok(usage) = Usage::of(std::process::id()) else { return Ok(()) };
    let Ok(open) = std::fs::read_dir("/proc/self/fd").map(Iterator::count) else { return Ok(()) };
    to.counter(("process_cpu", "CPU time used", SECONDS), usage.processor.as_secs_f64())?;
    to.gauge(("process_resident", "Memory in use", BYTES), usage.resident_bytes)?;
    let help = "Start time of the process since the Unix epoch";
    to.gauge(("process_start_time", help, SECONDS), started.as_secs())?;
    to.gauge(("process_open_files", "Open descriptors", None), open as u64)?;
    if let Some(limit) = getrlimit(Resource::Nofile).current {
        to.gauge(
            ("process_open_files_limit", "Maximum number of open file descriptors", None),
            limit,
        )?;
    }
    to.gauge(("process_threads", "Threads", None), usage.threads)
}
