//! What all clients of a simulated run share.

use crate::crew::Worker;
use crate::history::{Recorder, Run};
use crate::kafka_workload::{PROCESSORS, Progress};
use crate::liveness::Monitor;
use crate::members::Member;
use crate::sim::network::SimNetwork;
use ottla_client::Client;
use ottla_client::ClientError;
use ottla_client::ClientOptions;
use ottla_client::HostPort;
use parking_lot::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// The topic that is written with acks=all.
pub(crate) const TOPIC: &str = "load";

/// Its partitions, each with another kind of writer. Faults are aimed at these.
pub const PARTITIONS: u32 = 3;

/// How long everything may take to work again after the last fault.
pub(crate) const HEALED_WITHIN: Duration = Duration::from_secs(60);

/// The rack of a node. Each has its own, so that readers can choose one.
pub(crate) fn rack(node: u64) -> String {
    format!("rack-{node}")
}

/// What all clients of a run share.
pub(crate) struct Shared {
    pub(crate) begun: AtomicBool,
    /// Set after the last fault.
    pub(crate) over: AtomicBool,
    /// Acknowledged writes, by partition.
    pub(crate) acknowledged: [AtomicU64; PARTITIONS as usize],
    /// What clients did and saw, and the faults.
    pub(crate) recorder: Recorder,
    /// What did not work again after the last fault.
    pub(crate) failed: Mutex<Option<String>>,
    /// What runs on a host of its own.
    pub(crate) mortal: Mutex<Option<Mortal>>,
    pub(crate) monitor: Monitor,
    /// Set when the Kafka clients start.
    pub(crate) kafka_progress: OnceLock<watch::Receiver<[Progress; PROCESSORS]>>,
}

/// Clients that die now and then.
#[derive(Clone)]
pub(crate) struct Mortal {
    /// Of the group.
    pub(crate) member: Member,
    /// Of the queue, if there is one.
    pub(crate) worker: Option<Worker>,
}

impl Shared {
    pub(crate) fn new(run: Run) -> Self {
        Self {
            begun: AtomicBool::new(false),
            over: AtomicBool::new(false),
            acknowledged: Default::default(),
            recorder: Recorder::new(run),
            failed: Mutex::new(None),
            mortal: Mutex::new(None),
            monitor: Monitor::default(),
            kafka_progress: OnceLock::new(),
        }
    }

    /// Counts an acknowledged write to a partition that faults are aimed at.
    pub(crate) fn acknowledge(&self, partition: u32) {
        self.acknowledged[partition as usize].fetch_add(1, Relaxed);
    }
}

/// Simulated time.
pub(crate) fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

pub(crate) async fn connect(bootstrap: &[HostPort]) -> Result<Client, ClientError> {
    Client::connect_over(Arc::new(SimNetwork::default()), bootstrap, ClientOptions::default()).await
}
