//! The kinds of files in a log's directory, by name.

use crate::log::{INDEX_CHECKSUMS, SwapName, TXN_CHECKSUMS};
use ottla_proto::Offset;
use std::collections::BTreeMap;

/// The purpose of a file in a log's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// A segment: record batches from this offset on.
    Segment(Offset),
    /// The offset index of the segment of that name.
    OffsetIndex(Offset),
    /// The time index of the segment of that name.
    TimeIndex(Offset),
    /// The aborted transactions of the segment of that name.
    TxnIndex(Offset),
    /// The producers' state at this offset.
    Snapshot(Offset),
    /// Start offsets of leader epochs.
    Epochs,
    /// The log start offset.
    Start,
    /// How far the log is compacted.
    Cleaner,
    /// The recovery point of the last segment.
    RecoveryPoint,
    /// The checksums of the indexes of the segment of that name.
    Checksums(Offset),
    /// The sizes of the compacted segments.
    SegmentSizes,
    /// How far compaction has removed tombstones and markers.
    PurgeHorizon,
    /// Marks a replica that may have lost records or producer state.
    Suspect,
    /// A part of the key index.
    KeyIndex,
    /// Left by an interrupted change.
    Leftover,
    /// Not a file of a log.
    Unknown,
}

impl FileKind {
    /// The kind of file with this name.
    #[must_use]
    pub fn of(name: &str) -> Self {
        match name {
            crate::log::EPOCHS_FILE => return Self::Epochs,
            crate::log::START_FILE => return Self::Start,
            crate::log::CLEANER_FILE => return Self::Cleaner,
            crate::log::RECOVERY_POINT_FILE => return Self::RecoveryPoint,
            crate::log::SIZES_FILE => return Self::SegmentSizes,
            crate::log::HORIZON_FILE => return Self::PurgeHorizon,
            crate::log::SUSPECT_FILE
            | crate::log::TAIL_LOST_FILE
            | crate::log::PRODUCERS_LOST_FILE => return Self::Suspect,
            _ => {}
        }
        let Some((stem, extension)) = name.rsplit_once('.') else {
            return Self::Unknown;
        };
        if matches!(extension, "tmp" | "cleaned" | "swap" | "deleted") {
            return Self::Leftover;
        }
        if extension == crate::log::keys::EXTENSION {
            return Self::KeyIndex;
        }
        let digits = stem.len() == 20 && stem.bytes().all(|byte| byte.is_ascii_digit());
        let Some(base) = digits.then(|| stem.parse().ok()).flatten() else {
            return Self::Unknown;
        };
        match extension {
            "log" => Self::Segment(base),
            "index" => Self::OffsetIndex(base),
            "timeindex" => Self::TimeIndex(base),
            "txnindex" => Self::TxnIndex(base),
            INDEX_CHECKSUMS | TXN_CHECKSUMS => Self::Checksums(base),
            "snapshot" => Self::Snapshot(base),
            crate::log::segment::UNVERIFIED => Self::Suspect,
            _ => Self::Unknown,
        }
    }

    /// The segment that the file belongs to, if any.
    pub(super) fn segment(self) -> Option<Offset> {
        match self {
            Self::Segment(base)
            | Self::OffsetIndex(base)
            | Self::TimeIndex(base)
            | Self::TxnIndex(base) => Some(base),
            _ => None,
        }
    }
}

/// The files that hold a log's records, by base offset. During a compaction, a swap file stands for the
/// segments that it replaces.
pub(super) fn segments(names: &[String]) -> BTreeMap<Offset, &String> {
    let mut segments = BTreeMap::new();
    for name in names {
        if let FileKind::Segment(base) = FileKind::of(name) {
            segments.insert(base, name);
        }
    }
    for name in names {
        if let Some(SwapName { base, end, .. }) = SwapName::parse(name) {
            segments.retain(|other, _| !(base..end).contains(other));
            segments.insert(base, name);
        }
    }
    segments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_say_what_a_file_is() {
        let kinds = [
            ("00000000000000000042.log", FileKind::Segment(42)),
            ("00000000000000000042.index", FileKind::OffsetIndex(42)),
            ("00000000000000000042.timeindex", FileKind::TimeIndex(42)),
            ("00000000000000000042.txnindex", FileKind::TxnIndex(42)),
            ("00000000000000000042.snapshot", FileKind::Snapshot(42)),
            ("leader-epoch-checkpoint", FileKind::Epochs),
            ("log-start-offset-checkpoint", FileKind::Start),
            ("cleaner-offset-checkpoint", FileKind::Cleaner),
            ("recovery-point", FileKind::RecoveryPoint),
            ("leader-epoch-checkpoint.tmp", FileKind::Leftover),
            ("00000000000000000042.log.cleaned", FileKind::Leftover),
            ("00000000000000000042.log.swap", FileKind::Leftover),
            ("00000000000000000042.log.deleted", FileKind::Leftover),
            ("42.log", FileKind::Unknown),
            ("99999999999999999999.log", FileKind::Unknown),
            ("0000000000000000004x.log", FileKind::Unknown),
            ("notes", FileKind::Unknown),
        ];
        for (name, kind) in kinds {
            assert_eq!(FileKind::of(name), kind, "{name}");
        }
    }
}
