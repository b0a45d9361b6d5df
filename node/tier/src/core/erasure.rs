//! Decides when objects that hold deleted bytes are replaced.
//!
//! That happens an interval after the leader has noticed them, so frequent deletions cause one
//! replacement in that time.

use bytes::{Bytes, BytesMut};
use ottla_commitlog::format::{
    BatchHeader, Placeholder, batch_headers, decode_records, encode_kept, encode_placeholder,
};
use ottla_metadata::records::RemoteLog;
use ottla_proto::Offset;
use std::time::Duration;

/// Since when a partition's objects have held deleted bytes. Times count from the node's start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Timers {
    /// Records below the log start, in the oldest object.
    pub(crate) deleted: Option<Duration>,
    /// Values that compaction has removed from the local log.
    pub(crate) compacted: Option<Duration>,
    removed_bytes: Option<u64>,
}

/// The replacements that are due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Due {
    pub(crate) trim: bool,
    pub(crate) recopy: bool,
}

/// Whether the oldest object has records on both sides of the log start.
pub(crate) fn has_deleted_records(remote: &RemoteLog) -> bool {
    remote.manifest.is_some_and(|it| (it.oldest.from + 1..it.oldest.until).contains(&remote.start))
}

impl Timers {
    pub(crate) fn observe_remote(&mut self, remote: &RemoteLog, now: Duration) {
        self.deleted = has_deleted_records(remote).then(|| self.deleted.unwrap_or(now));
    }

    /// `removed_bytes` changes whenever the log is rewritten. A new leader does not know when its copy
    /// was made, and assumes that any compaction came later.
    pub(crate) fn observe_log(&mut self, removed_bytes: u64, is_compacted: bool, now: Duration) {
        if self.removed_bytes.replace(removed_bytes) != Some(removed_bytes) && is_compacted {
            self.compacted.get_or_insert(now);
        }
    }

    pub(crate) fn due(&self, interval: Duration, now: Duration) -> Due {
        let has_passed =
            |since: Option<Duration>| since.is_some_and(|it| now.saturating_sub(it) >= interval);
        Due { trim: has_passed(self.deleted), recopy: has_passed(self.compacted) }
    }
}

/// Removes the records below `start` from the first of some batches.
pub(crate) fn without_deleted(batches: Bytes, start: Offset) -> Bytes {
    let first = batch_headers(&batches).flatten().next();
    let first = first.filter(|(header, _)| header.base_offset < start && !header.is_placeholder());
    let Some((header, range)) = first else { return batches };
    // As in compaction, a batch that cannot be encoded again stays whole.
    let Some(mut kept) = records_from(&header, &batches.slice(range.clone()), start) else {
        return batches;
    };
    kept.extend_from_slice(&batches[range.end..]);
    kept.freeze()
}

fn records_from(header: &BatchHeader, batch: &Bytes, start: Offset) -> Option<BytesMut> {
    let mut records = decode_records(batch).collect::<Result<Vec<_>, _>>().ok()?;
    records.retain(|record| record.offset >= start);
    if !records.is_empty() {
        return encode_kept(header, &records, None).ok();
    }
    Some(encode_placeholder(&Placeholder {
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        leader_epoch: header.leader_epoch,
        max_timestamp_ms: header.max_timestamp,
        timestamp_type: header.timestamp_type(),
        producer: None,
        transactional: false,
        control: false,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_replaced_an_interval_after_the_first_compaction_that_it_lacks() {
        let mut timers = Timers::default();
        let mut is_due = |second, removed_bytes, is_compacted| {
            let now = Duration::from_secs(second);
            timers.observe_log(removed_bytes, is_compacted, now);
            let is_due = timers.due(Duration::from_secs(10), now).recopy;
            timers.compacted.take_if(|_| is_due);
            is_due
        };
        assert!(!is_due(0, 0, false) && !is_due(20, 0, false));
        assert!(!is_due(21, 5, true) && !is_due(30, 9, true));
        assert!(is_due(31, 9, true));
        assert!(!is_due(32, 9, true) && !is_due(99, 9, true));
    }
}
