//! The share groups of this node, and the way to the task that decides about each.

use crate::groups::GroupId;
use crate::jobs::JobLog;
use crate::shards::{self, Shards};
use crate::share_request::{ShareAnswer, ShareRequest};
use crate::share_shard::{self as shard, Asked};
use ottla_metadata::image::Image;
use ottla_proto::{ApiError, PartitionId, SHARES_TOPIC, v1};
use ottla_replication::Replicas;
use std::sync::Arc;

/// The coordinator of the share groups whose partitions this node leads.
#[derive(Clone)]
pub struct ShareCoordinator(Arc<Shards<Asked>>);

impl ShareCoordinator {
    /// Starts to follow which partitions this node hosts. Must be called within a tokio runtime.
    #[must_use]
    pub fn start(replicas: Replicas, jobs: Arc<dyn JobLog>) -> Self {
        let on = replicas.clone();
        let run = move |id, mailbox| shard::run(on.clone(), id, Arc::clone(&jobs), mailbox);
        Self(Shards::start(replicas, SHARES_TOPIC, run))
    }

    /// Ends all tasks. Requests that still wait are answered with an error.
    pub async fn shutdown(&self) {
        self.0.shutdown().await;
    }

    /// The partition that a share group belongs to; `None` while the topic does not exist.
    #[must_use]
    pub fn partition_of(image: &Image, group: &str) -> Option<PartitionId> {
        shards::partition_of(image, SHARES_TOPIC, group)
    }

    /// Asks about one group. Waits while groups are loaded, and for a job if it asks for one, so
    /// the caller sets a deadline.
    ///
    /// # Errors
    /// `NOT_COORDINATOR`, with the node that is; `COORDINATOR_NOT_AVAILABLE`; `OVERLOADED`; the
    /// group's own refusal.
    pub async fn ask(&self, id: &GroupId, request: ShareRequest) -> Result<ShareAnswer, ApiError> {
        let of = Some((Arc::clone(id), request));
        self.0.ask(self.0.place(id)?, |reply| Asked { of, reply }).await
    }

    /// The groups of each partition that this node leads, by its index. One whose task does not
    /// answer is left out.
    pub async fn by_partition(&self) -> Vec<(u32, Vec<v1::DescribeShareGroupResponse>)> {
        let asked = self.0.led().into_iter().map(|id| async move {
            match self.0.ask(id, |reply| Asked { of: None, reply }).await {
                Ok(ShareAnswer::Described(all)) => Some((id.index, all)),
                Ok(_) | Err(_) => None,
            }
        });
        futures::future::join_all(asked).await.into_iter().flatten().collect()
    }

    /// All that this node coordinates, by name.
    pub async fn list(&self) -> Vec<v1::DescribeShareGroupResponse> {
        let all = self.by_partition().await.into_iter();
        let mut all: Vec<_> = all.flat_map(|(_, groups)| groups).collect();
        let name = |one: &v1::DescribeShareGroupResponse| {
            one.group.as_ref().map(|group| group.group.clone())
        };
        all.sort_by_key(name);
        all
    }
}
