//! Recognizes set-aside data by its name, so that it can also be inspected outside a data directory.

use super::files::FileKind;
use crate::data_dir::set_aside::{Entry, LOG, REMOVING};
use ottla_proto::Offset;
use std::path::Path;

/// Where a directory's segments come from. This determines which other files must exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    InService,
    /// A whole log that was set aside.
    RemovedLog,
    /// Copies of segments, which have no indexes or checkpoints and need not be adjacent.
    Copies,
    /// A log that is partly deleted.
    Removing,
}

impl Origin {
    pub(super) fn of(dir: &Path) -> Self {
        let entry = dir.file_name().and_then(|name| Entry::parse(dir, name.to_str()?));
        match entry.as_ref().map(|entry| entry.kind.as_str()) {
            None => Self::InService,
            Some(LOG) => Self::RemovedLog,
            Some(REMOVING) => Self::Removing,
            Some(_) => Self::Copies,
        }
    }

    pub(super) fn is_whole_log(self) -> bool {
        matches!(self, Self::InService | Self::RemovedLog)
    }
}

/// The base offset of a set-aside segment of the metadata log, named `<number>-<segment>.copy`.
pub(super) fn copied_segment(path: &Path) -> Option<Offset> {
    let (_, name) = path.file_name()?.to_str()?.strip_suffix(".copy")?.split_once('-')?;
    match FileKind::of(name) {
        FileKind::Segment(base) => Some(base),
        _ => None,
    }
}
