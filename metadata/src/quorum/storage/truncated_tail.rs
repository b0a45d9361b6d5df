//! Interprets a truncated tail of the Raft log.
//!
//! After a power loss an unsynced tail is missing, and Raft promised nothing about it. A disk
//! that lost synced entries leaves the same traces. So the node goes on as a voter, the quorum
//! sends what is missing, and the node logs an error: if a second disk does the same at the
//! same time, committed entries may be lost.

use crate::quorum::types::LogId;
use ottla_commitlog::Recovery;
use std::path::Path;

/// Which entries were lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    /// None that is known to have been committed.
    Tail { end: u64 },
    /// Committed entries, up to this index. Either the other voters had them on disk before
    /// this node did, or its disk lost synced data.
    Committed { end: u64, up_to: u64 },
}

/// Evaluates a recovery. `known` is the last known commit position, if it was readable.
pub(crate) fn judge(recovery: &Recovery, known: Option<&LogId>) -> Option<Cut> {
    let end = recovery.cut_at?;
    Some(match known {
        Some(known) if known.index >= end => Cut::Committed { end, up_to: known.index },
        _ => Cut::Tail { end },
    })
}

impl Cut {
    pub(crate) fn report(self, dir: &Path, recovery: &Recovery) {
        let dir = dir.display();
        let Recovery { cut_bytes, reason, .. } = recovery;
        let reason = reason.as_deref().unwrap_or_default();
        match self {
            Self::Tail { end } => tracing::warn!(
                %dir, end, cut_bytes, reason,
                "RAFT_LOG_CUT: the end of the Raft log was incomplete; expected only after a \
                 power loss"
            ),
            Self::Committed { end, up_to } => tracing::error!(
                %dir, end, up_to, cut_bytes, reason,
                "RAFT_LOG_CUT_BELOW_COMMITTED: the Raft log lost entries that were known to be \
                 committed; unless the power failed, this disk lost what it had synced: replace it"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::types::LeaderId;

    fn known(index: u64) -> LogId {
        LogId::new(LeaderId { term: 3, node_id: 1 }, index)
    }

    #[test]
    fn a_cut_below_what_was_committed_is_told_apart() {
        let whole = Recovery { segments_scanned: 1, ..Recovery::default() };
        assert_eq!(judge(&whole, Some(&known(9))), None);
        let cut = Recovery { cut_at: Some(5), ..whole };
        assert_eq!(judge(&cut, None), Some(Cut::Tail { end: 5 }));
        // The log ends at the index of the first missing entry.
        assert_eq!(judge(&cut, Some(&known(4))), Some(Cut::Tail { end: 5 }));
        let lost = Cut::Committed { end: 5, up_to: 5 };
        assert_eq!(judge(&cut, Some(&known(5))), Some(lost));
    }
}
