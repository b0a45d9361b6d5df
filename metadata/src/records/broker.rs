//! Records about brokers.

use super::FeatureLevels;
use ottla_proto::{BrokerEpoch, DirectoryId, IncarnationId, NodeId, PartitionId};
use serde::{Deserialize, Serialize};

/// A process registered as a broker, or the registered process changed its address, rack or
/// levels. In a snapshot: the broker at that offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerRegistered {
    /// Id of the broker.
    pub node_id: NodeId,
    /// The broker epoch. For a new process the offset of the image that ends with this record;
    /// a known process keeps its epoch. An image that contains it has at least this offset.
    pub epoch: BrokerEpoch,
    /// Id of this run of the process.
    pub incarnation: IncarnationId,
    /// The data directory it opened.
    pub directory: DirectoryId,
    /// Host at which clients and nodes reach it.
    pub host: String,
    /// Port of its gRPC services.
    pub port: u16,
    /// Failure domain: replicas are spread over racks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// Host and port of its Kafka listener, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka: Option<(String, u16)>,
    /// A fenced broker has no leaderships and is in no ISR. A new process always starts fenced.
    pub fenced: bool,
    /// In controlled shutdown: it gets no leadership and joins no ISR.
    pub shutting_down: bool,
    /// The feature levels that its release supports.
    #[serde(default, skip_serializing_if = "FeatureLevels::are_first")]
    pub levels: FeatureLevels,
}

/// A broker lost its leaderships and ISR memberships.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerFenced {
    /// Id of the broker.
    pub node_id: NodeId,
    /// The registration that is fenced. Fencing keeps the epoch.
    pub epoch: BrokerEpoch,
}

/// A broker can lead and join ISRs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerUnfenced {
    /// Id of the broker.
    pub node_id: NodeId,
    /// The registration that is unfenced.
    pub epoch: BrokerEpoch,
}

/// A broker started a controlled shutdown: it gets no leadership and joins no ISR. Only the
/// registration of a new process ends this state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerShutdownStarted {
    /// Id of the broker.
    pub node_id: NodeId,
    /// Its current registration.
    pub epoch: BrokerEpoch,
}

/// The disk under these replicas of a broker failed: they cannot lead or be in an ISR. Adds to
/// earlier reports of the same registration; the next registration clears them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicasOffline {
    /// Id of the broker.
    pub node_id: NodeId,
    /// Its current registration.
    pub epoch: BrokerEpoch,
    /// The affected partitions; the broker is a replica of each.
    pub partitions: Vec<PartitionId>,
}

/// A broker was removed from the cluster. It has no replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerUnregistered {
    /// Id of the broker.
    pub node_id: NodeId,
    /// Its last registration.
    pub epoch: BrokerEpoch,
}

/// A drain of a broker started or was cancelled. During a drain the broker gets no new
/// replicas. A drain survives new registrations and ends when the node is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerDraining {
    /// Id of the broker.
    pub node_id: NodeId,
    /// True: the drain started. False: it was cancelled.
    pub draining: bool,
}
