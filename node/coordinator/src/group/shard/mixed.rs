//! Handles the requests that can mix the two protocols in a group, or convert it.

use super::GroupShard;
use crate::group::classic::{ClassicError, Join, Joined};
use crate::group::consumer::{GroupError, GroupId, Heartbeat, HeartbeatAnswer, Now};
use crate::group::mixed;
use crate::runtime::WriteBatch;
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use std::sync::Arc;

impl GroupShard {
    /// Applies a heartbeat of the consumer protocol. A join converts a classic group.
    pub(crate) fn consumer_heartbeat(
        &mut self,
        batch: &mut WriteBatch,
        beat: &Heartbeat,
        now: Now,
    ) -> Result<HeartbeatAnswer, GroupError> {
        let image = Arc::clone(&self.images.borrow());
        let is_join = beat.epoch == 0 && beat.departure.is_none();
        let classic = if is_join { self.classic.snapshot(&beat.group) } else { None };
        let is_upgrade = classic.is_some();
        let (records, response) = match classic {
            Some(classic) => {
                check_level(&image).map_err(GroupError::Incompatible)?;
                mixed::upgrade(&mut self.groups, classic, beat, &*image, now)?
            }
            None => self.groups.heartbeat(beat, &*image, now)?,
        };
        let encoded = self.encode_request(&records);
        let mut encoded = encoded.inspect_err(|_| self.groups.forget_unused_patterns())?;
        if is_upgrade {
            tracing::info!(group = %beat.group, "converted a group to the consumer protocol");
            encoded.extend(self.classic.release(&beat.group));
        }
        self.apply_encoded(batch, &records, encoded);
        Ok(response)
    }

    /// Applies a classic member's join to a group of the consumer protocol.
    pub(super) fn mixed_join(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        join: Join,
    ) -> Result<Joined, ClassicError> {
        let (image, now) = (Arc::clone(&self.images.borrow()), self.now());
        let decided = check_level(&image)
            .map_err(ClassicError::Incompatible)
            .and_then(|()| mixed::join(&mut self.groups, id, join, &*image, now));
        // A JoinGroup response has no field for the reason.
        if let Err(error @ ClassicError::Incompatible(_)) = &decided {
            tracing::warn!(group = %id, %error, "rejected a group member");
        }
        let (records, joined) = decided?;
        self.try_apply(batch, &records).map_err(|_| ClassicError::Full)?;
        Ok(joined)
    }

    /// Converts a group back to the classic protocol, if that is due.
    pub(super) fn try_downgrade(&mut self, batch: &mut WriteBatch, id: &GroupId) {
        let (image, now) = (Arc::clone(&self.images.borrow()), self.now());
        if batch.check_capacity().is_ok()
            && let Some((records, mut encoded)) =
                mixed::downgrade(&self.groups, &mut self.classic, id, &*image, now)
        {
            tracing::info!(group = %id, "converted a group to the classic protocol");
            encoded.extend(self.encode(&records));
            self.apply_encoded(batch, &records, encoded);
        }
    }
}

fn check_level(image: &Image) -> Result<(), String> {
    let (level, needed) = (image.feature_level, FeatureLevel::MIXED_GROUPS);
    if level >= needed {
        return Ok(());
    }
    Err(format!(
        "mixing protocols needs feature level {needed}, and the cluster is at {level}; run `ottla \
         cluster features --upgrade`, or stop the group's other members first"
    ))
}
