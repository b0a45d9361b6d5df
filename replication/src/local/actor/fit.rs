//! Fits a leader's records to the end of the local log.
//!
//! Usually they begin there. (A placeholder that reaches back is cut by the log itself.) The
//! exception: the leader's log may start within a batch, and a follower that begins at that
//! offset gets the whole batch.

use bytes::Bytes;
use ottla_commitlog::Log;
use ottla_commitlog::format::batch_headers;
use ottla_proto::Offset;

/// The start of the first batch, if an empty log ends within it and must be reset. Records below the
/// leader's start are deleted again when that start is received.
pub(super) fn reset_point(log: &Log, batches: &Bytes) -> Option<Offset> {
    let end = Some(log.bounds()).filter(|bounds| bounds.start == bounds.end)?.end;
    let (first, _) = batch_headers(batches).next()?.ok()?;
    (first.base_offset < end && end < first.next_offset()).then_some(first.base_offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    use ottla_commitlog::format::{BatchOptions, NewRecord, ValidBatch, encode_batch};
    use ottla_commitlog::vfs::SimVfs;
    use ottla_commitlog::{LogConfig, OpenMode, Shared};
    use ottla_proto::{LeaderEpoch, MAX_BATCH_BYTES};
    use std::path::Path;
    use std::sync::Arc;

    const EPOCH: LeaderEpoch = LeaderEpoch(1);

    fn open() -> Log {
        let shared = Shared::new(Arc::new(SimVfs::new()));
        let config = LogConfig::default();
        Log::open(&shared, Path::new("/log"), config, OpenMode::Recover).expect("opens").0
    }

    fn batch(records: usize) -> ValidBatch {
        let record = NewRecord { key: None, value: None, headers: vec![], timestamp_ms: 0 };
        let bytes = encode_batch(&vec![record; records], &BatchOptions::default());
        ValidBatch::new(bytes.expect("records"), MAX_BATCH_BYTES).expect("valid")
    }

    #[test]
    fn an_empty_log_begins_at_the_first_batch() {
        let leader = open();
        leader.append_as_leader(vec![batch(4), batch(4)], EPOCH, 0).expect("appended");
        let sent = leader.read(5, 8, 1 << 20).expect("the batch that holds 5");
        let log = open();
        log.reset_to(5).expect("reset");
        log.reset_to(reset_point(&log, &sent).expect("within the batch")).expect("reset");
        log.append_as_follower(sent).expect("appended");
        assert_eq!((log.bounds().start, log.bounds().end), (4, 8));
    }

    #[test]
    fn records_that_are_here_are_not_dropped_for_others() {
        let log = open();
        log.append_as_leader(vec![batch(4)], EPOCH, 0).expect("appended");
        let other = open();
        other.append_as_leader(vec![batch(9)], EPOCH, 0).expect("appended");
        let sent = other.read(0, 9, 1 << 20).expect("a batch");
        assert_eq!(reset_point(&log, &sent), None);
    }
}
