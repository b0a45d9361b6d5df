//! What the tasks of one mirror share on a node.

use crate::Result;
use crate::core::rate::{Counters, Rate};
use crate::core::selection::Selection;
use crate::source::{Connector, Source};
use futures::future::BoxFuture;
use ottla_host::Network;
use ottla_metadata::Metadata;
use ottla_metadata::controller::{MirrorAction, MirrorCommand};
use ottla_metadata::records::MirrorLink;
use ottla_proto::internal::v1 as internal;
use ottla_proto::{NodeId, Offset, PartitionId};
use ottla_replication::Replicas;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(10);

/// The rest of this cluster. The broker implements it.
pub trait Cluster: Send + Sync {
    /// Calls a node, which may be this one.
    fn call_node(
        &self,
        node: NodeId,
        call: internal::mirror_request::Call,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<internal::MirrorResponse>>;

    /// Appends batches at their own offsets, wherever the leader is.
    fn import(
        &self,
        request: ottla_proto::v1::ImportBatchesRequest,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<()>>;

    /// Appends a stored transaction marker again. Returns whether it is committed.
    fn write_marker(
        &self,
        id: ottla_proto::PartitionId,
        batch: bytes::Bytes,
    ) -> BoxFuture<'_, bool>;

    /// Stores a group's offsets at its coordinator.
    fn commit(&self, offsets: internal::MirroredOffsets) -> BoxFuture<'_, Result<()>>;
}

/// The parts of a node that mirrors use.
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) metadata: Metadata,
    pub(crate) replicas: Replicas,
    pub(crate) network: Arc<dyn Network>,
}

impl Node {
    /// Has the controller change a mirror. Returns once this node's image has the change.
    pub(crate) async fn change(
        &self,
        name: &str,
        action: MirrorAction,
        deadline: Instant,
    ) -> Result<()> {
        let command = MirrorCommand { name: name.to_owned(), action };
        Box::pin(self.metadata.administer(command, deadline)).await.map(drop)
    }
}

/// A mirror with one version of its settings.
pub(crate) struct Link {
    pub(crate) name: String,
    pub(crate) settings: Arc<MirrorLink>,
    pub(crate) node: Arc<Node>,
    pub(crate) selection: Selection,
    pub(crate) connector: Arc<Connector>,
    pub(crate) state: Arc<LinkState>,
}

impl Link {
    pub(crate) async fn open(
        node: &Arc<Node>,
        name: &str,
        settings: Arc<MirrorLink>,
        state: Arc<LinkState>,
    ) -> Result<Arc<Self>> {
        Ok(Arc::new(Self {
            name: name.to_owned(),
            selection: Selection::new(&settings.options)?,
            connector: Connector::new(Arc::clone(&node.network), settings.source.clone()).await?,
            settings,
            node: Arc::clone(node),
            state,
        }))
    }

    pub(crate) fn source(&self) -> Source {
        Source::new(Arc::clone(&self.connector), Some(self.settings.source_cluster_id.clone()))
    }

    pub(crate) async fn change(&self, action: MirrorAction) -> Result<()> {
        self.node.change(&self.name, action, Instant::now() + CONTROLLER_TIMEOUT).await
    }
}

/// What a node has observed of a mirror. It outlives pauses and changes of the settings.
#[derive(Default)]
pub(crate) struct LinkState {
    pub(crate) progress: Mutex<Progress>,
    /// Held while group offsets are written. Counts planned promotions, which make offsets that were
    /// read before them stale.
    pub(crate) promotions: tokio::sync::Mutex<u64>,
}

#[derive(Default)]
pub(crate) struct Progress {
    /// Only partitions that this node leads.
    pub(crate) partitions: BTreeMap<PartitionId, PartitionProgress>,
    pub(crate) counters: Counters,
    pub(crate) rate: Rate,
    /// Of the last attempt to follow topics, offsets and ACLs.
    pub(crate) problems: Vec<String>,
    pub(crate) warnings: Vec<String>,
    /// The end of the last pause that the source's quota imposed.
    pub(crate) throttled_until: Option<Instant>,
    /// When the group offsets that were last copied had been read.
    pub(crate) offsets_read_at: Option<Instant>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionProgress {
    pub(crate) source_end: Option<Offset>,
    /// The source's leader epoch in which the local log was last found to match.
    pub(crate) source_epoch: Option<i32>,
    /// When the source last had nothing that is not committed here, by the wall clock.
    pub(crate) synced_at_ms: Option<i64>,
    /// The same, including the records behind open transactions.
    pub(crate) complete_at_ms: Option<i64>,
    pub(crate) is_held_back: bool,
    pub(crate) error: String,
}
