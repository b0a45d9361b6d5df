//! What a leader does next for a tiered partition.

use super::erasure;
use ottla_commitlog::{Held, Retention};
use ottla_metadata::records::{CopyState, ManifestSummary, ObjectSpan, RemoteLog, Tiering};
use ottla_proto::Offset;

/// A copy of a compacted log is replaced once it is this many times as large as the log.
const COPY_GROWTH: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Appends the next part of a restored, compacted partition to the local log.
    Download,
    /// Handles a compacted log that lacks records of its copy.
    Reconcile,
    /// Deletes the records below an offset, on disk and in the bucket.
    Delete(Offset),
    /// Applies retention to the oldest objects.
    Expire,
    /// Writes the manifest again: without deleted objects, and with the current key.
    Rewrite,
    Upload,
    /// Lets compaction pass the copy of a compacted log, while nothing can be uploaded.
    Abandon,
    /// Suspends compaction, once the store accepts writes.
    PrepareRecopy,
    /// Replaces the copy of a compacted log.
    Recopy,
    /// Replaces the oldest object, which also has deleted records.
    Trim,
}

pub(crate) struct Situation<'a> {
    pub(crate) tiering: Tiering,
    pub(crate) uploads: bool,
    pub(crate) retention: Retention,
    pub(crate) held: Option<&'a Held>,
    pub(crate) remote: &'a RemoteLog,
    /// Whether the local log reaches the end of the remote one, and agrees with it.
    pub(crate) continues: bool,
    pub(crate) local_start: Offset,
    /// No transaction below it is undecided, so every reader may see the same records there.
    pub(crate) stable_end: Offset,
    pub(crate) local_bytes: u64,
    /// The local bytes after the remote log.
    pub(crate) pending_bytes: u64,
    pub(crate) object_bytes: u64,
    /// The pending bytes at which an upload is due. Less than `object_bytes` on a slow link.
    pub(crate) due_bytes: u64,
    /// Records below this offset are uploaded immediately.
    pub(crate) flush_until: Offset,
    /// Whether steps have been failing for some seconds.
    pub(crate) is_stalled: bool,
    pub(crate) erasure: erasure::Due,
    pub(crate) max_compaction_lag_ms: u64,
    /// Whether the feature level allows a [`CopyState`].
    pub(crate) has_copy_states: bool,
    pub(crate) interval_ms: u64,
    pub(crate) key_id: u64,
    pub(crate) now_ms: i64,
    /// The time for retention, which a majority of nodes has reached.
    pub(crate) confirmed_ms: Option<i64>,
}

impl Situation<'_> {
    pub(crate) fn next_step(&self) -> Option<Step> {
        let (remote, is_copy) = (self.remote, self.tiering == Tiering::Copy);
        if remote.is_restoring {
            return Some(Step::Download);
        }
        if !self.continues && is_copy && remote.manifest.is_some() {
            return Some(Step::Reconcile);
        }
        if !self.continues {
            return (is_copy && self.uploads).then_some(Step::Recopy);
        }
        // A deletion was interrupted, or local retention has shortened a compacted log.
        if remote.start > self.local_start {
            return Some(Step::Delete(remote.start));
        }
        if let Some(summary) = &remote.manifest {
            if is_copy && self.local_start > remote.start {
                return Some(Step::Delete(self.local_start));
            }
            // This needs no manifest, so it works during an outage.
            let ManifestSummary { bytes, max_timestamp, oldest, .. } = *summary;
            let all = ObjectSpan { until: remote.end, bytes, max_timestamp, ..oldest };
            if !is_copy && self.retained_from([all]) > remote.start {
                return Some(Step::Delete(remote.end));
            }
            if !is_copy && self.retained_from([oldest]) > remote.start {
                return Some(Step::Expire);
            }
        }
        let is_stale =
            |it: ManifestSummary| it.oldest.until <= remote.start || it.key_id != self.key_id;
        // An upload writes a new manifest too.
        let upload = if is_copy { self.copy_step() } else { self.is_due().then_some(Step::Upload) };
        // A leader that always has something to upload must trim too, unless the store is failing.
        let is_first = !self.is_stalled && remote.copy == CopyState::Current;
        let trim =
            (self.erasure.trim && erasure::has_deleted_records(remote)).then_some(Step::Trim);
        let rewrite = remote.manifest.is_some_and(is_stale).then_some(Step::Rewrite);
        trim.filter(|_| is_first).or(upload).or(trim).or(rewrite)
    }

    fn waited_ms(&self) -> u64 {
        self.now_ms.abs_diff(self.remote.uploaded_at_ms)
    }

    fn is_due(&self) -> bool {
        let is_urgent = self.pending_bytes >= self.due_bytes
            || self.waited_ms() >= self.interval_ms
            || self.upload_from() < self.flush_until;
        self.uploads && is_urgent && self.upload_from() < self.stable_end
    }

    fn copy_step(&self) -> Option<Step> {
        let needs_compaction = self.pending_bytes >= self.object_bytes.max(self.local_bytes / 2)
            || self.waited_ms() >= self.max_compaction_lag_ms;
        let is_blocked = self.upload_from() < self.stable_end
            && (!self.uploads || (self.is_stalled && needs_compaction));
        let is_bloated = self.remote_bytes() > COPY_GROWTH * self.local_bytes + self.object_bytes;
        let has_old_values = self.erasure.recopy && self.remote.manifest.is_some();
        let can_replace = self.uploads && self.has_copy_states;
        match self.remote.copy {
            CopyState::Current if is_blocked && self.has_copy_states => Some(Step::Abandon),
            CopyState::Current if has_old_values && can_replace => Some(Step::PrepareRecopy),
            CopyState::Current if !self.is_due() => None,
            CopyState::Current if !is_bloated => Some(Step::Upload),
            CopyState::Current if !self.has_copy_states => Some(Step::Recopy),
            CopyState::Current | CopyState::Outdated => self.uploads.then_some(Step::PrepareRecopy),
            CopyState::Replacing if self.is_stalled || !self.uploads => Some(Step::Abandon),
            CopyState::Replacing => Some(Step::Recopy),
        }
    }

    /// The first offset of the next object.
    pub(crate) fn upload_from(&self) -> Offset {
        self.remote.end.max(self.local_start)
    }

    /// The log start after retention has considered these objects, which are the oldest. The rules
    /// are those of local segments. Only committed objects count toward `retention.bytes`.
    pub(crate) fn retained_from(&self, oldest: impl IntoIterator<Item = ObjectSpan>) -> Offset {
        let total = self.remote_bytes() + self.pending_bytes;
        let mut excess = self.retention.bytes.map_or(0, |keep| total.saturating_sub(keep));
        let mut start = self.remote.start;
        for span in oldest {
            let age_ms = self.confirmed_ms.map_or(0, |now| now.saturating_sub(span.max_timestamp));
            let age_ms = u64::try_from(age_ms).unwrap_or(0);
            let is_held =
                self.held.is_some_and(|it| span.until > it.from && age_ms <= it.longest_ms);
            let is_expired = self.retention.ms.is_some_and(|keep| age_ms > keep);
            if is_held || !(is_expired || span.bytes <= excess) {
                break;
            }
            (start, excess) = (span.until.min(self.remote.end), excess.saturating_sub(span.bytes));
        }
        start
    }

    fn remote_bytes(&self) -> u64 {
        self.remote.manifest.map_or(0, |summary| summary.bytes)
    }
}
