//! What the rest of the node does for the groups that it coordinates.

use crate::group::consumer::GroupId;
use ottla_proto::internal::v1::{SharePushValue, ShareUser};
use ottla_proto::{TopicId, v1};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// Each topic, with its bindings if it has any.
pub type BlockedTopics = BTreeMap<TopicId, Option<Arc<[v1::RecordFilter]>>>;

/// A group's requests. They are published before they are committed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Notice {
    /// The records whose writes are to be rejected, and who set the limit.
    pub full: Option<(BlockedTopics, ShareUser)>,
    /// Where to push its jobs.
    pub push: Option<Arc<SharePushValue>>,
}

/// The groups that have any.
pub type Notices = BTreeMap<GroupId, Notice>;

/// Shared by the shards of a node.
#[derive(Default)]
pub(super) struct Board {
    pub(super) notices: watch::Sender<Notices>,
    push_problems: Mutex<BTreeMap<GroupId, String>>,
}

impl Board {
    pub(super) fn publish(&self, group: &GroupId, notice: &Notice) {
        if notice.push.is_none() {
            self.push_problems().remove(group);
        }
        self.notices.send_modify(|all| match *notice == Notice::default() {
            true => _ = all.remove(group),
            false => _ = all.insert(group.clone(), notice.clone()),
        });
    }

    pub(super) fn push_problems(&self) -> MutexGuard<'_, BTreeMap<GroupId, String>> {
        // No panic leaves the map half changed.
        self.push_problems.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
