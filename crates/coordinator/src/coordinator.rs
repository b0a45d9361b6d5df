//! The groups of this node, and the way to the task that decides about each.

use crate::groups::GroupOptions;
use crate::node_members::NodeMembers;
use crate::refusal::Refusal;
use crate::shard::{self, Answer, Asked, Request};
use crate::shards::{self, Shards};
use ottla_metadata::image::Image;
use ottla_proto::{ApiError, GROUPS_TOPIC, PartitionId};
use ottla_replication::Replicas;
use std::sync::Arc;

/// The coordinator of the groups whose partitions this node leads.
#[derive(Clone)]
pub struct Coordinator {
    shards: Arc<Shards<Asked>>,
    options: GroupOptions,
}

impl Coordinator {
    /// Starts to follow which partitions this node hosts. Must be called within a tokio
    /// runtime.
    #[must_use]
    pub fn start(replicas: Replicas, options: GroupOptions) -> Self {
        let (on, members) = (replicas.clone(), NodeMembers::default());
        let run = move |id, mailbox| shard::run(on.clone(), id, options, members.clone(), mailbox);
        Self { shards: Shards::start(replicas, GROUPS_TOPIC, run), options }
    }

    /// Limits and times that all groups of this node have.
    #[must_use]
    pub fn options(&self) -> &GroupOptions {
        &self.options
    }

    /// Ends all tasks. Requests that still wait are answered with an error.
    pub async fn shutdown(&self) {
        self.shards.shutdown().await;
    }

    /// The partition that a group belongs to; `None` while the topic does not exist.
    #[must_use]
    pub fn partition_of(image: &Image, group: &str) -> Option<PartitionId> {
        shards::partition_of(image, GROUPS_TOPIC, group)
    }

    /// Asks about one group. Waits while groups are loaded, so the caller sets a deadline.
    ///
    /// # Errors
    /// `NOT_COORDINATOR`, with the node that is; `COORDINATOR_NOT_AVAILABLE`; `OVERLOADED`;
    /// the group's own refusal.
    pub async fn ask(&self, group: &str, request: Request) -> Result<Answer, Refusal> {
        self.ask_at(self.shards.place(group)?, request).await
    }

    /// The same for all groups of a partition.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub async fn ask_at(&self, id: PartitionId, request: Request) -> Result<Answer, Refusal> {
        self.shards.ask(id, |reply| Asked { request, reply }).await
    }

    /// Checks that this node coordinates a group, before work that comes ahead of
    /// [`ask`](Self::ask).
    ///
    /// # Errors
    /// `NOT_COORDINATOR`, with the node that does.
    pub fn check(&self, group: &str) -> Result<(), ApiError> {
        self.shards.check(self.shards.place(group)?)
    }

    /// Asks about the groups of every partition that this node leads.
    pub async fn ask_all(&self, request: impl Fn() -> Request) -> Vec<Answer> {
        // Concurrently, so that all leaderships are confirmed at once.
        let asked = self.shards.led().into_iter().map(|id| self.ask_at(id, request()));
        futures::future::join_all(asked).await.into_iter().filter_map(Result::ok).collect()
    }
}
