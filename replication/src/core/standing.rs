//! Compares a follower's log with the leader's (KIP-101, KIP-279).

use super::types::{EpochEnd, LogState};
use ottla_proto::{LeaderEpoch, Offset};

/// The result of the comparison.
pub(super) enum Standing {
    /// The follower's log is a prefix of the leader's.
    Prefix,
    Diverging {
        epoch: Option<LeaderEpoch>,
        end: Offset,
    },
    OutOfRange,
}

/// Compares a follower's `log` with the leader's, which has records from `start` to `end`.
/// `known` is the leader's largest epoch that is not above the follower's last one, with its
/// end. An offset out of range comes before a divergence (KAFKA-12996).
pub(super) fn judge(
    log: LogState,
    start: Offset,
    end: Offset,
    known: Option<EpochEnd>,
) -> Standing {
    if log.end < start {
        return Standing::OutOfRange;
    }
    // A damaged log can have records without epochs.
    let has_history = log.last_epoch.is_some() || log.start < log.end;
    match (log.last_epoch, known) {
        (Some(last), Some(known)) if known.epoch < last || known.end < log.end => {
            Standing::Diverging { epoch: Some(known.epoch), end: known.end }
        }
        // The leader has no epoch that old, so nothing confirms any of the follower's records. Those
        // below `start` must go too: in a tiered partition, clients can still read their offsets.
        (_, None) if has_history && log.start < start => Standing::OutOfRange,
        (_, None) if has_history && log.end > start => {
            Standing::Diverging { epoch: None, end: start }
        }
        _ if log.end > end => Standing::OutOfRange,
        _ => Standing::Prefix,
    }
}
