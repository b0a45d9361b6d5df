//! Which objects this cluster's own history proves obsolete.
//!
//! An object is named after the only version of a remote log that may introduce it. If a catalog has
//! that version or a later one and does not list the object, no later version will. Using a catalog
//! that is some time old, the *base*, protects reads in flight and keeps all newer catalogs restorable.

/// Returns the latest time that the base may have, or `None` if nothing may be deleted.
pub(crate) fn cutoff_ms(is_owner: bool, confirmed_ms: Option<i64>, delay_ms: i64) -> Option<i64> {
    confirmed_ms.filter(|_| is_owner).map(|now_ms| now_ms.saturating_sub(delay_ms))
}

/// Returns the index of the base among this cluster's catalogs. The earlier ones are obsolete.
pub(crate) fn base_index(times_ms: &[Option<i64>], cutoff_ms: i64) -> Option<usize> {
    times_ms.iter().rposition(|time| time.is_some_and(|ms| ms <= cutoff_ms))
}

/// What is known about a topic that has objects.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TopicEvidence {
    pub(crate) is_in_base: bool,
    /// The current metadata has the topic, or can restore it.
    pub(crate) is_retained: bool,
    /// An earlier catalog has it, or this node has seen its deletion.
    pub(crate) was_own: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TopicAction {
    Keep,
    /// It may belong to another cluster, or to metadata that was lost.
    KeepUnknown,
    Delete,
}

impl TopicEvidence {
    pub(crate) fn action(self) -> TopicAction {
        if self.is_in_base || self.is_retained {
            TopicAction::Keep
        } else if self.was_own {
            TopicAction::Delete
        } else {
            TopicAction::KeepUnknown
        }
    }
}

/// `is_listed` means that the base or the current metadata needs the object.
pub(crate) fn is_obsolete(version: u64, base_version: u64, is_listed: bool) -> bool {
    version <= base_version && !is_listed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_deleted_only_on_evidence() {
        assert_eq!(cutoff_ms(true, Some(100), 30), Some(70));
        assert_eq!(cutoff_ms(false, Some(100), 30), None);
        assert_eq!(cutoff_ms(true, None, 30), None);
        assert_eq!(base_index(&[Some(60), Some(70), None, Some(71)], 70), Some(1));
        assert_eq!(base_index(&[Some(71)], 70), None);

        let deleted = TopicEvidence { was_own: true, ..Default::default() };
        assert_eq!(deleted.action(), TopicAction::Delete);
        assert_eq!(TopicEvidence { is_in_base: true, ..deleted }.action(), TopicAction::Keep);
        assert_eq!(TopicEvidence { is_retained: true, ..deleted }.action(), TopicAction::Keep);
        assert_eq!(TopicEvidence::default().action(), TopicAction::KeepUnknown);

        assert!(is_obsolete(5, 5, false));
        assert!(!is_obsolete(6, 5, false) && !is_obsolete(5, 5, true));
    }
}
