//! Remembers deleted groups. A worker would re-create one without its bindings and its progress, and
//! run its finished jobs again.

use super::{ShareShard, append};
use crate::group::consumer::GroupId;
use crate::runtime::WriteBatch;
use crate::share::core::{Group, ShareRecord};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;

/// For each coordinator partition, at up to 300 bytes each. The oldest deletion is forgotten first.
const MAX_DELETIONS: usize = 4_096;

/// The error metadata that marks an unknown group as deleted.
pub const DELETED: &str = "deleted";

impl ShareShard {
    /// Removes a group on request, or after its idle timeout.
    pub(super) fn delete_group(&mut self, batch: &mut WriteBatch, id: &GroupId) {
        let is_stored = self.images.borrow().feature_level >= FeatureLevel::QUEUE_CONSENT;
        if is_stored
            && self
                .groups
                .get(id)
                .is_some_and(|it| would_repeat(&it.group, !it.bindings.is_empty()))
        {
            if self.deletions.len() >= MAX_DELETIONS
                && let Some((oldest, _)) = self.deletions.iter().min_by_key(|(_, at)| **at)
            {
                self.forget_deletion(batch, &oldest.clone());
            }
            let now = self.clock.now();
            self.deletions.insert(id.clone(), now);
            append(batch, id, [ShareRecord::Deletion(Some(now))]);
        }
        self.remove_group(batch, id);
    }

    /// Fails if the group was deleted, and has not been created explicitly since.
    pub(super) fn check_not_deleted(&self, id: &GroupId) -> Result<(), ApiError> {
        if self.groups.contains_key(id) || !self.deletions.contains_key(id) {
            return Ok(());
        }
        let message = format!(
            "queue `{id}` was deleted, and a worker does not re-create it, because its finished jobs \
             would run again. Create it with `ottla queue set` and `--begin start` or `--begin end`"
        );
        Err(ApiError::new(R::UnknownGroup, message).with(DELETED, true))
    }

    /// Only an administrative request can have created such a group.
    pub(super) fn forget_deletions_of_existing(&mut self, batch: &mut WriteBatch) {
        let exists =
            |id: &&GroupId| self.deletions.contains_key(*id) && self.groups.contains_key(*id);
        for id in Vec::from_iter(self.active.iter().filter(exists).cloned()) {
            self.forget_deletion(batch, &id);
        }
    }

    fn forget_deletion(&mut self, batch: &mut WriteBatch, id: &GroupId) {
        self.deletions.remove(id);
        append(batch, id, [ShareRecord::Deletion(None)]);
    }
}

/// Whether a new group of this name would get records that this one has finished or skipped.
fn would_repeat(group: &Group, has_bindings: bool) -> bool {
    // The workers of a temporary queue re-create it as it was.
    let is_temporary = group.options().begins_at_end && group.options().idle_timeout_ms > 0;
    !is_temporary && (has_bindings || group.queues().any(|(_, queue)| queue.first_unread() > 0))
}
