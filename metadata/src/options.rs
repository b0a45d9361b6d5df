//! Identity, addresses, timeouts and limits of a node's metadata.

use crate::quorum::config::{LogLimits, Timings};
use crate::quorum::storage::database::Databases;
use crate::quorum::storage::files::MetadataDir;
use crate::records::{Addresses, FeatureLevels};
use ottla_host::Network;
use ottla_proto::{BrokerEpoch, DirectoryId, IncarnationId, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Everything that [`Metadata::open`](crate::Metadata::open) needs.
#[derive(Clone)]
pub struct MetadataOptions {
    /// Id of the cluster, as formatted into the data directory.
    pub cluster_id: String,
    /// Id of this node. If it is not one of `voters`, it joins an existing cluster.
    pub node_id: NodeId,
    /// Id of this data directory, drawn when it was formatted.
    pub directory_id: DirectoryId,
    /// Id of this run of the process.
    pub incarnation_id: IncarnationId,
    /// From the clean-shutdown marker, which the node itself keeps.
    pub previous_broker_epoch: Option<BrokerEpoch>,
    /// The result of [`is_restored`](crate::recovery::is_restored).
    pub is_restored: bool,
    /// How long a majority of restarted voters waits for the others, unless the metadata has the option.
    pub election_wait_ms: u64,
    /// Where the metadata is stored.
    pub dir: MetadataDir,
    /// Whether the node has partition logs. It then never founds a cluster.
    pub has_partition_logs: bool,
    /// Where the applied image is kept. It can be rebuilt from the log.
    pub databases: Arc<dyn Databases>,
    /// How other nodes are reached.
    pub network: Arc<dyn Network>,
    /// Host and gRPC port of the voters that a new cluster begins with. Must be the same on
    /// each of them, because they become the quorum's first membership. A node that joins
    /// later asks these first.
    pub voters: BTreeMap<NodeId, (String, u16)>,
    /// Host and port under which clients reach this broker.
    pub advertised: (String, u16),
    /// Host and port under which Kafka's clients reach it, if they may.
    pub kafka: Option<(String, u16)>,
    /// Its named listeners.
    pub listeners: BTreeMap<String, Addresses>,
    /// Failure domain of this broker.
    pub rack: Option<String>,
    /// The feature levels that this release supports: `FeatureLevels::SUPPORTED`.
    pub levels: FeatureLevels,
    /// For `dev` only: join with a blank disk although the quorum has another directory on
    /// record.
    pub replace_directory: bool,
    /// Timeouts and intervals.
    pub timings: Timings,
    /// Bounds on the Raft log.
    pub limits: LogLimits,
}
