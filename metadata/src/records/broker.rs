//! Records about brokers.

use super::FeatureLevels;
use ottla_proto::{BrokerEpoch, DirectoryId, IncarnationId, NodeId, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The listener of a node's top-level options. Nodes reach each other through it.
pub const DEFAULT_LISTENER: &str = "default";

/// The hosts and ports that one listener advertises.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addresses {
    /// Of its gRPC port, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grpc: Option<(String, u16)>,
    /// Of its Kafka port, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka: Option<(String, u16)>,
}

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
    /// Its named listeners.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub listeners: BTreeMap<String, Addresses>,
    /// A fenced broker has no leaderships and is in no ISR. A new process always starts fenced.
    pub fenced: bool,
    /// In controlled shutdown: it gets no leadership and joins no ISR.
    pub shutting_down: bool,
    /// The feature levels that its release supports.
    #[serde(default, skip_serializing_if = "FeatureLevels::are_first")]
    pub levels: FeatureLevels,
}

impl BrokerRegistered {
    /// The addresses of a listener. Empty if the broker does not have it.
    #[must_use]
    pub fn addresses(&self, listener: &str) -> Addresses {
        match listener {
            DEFAULT_LISTENER => {
                Addresses { grpc: Some((self.host.clone(), self.port)), kafka: self.kafka.clone() }
            }
            name => self.listeners.get(name).cloned().unwrap_or_default(),
        }
    }

    /// All listeners, starting with the default one.
    pub fn all_listeners(&self) -> impl Iterator<Item = (&str, Addresses)> {
        let names = [DEFAULT_LISTENER].into_iter().chain(self.listeners.keys().map(String::as_str));
        names.map(|name| (name, self.addresses(name)))
    }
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
