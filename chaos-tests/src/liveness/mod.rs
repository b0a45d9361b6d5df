//! Two oracles for partly broken clusters: clients make progress while a healthy majority exists, and
//! whenever they cannot, health says so.

mod degradation;
mod oracle;
mod probes;

pub use degradation::{Degradation, SLOW_BYTES_PER_SECOND};
pub(crate) use degradation::{DiskFault, LinkFault};

use anyhow::Context as _;
use oracle::Observations;
use ottla_proto::v1;
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

/// Has a partition for each node.
pub const TOPIC: &str = "probes";

const HEALTH_INTERVAL: Duration = Duration::from_secs(2);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);

/// Collects the results of the probes.
#[derive(Clone)]
pub struct Monitor(Arc<Mutex<(Instant, Observations)>>);

impl Default for Monitor {
    fn default() -> Self {
        Self(Arc::new(Mutex::new((Instant::now(), Observations::default()))))
    }
}

impl Monitor {
    /// Forgets all results.
    pub fn reset(&self) {
        let (started, seen) = &mut *self.0.lock();
        let successes = seen.successes.keys().map(|probe| (probe.clone(), Vec::new())).collect();
        (*started, *seen) = (Instant::now(), Observations { successes, ..Observations::default() });
    }

    /// Fails unless every probe has succeeded since the reset, and the cluster was healthy.
    pub fn check_recovered(&self) -> anyhow::Result<()> {
        let seen = &self.0.lock().1;
        anyhow::ensure!(
            !seen.healthy.is_empty(),
            "the cluster is not healthy: {:?}",
            seen.conditions
        );
        seen.successes.iter().try_for_each(|(probe, times)| {
            times.first().map(drop).with_context(|| format!("{probe} is stalled"))
        })
    }

    /// Whether `fault` has lasted long enough since the reset to be judged.
    pub fn is_complete(&self, fault: Degradation) -> bool {
        let (started, seen) = &*self.0.lock();
        let elapsed = started.elapsed();
        fault.is_complete(elapsed, seen.longest_stall(elapsed))
    }

    /// Judges the time since the reset, and returns the longest stall. A failover may wait out
    /// `grace` twice: before an election, and before the node is fenced.
    pub fn check(&self, fault: Degradation, grace: Duration) -> anyhow::Result<Duration> {
        let (started, seen) = &*self.0.lock();
        seen.check(started.elapsed(), |probe| Some(fault.max_stall(probe)? + 2 * grace))
            .with_context(|| format!("during {fault:?}"))
    }

    async fn poll_health(self, node: Channel) {
        let mut client = ClusterServiceClient::new(node);
        loop {
            let sent = Instant::now();
            let response =
                timeout(HEALTH_TIMEOUT, client.get_cluster_health(v1::GetClusterHealthRequest {}));
            if let Ok(Ok(response)) = response.await {
                let ((started, seen), health) = (&mut *self.0.lock(), response.into_inner());
                let header = health.header.unwrap_or_default();
                let call = sent.checked_duration_since(*started).filter(|_| health.healthy);
                seen.healthy.extend(call.map(|sent| (header.node_id, sent..started.elapsed())));
                seen.conditions = health.conditions.into_iter().map(|it| it.message).collect();
                if health.controller_id == Some(header.node_id) {
                    seen.fenced.insert(header.metadata_offset, health.fenced_nodes);
                }
            }
            sleep(HEALTH_INTERVAL).await;
        }
    }
}
