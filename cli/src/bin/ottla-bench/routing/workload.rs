//! The records, bindings and delivery checks of the routing benchmark. `bench/peers` includes this
//! file, so that other brokers get the same workload.

use anyhow::{Context as _, bail, ensure};
use clap::value_parser;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

pub(crate) const WORKERS_PER_CONNECTION: u32 = 10;

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Outstanding deliveries count as missing after this long without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(45);

/// How long workers keep listening for unexpected deliveries after the last expected one.
const QUIET_PERIOD: Duration = Duration::from_millis(500);

#[derive(clap::Args, Clone, Copy, Debug)]
pub(crate) struct Workload {
    /// Number of queues.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u32).range(1..=10_000))]
    pub(crate) queues: u32,

    /// Number of queues that receive each record. Must divide --queues.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    pub(crate) fanout: u32,

    /// Number of records.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    pub(crate) records: u32,

    /// Record size in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 1024, value_parser = value_parser!(u32).range(4..))]
    pub(crate) record_size: u32,

    /// Maximum number of unacknowledged writes.
    #[arg(long, value_name = "N", default_value_t = 4096, value_parser = value_parser!(u32).range(1..))]
    pub(crate) in_flight: u32,

    /// Number of workers per queue.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=1_000))]
    pub(crate) workers: u32,

    /// Maximum number of unacknowledged jobs per worker.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = value_parser!(u16).range(1..=10_000))]
    pub(crate) prefetch: u16,
}

impl Workload {
    /// Records cycle through this many routing keys, and each queue matches one of them.
    fn keys(&self) -> u32 {
        self.queues / self.fanout
    }

    pub(crate) fn routing_key(&self, record: u32) -> String {
        format!("orders.region{}.created", record % self.keys())
    }

    /// Queues alternate between the two wildcards.
    pub(crate) fn pattern(&self, queue: u32) -> String {
        let region = queue % self.keys();
        if queue.is_multiple_of(2) {
            format!("orders.region{region}.*")
        } else {
            format!("*.region{region}.#")
        }
    }

    pub(crate) fn value(&self, record: u32) -> Vec<u8> {
        let mut value = record.to_be_bytes().to_vec();
        value.resize(self.record_size as usize, b'x');
        value
    }

    pub(crate) fn report(&self, elapsed: Duration) -> Value {
        let rate = f64::from(self.records) / elapsed.as_secs_f64();
        json!({
            "seconds": elapsed.as_secs_f64(),
            "records_per_second": rate.round(),
            "deliveries_per_second": (rate * f64::from(self.fanout)).round(),
        })
    }
}

/// Checks that each record reaches each matching queue exactly once, and no other queue.
pub(crate) struct Tally {
    workload: Workload,
    /// One flag per expected delivery.
    received: Vec<AtomicBool>,
    acknowledged: AtomicUsize,
}

impl Tally {
    pub(crate) fn new(workload: Workload) -> anyhow::Result<Self> {
        ensure!(workload.queues.is_multiple_of(workload.fanout), "--fanout must divide --queues");
        let deliveries = workload.records.checked_mul(workload.fanout);
        let deliveries = deliveries.context("--records times --fanout is too large")?;
        let received = (0..deliveries).map(|_| AtomicBool::new(false)).collect();
        Ok(Self { workload, received, acknowledged: AtomicUsize::new(0) })
    }

    pub(crate) fn receive(&self, queue: u32, value: &[u8]) -> anyhow::Result<()> {
        let Workload { records, record_size, fanout, .. } = self.workload;
        let number = value.first_chunk().filter(|_| value.len() == record_size as usize);
        let record = u32::from_be_bytes(*number.context("received a record of the wrong size")?);
        let keys = self.workload.keys();
        ensure!(
            record < records && record % keys == queue % keys,
            "queue {queue} received record {record}, which does not match its binding"
        );
        let received = &self.received[(record * fanout + queue / keys) as usize];
        ensure!(!received.swap(true, Relaxed), "queue {queue} received record {record} twice");
        Ok(())
    }

    pub(crate) fn acknowledge(&self) {
        self.acknowledged.fetch_add(1, Relaxed);
    }

    /// Waits until all expected deliveries are acknowledged.
    pub(crate) async fn wait(&self, workers: &mut Workers) -> anyhow::Result<()> {
        let expected = self.received.len();
        let (mut done, mut last_progress) = (0, Instant::now());
        while done < expected {
            watch(workers, POLL_INTERVAL).await?;
            let acknowledged = self.acknowledged.load(Relaxed);
            if acknowledged > done {
                (done, last_progress) = (acknowledged, Instant::now());
            }
            ensure!(
                last_progress.elapsed() < STALL_TIMEOUT,
                "{} of {expected} deliveries are missing after {STALL_TIMEOUT:?} without progress",
                expected - done
            );
        }
        Ok(())
    }
}

pub(crate) type Workers = JoinSet<anyhow::Result<()>>;

/// Stops the workers, and fails if an unexpected delivery arrives first.
pub(crate) async fn finish(mut workers: Workers) -> anyhow::Result<()> {
    watch(&mut workers, QUIET_PERIOD).await?;
    workers.shutdown().await;
    Ok(())
}

/// Fails if a worker stops within `duration`.
async fn watch(workers: &mut Workers, duration: Duration) -> anyhow::Result<()> {
    if let Ok(Some(result)) = timeout(duration, workers.join_next()).await {
        result??;
        bail!("a worker's stream ended");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unexpected_deliveries_are_rejected() -> anyhow::Result<()> {
        let workload = Workload {
            queues: 4,
            fanout: 2,
            records: 2,
            record_size: 8,
            in_flight: 1,
            workers: 1,
            prefetch: 1,
        };
        let tally = Tally::new(workload)?;
        assert!(tally.receive(1, &workload.value(0)).is_err(), "wrong queue");
        assert!(tally.receive(0, &workload.value(2)).is_err(), "never sent");
        assert!(tally.receive(0, &[0; 4]).is_err(), "truncated");
        for queue in 0..4 {
            tally.receive(queue, &workload.value(queue % 2))?;
        }
        assert!(tally.receive(3, &workload.value(1)).is_err(), "duplicate");
        Ok(())
    }
}
