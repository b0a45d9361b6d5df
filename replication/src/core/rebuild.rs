//! When a follower must discard its log, because the leader has purged a tombstone or a transaction
//! marker that the follower never received. It would otherwise keep the deleted or aborted records.

use ottla_proto::Offset;
use std::ops::Range;

/// Returns the purge horizon that a follower's log has once it continues with the leader's batches, or
/// `None` if it must start afresh.
pub(crate) fn horizon_after_copy(
    log: Range<Offset>,
    own: Offset,
    leader: Offset,
) -> Option<Offset> {
    if leader <= log.end {
        // The new batches may have records that an earlier leader had purged.
        return Some(own.min(log.end));
    }
    // A horizon beyond the log end shows that the records came from a log that was purged that far.
    (log.is_empty() || leader <= own).then_some(leader)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_ends_below_the_horizon_is_rebuilt_once() {
        assert_eq!(horizon_after_copy(0..10, 3, 10), Some(3));
        assert_eq!(horizon_after_copy(0..10, 3, 11), None);
        assert_eq!(horizon_after_copy(0..0, 3, 11), Some(11));
        assert_eq!(horizon_after_copy(0..5, 11, 11), Some(11));
        assert_eq!(horizon_after_copy(0..5, 11, 12), None);
        // After copying from a leader that has purged less, it cannot return to the first.
        assert_eq!(horizon_after_copy(0..5, 11, 0), Some(5));
        assert_eq!(horizon_after_copy(0..7, 5, 11), None);
    }
}
