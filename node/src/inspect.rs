//! Access to a node's files without a node: the part of the log engine that the command line
//! needs.

pub use ottla_commitlog::format::{
    BatchHeader, EndTxnMarker, Record, RecordHeader, TimestampType, TxnOutcome, batch_headers,
    decode_marker, decode_records,
};
pub use ottla_commitlog::inspect::{
    AbortedEntry, BeingWritten, FileKind, Item, Owner, Problem, Severity, Shown, Target,
    TargetError, Verification, dump_file, dump_log, logs, verify, verify_data_dir, verify_segment,
};
pub use ottla_commitlog::vfs::RealVfs;

use ottla_metadata::records::MirrorSource;

/// Whether a record is an entry of the metadata log with a mirror's credentials. It checks the
/// content, because a segment may have been copied to any path.
#[must_use]
pub fn has_credentials(record: &Record) -> bool {
    let is_entry = record.key.is_none() && record.timestamp_ms == 0;
    is_entry && record.value.as_deref().is_some_and(MirrorSource::is_encoded_in)
}
